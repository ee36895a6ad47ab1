// @module-tag no-server
import { expect, test } from 'vitest';
import { DecodingDefectException } from '../../lib/contract/index.js';
import { JobMalformed, JobSucceeded } from '../../lib/events/index.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const { malformedItem, defectItem } = ScriptedBackend;

test('a malformed item is a warning and an event, and counts as one processed item', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(malformedItem());
  expect(await fixture.worker({}, [JobMalformed]).processNext(1)).toBe(true);
  expect(fixture.logged('job.malformed')).toMatchObject([
    { level: 'warn', queue: 'default', disposition: expect.stringMatching(/^(removed|failed-store)$/) },
  ]);
  expect(fixture.eventNames).toEqual(['JobMalformed']);
  expect(fixture.events[0]).toMatchObject({ queue: 'default', connection: 'default', worker: 'test-worker' });
  expect(fixture.opened).toBe(0);
});

test('malformed items strand nothing that stands before or behind them in a batch', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(malformedItem(), malformedItem());
  await fixture.push('a');
  await fixture.push('b');
  const worker = fixture.worker({ concurrency: 4, maxJobs: 4 }, [JobMalformed, JobSucceeded]);
  expect(await worker.run()).toMatchObject({ exitCode: 0 });
  expect(fixture.backend.reserveLimits).toEqual([4]);
  expect(fixture.begun).toEqual(['a', 'b']);
  expect(fixture.eventNames.toSorted()).toEqual([
    'JobMalformed',
    'JobMalformed',
    'JobSucceeded',
    'JobSucceeded',
  ]);
});

test('malformed items count towards maxJobs and once', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(malformedItem());
  await fixture.push('a');
  expect(await fixture.worker({ once: true }).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual([]);
  fixture.backend.extraItems.push(malformedItem(), malformedItem());
  await fixture.worker({ maxJobs: 3 }).run();
  expect(fixture.begun).toEqual(['a']);
});

test('a malformed item that another process took first is a warning only', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(malformedItem());
  fixture.backend.nextSettlements.push('stale');
  expect(await fixture.worker().processNext(1)).toBe(true);
  expect(fixture.logged('job.malformed')).toMatchObject([{ level: 'warn', disposition: 'stale' }]);
});

test('a malformed item whose removal gets no response is an error line, and the worker goes on', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(malformedItem());
  fixture.backend.nextSettlements.push('unknown');
  await fixture.push('a');
  expect(await fixture.worker({ maxJobs: 2 }).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.logged('job.malformed')).toMatchObject([{ level: 'error', disposition: 'unsettled' }]);
  expect(fixture.begun).toEqual(['a']);
});

test('a listener that breaks on a malformed item changes nothing', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(malformedItem());
  fixture.listener = () => {
    throw new Error('an observer broke');
  };
  await fixture.push('a');
  expect(await fixture.worker({ maxJobs: 2, concurrency: 2 }, [JobMalformed]).run()).toMatchObject({
    exitCode: 0,
  });
  expect(fixture.begun).toEqual(['a']);
  expect(fixture.logged('worker.observer-failed')).toMatchObject([{ observer: 'Audit.on' }]);
});

test('after an internal error of the decoder the rest of the batch runs, then the worker stops with 70', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(defectItem(), malformedItem());
  await fixture.push('a');
  await fixture.push('later');
  const result = await fixture.worker({ concurrency: 3 }).run();
  expect(result).toMatchObject({ exitCode: 70, error: expect.any(DecodingDefectException) });
  expect(fixture.begun).toEqual(['a']);
  expect(fixture.backend.settlements.map(({ operation }) => operation)).toEqual(['fail', 'ack']);
});

test('an internal error of the decoder propagates out of processNext', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push(defectItem());
  await expect(fixture.worker().processNext(1)).rejects.toThrow(DecodingDefectException);
  expect(fixture.backend.settlements).toEqual([]);
});
