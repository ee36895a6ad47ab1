// @module-tag no-server
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { ClearableQueue } from '../../lib/api/index.js';
import { Scheduler } from '../../lib/features/schedules/index.js';
import { FeatureFixture, type Interceptor, memoryServers, wrap } from '../support/feature-fixture.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

const DAY = 86_400;
const queue = 'default';
const advance = (seconds: number) => vi.setSystemTime(Date.now() + seconds * 1_000);

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date'] });
  return () => void vi.useRealTimers();
});

/** `members` replace those of the backend. */
async function open(members: object = {}) {
  const { jobs: backend } = await memoryServers({ clock: { now: () => Date.now() } });
  const jobs = wrap(backend, members);
  const servers = { jobs, state: jobs };
  const fixture = new FeatureFixture(servers, { track: true });
  const run = async (handler: () => unknown, labels = ['a']) => {
    fixture.handler = async () => handler();
    const ids = await fixture.queue.chain(labels.map((label) => new LabelledJob(label)));
    await fixture.worker().processNext(1);
    return ids as string[];
  };
  return {
    servers,
    fixture,
    admin: fixture.admin,
    clearable: new ClearableQueue(fixture.queue),
    succeed: () => run(() => undefined),
    fail: (labels?: string[]) => run(() => Promise.reject(new Error('No.')), labels),
    states: (ids: string[]) =>
      Promise.all(ids.map(async (id) => (await fixture.queue.job(id).status())?.state)),
  };
}

const INVALID = [
  { olderThan: DAY },
  { olderThanSeconds: '7d' },
  { olderThanSeconds: null },
  { olderThanSeconds: 0 },
  { olderThanSeconds: NaN },
  { olderThanSeconds: 1, limit: 1 },
  { state: 'waiting' },
];
const NOT_OPTIONS = ['delayed', DAY, null, new Date(), [], new Map()];

describe('clear()', () => {
  it.each([
    [{}, []],
    [{ state: 'delayed' }, ['old ready', 'new ready']],
    [{ state: 'ready' }, ['old delayed', 'new delayed']],
    [{ olderThanSeconds: DAY }, ['new ready', 'new delayed']],
    [{ state: 'delayed', olderThanSeconds: DAY }, ['old ready', 'new ready', 'new delayed']],
  ] as const)('with %j keeps %j', async (options, kept) => {
    const { fixture, admin, clearable } = await open();
    for (const age of ['old', 'new']) {
      advance(2 * DAY);
      await fixture.push(`${age} ready`);
      await fixture.push(`${age} delayed`, { delaySeconds: 9 * DAY });
    }
    expect(await clearable.clear(queue, options)).toBe(4 - kept.length);
    const pages = [await admin.browse.list({ queue }), await admin.browse.list({ queue, state: 'delayed' })];
    expect(pages.flatMap(({ jobs }) => jobs.map(({ job }) => job?.args['label']))).toEqual(kept);
  });

  it('adds the jobs that features deleted, and goes on if one fails', async () => {
    const { fixture, clearable } = await open();
    const hook = vi.spyOn(fixture.connection.feature(Scheduler), 'beforeClear');
    hook.mockResolvedValueOnce(2).mockRejectedValueOnce(new Error('Down.'));
    for (const expected of [3, 1]) {
      await fixture.push('a');
      expect(await clearable.clear(queue)).toBe(expected);
    }
  });

  it('rejects a filter that the backend cannot apply, before any feature deletes a job', async () => {
    const { fixture, clearable } = await open({ clearMatching: undefined });
    const hook = vi.spyOn(fixture.connection.feature(Scheduler), 'beforeClear');
    await fixture.push('a');
    await expect(clearable.clear(queue, { state: 'ready' })).rejects.toMatchObject({
      code: 'QUEUE_NOT_CLEARABLE',
    });
    expect(hook).not.toHaveBeenCalled();
    expect(await clearable.clear(queue)).toBe(1);
  });
});

describe('failed.flush()', () => {
  it('by age deletes the old jobs, and cancels the rest of only their chains', async () => {
    const { admin, fail, states } = await open();
    const old = [...(await fail(['a', 'b'])), ...(await fail())];
    advance(8 * DAY);
    const recent = await fail(['a', 'b']);
    expect(await admin.failed.flush({ queue: 'other', olderThanSeconds: 7 * DAY })).toBe(0);
    expect(await admin.failed.flush({ olderThanSeconds: 7 * DAY })).toBe(2);
    expect((await admin.failed.list()).jobs).toMatchObject([{ id: recent[0] }]);
    expect(await states([old[1]!, recent[1]!])).toEqual(['cancelled', 'waiting']);
  });

  it('by age is rejected if the backend cannot, and cancels no chain', async () => {
    const { admin, fail, states } = await open({ flushFailedBefore: undefined });
    const ids = await fail(['a', 'b']);
    advance(60);
    await expect(admin.failed.flush({ olderThanSeconds: 1 })).rejects.toMatchObject({
      code: 'QUEUE_NOT_ADMINISTRABLE',
    });
    expect(await states(ids)).toEqual(['failed', 'waiting']);
  });
});

describe('history.clear()', () => {
  it('deletes by queue, state and age, and keeps unfinished statuses and the failed jobs', async () => {
    const { fixture, admin, succeed, fail, states } = await open();
    const ids = [...(await succeed()), ...(await fail())];
    advance(3_600);
    ids.push(...(await succeed()), (await fixture.push('waits')) as string);
    expect(await admin.history.clear({ queue: 'other' })).toBe(0);
    expect(await admin.history.clear({ queue, state: 'succeeded', olderThanSeconds: 60 })).toBe(1);
    expect(await states(ids)).toEqual([undefined, 'failed', 'succeeded', 'waiting']);
    expect(await admin.history.clear({ queue })).toBe(2);
    expect(await states(ids)).toEqual([undefined, undefined, undefined, 'waiting']);
    expect(await admin.failed.retry(ids[1]!)).toBe('retried');
  });

  it('keeps the status of a job that is retried during the call', async () => {
    const { servers, admin, fail, states } = await open();
    const ids = await fail();
    const intercept: Interceptor = (name, call) =>
      name === 'state.list' ? call().finally(() => admin.failed.retry(ids[0]!)) : call();
    const { history } = new FeatureFixture(servers, { intercept }).admin;
    expect(await history.clear({ queue, state: 'failed' })).toBe(0);
    expect(await states(ids)).toEqual(['waiting']);
  });
});

it.each([...INVALID, ...NOT_OPTIONS].map((each) => [each]))(
  'the options %o delete nothing',
  async (options) => {
    const { fixture, admin, clearable, fail } = await open();
    await fail();
    await fixture.push('a');
    advance(60);
    const withQueue = INVALID.includes(options) ? { queue, ...options } : options;
    for (const call of [
      () => clearable.clear(queue, options),
      () => admin.failed.flush(withQueue),
      () => admin.history.clear(withQueue),
    ])
      await expect(call()).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
    expect(await fixture.queue.counts()).toMatchObject({ ready: 1, failed: 1 });
    expect(await admin.history.counts(queue)).toMatchObject({ failed: 1 });
  },
);
