// @module-tag no-server
import { getEventListeners } from 'node:events';
import { expect, test } from 'vitest';
import type { ReservedItem } from '../../lib/contract/index.js';
import { JobDeferred, JobSettlementLost, JobSucceeded } from '../../lib/events/index.js';
import type { QueueWorker } from '../../lib/worker/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { SendingBackend } from '../support/backends/sending-backend.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const OUTCOMES = [JobSucceeded, JobDeferred, JobSettlementLost];

async function fixtureWith(jobs: number) {
  const backend = new SendingBackend();
  const fixture = new WorkerFixture(backend);
  for (let index = 0; index < jobs; index += 1) await fixture.push(`${index}`);
  return { backend, fixture, ready: async () => (await backend.inner.count('default')).ready };
}

test('a stop ends an idle consumer at once, and what is pushed later stays', async () => {
  const { backend, fixture, ready } = await fixtureWith(0);
  const worker = fixture.worker({ pollTimeoutSeconds: 3_600 });
  const run = worker.run();
  await eventually('the consumer', () => backend.consumers[0]?.open === true);
  worker.stop();
  worker.stop();
  expect(await msUntil(run)).toBeLessThan(10);
  expect(await run).toMatchObject({ exitCode: 0 });
  await fixture.push('later');
  expect([backend.consumer.open, await ready(), fixture.begun]).toEqual([false, 1, []]);
});

test('a stop during a backlog of 100 with one job running: that one is acknowledged, 99 remain', async () => {
  const { backend, fixture, ready } = await fixtureWith(100);
  const gate = deferred();
  fixture.handler = () => gate.promise;
  const worker = fixture.worker({}, OUTCOMES);
  const run = worker.run();
  await eventually('a job to run', () => fixture.begun.length === 1);
  worker.stop();
  // The job ends before the server has answered that it sends no more.
  gate.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['0']);
  expect(backend.applied).toEqual(['ack']);
  expect(await ready()).toBe(99);
  expect(fixture.eventNames).toEqual(['JobSucceeded']);
});

test('the server is asked to send no more before anything is settled that would make room', async () => {
  const { backend, fixture } = await fixtureWith(1);
  const order: string[] = [];
  const settle = backend.settle.bind(backend);
  backend.settle = (settlements) => {
    order.push('settle');
    return settle(settlements);
  };
  const stops = backend.inner.consume.bind(backend.inner);
  backend.inner.consume = async (queue, options) => {
    const consumption = await stops(queue, options);
    return {
      stop: () => {
        order.push('stop');
        return consumption.stop();
      },
    };
  };
  const worker = fixture.worker();
  // The handler ends in the very moment of the stop.
  fixture.handler = () => worker.stop();
  expect(await worker.run()).toMatchObject({ exitCode: 0 });
  expect(order).toEqual(['stop', 'settle']);
});

test('what was on its way at a stop runs where there is a slot, and goes back at once where there is none', async () => {
  const { backend, fixture, ready } = await fixtureWith(1);
  const gate = deferred();
  const stopped = deferred();
  fixture.handler = () => gate.promise;
  backend.holdStop = stopped.promise;
  const worker = fixture.worker({ concurrency: 2 }, OUTCOMES);
  const run = worker.run();
  await eventually('a job to run', () => fixture.begun.length === 1);
  worker.stop();
  for (const label of ['with a slot', 'without one']) {
    await fixture.push(label);
    await backend.send();
  }
  await eventually('the one without a slot to go back', () => backend.applied.includes('release'));
  expect(fixture.begun).toEqual(['0', 'with a slot']);
  expect(await ready()).toBe(1);
  gate.resolve();
  await eventually('the others to be settled', () => backend.applied.length === 3);
  stopped.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(backend.applied).toEqual(['release', 'ack', 'ack']);
  const next = new WorkerFixture(backend);
  await next.worker().processNext(1);
  expect(next.logged('job.succeeded')).toMatchObject([{ attempts: 1 }]);
});

/** A worker of one slot whose first job is settled and keeps its slot while its scope is disposed; one more has come. */
async function heldBack() {
  const { backend, fixture, ready } = await fixtureWith(2);
  const disposal = deferred();
  fixture.hooks.dispose = () => disposal.promise;
  const worker = fixture.worker({}, OUTCOMES);
  const run = worker.run();
  await eventually('the first job to be settled', () => backend.applied.length === 1);
  await eventually('the second to come', () => backend.sent === 2);
  return { backend, fixture, worker, run, disposal, ready };
}

test('what arrived and waits for a slot goes back at a stop, without waiting for the slot', async () => {
  const { backend, fixture, worker, run, disposal, ready } = await heldBack();
  worker.stop();
  await eventually('the second job to go back', () => backend.applied.length === 2);
  expect(await ready()).toBe(1);
  disposal.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['0']);
  expect(fixture.eventNames).toEqual(['JobSucceeded', 'JobDeferred']);
});

test('a job that goes back leaves no listener on the channel that it arrived through', async () => {
  const { backend, fixture, worker, run, disposal } = await heldBack();
  const channel = new AbortController();
  await fixture.push('c');
  const [item] = await backend.inner.reserve(['default'], 1);
  await backend.send({ ...(item as ReservedItem), lost: channel.signal });
  worker.stop();
  await eventually('both to go back', () => backend.applied.length === 3);
  disposal.resolve();
  await run;
  expect(getEventListeners(channel.signal, 'abort')).toEqual([]);
});

test('a forced stop requeues what arrived and was not started', async () => {
  const { backend, fixture, worker, run, ready } = await heldBack();
  await worker.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
  expect(backend.applied).toEqual(['ack', 'release']);
  expect([fixture.begun, await ready()]).toEqual([['0'], 1]);
});

test('a forced stop requeues it too while the server does not confirm that it sends no more', async () => {
  const { backend, fixture, worker, run, ready } = await heldBack();
  backend.holdStop = new Promise(() => undefined);
  await worker.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
  expect([fixture.begun, await ready()]).toEqual([['0'], 1]);
  // What comes after all is not begun any more.
  await backend.send();
  await eventually('the late one to go back', () => backend.applied.length === 3);
  expect([fixture.begun, await ready()]).toEqual([['0'], 1]);
});

/** A worker whose `stop` is called in the moment when a job has come and is not begun. */
async function stoppedAtArrival(stop: (worker: QueueWorker) => unknown) {
  const { backend, fixture, ready } = await fixtureWith(0);
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the consumer', () => backend.consumers[0]?.open === true);
  let begunBefore: unknown[] | null = null;
  backend.whenSent = () => {
    begunBefore = [...fixture.begun];
    stop(worker);
  };
  await fixture.push('a');
  await eventually('the stop', () => begunBefore !== null);
  expect(begunBefore).toEqual([]);
  return { backend, fixture, run, ready };
}

test('a stop between the arrival of a job and its beginning lets it run, and opens no other consumer', async () => {
  const { backend, fixture, run } = await stoppedAtArrival((worker) => worker.stop());
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['a']);
  expect(backend.applied).toEqual(['ack']);
  expect(backend.consumers).toHaveLength(1);
});

test('a forced stop in that moment resolves when the job is back', async () => {
  let forced: Promise<void> | null = null;
  const { backend, fixture, run, ready } = await stoppedAtArrival((worker) => (forced = worker.forceStop()));
  await forced;
  expect([fixture.begun, backend.applied, await ready()]).toEqual([[], ['release'], 1]);
  expect(await run).toMatchObject({ exitCode: 1 });
});

test('a stop does not wait for a consumer that is being opened; one that opens later is stopped, and what it brings goes back', async () => {
  const { backend, fixture, ready } = await fixtureWith(2);
  const answer = deferred();
  backend.nextConsumes.push(answer.promise);
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the consumer to be asked for', () => backend.consumers.length === 1);
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
  await backend.send();
  answer.resolve();
  await eventually('it to go back', () => backend.applied.length > 0);
  await eventually('the late consumer to be stopped', () => !backend.consumer.open && backend.opened === 1);
  await eventually('all to be back', () => backend.applied.length === backend.sent);
  expect([fixture.begun, await ready()]).toEqual([[], 2]);
});

test('a consumer that cannot be opened after the stop hurts nobody', async () => {
  const { backend, fixture } = await fixtureWith(0);
  const answer = deferred();
  backend.nextConsumes.push(answer.promise);
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the consumer to be asked for', () => backend.consumers.length === 1);
  worker.stop();
  await run;
  answer.reject(new TypeError('too late to be a defect'));
  await new Promise((resolve) => setImmediate(resolve));
  expect(fixture.logged('worker.defect')).toEqual([]);
});
