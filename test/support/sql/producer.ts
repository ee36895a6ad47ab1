import { NestFactory } from '@nestjs/core';
import mysql from 'mysql2/promise';
import { Client } from 'pg';
import { onTestFinished } from 'vitest';
import { Queue as BullQueue } from '../../../lib/bullmq.js';
import { Job, KinetisQueueModule, memory, provideJobs, Queue } from '../../../lib/index.js';
import { sql, type SqlServerConnectionOptions } from '../../../lib/sql.js';

export class Plain {
  handle(): void {}
}
Job({ name: 'Plain', args: [], inject: [] })(Plain);

export class WithSteps {
  handle(): void {}
}
Job({ name: 'WithSteps', args: [], inject: [], steps: true })(WithSteps);

/** An application that pushes to a database, which is also the state store and the outbox of its connection `broker`. */
export async function openProducer(connection: SqlServerConnectionOptions) {
  const connections = {
    default: sql({ connection, stateStore: true }),
    broker: memory({ stateStore: 'default', outbox: 'default' }),
  };
  const root = {
    module: class Producer {},
    imports: [KinetisQueueModule.forRoot({ connections })],
    providers: provideJobs(Plain, WithSteps),
  };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  onTestFinished(() => app.close());
  const bull = new BullQueue('bull', { connection: connections.default });
  onTestFinished(() => bull.close());

  const { driver, ...address } = connection;
  const client = driver === 'postgresql' ? new Client(address) : await mysql.createConnection(address);
  if (client instanceof Client) await client.connect();
  onTestFinished(() => client.end());
  async function inTransaction<T>(work: (options: { transaction: unknown }) => Promise<T>): Promise<T> {
    await client.query('begin');
    return work({ transaction: client }).finally(() => client.query('commit'));
  }
  return { app, queue: app.get(Queue), bull, inTransaction };
}
