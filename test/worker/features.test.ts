// @module-tag no-server
import { expect, test } from 'vitest';
import { UnserializableJobException } from '../../lib/contract/index.js';
import { JobDeferred, JobFailedPermanently, JobStarted, JobSucceeded } from '../../lib/events/index.js';
import { sleep } from '../../lib/internal/time.js';
import type { Feature, Verdict } from '../../lib/queue/index.js';
import { Attempted } from '../support/backends/recording-backend.js';
import { deferred } from '../support/eventually.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { useVirtualTime } from '../support/time.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const EVENTS = [JobStarted, JobSucceeded, JobDeferred, JobFailedPermanently];

function fixtureWith(feature: Feature, backend = new ScriptedBackend()): WorkerFixture {
  return new WorkerFixture(backend, undefined, null, [feature]);
}

test('beforePush sees every job of a call, and its error stores nothing', async () => {
  const error = new Error('no');
  const seen: string[][] = [];
  const fixture = fixtureWith({
    async beforePush(pushes) {
      seen.push(pushes.map(({ job }) => (job as LabelledJob).label));
      throw error;
    },
  });
  const jobs = [new LabelledJob('b'), new LabelledJob('c')];
  await expect(fixture.push('a')).rejects.toBe(error);
  await expect(fixture.queue.pushMany(jobs)).rejects.toBe(error);
  await expect(fixture.queue.chain(jobs)).rejects.toBe(error);
  expect(seen).toEqual([['a'], ['b', 'c'], ['b', 'c']]);
  expect(await fixture.queue.size()).toBe(0);
});

test('the lease is renewed while beforeRun and afterRun wait', async () => {
  const rivals: unknown[] = [];
  const outlastLease = async (): Promise<undefined> => {
    await sleep(1_500);
    rivals.push(...(await fixture.backend.reserve(['default'], 1)));
  };
  const fixture = fixtureWith({ beforeRun: outlastLease, afterRun: outlastLease }, new ScriptedBackend(1));
  await fixture.push('a');
  await fixture.worker({}, EVENTS).processNext(1);
  expect(rivals).toEqual([]);
  expect(fixture.events).toEqual([expect.any(JobStarted), expect.any(JobSucceeded)]);
});

test('a success from beforeRun skips the handler and still continues the chain', async () => {
  const fixture = fixtureWith({
    beforeRun: async ({ job }) => (job.args['label'] === 'a' ? { action: 'succeed' } : undefined),
  });
  await fixture.queue.chain([new LabelledJob('a'), new LabelledJob('b')]);
  await fixture.worker({ maxJobs: 2 }).run();
  expect(fixture.begun).toEqual(['b']);
  expect(fixture.backend.applied).toEqual(['ack', 'ack']);
});

test('beforeRun can requeue a job with a delay, without spending an attempt', async () => {
  const fixture = fixtureWith({ beforeRun: () => ({ action: 'requeue', error: null, delaySeconds: 7 }) });
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(fixture.begun).toEqual([]);
  expect(fixture.backend.settlements.map(({ settlement }) => settlement)).toEqual([
    { operation: 'release', receipt: expect.anything(), changes: {}, delaySeconds: 7 },
  ]);
});

test('a forced stop requeues a job whose beforeRun waits, and its handler never starts', async () => {
  const [entered, token] = [deferred(), deferred<undefined>()];
  const fixture = fixtureWith({ beforeRun: () => (entered.resolve(), token.promise) });
  const disposed = deferred();
  fixture.hooks.dispose = disposed.resolve;
  await fixture.push('a');
  const worker = fixture.worker();
  const run = worker.run();
  await entered.promise;
  await worker.forceStop();
  token.resolve(undefined);
  await Promise.all([run, disposed.promise]);
  expect(fixture.begun).toEqual([]);
  expect(fixture.backend.applied).toEqual(['release']);
});

test.each<[string, () => ScriptedBackend, Partial<Verdict>]>([
  ['exhausted attempts', () => new ScriptedBackend(), { action: 'fail', cause: 'exhausted' }],
  ['the crash limit', () => new Attempted(9), { action: 'fail', cause: 'crash-limit' }],
])('afterRun sees %s before the settlement, and afterSettle after it', async (_, backend, expected) => {
  const seen: unknown[] = [];
  const record = (_delivery: unknown, verdict: Verdict): undefined =>
    void seen.push([verdict, fixture.backend.applied]);
  const fixture = fixtureWith({ afterRun: record, afterSettle: record }, backend());
  fixture.handler = () => Promise.reject(new Error('no'));
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(seen).toMatchObject([
    [expected, []],
    [expected, ['fail']],
  ]);
});

test('afterRun sees the failure of a job whose follow-ups the backend rejects', async () => {
  const actions: string[] = [];
  const fixture = fixtureWith({ afterRun: (_delivery, { action }) => void actions.push(action) });
  await fixture.queue.chain([new LabelledJob('a'), new LabelledJob('b')]);
  const settle = fixture.backend.settle.bind(fixture.backend);
  fixture.backend.settle = async (settlements) =>
    settlements[0]?.operation === 'ack'
      ? [{ status: 'refused', error: new UnserializableJobException('Too large.') }]
      : settle(settlements);
  await fixture.worker().processNext(1);
  expect(actions).toEqual(['succeed', 'fail']);
  expect(fixture.backend.applied).toEqual(['fail']);
});

test('a feature can abort a running job and replace its retry', async () => {
  const cancelled = new Error('cancelled');
  const fixture = fixtureWith({
    beforeRun: (delivery) => void setTimeout(() => delivery.abort(cancelled), 10),
    afterRun: ({ signal }) => ({ action: 'fail', error: signal.reason, cause: 'fatal' }),
  });
  fixture.handler = ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', reject));
  await fixture.push('a', { maxAttempts: 5 });
  await fixture.worker({}, [JobFailedPermanently]).processNext(1);
  expect(fixture.events).toMatchObject([{ error: cancelled, cause: 'fatal' }]);
});

test('afterSettle is not called for a settlement that was not applied', async () => {
  const seen: Verdict[] = [];
  const fixture = fixtureWith({ afterSettle: (_delivery, verdict) => void seen.push(verdict) });
  await fixture.push('a');
  fixture.backend.nextSettlements.push('stale');
  await fixture.worker().processNext(1);
  expect(seen).toEqual([]);
});

test('a delivery hook that throws stops the worker with 70 and leaves the job unsettled', async () => {
  const error = new Error('a bug');
  const fixture = fixtureWith({ afterRun: () => Promise.reject(error) });
  await fixture.push('a');
  expect(await fixture.worker().run()).toMatchObject({ exitCode: 70, error });
  expect([fixture.backend.applied, fixture.disposed]).toEqual([[], 1]);
});

test('a periodic task repeats, survives an error, and ends with the worker', async () => {
  const third = deferred();
  let runs = 0;
  const fixture = fixtureWith({
    async periodicTask() {
      runs += 1;
      if (runs === 2) throw new Error('no');
      if (runs === 3) third.resolve();
      return 100;
    },
  });
  const worker = fixture.worker();
  const run = worker.run();
  await third.promise;
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
  await sleep(300);
  expect(runs).toBe(3);
  expect(fixture.logged('worker.observer-failed')).toHaveLength(1);
});
