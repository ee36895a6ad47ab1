import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { GroupTable } from '../../../lib/backends/sql/groups/group-table.js';
import { SqlClient } from '../../../lib/backends/sql/sql-client.js';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import type { QueueLimits } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { driverNamed, type ServerDriver } from '../../support/sql/servers.js';
import { describeOnEachDatabase, migratedDatabase } from '../../support/sql/state.js';

const QUEUES = ['mail', 'other'];
const WAIT = { timeoutMs: 60_000, signal: new AbortController().signal, limit: 1 };
const SESSION = { acquireTimeoutMs: 45_000 };

const hourly = (burst: number): QueueLimits => ({ rate: { max: 1, perSeconds: 3_600, burst } });

function jobsOf(queue: string, count: number, group?: string) {
  return Array.from({ length: count }, () => ({ ...newJob({ queue }), group }));
}

/** Reserves as a worker does, and returns the queue of each job. */
async function fetchQueues(backend: SqlBackend, limit: number, queues = QUEUES): Promise<string[]> {
  return (await backend.reserve(queues, limit, { isRepeated: true })).map(({ queue }) => queue);
}

const LOCK_MS = 700;

/** Starts a fetch while another connection holds the lock of a queue for a while. */
async function behindLock(database, queue: string, fetch: () => Promise<unknown>) {
  const { fetching } = await database.executor.session(SESSION, (session) =>
    new GroupTable(session, database.dialect, queue).lock(30_000, () =>
      sleep(LOCK_MS, { fetching: fetch() }),
    ),
  );
  return fetching;
}

async function setUp(driver: ServerDriver | null, limits: QueueLimits) {
  const { connection, database, execute } = await migratedDatabase(driver);
  const open = (byQueue: Record<string, QueueLimits> = { mail: limits }) =>
    openBackend({ connection, limits: byQueue, idlePollSeconds: 60 });
  const [producer, worker] = [await open(), await open()];
  await worker.renewLimits('mail');
  onTestFinished(() => void vi.restoreAllMocks());
  return { database, execute, open, producer, worker };
}

describeOnEachDatabase('a limited queue in a fleet', (driver) => {
  it.runIf(driver !== null).each([undefined, 'a'])(
    'is skipped while it is locked, and served afterwards (group: %s)',
    async (group) => {
      const { database, producer, worker } = await setUp(driver, hourly(5));
      await producer.store([...jobsOf('mail', 1, group), ...jobsOf('other', 1)]);
      const sessions = vi.spyOn(SqlClient.prototype, 'sessionUnlessBlocked');
      const whileLocked = await database.executor.session(SESSION, (session) =>
        new GroupTable(session, database.dialect, 'mail').lock(30_000, () => fetchQueues(worker, 5)),
      );
      expect(whileLocked).toEqual(['other']);
      // A wait for the lock would have timed out.
      expect(sessions.mock.settledResults.filter(({ type }) => type === 'rejected')).toEqual([]);
      while ((await fetchQueues(worker, 5)).length === 0) await worker.waitForWork(QUEUES, WAIT);
    },
  );

  it.runIf(driver !== null)(
    'keeps its place among the queues if it has only groups',
    { tags: ['release'] },
    async () => {
      const { database, producer, worker } = await setUp(driver, hourly(1));
      await producer.store([...jobsOf('tenants', 5, 'a'), ...jobsOf('other', 1)]);
      await producer.reserve(['tenants'], 1);
      const fetch = () => fetchQueues(worker, 1, ['tenants', 'other']);
      expect(await behindLock(database, 'tenants', fetch)).toEqual(['tenants']);
    },
  );

  it.runIf(driver !== null)('gains no starts from a wait for its lock', { tags: ['release'] }, async () => {
    const { database, producer, worker } = await setUp(driver, {
      rate: { max: 10, perSeconds: 1, burst: 10 },
    });
    await producer.store(jobsOf('mail', 20));
    const unlockedAt = performance.now() + LOCK_MS;
    expect(await behindLock(database, 'mail', () => worker.reserve(['mail'], 10))).toHaveLength(10);
    const more = await worker.reserve(['mail'], 10);
    expect(more.length).toBeLessThanOrEqual(Math.ceil((performance.now() - unlockedAt) / 100));
  });

  it('costs a worker no request while its rate is used up, until it is notified', async () => {
    const { producer, worker } = await setUp(driver, hourly(1));
    await producer.store(jobsOf('mail', 3));
    vi.spyOn(performance, 'now').mockReturnValue(performance.now());
    expect(await fetchQueues(worker, 5)).toEqual(['mail']);
    const sessions = vi.spyOn(SqlClient.prototype, 'sessionUnlessBlocked');
    expect(await fetchQueues(worker, 5, ['mail'])).toEqual([]);
    expect(sessions).not.toHaveBeenCalled();
    await worker.limitControls().override('mail', { rate: null });
    expect(await fetchQueues(worker, 1)).toEqual(['mail']);
  });

  it.runIf(driver !== null)('does not race for the lock again with each new job', async () => {
    const { database, worker } = await setUp(driver, { perGroup: { concurrency: 1 } });
    await worker.store(jobsOf('mail', 1, 'a'));
    const start = performance.now();
    const clock = vi.spyOn(performance, 'now').mockReturnValue(start);
    await database.executor.session(SESSION, (session) =>
      new GroupTable(session, database.dialect, 'mail').lock(30_000, () => fetchQueues(worker, 5)),
    );
    await worker.store(jobsOf('mail', 1, 'b'));
    expect(await fetchQueues(worker, 5)).toEqual([]);
    clock.mockReturnValue(start + 100);
    expect(await fetchQueues(worker, 5)).toEqual(['mail', 'mail']);
  });

  it('is always read by a single reserve', async () => {
    const { producer, worker } = await setUp(driver, hourly(1));
    await producer.store([...jobsOf('mail', 2), ...jobsOf('other', 1)]);
    expect(await fetchQueues(worker, 1)).toEqual(['mail']);
    await producer.limitControls().override('mail', { rate: null });
    expect(await worker.reserve(QUEUES, 1)).toMatchObject([{ queue: 'mail' }]);
  });

  it.each([hourly(7), { concurrency: 7 }])(
    'gives competing workers only its first jobs: %j',
    async (limits) => {
      const { producer, worker, open } = await setUp(driver, limits);
      const jobs = jobsOf('mail', 20).map((job, index) => ({ ...job, body: `{"n":${index}}` }));
      await producer.store(jobs);
      const workers = [producer, worker, await open(), await open()];
      await Promise.all(workers.map((each) => each.renewLimits('mail')));
      const items = (await Promise.all(workers.map((each) => each.reserve(['mail'], 3)))).flat();
      // A worker that reads the clock just before the first start is charged finds the burst one job short.
      expect(items.length).toBeGreaterThanOrEqual('rate' in limits ? 6 : 7);
      items.push(...(await worker.reserve(['mail'], 3)));
      expect(items.map(({ body }) => body).sort()).toEqual(jobs.slice(0, 7).map(({ body }) => body));
    },
  );

  describe('with a concurrency, and many jobs that are due before a lease ends', () => {
    async function setUpDelayed() {
      const site = await setUp(driver, { concurrency: 3 });
      const delayed = jobsOf('mail', 200).map((job) => ({ ...job, delaySeconds: 3_600 }));
      const ready = Array.from({ length: 10 }, () => newJob({ leaseSeconds: 7_200 }));
      await site.producer.store([...delayed, ...ready]);
      return site;
    }

    it.each([0, 5])('counts each job until it is settled, next to %i grouped jobs', async (grouped) => {
      const { producer, worker, open } = await setUpDelayed();
      await producer.store(jobsOf('mail', grouped, 'a'));
      const workers = [producer, worker, await open()];
      const reserveAll = async () =>
        (await Promise.all(workers.map((each) => each.reserve(['mail'], 1)))).flat();
      for (let round = 0; round < 3; round += 1) {
        const items = await reserveAll();
        expect(items).toHaveLength(3);
        expect(await reserveAll()).toEqual([]);
        await worker.settle(items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] })));
      }
    });

    it('counts the jobs that started while the limit was lifted', async () => {
      const { worker, open } = await setUpDelayed();
      await worker.limitControls().override('mail', { concurrency: null });
      expect(await (await open({})).reserve(['mail'], 2)).toHaveLength(2);
      await worker.limitControls().override('mail', null);
      expect(await worker.reserve(['mail'], 5)).toHaveLength(1);
    });
  });

  it('counts the jobs of a worker that does not have its concurrency yet', async () => {
    const { producer, worker, open } = await setUp(driver, { concurrency: 3 });
    await producer.store(jobsOf('mail', 205));
    const unlimited = await open({});
    expect(await unlimited.reserve(['mail'], 200)).toHaveLength(200);
    expect(await worker.reserve(['mail'], 5)).toEqual([]);
  });

  it('keeps its order while workers compete for a single permit', { tags: ['release'] }, async () => {
    const { producer, worker, open } = await setUp(driver, { concurrency: 1 });
    const jobs = jobsOf('mail', 100).map((job, index) => ({ ...job, body: `{"n":${index}}` }));
    await producer.store(jobs);
    const started: unknown[] = [];
    const drain = async (backend: SqlBackend): Promise<void> => {
      while (started.length < jobs.length) {
        for (const { body, receipt } of await backend.reserve(['mail'], 1)) {
          started.push(body);
          await backend.settle([{ operation: 'ack', receipt, followUps: [] }]);
        }
      }
    };
    await Promise.all([producer, worker, await open(), await open()].map(drain));
    expect(started).toEqual(jobs.map(({ body }) => body));
  });

  it.runIf(driver !== null)('is not charged for a job that a transaction has locked', async () => {
    const { database, producer, worker } = await setUp(driver, hourly(3));
    await producer.store(jobsOf('mail', 3));
    await database.executor.session(SESSION, (session) =>
      session.atomically(async () => {
        await session.all('select seq from kinetis_queue_jobs order by seq limit 1 for update');
        expect(await fetchQueues(worker, 5)).toHaveLength(2);
      }),
    );
    expect(await fetchQueues(worker, 5)).toHaveLength(1);
  });
});

describe.runIf(isTested('postgres'))('a worker with limits on PostgreSQL', () => {
  const driver = driverNamed('postgresql');

  it('tells the others not to poll, and wakes them when it has no slot for the next start', async () => {
    const { database, producer, worker } = await setUp(driver, { rate: { max: 1, perSeconds: 30 } });
    const heard: (string | null)[] = [];
    const listener = database.listen?.(
      (message) => heard.push(message),
      () => undefined,
    );
    onTestFinished(() => listener?.close());
    await waitFor('the listener', () => heard.length > 0);
    // The first wait ends when the worker has begun to listen.
    for (const jobs of [[], jobsOf('mail', 2)]) {
      await fetchQueues(worker, 5);
      await Promise.all([worker.waitForWork(QUEUES, WAIT), producer.store(jobs)]);
    }
    expect(await fetchQueues(worker, 5)).toEqual(['mail']);
    await waitFor('the announcement', () => heard.some((message) => message?.endsWith(' mail')));

    heard.length = 0;
    await producer.store(jobsOf('other', 1));
    expect(await fetchQueues(worker, 1)).toEqual(['other']);
    await waitFor('the notification', () => heard.includes('mail'));
  });

  it('keeps the row of a queue small although another worker always starts jobs first', async () => {
    const { database, execute, producer, worker } = await setUp(driver, { concurrency: 1_000 });
    await producer.store(jobsOf('mail', 2_000));
    vi.spyOn(GroupTable.prototype, 'canLeaseUngrouped').mockImplementation(async () => {
      await execute("update kinetis_queue_groups set last_turn = last_turn + 1 where group_name = ''");
      return true;
    });
    for (let round = 0; round < 10; round += 1) {
      const items = await worker.reserve(['mail'], 200);
      await worker.settle(items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] })));
    }
    const [row] = await database.executor.session(SESSION, (session) =>
      session.all("select held_by from kinetis_queue_groups where group_name = ''"),
    );
    expect(JSON.parse(row.held_by).length).toBeLessThan(1_000);
  });

  it('takes a new job at once while a transaction has locked the first one', async () => {
    const { database, worker } = await setUp(driver, hourly(3));
    await worker.store(jobsOf('mail', 1));
    vi.spyOn(performance, 'now').mockReturnValue(performance.now());
    await database.executor.session(SESSION, (session) =>
      session.atomically(async () => {
        await session.all('select seq from kinetis_queue_jobs for update');
        expect(await fetchQueues(worker, 5)).toEqual([]);
        await worker.store(jobsOf('mail', 1));
        expect(await fetchQueues(worker, 5)).toEqual(['mail']);
      }),
    );
  });

  it('does not read all groups when the statistics are from a time without any', async () => {
    const { database, execute } = await setUp(driver, {});
    await execute('vacuum analyze kinetis_queue_groups');
    const [read] = await database.executor.session(SESSION, (session) =>
      new GroupTable(session, database.dialect, 'mail').lock(30_000, async (table) => {
        await table.wake(
          Array.from({ length: 3_000 }, (_, turn) => [`g${turn}`, turn]),
          1,
        );
        await table.snapshot();
        await table.find('g2999');
        return session.all(
          "select seq_tup_read + idx_tup_fetch as rows from pg_stat_xact_user_tables where relname = 'kinetis_queue_groups'",
        );
      }),
    );
    expect(Number(read?.['rows'])).toBeLessThan(100);
  });
});
