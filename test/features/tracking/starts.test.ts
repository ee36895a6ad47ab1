// @module-tag no-server
import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { DeferJobException, JobTimeoutException } from '../../../lib/contract/index.js';
import { lastStartOf, Tracker } from '../../../lib/features/tracking/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { shop } from '../steps/support.js';

useVirtualTime();

async function open(maxAttempts = 50) {
  const servers = await memoryServers({ leaseSeconds: 3 });
  const fixture = new FeatureFixture(servers, { track: true, appVersion: 'v7' });
  onTestFinished(() => fixture.stop());
  const { queue } = new FeatureFixture(servers);
  const job = queue.job(await fixture.push('a', { maxAttempts }));
  const { records } = queue.connection.feature(Tracker);
  const history = async () => (await job.details()).startHistory;
  return {
    servers,
    fixture,
    job,
    records,
    history,
    stored: async () => (await records.read(job.id)).value,
    outcomes: async () => (await history()).starts.map(({ outcome }) => outcome),
    run(thrown?: Error, options = {}) {
      fixture.handler = () => thrown && Promise.reject(thrown);
      return fixture.worker({ name: 'w1', ...options }).processNext(40);
    },
    async hang(options = {}, handler = () => new Promise(() => {})) {
      fixture.handler = handler;
      fixture.start(options);
      await eventually('the start', () => fixture.begun.length === 1);
    },
  };
}

it('stores no list for a job that succeeds at once', async () => {
  const { run, history, stored } = await open();
  expect(lastStartOf(await stored())).toBeNull();
  await run();
  expect(await history()).toMatchObject({
    starts: [{ outcome: 'succeeded', worker: 'w1', appVersion: 'v7' }],
    dropped: 0,
    mayHaveGaps: false,
  });
  expect((await stored()).starts).toBeUndefined();
});

it('lists every start in order', async () => {
  const { run, outcomes, stored, history } = await open();
  await run(new Error('declined'));
  await run(new DeferJobException(1), { name: 'w2' });
  expect(lastStartOf(await stored())).toMatchObject({ worker: 'w2', appVersion: 'v7' });
  await run(new JobTimeoutException('slow'));
  await run();
  expect(await outcomes()).toEqual(['failed', 'deferred', 'timed-out', 'succeeded']);
  expect((await history()).mayHaveGaps).toBe(false);
  expect(JSON.stringify(await stored()).match(/declined/g)).toHaveLength(1);
});

it('keeps the last 20 starts with their errors, and counts the others', async () => {
  const { run, history } = await open();
  const messages = Array.from({ length: 23 }, (_, n) => `error ${n}`);
  for (const message of messages) await run(new Error(message));
  await run();
  const { starts, dropped } = await history();
  expect([dropped, starts.map(({ error }) => error?.message)]).toEqual([
    4,
    [...messages.slice(4), undefined],
  ]);
});

it('lists a shutdown, which spends no attempt', async () => {
  const { hang, fixture, outcomes, job } = await open();
  await hang();
  expect(await outcomes()).toEqual(['running']);
  await fixture.stop();
  expect(await outcomes()).toEqual(['shutdown']);
  expect(await job.details()).toMatchObject({ attempts: 0, error: null });
});

it('lists a cancellation once the handler has ended', async () => {
  const { hang, outcomes, job } = await open();
  await hang({}, ({ signal }) => once(signal, 'abort'));
  await job.cancel();
  await sleep(2_000);
  expect(await outcomes()).toEqual(['cancelled']);
});

it.for([
  ['a redelivery', ({ run }) => run(), ['succeeded']],
  ['a cancellation', ({ job }) => job.cancel(), []],
  ['the crash limit', ({ run }) => run(undefined, { crashAllowance: 0 }), ['not-run']],
])('lists a lost lease before and after %s', async ([, act, later]) => {
  const opened = await open(1);
  await opened.hang({ renewLeases: false, concurrency: 1 });
  await sleep(5_000);
  expect(await opened.outcomes()).toEqual(['lease-lost']);
  await act(opened);
  expect(await opened.outcomes()).toEqual(['lease-lost', ...later]);
});

it("lists the starts of a job with steps, across an operator's retry and up to its undos", async () => {
  const site = await shop();
  site.down.add('check');
  const job = await site.begin(async (steps) => {
    site.call('check');
    await site.charge(steps);
    await steps.sleep('first', { seconds: 60 });
    await steps.sleep('second', { seconds: 600 });
  });
  await site.repair(job);
  await site.pass(61);
  await job.cancel();
  await site.drain();
  const { starts, mayHaveGaps } = (await job.details()).startHistory;
  expect([starts.map(({ outcome }) => outcome), mayHaveGaps]).toEqual([
    ['failed', 'parked', 'parked', 'undo'],
    false,
  ]);
});

it('reports a delivery that never reached the status', async () => {
  const { servers, run, history } = await open();
  await servers.jobs.reserve(['default'], 1);
  await run();
  expect(await history()).toMatchObject({ starts: [{ attempt: 2 }], mayHaveGaps: true });
});

it('reports that version 0.4.0 has erased starts, and keeps the failures', async () => {
  const { records, job, run, history, outcomes, stored } = await open();
  await run(new Error('declined'));
  await sleep(10);
  await run(new DeferJobException(1));
  await records.update(job.id, (record) => ({ ...record, starts: undefined, appVersion: undefined }));
  expect(lastStartOf(await stored())).toBeNull();
  await run();
  expect([await outcomes(), (await history()).mayHaveGaps]).toEqual([['failed', 'succeeded'], true]);
});
