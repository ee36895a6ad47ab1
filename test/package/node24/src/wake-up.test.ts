// node wake-up.test.js: a worker on PostgreSQL is woken by the pushes of another process, over LISTEN.
import type { QueueBackend } from '@kinetis/nestjs-queue';
import { migrateSqlQueue, sql } from '@kinetis/nestjs-queue/sql';
import { testBackendContext } from '@kinetis/nestjs-queue/testing';
import assert from 'node:assert/strict';
import { after, before, describe, mock, test } from 'node:test';
import { newDatabase, type Orm, type TestDatabase } from './databases.js';
import { waitFor } from './eventually.js';
import { newJob } from './new-job.js';

const WAIT = { timeoutMs: 20_000, signal: new AbortController().signal, limit: 1 };

/** Resolves when a push wakes the worker. Timers stand still meanwhile, so only a notification can end its wait. */
async function wakeByPush(worker: QueueBackend, pusher: QueueBackend): Promise<void> {
  await worker.reserve(['mail'], 10);
  mock.timers.enable({ apis: ['setTimeout'] });
  try {
    const waiting = worker.waitForWork(['mail'], WAIT);
    await pusher.store([newJob()]);
    await waiting;
  } finally {
    mock.timers.reset();
    await pusher.close();
  }
  assert.equal((await worker.reserve(['mail'], 10)).length, 1);
}

void describe('a worker on PostgreSQL', () => {
  let database: TestDatabase;
  let orm: Orm;
  before(async () => {
    database = await newDatabase('postgresql');
    orm = await database.openOrm();
    await migrateSqlQueue(orm);
  });
  after(async () => {
    await orm.close(true);
    await database.drop();
  });
  const listening = async (): Promise<number[]> => {
    const rows = await orm.em
      .getConnection()
      .execute<{ pid: number }[]>(
        "select pid from pg_stat_activity where datname = current_database() and query like 'listen %'",
      );
    return rows.map(({ pid }) => pid);
  };

  for (const source of ['orm', 'connection'] as const) {
    void test(
      `is woken by a push, also after a lost connection (${source})`,
      { timeout: 60_000 },
      async (context) => {
        const target = source === 'orm' ? { orm } : { connection: database.connection };
        const open = async (): Promise<QueueBackend> => sql(target)(testBackendContext());
        const worker = await open();
        context.after(() => worker.close());
        await worker.reserve(['mail'], 1);
        await worker.waitForWork(['mail'], { ...WAIT, timeoutMs: 1 });
        await waitFor('a listening connection', async () => (await listening()).length === 1);
        await wakeByPush(worker, await open());

        const [lost] = await listening();
        await orm.em.getConnection().execute(`select pg_terminate_backend(${lost})`);
        await waitFor('another listening connection', async () => {
          const [found] = await listening();
          return found !== undefined && found !== lost;
        });
        await wakeByPush(worker, await open());
      },
    );
  }
});
