import { type INestApplicationContext, Module } from '@nestjs/common';
import { drizzle } from 'drizzle-orm/node-postgres';
import { KinetisQueueModule, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';
import { Greet, Greeter } from '../../app/greet.job.js';

const url = process.env.DB_URL ?? '';

@Module({
  imports: [KinetisQueueModule.forRoot({ connections: { default: sql({ url }) }, worker: {} })],
  providers: [Greeter, ...provideJobs(Greet)],
})
export class AppModule {}

export async function push(app: INestApplicationContext, job: Greet): Promise<string | null> {
  const db = drizzle(url);
  try {
    return await db.transaction((tx) => app.get(Queue).push(job, { transaction: tx }));
  } finally {
    await db.$client.end();
  }
}
