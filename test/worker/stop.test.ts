// @module-tag no-server
import { setImmediate as eventLoopTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { FailJobException } from '../../lib/contract/index.js';
import { JobDeferred, JobFailedPermanently, JobReleased, JobSucceeded } from '../../lib/events/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { mentions } from '../support/mentions.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const OUTCOMES = [JobSucceeded, JobReleased, JobFailedPermanently, JobDeferred];

test('a stop ends the wait for work at once', async () => {
  const fixture = new WorkerFixture();
  const worker = fixture.worker({ pollTimeoutSeconds: 3_600 });
  const run = worker.run();
  await eventually('the worker to look for work', () => fixture.backend.reserveLimits.length > 0);
  worker.stop();
  worker.stop();
  expect(await msUntil(run)).toBeLessThan(10);
  expect(await run).toMatchObject({ exitCode: 0 });
});

test('a stop lets what runs finish and settle, and takes nothing new', async () => {
  const fixture = new WorkerFixture();
  const gate = deferred();
  fixture.handler = () => gate.promise;
  await fixture.push('a');
  await fixture.push('b');
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  worker.stop();
  gate.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['a']);
  expect(fixture.backend.applied).toEqual(['ack']);
  expect(fixture.logged('worker.draining')).toMatchObject([
    { running: [{ job: 'LabelledJob', queue: 'default' }], forcedInSeconds: expect.any(Number) },
  ]);
});

test('a stop does not end the run before what runs has ended', async () => {
  const fixture = new WorkerFixture();
  const gate = deferred();
  fixture.handler = () => gate.promise;
  await fixture.push('a');
  // A free slot: the loop waits for nothing either.
  const worker = fixture.worker({ concurrency: 2 });
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  worker.stop();
  // Ample: nothing but the job is waited for.
  for (let turns = 0; turns < 100; turns += 1) await eventLoopTurn();
  expect(fixture.logged('worker.stopped')).toEqual([]);
  gate.resolve();
  await run;
  expect(fixture.backend.applied).toEqual(['ack']);
});

test('what a reserve in flight brings after a stop still runs', async () => {
  const fixture = new WorkerFixture();
  const reply = deferred();
  fixture.backend.holdReserve = reply.promise;
  await fixture.push('a');
  await fixture.push('b');
  const worker = fixture.worker({ concurrency: 2 });
  const run = worker.run();
  await eventually('the reserve to be sent', () => fixture.backend.reserveLimits.length === 1);
  worker.stop();
  reply.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['a', 'b']);
});

test('a stop does not wait for a server that does not respond to a connect', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.nextConnects.push(new Promise(() => undefined));
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the connect', () => fixture.backend.connects === 1);
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
});

test('a worker that was stopped before it ran ends at once, and processNext takes nothing', async () => {
  const fixture = new WorkerFixture();
  await fixture.push('a');
  const worker = fixture.worker();
  worker.stop();
  expect(await worker.run()).toMatchObject({ exitCode: 0 });
  expect(await worker.processNext(1)).toBe(false);
  expect(fixture.begun).toEqual([]);
});

test('a forced stop aborts the signal, requeues the job with its attempt unspent, and ends with 1', async () => {
  const fixture = new WorkerFixture();
  const gate = deferred();
  let signal: AbortSignal | undefined;
  fixture.handler = (delivery) => {
    ({ signal } = delivery);
    return gate.promise;
  };
  await fixture.push('a');
  const worker = fixture.worker({}, OUTCOMES);
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  await worker.forceStop();
  // The reason counts the handlers that ignored their signal.
  expect(await run).toEqual({ exitCode: 1, reason: expect.stringMatching(mentions(1)) });
  expect(signal?.aborted).toBe(true);
  expect(fixture.backend.settlements).toMatchObject([
    { operation: 'release', settlement: { changes: {}, delaySeconds: 0 }, answer: 'applied' },
  ]);
  expect(fixture.eventNames).toEqual(['JobDeferred']);
  // The handler ends after all: nothing is settled twice, and its scope is disposed.
  gate.resolve();
  await eventually('the scope to be disposed', () => fixture.disposed === 1);
  expect(fixture.backend.settlements).toHaveLength(1);
  const next = new WorkerFixture(fixture.backend);
  await next.worker().processNext(1);
  expect(next.logged('job.succeeded')).toMatchObject([{ attempts: 1 }]);
});

test('a handler that ends by its signal within the grace is requeued too, even on its last attempt', async () => {
  const fixture = new WorkerFixture();
  fixture.handler = (delivery) =>
    new Promise((_resolve, reject) => {
      delivery.signal.addEventListener('abort', () => reject(delivery.signal.reason));
    });
  await fixture.push('a', { maxAttempts: 1 });
  const worker = fixture.worker({}, OUTCOMES);
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  await worker.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
  expect(fixture.backend.settlements).toMatchObject([{ operation: 'release', settlement: { changes: {} } }]);
  expect(fixture.eventNames).toEqual(['JobDeferred']);
});

test('a handler that returns, or fails for good, within the grace has its way', async () => {
  for (const [end, expected] of [
    [() => undefined, 'ack'],
    [() => Promise.reject(new FailJobException('no use')), 'fail'],
  ] as const) {
    const fixture = new WorkerFixture();
    fixture.handler = (delivery) =>
      new Promise((resolve) => {
        delivery.signal.addEventListener('abort', () => resolve(end()));
      });
    await fixture.push('a');
    const worker = fixture.worker();
    const run = worker.run();
    await eventually('a to run', () => fixture.begun.length === 1);
    await worker.forceStop();
    expect(await run).toMatchObject({ exitCode: 1 });
    expect(fixture.backend.applied).toEqual([expected]);
  }
});

test('a stop is forced when running jobs take longer than the shutdown timeout', async () => {
  const fixture = new WorkerFixture();
  fixture.handler = () => new Promise(() => undefined);
  await fixture.push('a');
  const worker = fixture.worker({ shutdownTimeoutSeconds: 0.01 });
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  worker.stop();
  expect(await msUntil(run)).toBeLessThan(2_000);
  expect(await run).toMatchObject({ exitCode: 1 });
  expect(fixture.backend.applied).toEqual(['release']);
});

test('a delivery whose settlement is in flight at a forced stop is not settled a second time', async () => {
  const fixture = new WorkerFixture();
  const answer = deferred();
  fixture.backend.nextSettlements.push(answer.promise);
  await fixture.push('a');
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the ack to be under way', () => fixture.backend.nextSettlements.length === 0);
  await worker.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
  answer.resolve();
  await eventually('the delivery to end', () => fixture.disposed === 1);
  expect(fixture.backend.settlements).toMatchObject([{ operation: 'ack' }]);
});

test('what a reserve brings after a forced stop is requeued without being run', async () => {
  const fixture = new WorkerFixture();
  const reply = deferred();
  fixture.backend.holdReserve = reply.promise;
  await fixture.push('a');
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the reserve to be sent', () => fixture.backend.reserveLimits.length === 1);
  await worker.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
  reply.resolve();
  await eventually('the job to be given back', () => fixture.backend.settlements.length === 1);
  expect(fixture.begun).toEqual([]);
  expect(fixture.backend.applied).toEqual(['release']);
});

test('a server that takes nothing back does not hold up a forced stop', async () => {
  const fixture = new WorkerFixture();
  fixture.handler = () => new Promise(() => undefined);
  fixture.backend.nextSettlements.push(new Promise(() => undefined));
  await fixture.push('a');
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  await worker.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
});

test('a forced stop of an idle worker ends with 1, before it ran as well', async () => {
  const idle = new WorkerFixture().worker();
  const run = idle.run();
  await idle.forceStop();
  expect(await run).toMatchObject({ exitCode: 1 });
  const unborn = new WorkerFixture().worker();
  await unborn.forceStop();
  expect(await unborn.run()).toMatchObject({ exitCode: 1 });
});
