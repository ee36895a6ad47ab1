import { randomBytes } from 'node:crypto';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { ClearableQueue } from '../../../lib/api/index.js';
import { redis } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing.js';
import { deferred } from '../../support/eventually.js';
import {
  FeatureFixture,
  firedBy,
  type Interceptor,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { LONG_TIMEOUT } from '../../support/redis/queue.js';
import { deleteKeys, plainClient, redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { job, never, openSite } from '../../support/site.js';
import { describeOnDatabases, LIMITS } from './database.js';

const REPLACE = { uniqueKey: 'k', onDuplicate: 'replace' } as const;
/** By the first word of a job's label. */
const OPTIONS = { plan: REPLACE, join: { uniqueKey: 'k', onDuplicate: 'join' }, drop: { uniqueKey: 'k' } };

function open(servers: Servers, intercept?: Interceptor) {
  const queue = 'ordered';
  const main = new FeatureFixture(servers, { limits: LIMITS, intercept });
  onTestFinished(() => main.stop());
  const entryOf = (label: string) => ({ job: job(label), ...OPTIONS[label.split(' ')[0]] });
  const push = (labels: string[], options = {}) =>
    main.queue.pushMany(labels.map(entryOf), { queue, group: 'g', ...options });
  const runNext = () => main.worker({ queues: [queue] }).processNext(20, [queue]);
  async function runAll(): Promise<string[]> {
    while ((await servers.jobs.count(queue)).ready > 0) await runNext();
    return main.begun;
  }
  /** Calls `work` while a cancelled job is still running, and so has the key. */
  async function whileCancelled<T>(work: () => Promise<T>): Promise<T> {
    const id = await main.queue.push(job('old'), { queue, group: 'g', uniqueKey: 'k', track: true });
    let working: Promise<T>;
    main.handler = (_, { label }) => label === 'old' && (working = main.queue.job(id).cancel().then(work));
    await runNext();
    return working;
  }
  return { main, queue, push, runNext, runAll, whileCancelled };
}

/** `around` calls a push with further options. */
async function expectJoinInOrder({ push, whileCancelled, runAll }: ReturnType<typeof open>, around) {
  const pushAround = (labels: string[]) => around((options) => push(labels, options));
  await whileCancelled(async () => {
    const [, id] = await pushAround(['a', 'join 1', 'b']);
    expect(await pushAround(['join 2', 'c'])).toEqual([id, expect.any(String)]);
  });
  expect(await pushAround(['drop 1'])).toEqual([null]);
  expect(await runAll()).toEqual(['old', 'a', 'join 1', 'b', 'c']);
  await pushAround(['drop 2']);
  expect((await runAll()).at(-1)).toBe('drop 2');
}

function cases(openQueue: () => Promise<ReturnType<typeof open>>): void {
  it('keeps its place in a pushMany()', async () => {
    const { push, runAll } = await openQueue();
    await push(['plan 1', 'a', 'plan 2', 'b']);
    await push(['c', 'plan 3', 'd']);
    expect(await runAll()).toEqual(['a', 'b', 'c', 'plan 3', 'd']);
  });

  it('keeps its place while the old job runs, which is not retried', async () => {
    const { main, queue, push, runAll } = await openQueue();
    await main.queue.push(job('old'), { queue, group: 'g', uniqueKey: 'k', maxAttempts: 2 });
    main.handler = async (_, { label }) => {
      if (label !== 'old') return;
      for (const each of ['plan 1', 'a', 'plan 2', 'b']) await push([each]);
      throw new Error('No.');
    };
    expect(await runAll()).toEqual(['old', 'a', 'plan 2', 'b']);
  });

  it('gives simultaneous joins after a cancelled job one id', async () => {
    const { main, queue, push, whileCancelled, runAll } = await openQueue();
    const ids = await whileCancelled(() => Promise.all([push(['join']), push(['join']), push(['join'])]));
    expect(new Set(ids.flat()).size).toBe(1);
    expect(await main.queue.find('k', { queue })).toMatchObject({ id: ids[0][0] });
    expect(await runAll()).toEqual(['old', 'join']);
  });

  it('frees the group of an earlier replacement that waits for its retry', async () => {
    const { main, queue, push, runNext, runAll } = await openQueue();
    await push(['plan 1'], { maxAttempts: 2, backoff: 600 });
    main.handler = (_, { label }) => label === 'plan 1' && Promise.reject(new Error('No.'));
    await runNext();
    await push(['plan 2', 'a']);
    expect(await main.queue.counts(queue)).toMatchObject({ ready: 2, delayed: 0 });
    expect(await runAll()).toEqual(['plan 1', 'plan 2', 'a']);
  });

  it('has its key until it is cancelled or cleared, and can be rescheduled', async () => {
    const { main, queue, push } = await openQueue();
    const find = () => main.queue.find('k', { queue });
    const repeat = () => main.queue.push(job(), { queue, uniqueKey: 'k' });
    for (const remove of [
      async () => (await find()).cancel(),
      () => new ClearableQueue(main.queue).clear(queue),
    ]) {
      const [id] = await push(['plan']);
      expect(await repeat()).toBeNull();
      expect(await main.queue.job(id).reschedule({ delaySeconds: 600 })).toBe(true);
      expect(await find()).toMatchObject({ id, runAt: expect.any(Date) });
      expect(await main.queue.counts(queue)).toMatchObject({ ready: 0, delayed: 1 });
      expect(Number(await remove())).toBe(1);
      expect(await repeat()).not.toBeNull();
      expect(await main.queue.counts(queue)).toMatchObject({ ready: 1, delayed: 0 });
    }
  });
}

/** For a server that commits a job with its records. */
function atomicCases(openQueue: () => Promise<ReturnType<typeof open>>): void {
  cases(openQueue);

  it.for([true, false])('keeps its place if it joins a cancelled job (tracked: %s)', async (track) => {
    await expectJoinInOrder(await openQueue(), (push) => push({ track }));
  });
}

async function cancelWaitingMember({ main, queue, runNext }: ReturnType<typeof open>): Promise<void> {
  const member = { job: job('old'), queue, group: 'g', uniqueKey: 'k', maxAttempts: 2, backoff: 600 };
  const batch = await main.queue.batch([member]);
  main.handler = (_, { label }) => label === 'old' && Promise.reject(new Error('No.'));
  await runNext();
  await batch.cancel();
}

describeOnDatabases('a keyed job in an ordered group', (openDatabase) => {
  atomicCases(() => openDatabase().then(({ backend }) => open({ jobs: backend, state: backend })));

  it('frees the group of a cancelled member after a transaction', async () => {
    const { backend, committed } = await openDatabase();
    const opened = open({ jobs: backend, state: backend });
    await cancelWaitingMember(opened);
    await committed((transaction) => opened.push(['drop'], { transaction }));
    await opened.push(['a']);
    await firedBy(opened.main.connection);
    expect(await backend.count(opened.queue)).toMatchObject({ ready: 2, delayed: 0 });
    expect(await opened.runAll()).toEqual(['old', 'drop', 'a']);
  });

  it.for([true, false])('keeps its place if it joins in a transaction (tracked: %s)', async (track) => {
    const { backend, committed } = await openDatabase();
    await expectJoinInOrder(open({ jobs: backend, state: backend }), (push) =>
      committed((transaction) => push({ track, transaction })),
    );
  });
});

describe.runIf(isTested('redis'))('a keyed job in an ordered group (redis)', () => {
  atomicCases(async () => {
    const [prefix, client] = [`kinetis_test_${randomBytes(6).toString('hex')}`, plainClient()];
    onTestFinished(() => deleteKeys(client, prefix).finally(() => client.disconnect()));
    const backend = await redis({ url: redisTestUrl().href, prefix, limits: LIMITS, ...LONG_TIMEOUT })(
      testBackendContext(),
    );
    onTestFinished(() => backend.close());
    return open({ jobs: backend, state: backend });
  });
});

describe.runIf(isTested('memory'))('a keyed job in an ordered group (memory)', () => {
  // An interceptor makes the requests separate.
  cases(async () => open(await memoryServers({ limits: LIMITS }), (_, call) => call()));

  it('can be replaced after it has joined a cancelled job', async () => {
    const { push, whileCancelled, runAll } = open(await memoryServers({ limits: LIMITS }));
    await whileCancelled(() => push(['join', 'a']).then(() => push(['plan', 'b'])));
    expect(await runAll()).toEqual(['old', 'a', 'plan', 'b']);
  });

  it('frees the group of a cancelled member that waits for its retry', async () => {
    const opened = open(await memoryServers({ limits: LIMITS }));
    await cancelWaitingMember(opened);
    await opened.push(['drop', 'a']);
    expect(await opened.main.queue.counts(opened.queue)).toMatchObject({ ready: 2, delayed: 0 });
    expect(await opened.runAll()).toEqual(['old', 'drop', 'a']);
  });

  it('waits for an old job that runs in another group', async () => {
    const { main, queue, push, runNext } = open(await memoryServers({ limits: LIMITS }));
    await main.queue.push(job('old'), { queue, group: 'other', uniqueKey: 'k' });
    main.handler = (_, { label }) => label === 'old' && push(['plan']).then(runNext);
    await runNext();
    expect([main.begun, await main.queue.size(queue)]).toEqual([['old'], 1]);
  });

  it("keeps its place behind an expired job, and stays the key's last job", async () => {
    const site = await openSite();
    const { queue } = site.process(undefined, { limits: { default: LIMITS.ordered } });
    const options = { uniqueKey: 'k', group: 'g', track: true };
    await queue.push(job('old'), { ...options, expiresInSeconds: 1 });
    await site.skip(2);
    const id = await queue.push(job('new'), options);
    await queue.push(job('later'), { group: 'g' });
    expect(await site.runAll()).toEqual(['new', 'later']);
    expect(await queue.find('k')).toMatchObject({ id });
  });

  it('makes the worker warn if its producer does not know that the group is ordered', async () => {
    const servers = await memoryServers({ limits: LIMITS });
    const { main, queue, push, runAll } = open(servers);
    const warn = vi.spyOn(main.connection.reporter, 'warn');
    const producer = new FeatureFixture(servers);
    onTestFinished(() => producer.stop());
    await push(['drop'], { track: true });
    main.handler = (_, { label }) =>
      label === 'drop' && producer.queue.push(job('plan'), { queue, group: 'g', ...REPLACE });
    expect(await runAll()).toEqual(['drop', 'plan']);
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('limits'));
  });

  it('keeps its key in a backlog of several days', async () => {
    const site = await openSite();
    await site
      .process(undefined, { limits: { default: LIMITS.ordered } })
      .queue.push(job(), { ...REPLACE, group: 'g' });
    await site.skip(3 * 86_400);
    expect(await site.queue.push(job(), { uniqueKey: 'k' })).toBeNull();
  });

  it.for([true, false])(
    'leaves one job after a crash at any call (timers first: %s)',
    async (timersFirst) => {
      for (let calls = 0, hasCrashed = true; hasCrashed; calls += 1) {
        const site = await openSite();
        await site.queue.push(job('old'), { uniqueKey: 'k', group: 'g', delaySeconds: 600 });
        const crash = deferred();
        let left = calls;
        const intercept: Interceptor = (_, call) => (left-- > 0 ? call() : (crash.resolve(), never));
        const { queue } = site.process(intercept, { limits: { default: LIMITS.ordered } });
        const pushing = queue.push(job('new'), { ...REPLACE, group: 'g' });
        hasCrashed = await Promise.race([pushing.then(() => false), crash.promise.then(() => true)]);
        if (!timersFirst) await site.runAll();
        await site.skip(601);
        expect(await site.runAll()).toBeOneOf(hasCrashed ? [['old'], ['new']] : [['new']]);
      }
    },
  );
});
