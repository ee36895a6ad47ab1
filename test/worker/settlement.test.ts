// @module-tag no-server
import { expect, test, vi } from 'vitest';
import {
  OutcomeUnknown,
  SchemaOutdatedException,
  StaleJobHandleException,
} from '../../lib/contract/index.js';
import {
  JobFailedPermanently,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobSucceeded,
} from '../../lib/events/index.js';
import { eventually } from '../support/eventually.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const OUTCOMES = [JobSucceeded, JobReleased, JobFailedPermanently, JobSettlementLost, JobSettlementUnknown];
const REFUSED = 'refused' as const;

/** How a delivery is brought to each operation that settles it. */
const PATHS = [
  { operation: 'ack', event: 'JobSucceeded', maxAttempts: null, error: null },
  { operation: 'release', event: 'JobReleased', maxAttempts: 2, error: new Error('no') },
  { operation: 'fail', event: 'JobFailedPermanently', maxAttempts: 0, error: new Error('no') },
] as const;

async function fixtureFor(
  path: (typeof PATHS)[number],
  backend = new ScriptedBackend(),
): Promise<WorkerFixture> {
  const fixture = new WorkerFixture(backend);
  fixture.handler = () => {
    if (path.error !== null) throw path.error;
  };
  await fixture.push('a', { maxAttempts: path.maxAttempts });
  return fixture;
}

test.each(PATHS)('a stale $operation is only reported as lost, and the worker goes on', async (path) => {
  const fixture = await fixtureFor(path);
  fixture.backend.nextSettlements.push('stale');
  const worker = fixture.worker({}, OUTCOMES);
  await worker.processNext(1);
  expect(fixture.eventNames).toEqual(['JobSettlementLost']);
  expect(fixture.events[0]).toMatchObject({
    class: 'LabelledJob',
    queue: 'default',
    attempts: 1,
    operation: path.operation,
    stale: expect.any(StaleJobHandleException),
    error: path.error,
  });
  expect(fixture.logged('job.settlement-lost')).toMatchObject([{ level: 'warn', operation: path.operation }]);
  fixture.handler = () => undefined;
  await fixture.push('b');
  await worker.processNext(1);
  expect(fixture.eventNames).toEqual(['JobSettlementLost', 'JobSucceeded']);
});

test.each(PATHS)(
  'a $operation without a response is reported as unknown and sent once only',
  async (path) => {
    const fixture = await fixtureFor(path);
    fixture.backend.nextSettlements.push('unknown');
    await fixture.worker({}, OUTCOMES).processNext(1);
    expect(fixture.eventNames).toEqual(['JobSettlementUnknown']);
    expect(fixture.events[0]).toMatchObject({
      operation: path.operation,
      failure: expect.any(OutcomeUnknown),
      error: path.error,
    });
    expect(fixture.backend.settlements.map(({ answer }) => answer)).toEqual(['unknown']);
    expect(fixture.logged('job.settlement-unknown')).toMatchObject([{ level: 'error' }]);
    expect(fixture.disposed).toBe(1);
  },
);

test.each(PATHS)(
  'a $operation that the server refuses is sent again, the same, until it applies',
  async (path) => {
    const fixture = await fixtureFor(path);
    fixture.backend.nextSettlements.push(REFUSED, REFUSED, REFUSED);
    await fixture.worker({}, OUTCOMES).processNext(1);
    const { settlements } = fixture.backend;
    expect(settlements.map(({ answer }) => answer)).toEqual([REFUSED, REFUSED, REFUSED, 'applied']);
    for (const { settlement } of settlements) expect(settlement).toEqual(settlements[0]?.settlement);
    expect(fixture.eventNames).toEqual([path.event]);
  },
);

test.each(PATHS)('a $operation is repeated through an outage, and its job runs once', async (path) => {
  const fixture = await fixtureFor(path);
  fixture.backend.nextSettlements.push('request lost', ...Array(6).fill('unreachable'), REFUSED);
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.backend.applied).toEqual([path.operation]);
  expect(fixture.eventNames).toEqual([path.event]);
  expect(fixture.logged('job.settlement-delayed')).toMatchObject([
    { level: 'warn', operation: path.operation },
  ]);
});

test.each(PATHS)(
  'a $operation whose reply was lost counts as applied when its repeat is stale',
  async (path) => {
    const fixture = await fixtureFor(path);
    fixture.backend.nextSettlements.push('reply lost', 'unreachable');
    await fixture.worker({}, OUTCOMES).processNext(1);
    expect(fixture.backend.settlements.at(-1)?.answer).toBe('stale');
    expect(fixture.eventNames).toEqual([path.event]);
  },
);

test('a stale reply to a repeat proves nothing once the lease could have ended', async () => {
  const fixture = await fixtureFor(PATHS[0], new ScriptedBackend(1));
  fixture.backend.nextSettlements.push('reply lost', new Promise((resolve) => setTimeout(resolve, 1_000)));
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.backend.settlements.at(-1)?.answer).toBe('stale');
  expect(fixture.eventNames).toEqual(['JobSettlementUnknown']);
});

test.each([REFUSED, 'unreachable', 'request lost'])('repeats end with the lease: %s', async (answer) => {
  const fixture = await fixtureFor(PATHS[0], new ScriptedBackend(3));
  fixture.backend.nextSettlements.push(...Array(100).fill(answer));
  const tookMs = await msUntil(fixture.worker({}, OUTCOMES).processNext(1));
  expect(tookMs).toBeGreaterThanOrEqual(3_000);
  expect(tookMs).toBeLessThan(4_100);
  expect(fixture.eventNames).toEqual(['JobSettlementUnknown']);
});

test.each([
  ['unreachable', 'JobSucceeded'],
  ['request lost', 'JobSettlementUnknown'],
])('without a fence, only what was never sent is repeated: %s', async (answer, event) => {
  const fixture = await fixtureFor(PATHS[0]);
  const capabilities = { ...fixture.backend.capabilities, fencedSettlement: false };
  vi.spyOn(fixture.backend, 'capabilities', 'get').mockReturnValue(capabilities);
  fixture.backend.nextSettlements.push(answer);
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.eventNames).toEqual([event]);
});

test('a graceful stop waits for repeats, and a forced stop ends them', async () => {
  const fixture = await fixtureFor(PATHS[0]);
  fixture.backend.nextSettlements.push(...Array(100).fill('unreachable'));
  const worker = fixture.worker({ shutdownTimeoutSeconds: 2 }, OUTCOMES);
  const run = worker.run();
  await eventually('the first ack', () => fixture.backend.settlements.length > 0);
  worker.stop();
  const tookMs = await msUntil(run);
  expect(tookMs).toBeGreaterThanOrEqual(2_000);
  expect(tookMs).toBeLessThan(2_100);
  expect(fixture.eventNames).toEqual(['JobSettlementUnknown']);
});

test('a refused settlement that turns out stale when it is sent again is lost', async () => {
  const fixture = await fixtureFor(PATHS[0]);
  fixture.backend.nextSettlements.push(REFUSED, 'unreachable', 'stale');
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.eventNames).toEqual(['JobSettlementLost']);
});

test.each(PATHS)('any other error of a $operation propagates, and the scope is disposed', async (path) => {
  const fixture = await fixtureFor(path);
  const defect = new TypeError('a defect of the backend');
  fixture.backend.nextSettlements.push(defect);
  await expect(fixture.worker({}, OUTCOMES).processNext(1)).rejects.toBe(defect);
  expect(fixture.eventNames).toEqual([]);
  expect(fixture.disposed).toBe(1);
});

test('a settlement error wins over a disposal that fails alongside it, which is logged', async () => {
  const fixture = await fixtureFor(PATHS[0]);
  const defect = new TypeError('a defect of the backend');
  fixture.backend.nextSettlements.push(defect);
  fixture.hooks.dispose = () => {
    throw new Error('disposal');
  };
  await expect(fixture.worker().processNext(1)).rejects.toBe(defect);
  expect(fixture.logged('job.disposal-failed')).toMatchObject([
    { level: 'error', job: 'LabelledJob', queue: 'default', attempts: 1, error: 'Error: disposal' },
  ]);
});

test('run() stops with 70 after an error that is not a server error, once its other jobs have ended', async () => {
  const fixture = new WorkerFixture();
  const defect = new TypeError('a defect of the backend');
  let endSlow = (): void => undefined;
  const slow = new Promise<void>((resolve) => (endSlow = resolve));
  fixture.handler = (_delivery, { label }) => (label === 'slow' ? slow : undefined);
  fixture.backend.nextSettlements.push(defect);
  await fixture.push('slow');
  await fixture.push('defective');
  const worker = fixture.worker({ concurrency: 2 });
  const run = worker.run();
  await eventually('the defect to be seen', () => worker.stopping);
  await fixture.push('after');
  endSlow();
  expect(await run).toMatchObject({ exitCode: 70, error: defect });
  expect(fixture.begun).toEqual(['slow', 'defective']);
  expect(fixture.backend.applied).toEqual(['ack']);
});

test('run() stops with 64 where a settlement meets tables that are not there', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.nextSettlements.push(new SchemaOutdatedException('run the migrations'));
  await fixture.push('a');
  expect(await fixture.worker().run()).toMatchObject({ exitCode: 64, reason: 'run the migrations' });
});

test('run() goes on after a stale and after an unknown settlement', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.nextSettlements.push('stale', 'unknown');
  for (const label of ['a', 'b', 'c']) await fixture.push(label);
  expect(await fixture.worker({ maxJobs: 3 }, OUTCOMES).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.eventNames).toEqual(['JobSettlementLost', 'JobSettlementUnknown', 'JobSucceeded']);
});
