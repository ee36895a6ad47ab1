import { randomBytes } from 'node:crypto';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { ClearableQueue } from '../../lib/api/index.js';
import { ConnectionFailed, OutcomeUnknown } from '../../lib/contract/index.js';
import { QueueSchedules } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { eventually } from '../support/eventually.js';
import { FeatureFixture, type Interceptor, wrap } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { isTested } from '../support/servers.js';
import { job, jobs, never, openSite } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';
import { manualSite } from './steps/support.js';

describeOnEachSite(
  'clearing',
  (servers) => {
    describe.for(['built-in', 'custom'])('a %s backend', (kind) => {
      function open(intercept?: Interceptor) {
        const queue = `q${randomBytes(6).toString('hex')}`;
        const backend = kind === 'custom' ? wrap(servers.jobs, {}) : servers.jobs;
        const fixture = new FeatureFixture({ jobs: backend, state: backend }, { intercept });
        onTestFinished(() => fixture.stop());
        return {
          queue,
          fixture,
          push: (options = {}, label = 'a') =>
            fixture.queue.push(job(label), { queue, track: true, ...options }),
          clear: (options = {}) => new ClearableQueue(fixture.queue).clear(queue, options),
          states: (ids) => Promise.all(ids.map(async (id) => (await fixture.queue.job(id).status())?.state)),
        };
      }

      it('cancels the tracked jobs that match, and counts each job once', async () => {
        const { push, clear, states, queue } = open();
        const reserved = await push();
        await servers.jobs.reserve([queue], 1);
        const ready = [await push(), await push({ uniqueKey: 'k' }), await push({}, 'x'.repeat(100_000))];
        const delayed = await push({ delaySeconds: 600 });
        await push({ track: false });
        await push({ track: false, expiresInSeconds: 600 }, 'track');
        expect(await clear({ olderThanSeconds: 600 })).toBe(0);
        expect(await clear({ state: 'ready' })).toBe(5);
        expect(await states([...ready, delayed])).toEqual(['cancelled', 'cancelled', 'cancelled', 'waiting']);
        expect(await clear()).toBe(1);
        expect(await states([delayed, reserved])).toEqual(['cancelled', 'waiting']);
        expect(await servers.jobs.count(queue)).toMatchObject({ ready: 0, delayed: 0, reserved: 1 });
        expect(await push({ uniqueKey: 'k' })).not.toBeNull();
      });

      it('cancels only the jobs of the cleared group', async () => {
        const { push, states, queue, fixture } = open();
        const ids = [];
        for (const options of [{ group: 'é' }, {}, { group: 'b' }, { group: 'é', delaySeconds: 600 }]) {
          ids.push(await push(options));
          await push({ ...options, track: false });
        }
        expect(await fixture.admin.clearGroup(queue, 'é')).toBe(4);
        expect(await states(ids)).toEqual(['cancelled', 'waiting', 'waiting', 'cancelled']);
        expect(await servers.jobs.count(queue)).toMatchObject({ ready: 4, delayed: 0 });
      });

      it('ends a batch of untracked jobs', async () => {
        const { clear, queue, fixture } = open();
        const batch = await fixture.queue.batch(jobs(105), { queue });
        expect(await clear()).toBe(105);
        await eventually('the end of the batch', async () => (await batch.status()).pending === 0);
      });

      it('cancels or keeps each job that is pushed during the call', async () => {
        const { push, states, queue, fixture } = open();
        const ids = [await push()];
        const operator = open(async (_, call) => (ids.push(await push()), call()));
        const count = await new ClearableQueue(operator.fixture.queue).clear(queue);
        const queued = (await fixture.admin.browse.list({ queue, limit: 500 })).jobs.map(({ id }) => id);
        expect(await states(ids)).toEqual(ids.map((id) => (queued.includes(id) ? 'waiting' : 'cancelled')));
        expect(count).toBe(ids.length - queued.length);
      });
    });
  },
  (backend) => backend !== 'rabbitmq' && backend !== 'sqs',
);

describe.runIf(isTested('memory'))('clear()', () => {
  useVirtualTime();

  it('does not cancel a job that succeeds and leaves the history during a slow lookup', async () => {
    const site = await openSite();
    const id = await site.queue.push(job(), { track: true });
    const { queue } = site.process(async (name, call) => {
      const reply = await call();
      if (name === 'findJob') await site.runAll().then(() => site.skip(2 * 86_400));
      return reply;
    });
    expect([await new ClearableQueue(queue).clear('default'), await site.stateOf(id)]).toEqual([
      0,
      undefined,
    ]);
  });

  it('strands no job of a chain, wherever its caller crashes', async () => {
    for (let limit = 0, isDone = false; !isDone; limit += 1) {
      const site = await openSite();
      const ids = await site.queue.chain([job(), job()], { track: true });
      let calls = 0;
      const doomed = site.process((_, call) => (calls++ < limit ? call() : never));
      isDone = (await Promise.race([new ClearableQueue(doomed.queue).clear('default'), sleep(1_000)])) === 1;
      await site.skip(120);
      const state = (await site.runAll()).length > 0 && !isDone ? 'succeeded' : 'cancelled';
      expect(await Promise.all(ids.map(site.stateOf))).toEqual([state, state]);
    }
  });

  it.for([
    [1_000, 'cancelled'],
    [Infinity, 'waiting'],
  ] as const)(
    'warns and empties the queue in an outage of %d ms, and the jobs are %s',
    async ([ms, state]) => {
      const site = await openSite();
      const ids = await site.queue.pushMany(jobs(150), { track: { retentionSeconds: 600 } });
      const until = Date.now() + ms;
      const { queue, connection } = site.process((name, call) =>
        name.startsWith('state.') && Date.now() < until
          ? Promise.reject(new ConnectionFailed('Down.'))
          : call(),
      );
      const warn = vi.spyOn(connection.reporter, 'warn');
      expect(await new ClearableQueue(queue).clear('default')).toBe(150);
      expect(await site.servers.jobs.count('default')).toMatchObject({ ready: 0 });
      expect(new Set(await Promise.all(ids.map(site.stateOf)))).toEqual(new Set([state]));
      expect(warn).toHaveBeenCalled();
    },
  );
});

describe.runIf(isTested('memory'))('clear() on a broker', () => {
  useVirtualTime();

  const BROKER = { unique: false, browse: false, exactCounts: false };
  const push = ({ queue }, label) => queue.push(job(label), { uniqueKey: label, track: true });
  const clear = ({ queue }, options?) => new ClearableQueue(queue).clear('default', options);
  const diesAfterPurge: Interceptor = (name, call) =>
    call().then((reply) => (name.startsWith('clear') ? never : reply));
  const retryAfter = (base) => ({ maxAttempts: 2, backoff: { base, factor: 1, jitter: 0 } });
  const fail = () => Promise.reject(new Error('Again.'));

  it.for(['loses the reply', 'crashes'])(
    'cancels a job that came just before the purge, if it %s',
    async (fault) => {
      const site = await openSite(BROKER);
      let id;
      const operator = site.process(async (name, call, [, group]) => {
        const reply = await call();
        if (name === 'state.list' && group.startsWith('keys:sent')) id ??= await push(site, 'earlier');
        if (name !== 'clear') return reply;
        return fault === 'crashes' ? never : Promise.reject(new OutcomeUnknown('Lost.'));
      });
      void clear(operator).catch(() => undefined);
      await sleep(100);
      await push(site, 'later');
      await site.skip(6);
      expect([await site.stateOf(id), await site.runAll()]).toEqual(['cancelled', ['later']]);
    },
  );

  it('spares a job that was running during a purge whose caller crashed', async () => {
    const site = await openSite(BROKER);
    await site.queue.push(job(), { uniqueKey: 'k', maxAttempts: 2 });
    site.handler = () => site.runs.length === 1 && sleep(1_000).then(fail);
    const running = site.main.worker().processNext(1);
    await sleep(100);
    void clear(site.process((name, call) => (name === 'clear' ? never : call())));
    await running;
    await site.skip(60);
    expect(await site.runAll()).toEqual(['a', 'a']);
  });

  it('spares a scheduled job that became ready after the purge', async () => {
    const site = await openSite(BROKER);
    await new QueueSchedules(site.queue).upsert('each', {
      job: job(),
      everySeconds: 600,
      overlap: 'skip',
      ...retryAfter(3),
    });
    site.handler = fail;
    await site.skip(600);
    await site.runAll();
    void clear(site.process(diesAfterPurge), { state: 'ready' });
    await sleep(100);
    await site.skip(6);
    expect(await site.runAll()).toEqual(['a', 'a']);
  });

  it.for([
    ['sends a purged job with steps again', 3, 'failed'],
    ['leaves a later job with steps to its backoff', 3_600, 'waiting'],
  ])('%s', async ([, seconds, state]) => {
    const site = await manualSite();
    Object.assign(site.servers.jobs, { capabilities: { ...site.servers.jobs.capabilities, ...BROKER } });
    let begun;
    const begin = () => site.begin((step) => site.undoable(step, 'A').then(fail), retryAfter(seconds));
    const intercept: Interceptor = async (name, call, args) => {
      if (name === 'clearMatching' && state === 'failed') begun = await begin();
      return diesAfterPurge(name, call, args);
    };
    void new ClearableQueue(site.process({ intercept }).queue).clear(site.name, { state: 'delayed' });
    await sleep(200);
    site.clock.ms += 3_000;
    begun ??= await begin();
    await site.pass(6);
    expect(await begun.status()).toMatchObject({ state });
  });

  it('cancels a job with steps whose first delivery has crashed', async () => {
    const site = await manualSite();
    Object.assign(site.servers.jobs, { capabilities: { ...site.servers.jobs.capabilities, ...BROKER } });
    site.code = (step) => step.run('A', () => 1).then(() => (site.ran.push('A'), never));
    const begun = await site.push();
    void site
      .process({ intercept: (_, call) => (site.ran.length > 0 ? never : call()) })
      .worker({ queues: [site.name] })
      .processNext(1);
    await eventually('the first step', () => site.ran.length > 0);
    site.clock.ms += 3_600_000;
    const [{ receipt }] = await site.servers.jobs.reserve([site.name], 1);
    await site.servers.jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds: 0 }]);
    await new ClearableQueue(site.process().queue).clear(site.name);
    expect(await begun.status()).toMatchObject({ state: 'cancelled' });
  });

  it('does not run a cancelled job that a crashed worker held, after it has left the history', async () => {
    const site = await openSite(BROKER);
    await push(site, 'held');
    await site.servers.jobs.reserve(['default'], 1);
    await clear(site);
    await site.admin.history.clear({ queue: 'default' });
    await site.skip(8 * 86_400);
    expect(await site.runAll()).toEqual([]);
  });

  it('does not block a schedule whose job came just before the purge', async () => {
    const site = await openSite(BROKER);
    await new QueueSchedules(site.queue).upsert('each', { job: job(), everySeconds: 60, overlap: 'skip' });
    await clear(
      site.process(
        async (name, call) => (name === 'clear' && (await sleep(60_000), await site.skip(0)), call()),
      ),
    );
    await site.skip(60);
    expect(await site.runAll()).toEqual(['a']);
  });
});
