import { expect, it, onTestFinished, vi } from 'vitest';
import { Batches, findNode } from '../../../lib/features/batches/index.js';
import { open } from '../../support/batch-fixture.js';
import { FeatureFixture, memoryServers, wrap } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { countBytes } from '../../support/state-bytes.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const job = (label = 'job') => new LabelledJob(label);
const FLOW = {
  audio: job('audio'),
  video: job('video'),
  publish: { job: job('publish'), after: ['audio', 'video'] },
} as const;

it('follows a flow through a failure and its retry', { tags: ['no-server'] }, async () => {
  const { queue, admin, fixture, runAll } = await open();
  const flow = await queue.flow({ ...FLOW, tidy: { job: job('tidy'), after: ['publish'], runAnyway: true } });
  const nodes = async () => (await admin.batches.nodes(flow.id))?.nodes;
  const during: Record<string, unknown> = {};
  fixture.handler = async (_, { label }) => {
    during[label] = await nodes();
    if (label === 'video') throw new Error('no s3cret');
  };
  await runAll();
  expect(during['audio']).toMatchObject([
    { name: 'audio', job: 'LabelledJob', id: flow.ids.audio, queue: 'default', state: 'running' },
    { name: 'video', state: 'waiting', after: [], waitsFor: [], error: null },
    { name: 'publish', id: flow.ids.publish, state: 'blocked', waitsFor: ['audio', 'video'] },
    { name: 'tidy', state: 'blocked', waitsFor: ['publish'] },
  ]);
  expect(during['tidy']).toMatchObject([
    { state: 'succeeded' },
    { state: 'failed', error: { message: 'no [redacted]' } },
    { state: 'blocked', after: ['audio', 'video'], waitsFor: ['video'] },
    { state: 'running', waitsFor: [] },
  ]);
  fixture.handler = () => undefined;
  await flow.retry();
  await runAll();
  expect(await nodes()).toMatchObject(Array.from({ length: 4 }, () => ({ state: 'succeeded', error: null })));
  await flow.remove();
  expect(await admin.batches.nodes(flow.id)).toBeNull();
});

it(
  'pages through a batch with added members, and leaves out duplicates',
  { tags: ['no-server'] },
  async () => {
    const { queue, admin } = await open();
    const batch = await queue.batch(
      Array.from({ length: 499 }, () => job()),
      { open: true },
    );
    const keyed = { job: job(), uniqueKey: 'one', queue: 'other' };
    const added = await batch.add([keyed, keyed, { chain: [job(), job()] }]);
    const first = await admin.batches.nodes(batch.id, { limit: 499 });
    expect(first?.nodes.map(({ id }) => id)).toEqual(batch.ids);
    expect(await admin.batches.nodes(batch.id, { cursor: first?.cursor ?? '' })).toMatchObject({
      nodes: [
        { name: '499', id: added[0], queue: 'other', state: 'waiting' },
        { name: '501', id: added[2], queue: 'default', state: 'queued' },
      ],
      cursor: null,
    });
    await batch.cancel();
    expect(await admin.batches.nodes(batch.id, { limit: 1 })).toMatchObject({
      nodes: [{ state: 'cancelled' }],
    });
    await expect(admin.batches.nodes(batch.id, { cursor: '-1' })).rejects.toThrow('cursor');
    expect(await admin.batches.nodes('no such id')).toBeNull();
  },
);

it('says queued if the backend cannot list running jobs', { tags: ['no-server'] }, async () => {
  const { jobs, state } = await memoryServers();
  const broker = wrap(jobs, { capabilities: { ...jobs.capabilities, browse: false } });
  const { queue, admin } = new FeatureFixture({ jobs: broker, state });
  const { id } = await queue.batch([job(), { job: job(), track: true }]);
  expect((await admin.batches.nodes(id))?.nodes).toMatchObject([{ state: 'queued' }, { state: 'waiting' }]);
});

it(
  'shows what is known of a flow from a producer that stored no labels',
  { tags: ['no-server'] },
  async () => {
    const { queue, admin } = await open();
    const { id, ids } = await queue.flow(FLOW);
    await queue.connection
      .feature(Batches)
      .records.parts(id, 'labels')
      .update('0', () => null);
    expect((await admin.batches.nodes(id))?.nodes).toMatchObject([
      { name: '0', id: null, state: 'queued' },
      { name: '1' },
      { name: 'publish', id: ids.publish, waitsFor: ['0', '1'] },
    ]);
  },
);

it('names the members that were added later, on any page', { tags: ['no-server'] }, async () => {
  const { queue, admin } = await open();
  const batch = await queue.batch([job()], { open: true });
  const added = [];
  for (const length of [1, 496, 4, 1]) added.push(...(await batch.add(Array.from({ length }, () => job()))));
  const ids = [];
  let cursor: string | undefined;
  do {
    const page = await admin.batches.nodes(batch.id, { limit: 167, cursor });
    ids.push(...page.nodes.map(({ id }) => id));
    cursor = page.cursor ?? undefined;
  } while (cursor !== undefined);
  expect(ids.slice(1)).toEqual(added);
});

it('transfers no more for a late add() than for an early one', { tags: ['no-server'] }, async () => {
  const { queue } = await open();
  const batch = await queue.batch([job()], { open: true });
  const counter = countBytes(queue.connection);
  const costs = [];
  for (let n = 0; n < 50; n += 1) {
    const before = counter.bytes;
    await batch.add([job()]);
    costs.push(counter.bytes - before);
  }
  expect(costs[49]).toBeLessThan(1.1 * costs[1]);
});

describeOnEachSite(
  'a job that its flow has not pushed',
  (servers, backend) => {
    it('is found by its id behind newer flows', async () => {
      const { queue, connection } = new FeatureFixture(servers);
      const clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - 60_000);
      onTestFinished(() => clock.mockRestore());
      const [{ id, ids }] = await Promise.all([queue.flow(FLOW), queue.flow(FLOW)]);
      clock.mockRestore();
      await Promise.all(Array.from({ length: backend === 'memory' ? 510 : 2 }, () => queue.flow(FLOW)));
      expect(await findNode(connection, ids.publish)).toMatchObject({
        batch: { id },
        node: { name: 'publish', state: 'blocked', waitsFor: ['audio', 'video'] },
      });
      for (const other of [id, 'f'.repeat(32), 'no id']) expect(await findNode(connection, other)).toBeNull();
    });
  },
  (backend) => backend !== 'sqs' && backend !== 'rabbitmq',
);

it('selects the members behind each count, across chunks', { tags: ['no-server'] }, async () => {
  const { queue, admin, fixture, runAll } = await open();
  const failing = [3, 20_001];
  const batch = await queue.batch(
    Array.from({ length: 20_003 }, (_, index) => ({
      job: job(),
      delaySeconds: failing.includes(index) ? 0 : 3_600,
    })),
  );
  fixture.handler = () => Promise.reject(new Error('no'));
  await runAll();
  const page = (state: string, cursor?: string) => admin.batches.nodes(batch.id, { state, limit: 1, cursor });
  const first = await page('failed');
  expect(first.nodes).toMatchObject([{ name: '3' }]);
  expect(await page('failed', first.cursor)).toMatchObject({ nodes: [{ name: '20001' }], cursor: null });
  expect((await page('pending', '3')).nodes).toMatchObject([{ name: '4' }]);
  await batch.cancel();
  expect(await page('pending')).toEqual({ nodes: [], cursor: null });
  expect((await page('cancelled')).nodes).toMatchObject([{ name: '0' }]);
  await expect(page('lost')).rejects.toThrow('state');
});
