// @module-tag no-server
import { expect, test } from 'vitest';
import { ConnectionFailed, FailJobException } from '../../lib/contract/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

/** A worker with one slot, whose first settlement is not answered before the gate opens. */
async function fixtureWith(settlesBeforeReserve: boolean, queues = ['default']) {
  const fixture = new WorkerFixture();
  const gate = deferred();
  fixture.backend.settlesBeforeReserve = settlesBeforeReserve;
  fixture.backend.nextSettlements.push(gate.promise);
  for (const label of ['a', 'b', 'c']) await fixture.push(label);
  const worker = fixture.worker({ queues, concurrency: 1 });
  return { fixture, gate, worker };
}

/** A worker's fixture on a backend that settles before it reserves, with so many jobs. */
async function filledFixture(jobs: number): Promise<WorkerFixture> {
  const fixture = new WorkerFixture();
  fixture.backend.settlesBeforeReserve = true;
  for (let n = 0; n < jobs; n += 1) await fixture.push(String(n));
  return fixture;
}

const untilIdle = ({ backend }: WorkerFixture) =>
  eventually('all to be acknowledged', () => backend.applied.length === 3);

test('a job is taken while the ack of the one before it is on its way, where the backend keeps that order', async () => {
  const { fixture, gate, worker } = await fixtureWith(true);
  fixture.handler = (_, { label }) => (label === 'b' ? gate.promise : undefined);
  const run = worker.run();
  await eventually('b to run', () => fixture.begun.includes('b'));
  expect(fixture.backend.applied).toEqual([]);
  gate.resolve();
  await untilIdle(fixture);
  worker.stop();
  await run;
  expect(fixture.begun).toEqual(['a', 'b', 'c']);
  expect(fixture.backend.reserveLimits.every((limit) => limit === 1)).toBe(true);
});

test.each([
  ['the backend keeps no such order', false, ['default']],
  ['the worker watches several queues', true, ['default', 'mail']],
])('no job is taken before the response where %s', async (_, settlesBeforeReserve, queues) => {
  const { fixture, gate, worker } = await fixtureWith(settlesBeforeReserve, queues);
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.includes('a'));
  // Ample: nothing but the answer is waited for.
  for (let turns = 0; turns < 50; turns += 1) await new Promise(setImmediate);
  expect(fixture.begun).toEqual(['a']);
  gate.resolve();
  await untilIdle(fixture);
  worker.stop();
  await run;
});

test('several queues are fetched ahead if the backend keeps that order for all of them', async () => {
  const { fixture, gate, worker } = await fixtureWith(true, ['urgent', 'default']);
  Object.assign(fixture.backend, { settlesBeforeReserveOfAnyQueue: true });
  fixture.handler = (_, { label }) =>
    label === 'a' ? fixture.push('urgent', { queue: 'urgent' }) : gate.promise;
  const run = worker.run();
  await eventually('the next job', () => fixture.begun.length === 2);
  expect([fixture.begun, fixture.backend.applied]).toEqual([['a', 'urgent'], []]);
  gate.resolve();
  worker.stop();
  await run;
});

test('no more handlers run than there are slots', async () => {
  const fixture = await filledFixture(50);
  let running = 0;
  let most = 0;
  fixture.handler = async () => {
    most = Math.max(most, (running += 1));
    for (let turns = 0; turns < 5; turns += 1) await new Promise(setImmediate);
    running -= 1;
  };
  const worker = fixture.worker({ concurrency: 3 });
  const run = worker.run();
  await eventually('all to be acknowledged', () => fixture.backend.applied.length === 50);
  worker.stop();
  await run;
  expect(most).toBe(3);
});

test('half of the slots are asked for, and the other half before what was found is started', async () => {
  const fixture = await filledFixture(4);
  const asked: number[] = [];
  fixture.handler = () => void asked.push(fixture.backend.reserveLimits.length);
  const worker = fixture.worker({ concurrency: 4 });
  const run = worker.run();
  await eventually('all to be acknowledged', () => fixture.backend.applied.length === 4);
  worker.stop();
  await run;
  expect(fixture.backend.reserveLimits.slice(0, 2)).toEqual([2, 2]);
  expect(asked[0]).toBe(2);
});

test('a second poll is in flight while the first is, and what it brings does not wait for that', async () => {
  const fixture = await filledFixture(6);
  const worker = fixture.worker({ concurrency: 4 });
  const { backend } = fixture;
  const reserve = backend.reserve.bind(backend);
  const answer = deferred();
  let looks = 0;
  backend.reserve = async (queues, limit) => {
    looks += 1;
    if (looks === 2) await answer.promise;
    return reserve(queues, limit);
  };
  const run = worker.run();
  await eventually('all that others can bring', () => backend.applied.length === 6);
  answer.resolve();
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(Math.max(...backend.reserveLimits)).toBe(2);
});

test('what a poll ahead brings after a stop still runs', async () => {
  const fixture = await filledFixture(4);
  const worker = fixture.worker({ concurrency: 4 });
  const answer = deferred();
  fixture.handler = () => {
    fixture.backend.holdReserve ??= answer.promise;
    worker.stop();
  };
  const run = worker.run();
  await eventually('two to be acknowledged', () => fixture.backend.applied.length === 2);
  expect(fixture.begun).toHaveLength(2);
  answer.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toHaveLength(4);
  expect(fixture.backend.applied).toEqual(['ack', 'ack', 'ack', 'ack']);
});

test('a poll ahead that fails ends nothing, and is repeated', async () => {
  const fixture = await filledFixture(4);
  const worker = fixture.worker({ concurrency: 4 });
  const reserve = fixture.backend.reserve.bind(fixture.backend);
  fixture.backend.reserve = async (queues, limit) => {
    const found = await reserve(queues, limit);
    if (fixture.backend.reserveLimits.length === 2) throw new ConnectionFailed('no answer');
    return found;
  };
  const run = worker.run();
  await eventually('the first two to be acknowledged', () => fixture.backend.applied.length >= 2);
  for (let n = 4; n < 6; n += 1) await fixture.push(String(n));
  await eventually('those that came later too', () => fixture.backend.applied.length >= 4);
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
});

/** A worker that has two looks under way, which the test ends, with an error or without. */
async function withTwoLooks(options: { readonly maxConnectionFailures?: number } = {}) {
  const fixture = await filledFixture(6);
  const reserve = fixture.backend.reserve.bind(fixture.backend);
  const looks: ((error?: Error) => void)[] = [];
  fixture.backend.reserve = async (queues, limit) => {
    if (fixture.backend.reserveLimits.length > 0 && looks.length < 2) {
      const error = await new Promise<Error | undefined>((end) => looks.push(end));
      if (error !== undefined) throw error;
    }
    return reserve(queues, limit);
  };
  const worker = fixture.worker({ concurrency: 4, ...options });
  const run = worker.run();
  await eventually('two looks', () => looks.length === 2);
  return { fixture, worker, run, looks };
}

test('two polls that fail together are one failure, and the next is made after one pause', async () => {
  const { fixture, worker, run, looks } = await withTwoLooks({ maxConnectionFailures: 2 });
  for (const end of looks) end(new ConnectionFailed('no answer'));
  await eventually('all to be acknowledged', () => fixture.backend.applied.length === 6 || worker.stopping);
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
});

test('a stop waits for what one poll brings where the other has failed', async () => {
  const { fixture, worker, run, looks } = await withTwoLooks();
  const settledAtEnd = run.then(() => fixture.backend.applied.length);
  worker.stop();
  looks[0]?.(new ConnectionFailed('no answer'));
  for (let turns = 0; turns < 50; turns += 1) await new Promise(setImmediate);
  looks[1]?.();
  expect(await settledAtEnd).toBe(4);
});

test('where acks stall and reserves do not, each slot takes one more job and no other', async () => {
  const fixture = await filledFixture(20);
  const gate = deferred();
  fixture.backend.nextSettlements.push(...Array.from({ length: 20 }, () => gate.promise));
  const worker = fixture.worker({ concurrency: 3 });
  const run = worker.run();
  await eventually('six to run', () => fixture.begun.length >= 6);
  for (let turns = 0; turns < 50; turns += 1) await new Promise(setImmediate);
  const { length: begun } = fixture.begun;
  gate.resolve();
  await eventually('all to be acknowledged', () => fixture.backend.applied.length === 20);
  worker.stop();
  await run;
  expect(begun).toBe(6);
});

test('a settlement that was refused holds its slot until it is sent again', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.settlesBeforeReserve = true;
  fixture.backend.nextSettlements.push('refused', 'refused', 'refused');
  for (const label of ['a', 'b', 'c']) await fixture.push(label);
  const worker = fixture.worker({ concurrency: 1 });
  const run = worker.run();
  await untilIdle(fixture);
  worker.stop();
  await run;
  expect([...fixture.begun].toSorted()).toEqual(['a', 'b', 'c']);
  expect(fixture.backend.applied).toEqual(['ack', 'ack', 'ack']);
});

test('a stop waits for settlements that are on their way', async () => {
  const { fixture, gate, worker } = await fixtureWith(true);
  let ended = false;
  const run = worker.run().then((result) => ((ended = true), result));
  await eventually('b to run', () => fixture.begun.includes('b'));
  worker.stop();
  for (let turns = 0; turns < 50; turns += 1) await new Promise(setImmediate);
  expect(ended).toBe(false);
  gate.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
});

test('what takes more than one step is waited for: a job that fails permanently', async () => {
  const { fixture, gate, worker } = await fixtureWith(true);
  fixture.handler = () => {
    throw new FailJobException('no');
  };
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.includes('a'));
  for (let turns = 0; turns < 50; turns += 1) await new Promise(setImmediate);
  expect(fixture.begun).toEqual(['a']);
  gate.resolve();
  await eventually('all to be given up on', () => fixture.backend.applied.length === 3);
  worker.stop();
  await run;
});
