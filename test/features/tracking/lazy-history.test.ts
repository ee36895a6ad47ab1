// The successes of a queue are outcomes and records (ADR 0094), which must read as one list.
import { describe, expect, it } from 'vitest';
import { type BuiltInStateStore, type StatePlace } from '../../../lib/contract/index.js';
import { Tracker } from '../../../lib/features/tracking/index.js';
import { removeExpiredOutcomes } from '../../../lib/features/tracking/outcome-expiry.js';
import { idOf } from '../../support/backends/jobs.js';
import { waitFor } from '../../support/eventually.js';
import { describeWithLazyJobs, type LazyProcess, type LazyQueue } from '../../support/lazy-jobs.js';

const HOUR_MS = 3_600_000;

function listOf({ name, producer }: LazyQueue, process: LazyProcess = producer) {
  const { records } = process.connection.feature(Tracker);
  const [store, group] = [records.client.store as BuiltInStateStore, records.groupOf(name, 'succeeded')];
  return { records, store, group, trim: (keep: number) => store.trim('job', group, { keep, limit: 1_000 }) };
}

/** Adds a success for each letter, oldest first: `o` is an outcome and `r` a record. Returns their ids, newest first. */
async function fill(
  queue: LazyQueue,
  homes: string,
  { from = Date.now() - 1_000, stepMs = 1, keptMs = HOUR_MS } = {},
) {
  const { backend, name } = queue;
  await queue.pushMany(homes.length);
  const items = await backend.reserve([name], homes.length, { leaseClaim: '[1]' });
  const { records } = listOf(queue);
  const ack = (item: (typeof items)[number], index: number) => {
    const [id, finishedAt, { receipt }] = [idOf(item), from + index * stepMs, item];
    if (homes[index] === 'o') {
      const outcome = { id, finishedAt, keptMs, value: '["PlainJob",1,1,"worker",null]' };
      return backend.settle([{ operation: 'ack', receipt, followUps: [], outcome }]);
    }
    const record = {
      state: 'succeeded',
      name: 'PlainJob',
      queue: name,
      attempts: 1,
      pushedAt: 1,
      finishedAt,
    } as const;
    return backend.commit({ writes: [records.creationOf(id, record)], settle: receipt });
  };
  await Promise.all(items.map(ack));
  return items.map(idOf).toReversed();
}

async function listed({ admin, name }: LazyQueue, limit = 100): Promise<string[]> {
  const ids: string[] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page = await admin.history.list({ queue: name, limit, cursor });
    ids.push(...page.jobs.map(({ id }) => id));
    cursor = page.cursor;
  }
  return ids;
}

const countOf = async ({ admin, name }: LazyQueue) => (await admin.history.counts(name)).succeeded;

describeWithLazyJobs('a history of outcomes and records', (open, backend) => {
  const MIXES = backend === 'memory' ? ['roorrrooooror', 'oooorrrr', 'rrrroooo', 'ooo'] : ['roorrrooor'];

  describe.concurrent.for(MIXES)('in the order %s', (homes) => {
    it.for([1, 0])('has pages and slices in both directions (%i ms apart)', async (stepMs, context) => {
      const queue = open(context);
      const filled = await fill(queue, homes, { stepMs });
      const ids = await listed(queue);
      expect(stepMs ? ids : ids.toSorted()).toEqual(stepMs ? filled : filled.toSorted());
      expect(await countOf(queue)).toBe(homes.length);
      const { store, group } = listOf(queue);
      for (const most of store.countGroups ? [2, 99] : [])
        expect(await store.countGroups?.('job', [group], most)).toBe(Math.min(most, homes.length));
      for (const limit of [1, 3]) expect(await listed(queue, limit)).toEqual(ids);
      for (const isReversed of [false, true]) {
        const [expected, placed] = [isReversed ? ids.toReversed() : ids, [] as string[]];
        for (let after: StatePlace | null | undefined; after !== null;) {
          const page = await store.listPlaced('job', group, { after, limit: 2 }, isReversed);
          placed.push(...page.items.map(({ item }) => item.record.name));
          after = page.next;
        }
        expect(placed).toEqual(expected);
        for (let offset = 0; offset <= ids.length; offset += 1) {
          const { records } = await store.listSlice('job', group, { offset, limit: 3, isReversed });
          expect(records.map((record) => record?.name)).toEqual(expected.slice(offset, offset + 3));
        }
      }
    });

    it('is trimmed from its old end', async (context) => {
      const queue = open(context);
      const ids = await fill(queue, homes);
      for (const keep of [homes.length, homes.length - 1, 2, 0]) {
        await listOf(queue).trim(keep);
        expect(await listed(queue)).toEqual(ids.slice(0, keep));
        expect(await countOf(queue)).toBe(keep);
      }
      expect(new Set(await queue.homesOf(ids))).toEqual(new Set(['']));
    });
  });

  it.concurrent('is searched, and cleared by age', async (context) => {
    const queue = open(context);
    const old = await fill(queue, 'oro', { from: Date.now() - HOUR_MS / 2 });
    const ids = await fill(queue, 'roo');
    const { jobs } = await queue.admin.search({ queues: [queue.name], states: ['succeeded'] });
    expect(jobs.map(({ id }) => id)).toEqual([...ids, ...old]);
    expect(await queue.admin.history.clear({ queue: queue.name, olderThanSeconds: 600 })).toBe(3);
    expect(await listed(queue)).toEqual(ids);
    expect(await queue.admin.history.clear({ queue: queue.name })).toBe(3);
    expect(new Set(await queue.homesOf([...old, ...ids]))).toEqual(new Set(['']));
  });

  it.concurrent('is kept at its maxCount by two workers', async (context) => {
    const queue = open(context, { history: { maxCount: 5 } });
    const ids = await fill(queue, 'roorrrooor'.repeat(3));
    const workers = [queue.start(), queue.start()];
    await waitFor('the trim', async () => (await countOf(queue)) <= 5);
    await Promise.all(workers.map((worker) => worker.stop()));
    expect(await listed(queue)).toEqual(ids.slice(0, 5));
  });

  it.concurrent.for(['roor', 'oror', 'rroo'])(
    'keeps its newest jobs when a trim of %s stalls during that of another worker',
    async (homes, context) => {
      const queue = open(context);
      const [ids, slow] = [await fill(queue, homes), queue.process()];
      const { reached, resume } = slow.stall('listPlaces', 'after');
      const trimming = listOf(queue, slow).trim(3);
      await reached;
      await listOf(queue).trim(3);
      const later = await fill(queue, 'r', { from: Date.now() });
      resume();
      await trimming;
      expect((await listed(queue)).slice(0, 3)).toEqual([...later, ...ids].slice(0, 3));
    },
  );

  it('hides an expired outcome, which a worker of an idle queue removes', async (context) => {
    const queue = open(context);
    const expired = await fill(queue, 'ooo', { keptMs: 1, from: Date.now() - 2_000 });
    const kept = await fill(queue, 'or');
    await waitFor('the expiry', async () => (await queue.producer.queue.job(expired[0]!).status()) === null);
    expect(await listed(queue, 1)).toEqual(kept);
    expect(await queue.homesOf(expired)).toEqual(['outcome', 'outcome', 'outcome']);
    // Any worker does, because a queue may have lost its own.
    open(context).start();
    await waitFor('the removal', async () => (await countOf(queue)) === 2);
    expect(await listed(queue)).toEqual(kept);
  });

  it('removes expired outcomes behind those of a longer retention, which it keeps', async (context) => {
    const queue = open(context, { history: { maxAgeSeconds: 60 } });
    const kept = await fill(queue, 'oo', { from: Date.now() - HOUR_MS, keptMs: 24 * HOUR_MS });
    const before = await queue.producer.queue.job(kept[0]!).details();
    const expired = await fill(queue, 'oo', { keptMs: 1 });
    await waitFor('the removal', async () => {
      const own = { limit: 100, ownQueues: [queue.name] };
      await removeExpiredOutcomes(listOf(queue).records, queue.backend.outcomes, own);
      return (await queue.homesOf(expired)).join('') === '';
    });
    expect(await listed(queue)).toEqual(kept);
    expect(await countOf(queue)).toBe(2);
    expect(await queue.producer.queue.job(kept[0]!).details()).toEqual(before);
  });

  it.concurrent('shows a record in place of an outcome with its id', async (context) => {
    const queue = open(context);
    const [id] = (await fill(queue, 'o')) as [string];
    const job = queue.producer.queue.job(id);
    const finishedAt = Number((await job.status())?.finishedAt);
    const record = {
      state: 'succeeded',
      name: 'PlainJob',
      queue: queue.name,
      attempts: 2,
      pushedAt: 1,
      finishedAt,
    } as const;
    await queue.backend.stateStore().write([listOf(queue).records.creationOf(id, record)]);
    expect(await job.status()).toMatchObject({ attempts: 2 });
    expect((await queue.admin.history.list({ queue: queue.name })).jobs).toMatchObject([{ id, attempts: 2 }]);
  });
});
