import { connectQueue, defineJob } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';

// Share this definition with your workers.
export class Welcome extends defineJob<{ email: string }>('welcome', { queue: 'mail' }) {}

export const client = await connectQueue(sql({ url: process.env['DATABASE_URL'] ?? '' }));

export async function handler({ email }: { email: string }) {
  const id = await client.queue.push(new Welcome({ email }));
  return { statusCode: 202, body: id };
}
