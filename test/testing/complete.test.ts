// @module-tag no-server
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import Sqlite from 'better-sqlite3';
import { expect, onTestFinished, test } from 'vitest';
import {
  type BackendFactory,
  Handle,
  Job,
  JobDelivery,
  type JobMiddleware,
  KinetisQueueModule,
  memory,
  OnJobFailed,
  provideJobs,
  sync,
} from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { drain, recordQueues, runJob } from '../../lib/testing.js';
import { temporaryFile } from '../support/sql/files.js';

@Injectable()
class Books {
  transaction: unknown = {};
  readonly entries: string[] = [];
}

@Job()
class Book {
  constructor(readonly throws = false) {}

  @Handle()
  async handle(books: Books, delivery: JobDelivery): Promise<void> {
    await delivery.complete({ transaction: books.transaction, result: { at: new Date(0) } });
    books.entries.push('booked');
    if (this.throws) throw new Error('Declined.');
  }

  @OnJobFailed()
  failed(_error: unknown, books: Books): void {
    books.entries.push('failed');
  }
}

async function compile(use: BackendFactory | 'recorded', middleware: (new () => JobMiddleware)[] = []) {
  const builder = Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: use === 'recorded' ? sync() : use }, middleware }),
    ],
    providers: [...provideJobs(Book), Books, ...middleware],
  });
  if (use === 'recorded') recordQueues(builder);
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  return { app, queue: app.get(Queue), books: app.get(Books) };
}

test('with recorded queues, complete() ignores the transaction and the end of the handler decides', async () => {
  const { app, queue } = await compile('recorded');
  await queue.pushMany([new Book(), new Book(true)], { track: true });
  expect(await drain(app)).toMatchObject([
    { outcome: 'acked', status: { result: { at: new Date(0) } } },
    { outcome: 'failed' },
  ]);
  expect(await runJob(app, new Book())).toMatchObject({ outcome: 'acked' });
});

test('runJob() accepts complete() on a SQL connection without contacting it', async () => {
  const { app } = await compile(sql({ url: `sqlite:${await temporaryFile()}` }));
  const outcome = await runJob(app, new Book(), { track: true });
  expect(outcome).toMatchObject({ outcome: 'acked', status: { result: { at: new Date(0) } } });
});

test('sync() accepts complete()', async () => {
  const { app, queue, books } = await compile(sync());
  await queue.push(new Book());
  expect(books.entries).toEqual(['booked']);
  expect(await runJob(app, new Book())).toMatchObject({ outcome: 'acked' });
});

test('a backend without transactions rejects complete(), also in runJob()', async () => {
  const { app, queue } = await compile(memory());
  await queue.push(new Book());
  const failed = { outcome: 'failed', error: { code: 'QUEUE_CONFIGURATION' } };
  expect([...(await drain(app)), await runJob(app, new Book())]).toMatchObject([failed, failed]);
});

test('a middleware can own the transaction, and @OnJobFailed() is not called after its commit', async () => {
  const file = await temporaryFile();
  await migrateSqlQueue({ url: `sqlite:${file}` });
  const db = new Sqlite(file);
  onTestFinished(() => void db.close());
  @Injectable()
  class AlwaysCommits implements JobMiddleware {
    use(_delivery: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
      db.exec('begin');
      return next().finally(() => db.exec('commit'));
    }
  }
  const { app, queue, books } = await compile(sql({ url: `sqlite:${file}` }), [AlwaysCommits]);
  books.transaction = db;
  await queue.pushMany([new Book(), new Book(true)]);
  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }, { outcome: 'acked' }]);
  expect(books.entries).toEqual(['booked', 'booked']);
});
