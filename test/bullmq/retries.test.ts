// @module-tag no-server
// @module-tag release
// The tests repeat their calls in many orders.
import { describe, expect, it, vi } from 'vitest';
import * as bullmq from '../../lib/bullmq.js';
import { loadJob } from '../../lib/bullmq/classes/job.js';
import { retryingJobs } from '../../lib/bullmq/jobs/retry-jobs.js';
import { ConnectionFailed, memory } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { type Interceptor, wrap } from '../support/feature-fixture.js';
import { useVirtualTime } from '../support/time.js';

useVirtualTime();

const BROKER = { unique: false, browse: false, failedJobs: 'scan' };

/** Two producers and one job that has ended. `far` has its requests intercepted. */
async function open(capabilities: object, state: string, opts = {}, options = {}) {
  const backend: any = await memory({ stateStore: true, ...options })({ warn() {} });
  backend.capabilities = { ...backend.capabilities, ...capabilities };
  const intercept: Interceptor = async (_, call) => (await site.beforeRequest(), call());
  const stateStore = () => wrap(backend.stateStore(), {}, intercept);
  const connection = () => backend;
  const near = new bullmq.Queue('mail', { connection });
  const far = new bullmq.Queue('mail', { connection: () => wrap(backend, { stateStore }, intercept) });
  const { id } = await near.add('a', {}, opts);
  const site = {
    backend,
    near,
    far,
    id,
    runs: 0,
    beforeRequest: (): unknown => undefined,
    async work() {
      const processor = async () => {
        site.runs += 1;
        if (state === 'failed') throw new Error(`run ${site.runs}`);
      };
      const worker = new bullmq.Worker('mail', processor, { connection });
      await sleep(20);
      await worker.close();
    },
  };
  await site.work();
  await far.waitUntilReady();
  return site;
}

/** Repeats `test`, with `rival` before each of the requests of `far` in turn. */
async function atEachRequest(opening, rival, test) {
  for (let place = 1, requests = 1; place <= requests + 1; place += 1) {
    const site = await opening();
    requests = 0;
    site.beforeRequest = () => (requests += 1) === place && Promise.race([rival(site), sleep(100)]);
    await test(site);
  }
}

describe.for([
  ['a backend that can browse', {}],
  ['a broker', BROKER],
] as const)('on %s', ([, capabilities]) => {
  it.for(['failed', 'completed'] as const)('two retries run a %s job once', (state) =>
    atEachRequest(
      () => open(capabilities, state),
      (site) =>
        sleep(2)
          .then(() => site.near.retryJobs({ state }))
          .then(site.work),
      async (site) => {
        await site.far.retryJobs({ state });
        await site.work();
        expect(site.runs).toBe(2);
        const notes =
          state === 'failed'
            ? { failedReason: 'run 2', stacktrace: [expect.any(String), expect.any(String)] }
            : {};
        expect(await site.near.getJobs()).toMatchObject([{ id: site.id, attemptsMade: 2, ...notes }]);
      },
    ),
  );

  it.for([
    ['failed', { jobId: 'a' }],
    ['failed', { removeOnComplete: true }],
    ['completed', { jobId: 'a' }],
  ] as const)('a %s job with %j is found during its retry', ([state, opts]) =>
    atEachRequest(
      () => open(capabilities, state, opts),
      ({ near }) => near.retryJobs({ state }),
      async ({ far, id }) => expect(await far.getJobState(id)).not.toBe('unknown'),
    ),
  );

  it.for(['failed', 'completed'] as const)('a repetition after an error runs a %s job once', (state) =>
    atEachRequest(
      () => open(capabilities, state),
      () => Promise.reject(new ConnectionFailed('The server is down.')),
      async (site) => {
        const retry = retryingJobs(loadJob.bind(null, site.far), state, Infinity);
        await site.far.withStore(retry).catch(() => site.work().then(() => site.far.withStore(retry)));
        // A job that waits in the record of its key is pushed after a lease.
        vi.setSystemTime(Date.now() + 60_000);
        await site.work();
        expect(site.runs).toBe(2);
      },
    ),
  );

  it('a job that is removed during its retry does not run', () =>
    atEachRequest(
      () => open(capabilities, 'failed'),
      ({ near, id }) => near.remove(id),
      async (site) => {
        await site.far.retryJobs();
        if (await site.near.getJob(site.id)) await site.near.remove(site.id);
        await site.work();
        expect(site.runs).toBe(1);
      },
    ));
});

it.each([{}, BROKER])(
  'a failed job that has left the history can be retried and removed: %j',
  async (kind) => {
    const site = await open(kind, 'failed', { jobId: 'a' }, { history: { maxAgeSeconds: 1 } });
    for (const removes of [false, true]) {
      await sleep(1_100);
      if (removes) await site.near.remove('a');
      await site.near.retryJobs();
      await site.work();
      expect(site.runs).toBe(2);
    }
  },
);

it('on a broker, a failed job that another reader hides for a moment is retried', async () => {
  const site = await open(BROKER, 'failed');
  vi.spyOn(site.backend, 'findFailed').mockResolvedValueOnce(null);
  await site.near.retryJobs();
  expect(await site.near.getJobState(site.id)).toBe('waiting');
});

it('on a broker, a job that starts during its removal is not reported as removed', () =>
  atEachRequest(
    () => open(BROKER, 'completed'),
    (site) => {
      const processor = () => ((site.hasStarted = true), sleep(1_000));
      site.worker = new bullmq.Worker('mail', processor, { connection: () => site.backend });
      return sleep(20);
    },
    async (site) => {
      await site.near.add('b', {}, { jobId: 'b' });
      const removed = await site.far.remove('b');
      await site.worker?.close();
      expect(removed).toBe(site.hasStarted ? 0 : 1);
    },
  ));
