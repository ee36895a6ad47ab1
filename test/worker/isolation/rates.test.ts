import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import {
  LIMITS_OVERRIDE,
  type LimitsOverride,
  parseArgument,
  type QueueLimits,
} from '../../../lib/contract/index.js';
import { defineJob } from '../../../lib/jobs/index.js';
import { WaitingArea } from '../../../lib/worker/fetch/waiting-area.js';
import { ChildPool, QueueWorker, type WorkerOptions } from '../../../lib/worker/index.js';
import { describeOnEachStore, type OpenStore } from '../../features/groups/stores.js';
import { waitFor } from '../../support/eventually.js';
import { DEFAULTS, WorkerFixture } from '../../support/worker/worker-fixture.js';

class Render extends defineJob('render', { isolated: true }) {}

/** A child that reports each job to the test. It boots, and ends a job, when the test responds. */
const CHILD = `
const open = new Map();
let lastId = 0;
const notify = (method, ...args) => process.send({ kinetis: 'call', id: null, method, args });
const ask = (call) => new Promise((resolve) => {
  open.set(++lastId, resolve);
  process.send({ kinetis: 'call', id: lastId, method: 'backend', args: [call] });
});
process.on('message', async ({ kinetis, id, method, args }) => {
  if (kinetis === 'resolve') return open.get(id)();
  if (method === 'close') process.exit();
  if (method !== 'run') return;
  notify('started');
  await ask({ name: args[1].body.group ?? args[1].queue });
  process.send({ kinetis: 'resolve', id, value: { type: 'returned', result: {} } });
});
await ask({});
notify('booted', 0);
`;

const RATE = { max: 1, perSeconds: 100 };
/** Lets one more job start. */
const INTERVAL_SECONDS = 102;
/** More than half of the rate's margin, and far less than the longest wait for a child. */
const LATE_MS = 600;

interface Setting {
  readonly limits?: QueueLimits;
  readonly override?: LimitsOverride;
  readonly options?: Partial<WorkerOptions>;
}

/** A worker with one child. */
async function setUp(open: OpenStore, { limits, override, options }: Setting) {
  const store = await open(limits ? { default: limits } : {});
  const { backend } = store;
  if (override)
    await backend.limitControls().override('default', parseArgument('', LIMITS_OVERRIDE, override));
  let intervals = 0;
  let skippedMs = 0;
  const realNow = performance.now.bind(performance);
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => realNow() + skippedMs);
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-'));
  const entry = join(folder, 'child.mjs');
  writeFileSync(entry, CHILD);
  const starts: { name: string; interval: number }[] = [];
  const blocked: (() => void)[] = [];
  const children = new ChildPool({
    entry: () => entry,
    args: [],
    maxProcesses: 1,
    idleSeconds: 60,
    backend: ({ name }) => {
      if (name !== undefined) starts.push({ name, interval: intervals });
      return new Promise((resolve) => blocked.push(resolve));
    },
  });
  const fixture = new WorkerFixture(backend, [Render]);
  const { connection, registry, logger } = fixture;
  const worker = new QueueWorker(
    { connection, registry, logger, children, scopes: fixture.scopes(), listeners: [], telemetry: null },
    { ...DEFAULTS, concurrency: 3, pollTimeoutSeconds: 0.02, ...options },
  );
  onTestFinished(async () => {
    await Promise.all([worker.forceStop(), children.close()]);
    clock.mockRestore();
    rmSync(folder, { recursive: true });
  });
  const untilBlocked = () => waitFor('the child', () => blocked.length > 0);
  return {
    fixture,
    worker,
    starts,
    untilBlocked,
    reserved: async () => (await backend.count('default')).reserved,
    untilSucceeded: (count: number) =>
      waitFor('a success', () => fixture.logged('job.succeeded').length >= count),
    async nextInterval() {
      intervals += 1;
      await store.advance(INTERVAL_SECONDS);
    },
    /** Ends the boot or the job of the child, and lets the waiting jobs be late for it. */
    async proceed() {
      await untilBlocked();
      skippedMs += LATE_MS;
      blocked.shift()!();
    },
  };
}

describeOnEachStore('isolated jobs that wait for a child', (open, store) => {
  test.each([
    ['their queue', { limits: { rate: RATE } }],
    ['their group', { limits: { perGroup: { rate: RATE } } }],
    ['an override', { override: { rate: RATE } }],
  ])('keep the rate of %s, and use no attempt', async (_, setting) => {
    const { fixture, worker, starts, ...site } = await setUp(open, setting);
    await fixture.queue.pushMany([new Render({}), new Render({})], { group: 'a' });
    void worker.run();
    await site.untilBlocked();
    await site.nextInterval();
    await site.proceed();
    await site.proceed();
    await site.untilSucceeded(1);
    await waitFor(
      'the second job to start or to be held back',
      async () => starts.length > 1 || (await site.reserved()) === 0,
    );
    // On SQL, advancing the clock updates every row, and could deadlock with a reserve.
    await worker.change({ isPaused: true });
    await site.nextInterval();
    await worker.change({ isPaused: false });
    await site.proceed();
    await site.untilSucceeded(2);
    expect(starts).toMatchObject([{ interval: 1 }, { interval: 2 }]);
    expect(fixture.logged('job.succeeded')).toMatchObject([{ attempts: 1 }, { attempts: 1 }]);
  });

  test.each([
    ['no limits', {}],
    ['a concurrency limit', { limits: { concurrency: 2 } }],
    ['a rate only for groups', { limits: { perGroup: { rate: RATE } } }],
    ['an override of its concurrency', { override: { concurrency: 2 } }],
  ])('are not requeued if their queue has %s', async (_, setting) => {
    const { fixture, worker, proceed, untilSucceeded } = await setUp(open, setting);
    await fixture.queue.push(new Render({}));
    void worker.run();
    await proceed();
    await proceed();
    await untilSucceeded(1);
    expect(fixture.logged('job.given-back')).toEqual([]);
  });

  test('count towards maxJobs only when they run', async () => {
    const { fixture, worker, proceed } = await setUp(open, {
      limits: { rate: RATE },
      options: { maxJobs: 1 },
    });
    await fixture.queue.push(new Render({}));
    const running = worker.run();
    await proceed();
    await proceed();
    await running;
    expect(fixture.logged('job.given-back')).toMatchObject([{ level: 'debug' }]);
    expect(fixture.logged('job.succeeded')).toHaveLength(1);
  });

  test.runIf(store === 'memory')(
    'run in a worker that takes one job, also if their requeue is slow',
    async () => {
      const options = { once: true };
      const { fixture, worker, proceed, untilBlocked } = await setUp(open, {
        limits: { rate: RATE },
        options,
      });
      await fixture.queue.push(new Render({}));
      const running = worker.run();
      await untilBlocked();
      // The requeue lasts until the worker waits for it. A worker that polls first finds no job, and waits only as it stops.
      const waitsForRequeues = vi.spyOn(WaitingArea.prototype, 'requeuesEnded');
      onTestFinished(() => waitsForRequeues.mockRestore());
      const { backend } = fixture.connection;
      const settle = backend.settle.bind(backend);
      backend.settle = async (settlements) => {
        await waitFor('the worker to wait for its requeue', () => waitsForRequeues.mock.calls.length > 0);
        return settle(settlements);
      };
      await proceed();
      await Promise.race([running, proceed()]);
      await running;
      expect(fixture.logged('job.succeeded')).toHaveLength(1);
    },
  );

  // It advances the clock while the worker is busy.
  test.runIf(store === 'memory')('start in every group although a busy queue shares the child', async () => {
    const options = { queues: ['default', 'busy'], queuesTakeTurns: true };
    const { fixture, worker, starts, ...site } = await setUp(open, { limits: { rate: RATE }, options });
    const backlog = () => Array.from({ length: 200 }, () => new Render({}));
    for (const where of [{ group: 'a' }, { group: 'b' }, { queue: 'busy' }])
      await fixture.queue.pushMany(backlog(), where);
    void worker.run();
    const startsOf = (name: string) => starts.filter((each) => each.name === name);
    while (['a', 'b', 'busy'].some((name) => startsOf(name).length < 2)) {
      expect(starts.length).toBeLessThan(200);
      await site.untilBlocked();
      await site.untilSucceeded(starts.length - 1);
      if ((await site.reserved()) === 0) await site.nextInterval();
      await waitFor('a job under the rate', async () => (await site.reserved()) > 0);
      await site.proceed();
    }
  });
});
