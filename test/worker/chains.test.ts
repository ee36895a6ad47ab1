// @module-tag no-server
import { expect, test } from 'vitest';
import { keepsFailedJobs } from '../../lib/contract/index.js';
import {
  JobFailedPermanently,
  JobSettlementLost,
  JobSettlementUnknown,
  JobSucceeded,
} from '../../lib/events/index.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobSucceeded, JobFailedPermanently, JobSettlementLost, JobSettlementUnknown];

async function chained(...labels: string[]) {
  const fixture = new WorkerFixture();
  const ids = await fixture.queue.chain(labels.map((label) => new LabelledJob(label)));
  const worker = fixture.worker({}, OUTCOMES);
  const drain = async (): Promise<void> => {
    while (await worker.processNext(0.001));
  };
  return { fixture, ids, worker, drain };
}

test('each step runs after the one before it, under the id that chain() returned', async () => {
  const { fixture, ids, drain } = await chained('a', 'b', 'c');
  await drain();
  expect(fixture.begun).toEqual(['a', 'b', 'c']);
  expect(fixture.events.map((event) => (event as JobSucceeded).id)).toEqual(ids);
  expect(fixture.eventNames).toEqual(['JobSucceeded', 'JobSucceeded', 'JobSucceeded']);
});

test.each(['stale', 'unknown'] as const)('after an ack that is %s nothing follows', async (answer) => {
  const { fixture, drain } = await chained('a', 'b');
  fixture.backend.nextSettlements.push(answer);
  await drain();
  expect(fixture.begun).toEqual(['a']);
  expect(await fixture.queue.counts()).toMatchObject({ ready: 0, delayed: 0, reserved: 1 });
});

test('nothing follows a final failure, until the job is retried and succeeds', async () => {
  const { fixture, ids, drain } = await chained('a', 'b');
  fixture.handler = () => {
    throw new Error('no');
  };
  await drain();
  expect(fixture.begun).toEqual(['a']);
  expect(fixture.eventNames).toEqual(['JobFailedPermanently']);
  expect(fixture.backend.applied).toEqual(['fail']);
  const { inner } = fixture.backend;
  if (!keepsFailedJobs(inner)) throw new Error('Expected the memory backend to keep failed jobs.');
  fixture.handler = () => undefined;
  await inner.retryFailed(ids[0] ?? '');
  await drain();
  expect(fixture.begun).toEqual(['a', 'a', 'b']);
});

test('a chain can have 250 jobs', async () => {
  const { fixture } = await chained(...Array(250).fill('a'));
  const longer = Array.from({ length: 251 }, () => new LabelledJob('a'));
  await expect(fixture.queue.chain(longer)).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
  expect(await fixture.queue.size()).toBe(1);
});

test('a chain is rejected if its jobs would carry too many bytes for the later ones', async () => {
  const large = 'x'.repeat(1_000_000);
  const small = Array(100).fill('a');
  await expect(chained(large, ...small)).resolves.toBeDefined();
  await expect(chained(...small, large)).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
});

test('a stored chain that is longer than the limit finishes', async () => {
  const { fixture, drain } = await chained('a', 'b');
  const [{ receipt, header, body }] = await fixture.backend.reserve(['default'], 1);
  const stored = JSON.parse(body);
  stored.chain = Array.from({ length: 260 }, (_, n) => ({
    ...stored.chain[0],
    id: String(n).padStart(32, '0'),
  }));
  const followUps = [
    { id: stored.id, queue: 'default', header, body: JSON.stringify(stored), delaySeconds: 0 },
  ];
  await fixture.backend.settle([{ operation: 'ack', receipt, followUps }]);
  await drain();
  expect(fixture.begun).toHaveLength(261);
});
