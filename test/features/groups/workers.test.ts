import { describe, expect, onTestFinished, test } from 'vitest';
import {
  DeferJobException,
  InvalidQueueArgumentException,
  memory,
  type QueueBackend,
  QueueConfigurationException,
} from '../../../lib/index.js';
import { QueueAdmin } from '../../../lib/api/index.js';
import { testBackendContext } from '../../../lib/testing.js';
import type { WorkerOptions } from '../../../lib/worker/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { newJob } from '../../support/backends/jobs.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { useVirtualTime } from '../../support/time.js';
import { type Handler, LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { describeOnEachStore, LEASE_SECONDS } from './stores.js';
import { isTested } from '../../support/servers.js';

type Fixture = WorkerFixture<QueueBackend>;

const ONE_PER_GROUP = { default: { perGroup: { concurrency: 1 } } };

function start(backend: QueueBackend, handler: Handler, options: Partial<WorkerOptions> = {}): Fixture {
  const fixture = new WorkerFixture(backend);
  fixture.handler = handler;
  const worker = fixture.worker({ concurrency: 20, ...options });
  const result = worker.run();
  onTestFinished(async () => void (await worker.forceStop().then(() => result)));
  return fixture;
}

/** The first letter of a label is the job's group. */
async function push({ queue }: Fixture, labels: readonly string[], maxAttempts = 1): Promise<void> {
  await queue.pushMany(
    labels.map((label) => ({ job: new LabelledJob(label), group: label.charAt(0), maxAttempts })),
  );
}

const numbered = (group: string, count: number): string[] =>
  Array.from({ length: count }, (_, n) => `${group}${n}`);
const untilAborted: Handler = ({ signal }) => sleep(600_000, signal).then(() => signal.throwIfAborted());
const begins = (fixture: Fixture, label: string) => eventually(label, () => fixture.begun.includes(label));
const drained = ({ queue }: Fixture) =>
  waitFor('an empty queue', async () => {
    const { ready, delayed, reserved } = await queue.counts();
    return ready === 0 && delayed === 0 && reserved === 0;
  });

/** Starts a worker on each backend, and returns the times of the starts. */
async function startsOnFourWorkers(backends: readonly QueueBackend[], jobs: number): Promise<number[]> {
  const starts: number[] = [];
  await push(new WorkerFixture(backends[0] as QueueBackend), numbered('a', jobs));
  for (const backend of backends) start(backend, () => starts.push(performance.now()));
  await eventually('all starts', () => starts.length === jobs);
  return starts;
}

const RATE = { max: 100, perSeconds: 1, burst: 11 };
const RATE_LIMITS = [
  ['queue', { rate: RATE }],
  ['group', { perGroup: { rate: RATE } }],
] as const;

/** `jitterMs` is how much later than its reserve a handler may start. */
function expectRate(starts: readonly number[], jitterMs: number): void {
  const excess = starts.flatMap((from, first) =>
    starts.slice(first).map((to, index) => index + 1 - ((to - from + jitterMs) * RATE.max) / 1_000),
  );
  expect(excess.reduce((most, each) => Math.max(most, each))).toBeLessThanOrEqual(RATE.burst);
  const seconds = (Number(starts.at(-1)) - Number(starts[0])) / 1_000;
  expect((starts.length - RATE.burst) / seconds).toBeGreaterThanOrEqual(0.95 * RATE.max);
}

describe.runIf(isTested('memory'))('in virtual time', () => {
  useVirtualTime();
  test.each(RATE_LIMITS)(
    'four workers use the rate of a %s, and exceed it in no window',
    async (_, limits) => {
      const backend = await memory({ limits: { default: limits } })(testBackendContext());
      expectRate(await startsOnFourWorkers([backend, backend, backend, backend], 300), 1);
    },
  );
});

describeOnEachStore('workers with groups', (open, name) => {
  // The clock of the memory store stands still, so its rate is tested above.
  for (const [scope, limits] of name === 'memory' ? [] : RATE_LIMITS) {
    test(
      `four workers use the rate of a ${scope}, and exceed it in no window`,
      { tags: ['release', 'alone'] },
      async () => {
        const { second } = await open({ default: limits });
        expectRate(
          await startsOnFourWorkers([await second(), await second(), await second(), await second()], 500),
          100,
        );
      },
    );
  }

  test('two workers run one job of each group at a time, in order, each once', async () => {
    const store = await open(ONE_PER_GROUP);
    const [log, running] = [[] as string[], new Set<unknown>()];
    const handler: Handler = async ({ group, attempts }, { label }) => {
      log.push(running.has(group) || attempts > 1 ? `${label} overlaps` : label);
      running.add(group);
      await sleep(1);
      running.delete(group);
    };
    const first = start(store.backend, handler);
    start(await store.second(), handler);
    const labels = [...'abc'].flatMap((group) => numbered(group, 15));
    await push(first, labels);
    await drained(first);
    expect(log.toSorted((a, b) => a.charAt(0).localeCompare(b.charAt(0)))).toEqual(labels);
  });

  test('a group with 100 jobs leaves nine of the ten slots of its queue to others', async () => {
    const store = await open({ default: { concurrency: 10, ...ONE_PER_GROUP.default } });
    const worker = start(store.backend, untilAborted);
    await push(worker, numbered('a', 100));
    await begins(worker, 'a0');
    await push(worker, [...'bcdefghijkl']);
    await eventually('ten starts', () => worker.begun.length >= 10);
    expect(await worker.queue.counts()).toMatchObject({ reserved: 10, ready: 101 });
    expect(worker.begun.filter((label) => label.startsWith('a'))).toEqual(['a0']);
    expect(await new QueueAdmin(worker.queue).limits('default', { groups: 1 })).toMatchObject({
      heldBy: 'concurrency',
      groups: 12,
      largestGroups: [{ group: 'a', waiting: 99, running: 1, heldBy: 'concurrency' }],
    });
  });

  test('a job with one attempt still runs after 50 others have passed it', async () => {
    const store = await open(ONE_PER_GROUP);
    const finish = deferred();
    const worker = start(store.backend, (_, { label }) => label === 'a0' && finish.promise);
    await push(worker, ['a0', 'a1', ...numbered('b', 50)]);
    await begins(worker, 'b49');
    expect(worker.begun).not.toContain('a1');
    finish.resolve();
    await drained(worker);
    expect(worker.begun.filter((label) => label === 'a1')).toHaveLength(1);
    expect(await worker.queue.counts()).toMatchObject({ failed: 0 });
  });

  test('a frozen worker loses its group after one lease, and its late ack frees nothing', async () => {
    const store = await open(ONE_PER_GROUP);
    const [thaw, finish] = [deferred(), deferred()];
    const frozen = start(store.backend, () => thaw.promise, {
      concurrency: 1,
      maxJobs: 1,
      renewLeases: false,
    });
    await push(frozen, ['a0', 'a1'], 3);
    await begins(frozen, 'a0');
    await store.advance(LEASE_SECONDS + 1);
    const other = start(await store.second(), (_, { label }) => label === 'a0' && finish.promise);
    await begins(other, 'a0');
    thaw.resolve();
    await eventually('the late ack', () => frozen.disposed === 1);
    await push(other, ['b0']);
    await begins(other, 'b0');
    expect(other.begun).toEqual(['a0', 'b0']);
    finish.resolve();
    await begins(other, 'a1');
  });

  test('with strict order, the second job does not start while the first waits to run again', async () => {
    const store = await open({ default: { perGroup: { concurrency: 1, ordered: true } } });
    const worker = start(store.backend, ({ attempts, deferrals }, { label }) => {
      if (label === 'a0' && attempts === 1) throw new Error('failed');
      if (label === 'a0' && deferrals === 0) throw new DeferJobException(100);
    });
    await push(worker, ['a0', 'a1'], 2);
    await waitFor('the deferral', async () => (await worker.queue.counts()).delayed === 1);
    await push(worker, ['b0']);
    await begins(worker, 'b0');
    const { browse } = new QueueAdmin(worker.queue);
    const { jobs } = await browse.list({ queue: 'default', state: 'delayed' });
    await browse.promote('default', String(jobs[0]?.id));
    await drained(worker);
    expect(worker.begun).toEqual(['a0', 'a0', 'b0', 'a0', 'a1']);
  });

  test('with strict order, a failed job frees its group, and its retry waits for the running job', async () => {
    const store = await open({ default: { perGroup: { concurrency: 1, ordered: true } } });
    const finish = deferred();
    const worker: Fixture = start(store.backend, (_, { label }) => {
      if (worker.begun.length === 1) throw new Error('failed');
      return label === 'a1' && finish.promise;
    });
    await push(worker, ['a0', 'a1', 'a2']);
    await begins(worker, 'a1');
    const admin = new QueueAdmin(worker.queue);
    await admin.failed.retryAll();
    await waitFor('the retried job to be in its group', async () => {
      return (await admin.limits('default')).largestGroups[0]?.waiting === 2;
    });
    expect(worker.begun).toEqual(['a0', 'a1']);
    finish.resolve();
    await drained(worker);
    expect(worker.begun).toEqual(['a0', 'a1', 'a2', 'a0']);
  });

  test('a wrapper that drops the group of reserved jobs is reported, and loses no job', async () => {
    const store = await open(ONE_PER_GROUP);
    const reserve = store.backend.reserve.bind(store.backend);
    let reserves = 0;
    store.backend.reserve = async (queues, limit) => {
      if ((reserves += 1) > 20) throw new RangeError('The worker is in a loop.');
      return (await reserve(queues, limit)).map((item) => ({ ...item, group: undefined }));
    };
    const fixture = new WorkerFixture(store.backend);
    await push(fixture, ['a0', 'b0']);
    const result = await fixture.worker().run();
    expect(result).toMatchObject({ exitCode: 64, error: expect.any(QueueConfigurationException) });
    expect(await fixture.queue.counts()).toMatchObject({ ready: 2, reserved: 0, failed: 0 });
  });

  test.each(['pauseGroup', 'pauseQueue'] as const)(
    'after a 429, %s() holds back the jobs on every worker',
    async (method) => {
      const store = await open(ONE_PER_GROUP);
      const first = start(
        store.backend,
        async (delivery) => {
          await delivery[method]({ seconds: 100 });
          throw new DeferJobException(0);
        },
        { maxJobs: 1 },
      );
      await push(first, ['a0', 'a1']);
      await eventually('the deferral', () => first.disposed === 1);
      const other = new WorkerFixture(await store.second());
      const runAll = async (): Promise<string[]> => {
        while (await other.worker().processNext(0.01));
        return other.begun.splice(0);
      };
      await push(other, ['b0']);
      expect(await runAll()).toEqual(method === 'pauseGroup' ? ['b0'] : []);
      await store.advance(101);
      expect((await runAll()).filter((label) => label !== 'b0')).toEqual(['a0', 'a1']);
      expect(await other.queue.counts()).toMatchObject({ ready: 0, failed: 0 });
    },
  );

  test('a pause that cannot work is rejected', async () => {
    const store = await open({});
    const errors: unknown[] = [];
    const worker = start(store.backend, async (delivery) => {
      const pausing =
        delivery.group === null ? delivery.pauseGroup({ seconds: 1 }) : delivery.pauseGroup({ seconds: NaN });
      errors.push(
        await pausing.catch((error: unknown) => error),
        await delivery.pauseQueue({ seconds: 1 }).catch((error: unknown) => error),
      );
    });
    await worker.push('plain');
    await push(worker, ['a0']);
    await drained(worker);
    expect(errors).toEqual(Array(4).fill(expect.any(InvalidQueueArgumentException)));
  });
});

test(
  'a job behind a million jobs of a blocked group comes in the next reserve',
  { tags: ['release'] },
  async () => {
    const backend = await memory({ limits: ONE_PER_GROUP })(testBackendContext());
    const job = { ...newJob(), queue: 'default', group: 'a' };
    await backend.store(Array.from({ length: 1_000_000 }, () => job));
    await backend.reserve(['default'], 1);
    await backend.store([{ ...job, group: 'b' }]);
    expect(await backend.reserve(['default'], 10)).toMatchObject([{ group: 'b' }]);
  },
);
