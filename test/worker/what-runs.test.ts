// @module-tag no-server
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { ConnectionFailed, type PausingBackend, ServerRefused } from '../../lib/contract/index.js';
import { Job } from '../../lib/jobs/index.js';
import { WorkerHealthServer } from '../../lib/worker/index.js';
import { Attempted } from '../support/backends/recording-backend.js';
import { deferred, eventually } from '../support/eventually.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const LEASE = 90;

@Job({ args: ['label', 'secret'], backoff: 0, timeoutSeconds: 100_000 })
class Bounded extends LabelledJob {}

function pausing(fixture: WorkerFixture): PausingBackend {
  return fixture.backend.inner as PausingBackend;
}

test('a job that begins is a debug line', async () => {
  const fixture = new WorkerFixture();
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(fixture.logged('job.started')).toMatchObject([
    { level: 'debug', job: 'LabelledJob', queue: 'default', attempts: 1, durationMs: null },
  ]);
  expect(fixture.lines.map(({ event }) => event)).toEqual(['job.started', 'job.succeeded']);
});

/** Cap, completed attempts, whether crashes are counted, and how many more deliveries the line promises. */
test.each([
  [0, 0, true, []],
  [0, 1, true, [2]],
  [0, 3, true, [0]],
  [3, 2, true, []],
  [3, 3, true, [2]],
  [0, 4, true, []],
  [0, 1, false, []],
])(
  'with max attempts of %i a delivery after %i attempts (crashes counted: %s) says how many are left: %j',
  async (maxAttempts, attempts, counts, left) => {
    const fixture = new WorkerFixture(new Attempted(attempts, counts));
    await fixture.push('a', { maxAttempts });
    await fixture.worker({ crashAllowance: 3 }).processNext(1);
    expect(fixture.logged('job.reclaimed').map(({ attemptsLeft }) => attemptsLeft)).toEqual(left);
    expect(fixture.logged('job.reclaimed').every(({ level }) => level === 'warn')).toBe(true);
  },
);

test('a lease that ended with its worker is reported by the next delivery', async () => {
  const clock = { ms: 0 };
  const fixture = new WorkerFixture(new ScriptedBackend(LEASE, { now: () => clock.ms }));
  const id = await fixture.push('a');
  await fixture.backend.reserve(['default'], 1);
  clock.ms += LEASE * 1_000;
  await fixture.worker().processNext(1);
  expect(fixture.logged('job.reclaimed')).toMatchObject([
    { id, attempts: 2, maxAttempts: 0, attemptsLeft: 2 },
  ]);
});

test('running jobs are only counted on /ready, and are listed in the line of a stop, longest first', async () => {
  const fixture = new WorkerFixture();
  const gate = deferred();
  fixture.handler = () => gate.promise;
  const ids = [await fixture.push('first'), await fixture.push('second')];
  const worker = fixture.worker({ concurrency: 2 });
  const server = new WorkerHealthServer(worker, { port: 0, host: '127.0.0.1', leaseSeconds: LEASE });
  const port = await server.listen();
  const run = worker.run();
  await eventually('both to run', () => fixture.begun.length === 2);
  const expected = ids.map((id) => ({
    job: 'LabelledJob',
    id,
    queue: 'default',
    runningSeconds: expect.any(Number),
  }));
  const response = await fetch(`http://127.0.0.1:${port}/ready`);
  const text = await response.text();
  expect(JSON.parse(text)).toEqual({
    status: 'up',
    reached: true,
    stopping: false,
    running: 2,
  });
  worker.stop();
  expect(fixture.logged('worker.draining')).toMatchObject([{ running: expected }]);
  gate.resolve();
  await run;
  await server.close();
});

test('a watched queue that is paused is named when the worker starts, and once only', async () => {
  const fixture = new WorkerFixture();
  await pausing(fixture).pauseQueue('mail');
  const worker = fixture.worker({ queues: ['mail', 'default'] });
  const run = worker.run();
  await eventually('the line', () => fixture.logged('worker.queues-paused').length > 0);
  expect(fixture.logged('worker.queues-paused')).toMatchObject([{ level: 'log', queues: ['mail'] }]);
  worker.stop();
  await run;
  expect(fixture.logged('worker.queues-paused')).toHaveLength(1);
});

test('a worker whose queues are not paused says nothing of it, and one that cannot find out goes on', async () => {
  const fixture = new WorkerFixture();
  let asked = 0;
  fixture.backend.count = () => {
    asked += 1;
    return Promise.reject(new ConnectionFailed('refused'));
  };
  await fixture.push('a');
  expect(await fixture.worker({ maxJobs: 1 }).run()).toMatchObject({ exitCode: 0 });
  await eventually('the question', () => asked > 0);
  expect(fixture.logged('worker.queues-paused')).toEqual([]);
  expect(asked).toBe(1);
});

test('the line of an outage distinguishes a server that rejects requests from one that is gone', async () => {
  const fixture = new WorkerFixture();
  for (const error of [new ConnectionFailed('refused'), new ServerRefused('locked')]) {
    fixture.backend.serverDown = error;
    await fixture.worker({ maxConnectionFailures: 1 }).run();
  }
  const reasons = fixture.logged('worker.connection-lost').map(({ reason }) => reason);
  expect(reasons).toEqual([expect.any(String), expect.any(String)]);
  expect(reasons[0]).not.toBe(reasons[1]);
});

test('a handler that was abandoned is logged with advice', async () => {
  const fixture = new WorkerFixture(new ScriptedBackend(LEASE), [Brief]);
  const gate = deferred();
  fixture.handler = () => gate.promise;
  await fixture.queue.push(new Brief('deaf'));
  const processed = fixture.worker({ timeoutGraceSeconds: 0 }).processNext(1);
  await eventually('the line', () => fixture.logged('job.abandoned').length > 0);
  expect(fixture.logged('job.abandoned')).toMatchObject([
    { timeoutGraceSeconds: 0, advice: expect.any(String) },
  ]);
  gate.resolve();
  await processed;
});

@Job({ args: ['label', 'secret'], backoff: 0, timeoutSeconds: 0.01 })
class Brief extends LabelledJob {}

test('a worker whose slots are all abandoned says what to do', async () => {
  const fixture = new WorkerFixture(new ScriptedBackend(LEASE), [Brief]);
  const gate = deferred();
  fixture.handler = () => gate.promise;
  await fixture.queue.push(new Brief('deaf'));
  await fixture.worker({ timeoutGraceSeconds: 0 }).run();
  expect(fixture.logged('worker.stopped')).toMatchObject([
    { level: 'error', exitCode: 1, reason: expect.stringContaining('signal') },
  ]);
  gate.resolve();
});

for (const [target, hasLeases] of [
  [LabelledJob, true],
  [LabelledJob, false],
  [Bounded, true],
] as const) {
  test(`a job of ${target.name} that runs for ten leases is warned about once (leases: ${hasLeases})`, async () => {
    vi.useFakeTimers();
    const backend = new ScriptedBackend(LEASE);
    vi.spyOn(backend, 'capabilities', 'get').mockReturnValue({ ...backend.capabilities, extend: hasLeases });
    const fixture = new WorkerFixture(backend, [target]);
    const gate = deferred();
    fixture.handler = () => gate.promise;
    await fixture.queue.push(new target('slow'));
    const processed = fixture.worker().processNext(1);
    await vi.advanceTimersByTimeAsync(10 * LEASE * 1_000 - 1_000);
    expect(fixture.logged('job.still-running')).toEqual([]);
    await vi.advanceTimersByTimeAsync(20 * LEASE * 1_000);
    expect(fixture.logged('job.still-running')).toHaveLength(1);
    gate.resolve();
    await vi.advanceTimersByTimeAsync(0);
    await processed;
  });
}

test('every log entry has a message for pino and for winston, without a secret or a long error', async () => {
  const fixture = new WorkerFixture();
  const entries = [];
  const write = (entry) => entries.push(entry);
  fixture.logger = { debug: write, log: write, warn: write, error: write };
  fixture.handler = () => Promise.reject(new Error(`declined s3cret ${'x'.repeat(5_000)}`));
  await fixture.push('a');
  await fixture.worker({ maxJobs: 1 }).run();
  for (const entry of entries) {
    expect(entry.msg).toMatch(/^\w+ .{5,300}$/);
    expect(entry.message).toBe(entry.msg);
    expect(entry.msg).not.toContain('s3cret');
  }
  const failed = entries.find(({ event }) => event === 'job.failed');
  expect(failed.msg).toContain('LabelledJob');
  expect(failed.msg).toContain('declined');
});

beforeEach(() => void vi.useRealTimers());
afterEach(() => void vi.useRealTimers());
