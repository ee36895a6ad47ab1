// @module-tag no-server
// @module-tag release
// Each case polls a thousand statuses through many seconds.
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { ServerRefused } from '../../../lib/contract/index.js';
import { Tracker } from '../../../lib/features/tracking/index.js';
import { DeferJobException } from '../../../lib/index.js';
import { LONGEST_REST_MS, POLL_MS } from '../../../lib/state/index.js';
import { deferred } from '../../support/eventually.js';
import { FeatureFixture, intercepted, memoryServers } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const WAITERS = 1_000;
/** By then, every writer knows of the callers of `watch()`. */
const SETTLED_MS = 6_000;
const advance = (ms: number) => vi.advanceTimersByTimeAsync(ms);

beforeEach(
  () =>
    void vi.useFakeTimers({
      toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
    }),
);
afterEach(() => void vi.useRealTimers());

/** Two processes on a memory store that passes on `announce()`, but loses the notification of every write. */
async function open({ hears = true, announces = true, mayWrite = true } = {}) {
  const { jobs: backend } = await memoryServers();
  const store = backend.stateStore();
  const listeners = new Set();
  const notify = (names) => listeners.forEach((listener) => listener(names));
  const seen = { reads: [], announced: [] };
  const process = (members, outcomes = backend.outcomes) => {
    const own = intercepted(store, {
      announces,
      announce: (names) => (seen.announced.push(...names), notify(names)),
      ...members,
    });
    const server = intercepted(backend, { stateStore: () => own, outcomes });
    const fixture = new FeatureFixture({ jobs: server, state: server }, { track: true });
    onTestFinished(() => fixture.stop());
    return fixture;
  };
  const stillWait = (messages) => (
    seen.reads.push(...messages.map(({ id }) => id)),
    backend.outcomes.stillWait(messages)
  );
  const waiter = process(
    {
      listen: async (listener) => void (hears && (listeners.add(listener), listener(null))),
      lookUp: (queries) => (seen.reads.push(...queries.map(({ name }) => name)), store.lookUp(queries)),
      write: (writes) =>
        mayWrite ? store.write(writes) : Promise.reject(new ServerRefused('No permission.')),
    },
    intercepted(backend.outcomes, { stillWait }),
  );
  const worker = process({});
  const job = async () => waiter.queue.job(await worker.push('a', { queue: 'own' }));
  return {
    worker,
    notify,
    seen,
    job,
    async addIdle(call, forMs = SETTLED_MS) {
      const jobs = Array.from({ length: WAITERS }, () => new LabelledJob('idle'));
      const ids = await worker.queue.pushMany(jobs, { queue: 'idle' });
      for (const id of ids) call(waiter.queue.job(id)).catch(() => undefined);
      await advance(forMs);
    },
    /** Returns just after a poll has read the job, so that its next turn is far away. */
    async afterReadOf(id) {
      seen.reads = [];
      for (let ms = 0; ms <= LONGEST_REST_MS && !seen.reads.includes(id); ms += POLL_MS)
        await advance(POLL_MS);
      expect(seen.reads.includes(id), 'the job is read').toBe(true);
    },
  };
}

const CALLS = {
  result: (job) => job.result(),
  watch: (job) => Array.fromAsync(job.watch()),
  output: (job) => Array.fromAsync(job.output()),
};

/** Returns an object that has the latest status of a job. */
function watching(job) {
  const latest = {};
  (async () => {
    for await (const status of job.watch()) Object.assign(latest, status);
  })().catch(() => undefined);
  return latest;
}

it.for(Object.keys(CALLS))('idle callers of %s() are read in every tenth poll', async (call) => {
  const { addIdle, seen } = await open();
  await addIdle(CALLS[call]);
  seen.reads = [];
  await advance(4 * POLL_MS);
  const records = call === 'output' ? 2 * WAITERS : WAITERS;
  expect(seen.reads.length).toBeGreaterThan(0);
  expect(seen.reads.length).toBeLessThanOrEqual((4 * records) / 10);
});

describe('among many callers, result() ends', () => {
  const nothing = () => undefined;
  it.for([
    ['after a notification', {}, (notify, id) => notify([id]), 0],
    ['with the next poll, after a gap in the notifications', {}, (notify) => notify(null), POLL_MS],
    ['with the next poll, if the process cannot listen', { hears: false }, nothing, POLL_MS],
    ['with the next poll, on a custom store', { announces: false }, nothing, POLL_MS],
    ['in the end, if the notification is lost', {}, nothing, LONGEST_REST_MS],
  ])('%s', async ([, options, report, withinMs]) => {
    const { addIdle, afterReadOf, job, notify, worker } = await open(options);
    const awaited = await job();
    const ended = vi.fn();
    awaited.result().catch(ended);
    await addIdle(CALLS.result);
    await afterReadOf(awaited.id);
    await worker.queue.job(awaited.id).cancel();
    report(notify, awaited.id);
    await advance(withinMs);
    expect(ended).toHaveBeenCalledWith(expect.objectContaining({ code: 'JOB_CANCELLED' }));
  });
});

describe('among many callers, watch() yields', () => {
  it.for([
    ['that the worker announces', {}],
    ['if its process may not ask for announcements', { mayWrite: false }],
  ])('the start, the progress and the retry of a job %s', async ([, options]) => {
    const { addIdle, afterReadOf, job, worker } = await open(options);
    const awaited = await job();
    const status = watching(awaited);
    await addIdle(CALLS.watch);
    const [progressing, deferring] = [deferred(), deferred()];
    worker.handler = async (delivery) => {
      await progressing.promise;
      await delivery.progress(50);
      await deferring.promise;
      throw new DeferJobException(3_600);
    };
    const steps = [
      [() => worker.start({ queues: ['own'] }), { state: 'running', progress: null }],
      [progressing.resolve, { state: 'running', progress: 50 }],
      [deferring.resolve, { state: 'waiting' }],
    ];
    for (const [cause, expected] of steps) {
      await afterReadOf(awaited.id);
      cause();
      await advance(2 * POLL_MS);
      expect(status).toMatchObject(expected);
    }
  });

  it('the start of a job whose worker has not yet learned of the callers', async () => {
    const { addIdle, afterReadOf, job, worker } = await open();
    worker.handler = () => new Promise(() => undefined);
    await job();
    worker.start({ queues: ['own'] });
    await advance(2 * POLL_MS);
    const awaited = await job();
    const status = watching(awaited);
    await addIdle(CALLS.watch, 4 * POLL_MS);
    await afterReadOf(awaited.id);
    worker.start({ queues: ['own'] });
    await advance(POLL_MS);
    expect(status).toMatchObject({ state: 'running' });
  });

  it('that a job waits again, when the claim of a crashed worker expires', async () => {
    const { addIdle, job, worker } = await open();
    const awaited = await job();
    const status = watching(awaited);
    await addIdle(CALLS.watch);
    const claimed = (record) => ({
      ...record,
      state: 'running',
      attempts: 1,
      run: 'crashed',
      claimMs: 1_000,
    });
    await worker.connection.feature(Tracker).records.update(awaited.id, claimed);
    await advance(2 * POLL_MS);
    expect(status).toMatchObject({ state: 'running' });
    await advance(1_000);
    expect(status).toMatchObject({ state: 'waiting' });
  });
});

it('a worker announces nothing for the callers of result()', async () => {
  const { addIdle, job, seen, worker } = await open();
  await addIdle(CALLS.result);
  const awaited = await job();
  worker.handler = (delivery) => delivery.progress(1).then(() => new Promise(() => undefined));
  worker.start({ queues: ['own'] });
  await advance(SETTLED_MS);
  expect(await awaited.status()).toMatchObject({ state: 'running', progress: 1 });
  expect(seen.announced).toEqual([]);
});
