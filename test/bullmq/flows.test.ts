// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { FlowProducer, Queue, Worker } from '../../lib/bullmq.js';
import { defineJob, InvalidQueueArgumentException, memory, UnknownBatchException } from '../../lib/index.js';
import { Batches, MEMBER, memberIdOf, placeOf } from '../../lib/features/batches/index.js';
import { firedBy } from '../support/feature-fixture.js';
import { node } from './support/flow-scenarios.js';
import { ended } from './support/program.js';

const DAY = 24 * 3_600;
const TREE = node('p', [node('a'), node('b')]);

function closed<T extends { close(): unknown }>(closable: T): T {
  onTestFinished(async () => void (await closable.close()));
  return closable;
}

function open() {
  let skippedMs = 0;
  const options = { connection: memory({ clock: { now: () => Date.now() + skippedMs } }) };
  const queue = closed(new Queue('{mail}', options));
  return {
    queue,
    flows: closed(new FlowProducer(options)),
    batches: () => queue.withStore(({ client }) => client.admin.batches.counts()),
    async skip(seconds: number) {
      skippedMs += seconds * 1_000;
      await queue.withStore(({ connection }) => firedBy(connection));
    },
    async work(attempts: number, processor) {
      const worker = closed(new Worker('{mail}', processor, options));
      await ended(worker, attempts);
      await worker.close();
    },
  };
}

test('a tree that cannot be honoured throws before any tree is stored', async () => {
  const { queue, flows, batches } = open();
  await queue.add('a', {}, { jobId: 'taken' });
  for (const opts of [
    { lifo: true },
    { continueParentOnFailure: true },
    { deduplication: { id: 'a' } },
    { parent: { id: 'a', queue: 'bull:a' } },
    { repeat: { every: 1 } },
    { transaction: {} },
    { delay: 400 * DAY * 1_000 },
    ...['1', 'taken', 'q'].map((jobId) => ({ jobId })),
  ])
    await expect(flows.addBulk([TREE, node('q', [node('c', [], opts)])])).rejects.toThrow(
      InvalidQueueArgumentException,
    );
  expect([await queue.count(), (await batches()).running]).toEqual([1, 0]);
});

test('a tree waits for months, and is kept until its root is removed', async () => {
  const { flows, skip, work, batches } = open();
  const { job } = await flows.add({ ...TREE, opts: { jobId: 'p', removeOnComplete: true } });
  await skip(300 * DAY);
  expect(await job.getState()).toBe('waiting-children');
  await work(3, async ({ name }) => (name === 'p' ? Promise.reject(new Error('No.')) : name));
  await skip(2 * DAY);
  await job.retry();
  let values;
  await work(1, async (parent) => (values = await parent.getChildrenValues()));
  expect(values).toEqual({ 'bull:{mail}:a': 'a', 'bull:{mail}:b': 'b' });
  await skip(61);
  expect(Object.values(await batches())).toEqual([0, 0, 0, 0]);
});

test('a tree whose root is taken throws if it has a new child', async () => {
  const { queue, flows } = open();
  await flows.add(TREE);
  for (const jobId of ['c', undefined])
    await expect(flows.add(node('p', [node('c', [], { jobId })]))).rejects.toThrow(
      InvalidQueueArgumentException,
    );
  expect(await queue.getWaitingCount()).toBe(2);
});

test.for(['forget', 'flush'])('a native %s of a failed child releases its parent', async (call) => {
  const { queue, flows, work } = open();
  const { job, children } = await flows.add(node('p', [node('a', [], { jobId: undefined })]));
  await work(1, () => Promise.reject(new Error('No.')));
  await queue.withStore(({ client }) =>
    client.admin.failed[call](call === 'flush' ? {} : children[0].job.id),
  );
  expect(await job.getState()).toBe('waiting');
});

test('a parent runs although a native job has taken its key', async () => {
  const { queue, flows, work } = open();
  await flows.add(TREE);
  const options = { queue: '_mail_', uniqueKey: 'p', delaySeconds: DAY };
  await queue.withStore(({ client }) => client.queue.push(new (defineJob('native'))({}), options));
  await work(3, async () => 1);
  expect(await queue.getCompletedCount()).toBe(3);
});

test('a parent never sees an empty list in place of results that are gone', async () => {
  const { flows, skip, work } = open();
  const { job } = await flows.add({ ...TREE, opts: { removeOnComplete: 10 } });
  await work(3, async () => 1);
  await expect(job.retry('completed')).rejects.toThrow(InvalidQueueArgumentException);
  await skip(DAY);
  await expect(job.getChildrenValues()).rejects.toThrow(UnknownBatchException);
});

test('a lookup releases a parent that a worker of version 0.3.0 has skipped', async () => {
  const { queue, flows } = open();
  const child = node('a', [], { ignoreDependencyOnFailure: true });
  const { job } = await flows.add(node('p', [child], { jobId: undefined }));
  const { records } = await queue.withStore(({ connection }) => connection.feature(Batches));
  await queue.withStore(({ statuses }) =>
    statuses.update(memberIdOf(job.id, 0), (status) => ({ ...status, state: 'failed' })),
  );
  await records.parts(placeOf(job.id).id, 'states').update('0', () => `9:${MEMBER.failed}${MEMBER.skipped}`);
  expect(await job.getState()).toBe('waiting');
});

test('a jobId that is too long is rejected by its name', async () => {
  await expect(open().queue.add('a', {}, { jobId: 'x'.repeat(2_100) })).rejects.toMatchObject({
    code: 'INVALID_QUEUE_ARGUMENT',
    message: expect.stringContaining('jobId'),
  });
});

test('a jobId with colons is added, found, deduplicated and run, also in a flow', async () => {
  const { queue, flows, work } = open();
  await queue.add('a', {}, { jobId: 'user:1' });
  await queue.addBulk(['user:1', 'a:b:c:d'].map((jobId) => ({ name: 'b', data: {}, opts: { jobId } })));
  await flows.add(node('p', [node('c', [], { jobId: 'user:2' })], { jobId: 'user:3' }));
  const seen = {};
  await work(4, async (job) => ((seen[job.id] = [job.name, await job.getChildrenValues()]), job.id));
  expect(seen).toEqual({
    'user:1': ['a', {}],
    'a:b:c:d': ['b', {}],
    'user:2': ['c', {}],
    'user:3': ['p', { 'bull:{mail}:user:2': 'user:2' }],
  });
  expect(await queue.getJob('user:1')).toMatchObject({ returnvalue: 'user:1' });
  expect(await queue.remove('user:1')).toBe(1);
});

test('the id of a parent is known to the native API before its children have run', async () => {
  const { queue, flows } = open();
  const { job } = await flows.add({ ...TREE, opts: {} });
  const status = await queue.withStore(({ client }) => client.queue.job(job.id).status());
  expect([status?.state, await job.getState()]).toEqual(['waiting', 'waiting-children']);
});
