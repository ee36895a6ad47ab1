import { randomBytes } from 'node:crypto';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ClearableQueue } from '../../../lib/api/index.js';
import { redis } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing.js';
import { deferred } from '../../support/eventually.js';
import {
  FeatureFixture,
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

function open(servers: Servers, intercept?: Interceptor) {
  const queue = 'ordered';
  const main = new FeatureFixture(servers, { limits: LIMITS, intercept });
  onTestFinished(() => main.stop());
  const entryOf = (label: string) => ({ job: job(label), ...(label.startsWith('plan') && REPLACE) });
  const push = (labels: string[], options = {}) =>
    main.queue.pushMany(labels.map(entryOf), { queue, group: 'g', ...options });
  const runNext = () => main.worker({ queues: [queue] }).processNext(20, [queue]);
  async function runAll(): Promise<string[]> {
    while ((await servers.jobs.count(queue)).ready > 0) await runNext();
    return main.begun;
  }
  return { main, queue, push, runNext, runAll };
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

describeOnDatabases('a replacement in an ordered group', (openDatabase) => {
  cases(() => openDatabase().then(({ backend }) => open({ jobs: backend, state: backend })));
});

describe.runIf(isTested('redis'))('a replacement in an ordered group (redis)', () => {
  cases(async () => {
    const [prefix, client] = [`kinetis_test_${randomBytes(6).toString('hex')}`, plainClient()];
    onTestFinished(() => deleteKeys(client, prefix).finally(() => client.disconnect()));
    const backend = await redis({ url: redisTestUrl().href, prefix, limits: LIMITS, ...LONG_TIMEOUT })(
      testBackendContext(),
    );
    onTestFinished(() => backend.close());
    return open({ jobs: backend, state: backend });
  });
});

describe.runIf(isTested('memory'))('a replacement in an ordered group, with separate requests', () => {
  cases(async () => open(await memoryServers({ limits: LIMITS }), (_, call) => call()));

  it('waits for an old job that runs in another group', async () => {
    const { main, queue, push, runNext } = open(await memoryServers({ limits: LIMITS }));
    await main.queue.push(job('old'), { queue, group: 'other', uniqueKey: 'k' });
    main.handler = (_, { label }) => label === 'old' && push(['plan']).then(runNext);
    await runNext();
    expect([main.begun, await main.queue.size(queue)]).toEqual([['old'], 1]);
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
