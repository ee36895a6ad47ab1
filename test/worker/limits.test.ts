// @module-tag no-server
import { expect, test } from 'vitest';
import { deferred, eventually } from '../support/eventually.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

async function fixtureWith(jobs: number): Promise<WorkerFixture> {
  const fixture = new WorkerFixture();
  for (let index = 0; index < jobs; index += 1) await fixture.push(`${index}`);
  return fixture;
}

test('maxJobs bounds the deliveries, and no more are reserved', async () => {
  const fixture = await fixtureWith(5);
  const result = await fixture.worker({ maxJobs: 3, concurrency: 10 }).run();
  expect(result).toEqual({ exitCode: 0, reason: expect.stringContaining('maxJobs') });
  expect(fixture.begun).toHaveLength(3);
  expect(await fixture.queue.size()).toBe(2);
});

test('maxTimeSeconds ends a poll', async () => {
  const fixture = new WorkerFixture();
  const run = fixture.worker({ maxTimeSeconds: 0.02, pollTimeoutSeconds: 3_600 }).run();
  expect(await msUntil(run)).toBeLessThan(100);
  expect(await run).toMatchObject({ exitCode: 0, reason: expect.stringContaining('maxTimeSeconds') });
});

test('maxMemoryMb ends the run after a job, never before the first', async () => {
  const fixture = await fixtureWith(2);
  const result = await fixture.worker({ maxMemoryMb: 1 }).run();
  expect(result).toMatchObject({ exitCode: 0, reason: expect.stringContaining('maxMemoryMb') });
  expect(fixture.begun).toHaveLength(1);
});

test('a limit waits for running jobs, however long they take', async () => {
  const fixture = await fixtureWith(1);
  const gate = deferred();
  fixture.handler = () => gate.promise;
  const worker = fixture.worker({ maxJobs: 1, shutdownTimeoutSeconds: 0 });
  const run = worker.run();
  await eventually('the limit to be reached', () => worker.stopping);
  gate.resolve();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.backend.applied).toEqual(['ack']);
});

test('once handles one delivery, and none where there is none', async () => {
  const fixture = await fixtureWith(2);
  expect(await fixture.worker({ once: true, concurrency: 5 }).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toHaveLength(1);
  const idle = new WorkerFixture();
  expect(await idle.worker({ once: true, pollTimeoutSeconds: 0.01 }).run()).toEqual({
    exitCode: 0,
    reason: expect.stringContaining('once'),
  });
});
