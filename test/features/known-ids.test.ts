// @module-tag no-server
// An id that a call gives out is known from that moment. A crash stops a process between two requests, so the tests look there.
import { describe, expect, it } from 'vitest';
import { FailJobException } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers } from '../support/feature-fixture.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from './outbox/outbox-fixture.js';
import { timedSite } from './schedules/support.js';
import { manualSite, Order, throwing } from './steps/support.js';

/** Returns the ids that `status()` does not know. */
async function unknownAmong(queue, ids: readonly (string | null | undefined)[]): Promise<string[]> {
  const given = ids.filter((id) => typeof id === 'string');
  const statuses = await Promise.all(given.map((id) => queue.job(id).status()));
  return given.filter((_, index) => statuses[index] === null);
}

/** Looks before each request of a process. `seen` has all the ids so far. */
function looking(queue, idsOf: () => Promise<(string | null | undefined)[]>) {
  const [seen, unknown] = [new Set<unknown>(), new Set<string>()];
  const look = async () => {
    const ids = await idsOf();
    for (const id of ids) if (id) seen.add(id);
    for (const id of await unknownAmong(queue, ids)) unknown.add(id);
  };
  return { seen, unknown, intercept: (_, send) => look().then(send) };
}

describe('the id of a child', () => {
  it('is known whenever steps() shows it', async () => {
    const site = await manualSite();
    site.code = (steps) => steps.job('child', new LabelledJob('child'), { queue: site.name });
    const parent = await site.push();
    const childIds = async () => (await parent.steps()).steps.map(({ childId }) => childId);
    const { seen, unknown, intercept } = looking(site.main.queue, childIds);
    await site.drain(site.process({ intercept }));
    expect([seen.size, [...unknown], await parent.result()]).toEqual([1, [], 'child']);
  });
});

describe('the id of a job that waits in a flow', () => {
  async function begin(first = new LabelledJob('first'), options = {}) {
    const site = await manualSite();
    const { queue } = site.main;
    const here = { queue: site.name };
    const flow = await queue.flow(
      {
        first: { job: first, ...here },
        last: { job: new Order('last'), after: ['first'], ...here },
      },
      options,
    );
    site.code = (_, label) => (site.ran.push(label), label);
    return { site, queue, flow, last: queue.job(flow.ids.last) };
  }

  it('is known until the job has ended', async () => {
    const { site, queue, flow, last } = await begin();
    expect(await last.status()).toMatchObject({ state: 'waiting', name: 'Order', queue: site.name });
    expect((await last.watch().next()).value).toMatchObject({ state: 'waiting' });
    const result = last.result();
    const { unknown, intercept } = looking(queue, async () => [flow.ids.last]);
    const worker = site.process({ intercept });
    site.start(worker);
    expect([await result, [...unknown]]).toEqual(['last', []]);
  });

  it.for(['handle', 'admin'])('cancels the job through the %s', async (way) => {
    const { site, flow, last } = await begin();
    expect(await (way === 'admin' ? site.main.admin.cancel(last.id) : last.cancel())).toBe(true);
    site.start();
    expect(await flow.wait()).toMatchObject({ succeeded: 1, cancelled: 1 });
    expect([(await last.status()).state, site.ran]).toEqual(['cancelled', ['first']]);
  });

  it('takes a signal', async () => {
    const { site, last } = await begin();
    site.code = async (steps) => (await steps.waitFor('go')).data;
    expect(await last.signal('go', 7)).toBe(true);
    site.start();
    expect(await last.result()).toBe(7);
  });

  it('waits for the retry of a failed dependency', async () => {
    const { site, flow, last } = await begin();
    site.plain = throwing(new FailJobException('No.'));
    site.start();
    await flow.wait();
    expect((await last.status()).state).toBe('waiting');
  });

  it('never looks cancelled while the failure of its dependency is counted after the deadline', async () => {
    const { site, flow, last } = await begin(new Order('first'), { deadlineSeconds: 60 });
    site.code = async (steps) => (
      await steps.sleep('nap', { seconds: 120 }),
      throwing(new FailJobException('No.'))()
    );
    await site.drain();
    await site.pass(60);
    expect(await flow.status()).toMatchObject({ state: 'failed', reason: 'deadline' });
    const states = new Set();
    const intercept = async (_, send) => (states.add((await last.status()).state), send());
    site.clock.ms += 60_000;
    site.start(site.process({ intercept }));
    await waitFor('the count', async () => (await flow.status()).failed === 1);
    expect([...states]).toEqual(['waiting']);
  });

  it.for(['flow', 'dependency'])('is cancelled with its %s', async (what) => {
    const { site, queue, flow, last } = await begin(new Order('first'));
    const result = last.result().catch(({ code }) => code);
    await (what === 'flow' ? flow.cancel() : queue.job(flow.ids.first).cancel());
    site.start();
    expect([await result, site.ran]).toEqual(['JOB_CANCELLED', []]);
  });

  it('leads to the later jobs of its chain', async () => {
    const site = await manualSite();
    const { queue, admin } = site.main;
    const chain = ['a', 'b'].map((label) => ({ job: new LabelledJob(label), queue: 'later' }));
    const flow = await queue.flow({
      first: { job: new LabelledJob('first'), queue: site.name },
      last: { chain, after: ['first'] },
    });
    site.start();
    await expect.poll(() => queue.size('later')).toBe(1);
    const { job } = await admin.explain({ id: flow.ids.last, queue: 'later' });
    expect([job.chain.length, await unknownAmong(queue, [job.chain[0].id])]).toEqual([1, []]);
  });
});

describe('the id of a scheduled job', () => {
  const [START, name] = ['2026-06-01T00:00Z', 'report'];

  it('is known whenever the schedule shows it', async () => {
    const site = await timedSite(START);
    const start = await site.create('runtime', { name, cron: '0 * * * *' });
    const { schedules, queue } = site.process();
    const { seen, unknown, intercept } = looking(queue, async () => {
      const { lastJobId, recentRuns } = await schedules.get(name);
      return [lastJobId, ...recentRuns.map(({ id }) => id)];
    });
    site.advance(3_600);
    await start(intercept).fire();
    expect([seen.size, [...unknown]]).toEqual([1, []]);
  });

  async function request() {
    const site = await timedSite(START);
    const start = await site.create('code', { name, cron: '@yearly' });
    const { schedules, queue } = site.process();
    const job = queue.job(await schedules.runNow(name));
    const work = async (intercept?) => {
      const worker = start(intercept);
      await worker.fire().then(() => worker.work());
      return worker.begun.length;
    };
    return { schedules, queue, job, work };
  }

  it('is known before the worker of another application has pushed the job', async () => {
    const { queue, job, work } = await request();
    const { unknown, intercept } = looking(queue, async () => [job.id]);
    expect([await work(intercept), [...unknown], (await job.status()).state]).toEqual([1, [], 'succeeded']);
  });

  it('cancels the job before that', async () => {
    const { job, work } = await request();
    expect([await job.cancel(), await work(), (await job.status()).state]).toEqual([true, 0, 'cancelled']);
  });

  it('is cancelled if the schedule is removed before that', async () => {
    const { schedules, job } = await request();
    await schedules.remove(name);
    expect((await job.status())?.state).toBe('cancelled');
  });
});

describe('the id of a job in an outbox whose database has no statuses', () => {
  async function push() {
    const servers = await memoryOutbox();
    const options = { stateStore: true, track: true };
    const fixture = new OutboxFixture(servers, options);
    const job = fixture.queue.job(await fixture.push('a', COMMITTED));
    return { fixture, job, process: (intercept) => new OutboxFixture(servers, { ...options, intercept }) };
  }

  it('is known before, during and after the relay', async () => {
    const { fixture, job, process } = await push();
    const { unknown, intercept } = looking(fixture.queue, async () => [job.id]);
    process((name, send) => (/store$|settle/.test(name) ? intercept(name, send) : send())).startRelay();
    await fixture.relayed();
    expect([[...unknown], await job.status()]).toMatchObject([[], { state: 'waiting', queue: 'default' }]);
    fixture.start();
    await job.result();
  });

  it('cancels the job', async () => {
    const { fixture, job } = await push();
    expect([await job.cancel(), (await fixture.outbox.counts()).ready]).toEqual([true, 0]);
    expect((await job.status()).state).toBe('cancelled');
  });
});

describe.for(['its queue', 'another server'])('with the state store on %s', (place) => {
  const entry = (label: string) => ({ job: new LabelledJob(label), track: true });

  it.for<[string, (queue) => Promise<string[]>]>([
    ['a chain', (queue) => queue.chain([entry('a'), entry('b')])],
    ['a batch', async (queue) => (await queue.batch([entry('a'), entry('b')])).ids],
    ['add()', async (queue) => (await queue.batch([], { open: true })).add([entry('a')])],
    [
      'a burst',
      (queue) =>
        Promise.all(
          [1, 2].map(() => queue.push(new LabelledJob(''), { debounce: { key: 'k', seconds: 5 } })),
        ),
    ],
    ...['join', 'replace'].map((onDuplicate) => [
      `pushes with ${onDuplicate}`,
      async (queue) => {
        const push = () => queue.push(new LabelledJob(''), { uniqueKey: 'k', onDuplicate, track: true });
        return [await push(), ...(await Promise.all([push(), push(), push()]))];
      },
    ]),
  ])('the ids of %s are known', async ([, push]) => {
    const site = await manualSite();
    if (place !== 'its queue') Object.assign(site.servers, { state: (await memoryServers()).state });
    const { queue } = site.process();
    expect(await unknownAmong(queue, await push(queue))).toEqual([]);
  });
});
