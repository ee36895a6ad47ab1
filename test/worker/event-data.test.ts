// @module-tag no-server
import { expect, it } from 'vitest';
import { JobReleased, JobSucceeded } from '../../lib/events/index.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const args = { label: 'the-label', secret: '[redacted]' };

async function retriedOnce(result: unknown) {
  const fixture = new WorkerFixture();
  fixture.handler = ({ attempts }) => (attempts === 1 ? Promise.reject(new Error('no')) : result);
  await fixture.push('the-label', { maxAttempts: 2 });
  const worker = fixture.worker({}, [JobReleased, JobSucceeded]);
  await worker.processNext(1);
  await worker.processNext(1);
  const [released, succeeded] = fixture.events as [JobReleased, JobSucceeded];
  return { fixture, released, succeeded };
}

it('gives listeners the redacted arguments and the exact result', async () => {
  const result = new Map([['at', new Date()]]);
  const { released, succeeded } = await retriedOnce(result);
  expect([released.args, succeeded.args]).toEqual([args, args]);
  expect(succeeded.result).toBe(result);
});

it('keeps them out of logs, and of events that are serialized or compared', async () => {
  const { fixture, released, succeeded } = await retriedOnce('the-result');
  expect(JSON.stringify([fixture.lines, fixture.events])).not.toMatch(/the-label|the-result/);
  expect(succeeded).toStrictEqual(new JobSucceeded(succeeded, succeeded.durationMs));
  expect(released).toStrictEqual(new JobReleased(released, released.error, 0, released.durationMs));
});
