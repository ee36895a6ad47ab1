import { connectQueue, defineJob } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';

export class SendReceipt extends defineJob<{ orderId: number }>('send-receipt', {
  queue: 'mail',
  maxAttempts: 5,
  backoff: 60,
}) {}

// #region example
// Use the same options as in your application's queue.config.ts.
export const client = await connectQueue(
  sql({ url: process.env.DATABASE_URL, monitoring: true, track: { args: true } }),
);

export async function handler({ orderId }: { orderId: number }) {
  const id = await client.queue.push(new SendReceipt({ orderId }));
  return { statusCode: 202, body: id };
}
// #endregion
