import 'reflect-metadata';
import { once } from 'node:events';
import { Module } from '@nestjs/common';
import {
  FailJobException,
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  provideJobs,
} from '@kinetis/nestjs-queue';

/** With `hold`, the first job of a label in each worker waits for a message from the test. */
export type Behaviour = 'succeed' | 'throw-once' | 'fail' | 'hold' | 'complete-and-exit';

let heldLabel: string | undefined;

/** Runs `work` in a transaction on the SQL database of the environment. */
export async function committed<T>(work: (transaction: unknown) => Promise<T>): Promise<T> {
  const { DB_DRIVER, DB_HOST, DB_PORT, DB_USER, DB_PASSWORD, DB_DATABASE = '' } = process.env;
  const address = {
    host: DB_HOST,
    port: Number(DB_PORT),
    user: DB_USER,
    password: DB_PASSWORD,
    database: DB_DATABASE,
  };
  if (DB_DRIVER === undefined) {
    const db = new (await import('better-sqlite3')).default(DB_DATABASE).exec('begin');
    const result = await work(db);
    db.exec('commit').close();
    return result;
  }
  const db: { connect(): Promise<unknown>; query(sql: string): Promise<unknown>; end(): Promise<void> } =
    DB_DRIVER === 'postgresql'
      ? new (await import('pg')).Client(address)
      : await (await import('mysql2/promise')).createConnection(address as object);
  await db.connect();
  await db.query('begin');
  const result = await work(db);
  await db.query('commit');
  await db.end();
  return result;
}

/** Reports each delivery to the test. */
@Job({ maxAttempts: 3, backoff: 0 })
export class Report {
  constructor(
    readonly label: string,
    readonly behaviour: Behaviour,
    readonly date: Date,
    readonly data: unknown,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<void> {
    const { id, attempts, maxAttempts, metadata } = delivery;
    const { label, behaviour, date, data } = this;
    process.send?.({ id, label, date, data, attempts, maxAttempts, metadata });
    if (behaviour === 'throw-once' && attempts === 1) throw new Error('The first attempt fails.');
    if (behaviour === 'fail' && process.env['APP_IS_FIXED'] === undefined)
      throw new FailJobException('Not fixed yet.');
    if (behaviour === 'complete-and-exit') {
      // The released version compiles this file too, and has no complete().
      const { complete } = delivery as unknown as { complete: (options: object) => Promise<void> };
      await committed((transaction) => complete.call(delivery, { transaction }));
      process.exit(0);
    }
    if (behaviour === 'hold' && label !== heldLabel) {
      heldLabel = label;
      await once(process, 'message');
    }
  }
}

@Module({ imports: [KinetisQueueModule.forRoot()], providers: provideJobs(Report) })
export class AppModule {}
