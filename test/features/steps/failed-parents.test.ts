// @module-tag no-server
// The retry of a child does not retry its failed parent, so the reply names the job that an operator must retry too.
import { describe, expect, it, vi } from 'vitest';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, DAY, Order, shop } from './support.js';

interface Level {
  readonly hasUndo?: true;
  readonly catches?: true;
}

/** Fails a line of jobs. The last one is plain, and each is in a queue of its own. */
async function failedLine(levels: readonly Level[], memory = {}) {
  const site = await shop(undefined, { ...memory, failedJobs: { maxAgeSeconds: 365 * DAY } });
  const queues = [...levels.keys(), levels.length].map((level) => `level-${level}`);
  const ids: string[] = [];
  site.code = async (steps, label, { id }) => {
    const level = Number(label);
    const { hasUndo, catches } = levels[level];
    ids[level] = id;
    if (hasUndo) await site.charge(steps);
    const child = level + 1 < levels.length ? new Order(`${level + 1}`) : new LabelledJob('leaf');
    const waiting = steps.job('child', child, { queue: queues[level + 1] });
    return catches ? waiting.catch(() => 'caught') : waiting;
  };
  const work = async () => {
    for (let round = 0; round < 12; round += 1) for (const queue of queues) await site.work(queue);
  };
  site.down.add('leaf');
  const top = await site.push({ queue: queues[0] }, new Order('0'));
  await work();
  site.down.clear();
  const leaf = { queue: queues.at(-1) };
  const [{ id }] = (await site.admin.failed.list(leaf)).jobs;
  const named = (level: number) => ({ id: ids[level], name: 'Order', queue: queues[level] });
  return { site, failed: site.admin.failed, top, leaf, id, named, work };
}

const WAYS = Object.entries({
  async retry({ failed, id, leaf }) {
    const parents: unknown[] = [];
    const outcome = await failed.retry(id, { ...leaf, onFailedParent: (parent) => parents.push(parent) });
    return outcome === 'retried' ? parents : outcome;
  },
  retryAll: async ({ failed, leaf }) => (await failed.retryAll(leaf)).parents ?? [],
  retryMatching: async ({ failed, leaf }) => (await failed.retryMatching(leaf)).parents ?? [],
});

describe.for([
  ['a database', {}],
  ['a broker', BROKER],
] as const)('on %s', ([, memory]) => {
  it.for(WAYS)('%s() names the parent', async ([, retry]) => {
    const line = await failedLine([{}], memory);
    expect(await retry(line)).toEqual([line.named(0)]);
  });
});

it.for<[string, Level[], number | null]>([
  ['a parent', [{}], 0],
  ['a grandparent', [{}, {}], 0],
  ['a parent that restarts by itself', [{ hasUndo: true }], null],
  ['a grandparent that restarts by itself', [{ hasUndo: true }, {}], null],
  ['a grandparent above a parent that restarts', [{}, { hasUndo: true }], 0],
  ['a parent that has caught the failure', [{ catches: true }], null],
])('the advice for %s leads to a success, and the child runs once', async ([, levels, expected]) => {
  for (const waitsForChild of [false, true]) {
    const { site, failed, top, leaf, named, work } = await failedLine(levels);
    const { parents = [] } = await failed.retryAll(leaf);
    expect(parents).toEqual(expected === null ? [] : [named(expected)]);
    if (waitsForChild) await work();
    for (const { id, queue } of parents) expect(await failed.retry(id, { queue })).toBe('retried');
    await work();
    expect([await site.stateOf(top), site.ran.filter((each) => each === 'leaf')]).toEqual([
      'succeeded',
      ['leaf'],
    ]);
    expect((await failed.list()).jobs).toEqual([]);
  }
});

it('names the highest job that has failed, if the one above it has caught that', async () => {
  const { failed, leaf, named } = await failedLine([{ catches: true }, {}]);
  expect((await failed.retryAll(leaf)).parents).toEqual([named(1)]);
});

it('names a parent whose status has left the history', async () => {
  const { site, failed, top, leaf, named } = await failedLine([{}, {}]);
  await site.passEach(DAY, 10);
  expect([await top.status(), (await failed.retryAll(leaf)).parents]).toEqual([null, [named(0)]]);
});

it('does not name a parent that the same call has retried, or one that was deleted', async () => {
  expect(await (await failedLine([{}, {}])).failed.retryAll()).toEqual({ retried: 3, duplicates: 0 });
  expect(await (await failedLine([{}, {}])).failed.retryMatching({})).not.toHaveProperty('parents');
  const { failed, top, leaf } = await failedLine([{}]);
  await failed.forget(top.id);
  expect(await failed.retryAll(leaf)).not.toHaveProperty('parents');
});

it('retry() logs the parent, unless the caller asks for it', async () => {
  const { site, failed, top, id } = await failedLine([{}]);
  const warn = vi.spyOn(site.main.connection.reporter, 'warn');
  expect(await failed.retry(id)).toBe('retried');
  expect(warn.mock.calls.join()).toContain(top.id);
});
