import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import { Client } from 'pg';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { countReady, isQueuePaused } from '../../lib/contract/index.js';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '../../lib/health.js';
import { type BackendFactory, connectQueue, defineJob, KinetisQueueModule, memory } from '../../lib/index.js';
import { sql } from '../../lib/sql.js';
import { resultsOf } from '../health/results-of.js';
import { PLAIN } from '../support/feature-fixture.js';
import { BACKENDS } from '../support/feature-sites.js';
import { isTested } from '../support/servers.js';
import { newQueueDatabase } from '../support/sql/server-queue.js';
import { driverNamed } from '../support/sql/servers.js';

class Work extends defineJob<object>('work') {}

const JOBS = 200;
const many = (count: number) => Array.from({ length: count }, () => new Work({}));

async function open(name: keyof typeof BACKENDS) {
  const factory = await BACKENDS[name]((undo) => onTestFinished(async () => void (await undo())));
  const withStore: BackendFactory = async (context) =>
    Object.assign(await factory(context), { featureOptions: { stateStore: true, track: true } });
  const client = await connectQueue(withStore, { logger: false });
  onTestFinished(() => client.close());
  const { queue, admin, clearable } = client;
  const { backend } = queue.connection;
  async function failAll(count: number): Promise<void> {
    const failure = { cause: 'error', error: 'Error', message: 'No.', stack: null };
    const items = await backend.reserve(['default'], count);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'fail', receipt, failure })));
  }
  return { queue, admin, clearable, backend, failAll };
}

/** Returns the requests to PostgreSQL and Redis. */
async function requestsOf(work: () => Promise<unknown>): Promise<unknown[]> {
  const spies = [vi.spyOn(Client.prototype, 'query'), vi.spyOn(Redis.prototype, 'sendCommand')];
  try {
    await work();
    return spies.flatMap(({ mock }) => mock.calls);
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

async function connectionCheckOf(backend: BackendFactory) {
  const imports = [
    KinetisQueueModule.forRoot({ connections: { default: backend } }),
    KinetisQueueHealthModule,
  ];
  const app = await Test.createTestingModule({ imports }).compile();
  onTestFinished(() => app.close());
  const health = resultsOf(app.get(QueueHealthIndicator));
  return async () => (await health.connectionCheck('queue', { timeoutMs: 45_000 })).queue.status;
}

describe('connectionCheck()', () => {
  it('uses count() on a custom backend', { tags: ['no-server'] }, async () => {
    const count = () => Promise.reject(new Error('No.'));
    const check = await connectionCheckOf(async (context) =>
      Object.assign(await memory()(context), PLAIN, { count }),
    );
    expect(await check()).toBe('down');
  });

  it.runIf(isTested('postgres'))('counts nothing, and is down while any table is missing', async () => {
    const connection = await newQueueDatabase(driverNamed('postgresql'));
    const check = await connectionCheckOf(sql({ connection }));
    expect(await check()).toBe('up');
    expect(JSON.stringify(await requestsOf(check))).not.toContain('count(');
    const database = new Client(connection);
    await database.connect();
    onTestFinished(() => database.end());
    for (const table of ['jobs', 'failed_jobs', 'paused_queues']) {
      await database.query(`alter table kinetis_queue_${table} rename to hidden`);
      expect(await check()).toBe('down');
      await database.query(`alter table hidden rename to kinetis_queue_${table}`);
    }
    expect(await check()).toBe('up');
  });
});

describe.each((['sqlite', 'postgres', 'mariadb', 'mysql', 'redis'] as const).filter(isTested))(
  'on %s',
  (name) => {
    it('the count of ready jobs agrees with counts()', async () => {
      const { queue, admin, backend } = await open(name);
      const none = { ready: 0, oldestReadySeconds: null, paused: false };
      expect(await countReady(backend, 'default')).toEqual({ ...none, isEmpty: true });
      await queue.push(new Work({}), { delaySeconds: 600 });
      const id = await queue.push(new Work({}), { delaySeconds: 600, group: 'a' });
      expect(await countReady(backend, 'default')).toEqual({ ...none, isEmpty: false });
      await queue.pushMany(many(3));
      await queue.pushMany(many(3), { group: 'b' });
      await backend.reserve(['default'], 2);
      await admin.browse.promote('default', id);
      await admin.pause('default');
      const counts = await countReady(backend, 'default');
      expect([counts.ready, (await queue.counts('default')).ready]).toEqual([5, 5]);
      expect(counts.oldestReadySeconds).toBeLessThan(600);
      expect(await isQueuePaused(backend, 'default')).toBe(true);
    });

    it('clear() cancels tracked jobs in batches, and keeps a reserved one', async () => {
      const { queue, admin, clearable, backend } = await open(name);
      await queue.pushMany(many(JOBS + 1));
      await backend.reserve(['default'], 1);
      const requests = await requestsOf(async () => expect(await clearable.clear('default')).toBe(JOBS));
      expect(requests.length).toBeLessThan(JOBS / 2);
      expect(await queue.counts('default')).toMatchObject({ ready: 0, reserved: 1 });
      expect(await admin.history.counts('default')).toMatchObject({ cancelled: JOBS });
    });

    it('a long clear() keeps the callback that it causes', { tags: ['release'] }, async () => {
      const { queue, clearable } = await open(name);
      await queue.batch(many(10), { onFinish: new Work({}) });
      await queue.pushMany(many(2_500));
      expect(await clearable.clear('default')).toBe(2_510);
      expect(await queue.size('default')).toBe(1);
    });

    it.runIf(name !== 'redis')(
      'failed jobs are retried in order and deleted in batches, each by one caller',
      async () => {
        const { queue, admin, backend, failAll } = await open(name);
        await queue.pushMany(many(JOBS));
        await failAll(JOBS);
        const ids = (await admin.failed.list({ limit: JOBS })).jobs.map(({ id }) => id).toReversed();
        expect((await requestsOf(() => admin.failed.retryMatching({}))).length).toBeLessThan(JOBS / 2);
        const { jobs } = await backend.listJobs({ queue: 'default', state: 'ready', limit: JOBS });
        expect(jobs.map(({ id }) => id)).toEqual(ids);

        await failAll(JOBS);
        const retries = [99, undefined, undefined].map((serial) =>
          backend.retryFailed(ids[0], 'default', serial),
        );
        expect(await Promise.all(retries)).toEqual(['missing', 'retried', 'missing']);
        const deletions = [ids[0], ids[1], ids[1]].map((id) => backend.forgetFailed(id));
        expect(await Promise.all(deletions)).toEqual([false, true, false]);
        expect((await requestsOf(() => admin.failed.forgetMatching({}))).length).toBeLessThan(JOBS / 2);
        expect(await queue.counts('default')).toMatchObject({ ready: 1, failed: 0 });
      },
    );
  },
);
