// @module-tag no-server
import { expect, test } from 'vitest';
import { deferred, eventually } from '../support/eventually.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

test('a batch of one reserve is spread over the free slots', async () => {
  const fixture = new WorkerFixture();
  const gate = deferred();
  fixture.handler = () => gate.promise;
  for (let index = 0; index < 6; index += 1) await fixture.push(`${index}`);
  const run = fixture.worker({ concurrency: 4, maxJobs: 6 }).run();
  await eventually('four jobs to run', () => fixture.begun.length === 4);
  expect(fixture.backend.reserveLimits).toEqual([4]);
  gate.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.backend.applied).toHaveLength(6);
});

test('never more is reserved than there are free slots, whatever jobs and reserves take', async () => {
  const fixture = new WorkerFixture();
  const concurrency = 5;
  let running = 0;
  let most = 0;
  fixture.handler = async () => {
    running += 1;
    most = Math.max(most, running);
    await new Promise((resolve) => setTimeout(resolve, Math.random() * 4));
    running -= 1;
  };
  const { backend } = fixture;
  const reserve = backend.reserve.bind(backend);
  const excess: number[] = [];
  backend.reserve = async (queues, limit) => {
    // Jobs that run and those that this reserve may bring are never more than the slots.
    if (running + limit > concurrency) excess.push(running + limit);
    const items = await reserve(queues, limit);
    await new Promise((resolve) => setTimeout(resolve, Math.random() * 3));
    return items;
  };
  const jobs = 150;
  for (let index = 0; index < jobs; index += 1) await fixture.push(`${index}`);
  await fixture.worker({ concurrency, maxJobs: jobs }).run();
  expect(excess).toEqual([]);
  expect(most).toBe(concurrency);
  expect(backend.applied).toHaveLength(jobs);
  expect(new Set(fixture.begun).size).toBe(jobs);
});

test('slots that free together are filled by one reserve', async () => {
  const fixture = new WorkerFixture();
  for (let index = 0; index < 30; index += 1) await fixture.push(`${index}`);
  await fixture.worker({ concurrency: 10, maxJobs: 30 }).run();
  expect(fixture.backend.reserveLimits).toEqual([10, 10, 10]);
});

test('with all slots taken nothing is reserved until one is free', async () => {
  const fixture = new WorkerFixture();
  const gates = new Map([
    ['a', deferred()],
    ['b', deferred()],
    ['c', deferred()],
  ]);
  fixture.handler = (_delivery, { label }) => gates.get(label)?.promise;
  for (const label of gates.keys()) await fixture.push(label);
  const worker = fixture.worker({ concurrency: 2 });
  const run = worker.run();
  await eventually('two jobs to run', () => fixture.begun.length === 2);
  const before = fixture.backend.reserveLimits.length;
  gates.get('b')?.resolve();
  await eventually('the third to run', () => fixture.begun.length === 3);
  expect(fixture.backend.reserveLimits.slice(before)).toEqual([1]);
  worker.stop();
  for (const gate of gates.values()) gate.resolve();
  await run;
});

test('timers, signals and sockets have their turn while a backlog of instant jobs is worked off', async () => {
  const fixture = new WorkerFixture();
  const worker = fixture.worker();
  const fromOutside = setTimeout(() => worker.stop(), 20);
  fixture.handler = () => fixture.push('and on');
  await fixture.push('first');
  expect(await worker.run()).toMatchObject({ exitCode: 0 });
  clearTimeout(fromOutside);
});

test('processNext takes other queues than those of the worker', async () => {
  const fixture = new WorkerFixture();
  const worker = fixture.worker();
  await fixture.push('a', { queue: 'other' });
  expect(await worker.processNext(0.01)).toBe(false);
  expect(await worker.processNext(1, ['other'])).toBe(true);
});

test('queues are served in the order of the list', async () => {
  const fixture = new WorkerFixture();
  await fixture.push('low', { queue: 'low' });
  await fixture.push('high', { queue: 'high' });
  await fixture.push('low again', { queue: 'low' });
  await fixture.worker({ queues: ['high', 'low'], maxJobs: 3 }).run();
  expect(fixture.begun).toEqual(['high', 'low', 'low again']);
});
