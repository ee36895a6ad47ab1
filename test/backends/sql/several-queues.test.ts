import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { NewJob, ReservedItem } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { describeOnEachServer, driverNamed } from '../../support/sql/servers.js';
import { CLAIM, describeOnEachDatabase, migratedDatabase, write } from '../../support/sql/state.js';
import { countingWire, countRequests } from '../../support/sql/wire.js';
import { stopTimers } from '../../support/time.js';

const QUEUES = ['high', 'middle', 'low'];
const HUNDRED = Array.from({ length: 100 }, (_, index) => `q${index}`);

const jobsOn = (queue: string, count: number, delaySeconds = 0): NewJob[] =>
  Array.from({ length: count }, () => newJob({ queue, delaySeconds }));
const queuesOf = (items: readonly ReservedItem[]): string[] => items.map(({ queue }) => queue);

/** Keeps each probe valid, however slow the machine is. Returns a function that advances the clock. */
function stopClock(): (ms: number) => void {
  let now = performance.now();
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now);
  onTestFinished(() => clock.mockRestore());
  return (ms) => (now += ms);
}

describeOnEachDatabase('a reserve of several queues', (driver) => {
  /** `next()` acks the previous batch and reserves in the same tick, as a busy worker does. */
  async function opened() {
    const { connection, execute } = await migratedDatabase(driver);
    const [backend, other] = await Promise.all([openBackend({ connection }), openBackend({ connection })]);
    await backend.connect();
    let running: readonly ReservedItem[] = [];
    const next = async (limit: number, queues = QUEUES): Promise<string[]> => {
      const acked = backend.settle(running.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
      running = await backend.reserve(queues, limit);
      for (const { status } of await acked) expect(status).toBe('applied');
      return queuesOf(running);
    };
    return { backend, other, execute, next };
  }

  it('takes a new job of an earlier queue at once during a backlog', async () => {
    const { other, next } = await opened();
    await other.store(jobsOn('low', 10));
    stopClock();
    await next(2);
    expect(await next(2)).toEqual(['low', 'low']);
    await other.store([...jobsOn('middle', 2), ...jobsOn('high', 1)]);
    expect(await next(2)).toEqual(['high', 'middle']);
    expect(await next(2)).toEqual(['middle', 'low']);
  });

  it('fills a batch from a later queue that was empty when the backlog began', async () => {
    const { other, next } = await opened();
    await other.store(jobsOn('high', 3));
    stopClock();
    await next(2);
    await other.store(jobsOn('low', 3));
    expect(await next(2)).toEqual(['high', 'low']);
  });

  it('skips a queue that is paused during a backlog, and follows a changed order', async () => {
    const { other, next } = await opened();
    await other.store(QUEUES.flatMap((queue) => jobsOn(queue, 5)));
    stopClock();
    expect(await next(1)).toEqual(['high']);
    await other.pauseQueue('high');
    expect(await next(1)).toEqual(['middle']);
    expect(await next(1, ['low', 'middle', 'high'])).toEqual(['low']);
    await other.resumeQueue('high');
    expect(await next(1)).toEqual(['high']);
  });

  it('finds the due jobs of every queue', async () => {
    const { other, execute, next } = await opened();
    await other.store(QUEUES.flatMap((queue) => jobsOn(queue, 1, 3_600)));
    await execute('update kinetis_queue_jobs set due_at = 1');
    expect(await next(5, ['middle', 'low', 'high'])).toEqual(['middle', 'low', 'high']);
  });

  it.each([
    ['delayed', { delaySeconds: 3_600 }, "due_at = 1 where queue = 'high'"],
    ['grouped', { group: 'tenant' }, null],
  ])('finds a %s job of an earlier queue within 50 ms during a backlog', async (_, fields, change) => {
    const { other, execute, next } = await opened();
    await other.store(jobsOn('low', 20));
    const advance = stopClock();
    const reserveFor = async (ms: number): Promise<string[]> => {
      const queues: string[] = [];
      for (let passed = 0; passed < ms; passed += 10) {
        advance(10);
        queues.push(...(await next(1)));
      }
      return queues;
    };
    await reserveFor(80);
    await other.store([{ ...newJob({ queue: 'high' }), ...fields }]);
    if (change !== null) await execute(`update kinetis_queue_jobs set ${change}`);
    expect(await reserveFor(60)).toContain('high');
  });

  it('keeps the order when several queues have grouped jobs', async () => {
    const { other, next } = await opened();
    const grouped = (queue: string): NewJob => ({ ...newJob({ queue }), group: 'tenant' });
    await other.store([grouped('high'), newJob({ queue: 'middle' }), grouped('low')]);
    expect(await next(5, ['low', 'middle', 'high'])).toEqual(['low', 'middle', 'high']);
  });
});

describeOnEachServer('the requests of a worker of 100 queues', (driver) => {
  it('are as many as for one queue while it is idle', async () => {
    const { connection, requests } = await countRequests(await newQueueDatabase(driver));
    const backend = await openBackend({ connection, prepareStatements: false });
    await backend.connect();
    const costOf = async (queues: readonly string[]): Promise<number> => {
      const before = requests();
      await backend.reserve(queues, 10);
      return requests() - before;
    };
    expect(await costOf(HUNDRED)).toBe(await costOf(['q0']));
  });

  it('ack and reserve in one transaction', async () => {
    const { connection, countCommits } = await countingWire(await newQueueDatabase(driver));
    const backend = await openBackend({ connection });
    await backend.store([...jobsOn('q7', 1), ...jobsOn('q99', 3)]);
    const items = await backend.reserve(HUNDRED, 2);
    const commits = countCommits();
    const acked = backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
    expect(queuesOf(await backend.reserve(HUNDRED, 2))).toEqual(['q99', 'q99']);
    await acked;
    expect(commits()).toBe(1);
  });
});

describe.runIf(isTested('postgres'))('a busy worker on PostgreSQL', () => {
  it('needs one request for each batch while no job is due', async () => {
    const { connection, requests } = await countRequests(await newQueueDatabase(driverNamed('postgresql')));
    const backend = await openBackend({ connection, prepareStatements: false, poolSize: 1 });
    await backend.store([...jobsOn('low', 30), ...jobsOn('high', 1, 3_600)]);
    const advance = stopClock();
    let items = await backend.reserve(QUEUES, 1);
    const before = requests();
    for (let batch = 0; batch < 20; batch += 1) {
      advance(10);
      const acked = backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
      items = await backend.reserve(QUEUES, 1);
      await acked;
    }
    expect(requests() - before).toBe(20);
  });

  it.for(['plain', 'tracked'])(
    'looks at its empty queues only once when it acks its last %s job',
    async (kind) => {
      const { connection, requests } = await countRequests(await newQueueDatabase(driverNamed('postgresql')));
      const backend = await openBackend({ connection, prepareStatements: false, poolSize: 1 });
      const next = () => backend.reserve(QUEUES, 2, kind === 'tracked' ? { claim: CLAIM } : {});
      const cycle = async (): Promise<number> => {
        await backend.store(jobsOn('low', 1));
        const [{ receipt }] = await next();
        const before = requests();
        const acked =
          kind === 'tracked'
            ? backend.commit({ writes: [write(receipt.key, null)], settle: receipt })
            : backend.settle([SETTLEMENTS.ack(receipt)]);
        expect(await next()).toEqual([]);
        await acked;
        return requests() - before;
      };
      stopTimers();
      await cycle();
      expect(await cycle()).toBe(2);
      expect(await backend.count('low')).toMatchObject({ ready: 0, reserved: 0 });
    },
  );
});

describeOnEachDatabase('idlePollSeconds', (driver) => {
  it('is how long an idle worker waits', async () => {
    const { connection } = await migratedDatabase(driver);
    const backend = await openBackend({ connection, idlePollSeconds: 30, notify: false });
    await backend.reserve(QUEUES, 1);
    stopTimers();
    const woken = vi.fn<() => void>();
    void backend
      .waitForWork(QUEUES, { timeoutMs: 60_000, signal: new AbortController().signal, limit: 1 })
      .then(woken);
    await vi.advanceTimersByTimeAsync(29_999);
    expect(woken).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(1);
    expect(woken).toHaveBeenCalled();
    expect(backend.idlePollSeconds).toBe(30);
  });
});

describeOnEachDatabase('a large push of similar jobs', (driver) => {
  const fields = { queue: "it's?", priority: -3, leaseSeconds: 1.5 };
  const similar = (delaySeconds: number): NewJob[] =>
    Array.from({ length: 123 }, (_, index) =>
      newJob({ ...fields, delaySeconds, body: `"${index} ? ' \\ é \0"` }),
    );

  it('keeps their order, headers and bodies', async () => {
    const backend = await openBackend({ connection: (await migratedDatabase(driver)).connection });
    const jobs = similar(0);
    expect(await backend.store(jobs)).toEqual(jobs.map(() => ({ status: 'applied' })));
    expect(await backend.reserve([fields.queue], 200)).toMatchObject(
      jobs.map(({ header, body }) => ({ header: { ...header, serial: header.serial + 1 }, body })),
    );
  });

  it('delays all of them', async () => {
    const backend = await openBackend({ connection: (await migratedDatabase(driver)).connection });
    const jobs = similar(3_600);
    await backend.store(jobs);
    expect(await backend.count(fields.queue)).toMatchObject({ ready: 0, delayed: jobs.length });
    const stored = await backend.findJob(fields.queue, jobs[0]?.id ?? '');
    expect((Number(stored?.dueAt) - Date.now()) / 3_600_000).toBeCloseTo(1, 1);
  });
});
