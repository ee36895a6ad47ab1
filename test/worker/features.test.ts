import { expect, test } from 'vitest';
import { UnserializableJobException } from '../../lib/contract/index.js';
import { JobDeferred, JobFailedPermanently, JobStarted, JobSucceeded } from '../../lib/events/index.js';
import { sleep } from '../../lib/internal/time.js';
import type { Feature, Verdict } from '../../lib/queue/index.js';
import { Attempted } from '../support/attempted-backend.js';
import { deferred } from '../support/eventually.js';
import { ScriptedBackend } from '../support/scripted-backend.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { LabelledJob, WorkerBench } from '../support/worker-bench.js';

useVirtualTime();

const EVENTS = [JobStarted, JobSucceeded, JobDeferred, JobFailedPermanently];

function benchWith(feature: Feature, backend = new ScriptedBackend()): WorkerBench {
  return new WorkerBench(backend, undefined, null, [feature]);
}

test('beforePush sees every job of a call, and its error stores nothing', async () => {
  const error = new Error('no');
  const seen: string[][] = [];
  const bench = benchWith({
    async beforePush(pushes) {
      seen.push(pushes.map(({ job }) => (job as LabelledJob).label));
      throw error;
    },
  });
  const jobs = [new LabelledJob('b'), new LabelledJob('c')];
  await expect(bench.push('a')).rejects.toBe(error);
  await expect(bench.queue.pushMany(jobs)).rejects.toBe(error);
  await expect(bench.queue.chain(jobs)).rejects.toBe(error);
  expect(seen).toEqual([['a'], ['b', 'c'], ['b', 'c']]);
  expect(await bench.queue.size()).toBe(0);
});

test('the lease is renewed while beforeRun and afterRun wait', async () => {
  const rivals: unknown[] = [];
  const outlastLease = async (): Promise<undefined> => {
    await sleep(1_500);
    rivals.push(...(await bench.backend.reserve(['default'], 1)));
  };
  const bench = benchWith({ beforeRun: outlastLease, afterRun: outlastLease }, new ScriptedBackend(1));
  await bench.push('a');
  await bench.worker({}, EVENTS).processNext(1);
  expect(rivals).toEqual([]);
  expect(bench.events).toEqual([expect.any(JobStarted), expect.any(JobSucceeded)]);
});

test('a success from beforeRun skips the handler and still continues the chain', async () => {
  const bench = benchWith({
    beforeRun: async ({ job }) => (job.args['label'] === 'a' ? { action: 'succeed' } : undefined),
  });
  await bench.queue.chain([new LabelledJob('a'), new LabelledJob('b')]);
  await bench.worker({ maxJobs: 2 }).run();
  expect(bench.begun).toEqual(['b']);
  expect(bench.backend.applied).toEqual(['ack', 'ack']);
});

test('beforeRun can requeue a job with a delay, without spending an attempt', async () => {
  const bench = benchWith({ beforeRun: () => ({ action: 'requeue', error: null, delaySeconds: 7 }) });
  await bench.push('a');
  await bench.worker().processNext(1);
  expect(bench.begun).toEqual([]);
  expect(bench.backend.settlements.map(({ settlement }) => settlement)).toEqual([
    { operation: 'release', receipt: expect.anything(), changes: {}, delaySeconds: 7 },
  ]);
});

test('a forced stop requeues a job whose beforeRun waits, and its handler never starts', async () => {
  const [entered, token] = [deferred(), deferred<undefined>()];
  const bench = benchWith({ beforeRun: () => (entered.resolve(), token.promise) });
  const disposed = deferred();
  bench.hooks.dispose = disposed.resolve;
  await bench.push('a');
  const worker = bench.worker();
  const run = worker.run();
  await entered.promise;
  await worker.forceStop();
  token.resolve(undefined);
  await Promise.all([run, disposed.promise]);
  expect(bench.begun).toEqual([]);
  expect(bench.backend.applied).toEqual(['release']);
});

test.each<[string, () => ScriptedBackend, Partial<Verdict>]>([
  ['exhausted attempts', () => new ScriptedBackend(), { action: 'fail', cause: 'exhausted' }],
  ['the crash limit', () => new Attempted(9), { action: 'fail', cause: 'crash-limit' }],
])('afterRun sees %s before the settlement, and afterSettle after it', async (_, backend, expected) => {
  const seen: unknown[] = [];
  const record = (_delivery: unknown, verdict: Verdict): undefined =>
    void seen.push([verdict, bench.backend.applied]);
  const bench = benchWith({ afterRun: record, afterSettle: record }, backend());
  bench.handler = () => Promise.reject(new Error('no'));
  await bench.push('a');
  await bench.worker().processNext(1);
  expect(seen).toMatchObject([
    [expected, []],
    [expected, ['fail']],
  ]);
});

test('afterRun sees the failure of a job whose follow-ups the backend rejects', async () => {
  const actions: string[] = [];
  const bench = benchWith({ afterRun: (_delivery, { action }) => void actions.push(action) });
  await bench.queue.chain([new LabelledJob('a'), new LabelledJob('b')]);
  const settle = bench.backend.settle.bind(bench.backend);
  bench.backend.settle = async (settlements) =>
    settlements[0]?.operation === 'ack'
      ? [{ status: 'refused', error: new UnserializableJobException('Too large.') }]
      : settle(settlements);
  await bench.worker().processNext(1);
  expect(actions).toEqual(['succeed', 'fail']);
  expect(bench.backend.applied).toEqual(['fail']);
});

test('a feature can abort a running job and replace its retry', async () => {
  const cancelled = new Error('cancelled');
  const bench = benchWith({
    beforeRun: (delivery) => void setTimeout(() => delivery.abort(cancelled), 10),
    afterRun: ({ signal }) => ({ action: 'fail', error: signal.reason, cause: 'fatal' }),
  });
  bench.handler = ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', reject));
  await bench.push('a', { maxAttempts: 5 });
  await bench.worker({}, [JobFailedPermanently]).processNext(1);
  expect(bench.events).toMatchObject([{ error: cancelled, cause: 'fatal' }]);
});

test('afterSettle is not called for a settlement that was not applied', async () => {
  const seen: Verdict[] = [];
  const bench = benchWith({ afterSettle: (_delivery, verdict) => void seen.push(verdict) });
  await bench.push('a');
  bench.backend.nextSettlements.push('stale');
  await bench.worker().processNext(1);
  expect(seen).toEqual([]);
});

test('a delivery hook that throws stops the worker with 70 and leaves the job unsettled', async () => {
  const error = new Error('a bug');
  const bench = benchWith({ afterRun: () => Promise.reject(error) });
  await bench.push('a');
  expect(await bench.worker().run()).toMatchObject({ exitCode: 70, error });
  expect([bench.backend.applied, bench.disposed]).toEqual([[], 1]);
});

test('a periodic task repeats, survives an error, and ends with the worker', async () => {
  const third = deferred();
  let runs = 0;
  const bench = benchWith({
    async periodicTask() {
      runs += 1;
      if (runs === 2) throw new Error('no');
      if (runs === 3) third.resolve();
      return 100;
    },
  });
  const worker = bench.worker();
  const run = worker.run();
  await third.promise;
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
  await sleep(300);
  expect(runs).toBe(3);
  expect(bench.logged('worker.observer-failed')).toHaveLength(1);
});
