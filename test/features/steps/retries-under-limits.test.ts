import { expect, it, onTestFinished, vi } from 'vitest';
import { DeferJobException, FailJobException } from '../../../lib/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { memoryServers } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { manualSite, Site } from './support.js';

const PUSH = { group: 'acme', maxAttempts: 5 };
const RATE = { max: 1, perSeconds: 60, burst: 1 };
const MINUTE = { seconds: 60 };

async function siteWith(ofQueue: object) {
  const limits = { partner: ofQueue };
  return Object.assign(await manualSite(() => ({ limits }), { limits }), { name: 'partner' });
}

/** Logs each call, and throws in the first one. */
function failingOnce(site: Site, name: string, before?: () => unknown, error = new Error('Down.')) {
  return async () => {
    const isFirst = !site.ran.includes(name);
    site.ran.push(name);
    if (!isFirst) return;
    await before?.();
    throw error;
  };
}

const PAUSES = {
  'its group': (_, delivery) => delivery.pauseGroup(MINUTE),
  'its queue': (_, delivery) => delivery.pauseQueue(MINUTE),
  'its group by an operator': (site) => site.main.admin.pauseGroup(site.name, 'acme'),
  'its queue by an operator': (site) => site.main.admin.pause(site.name),
};

/** Runs the jobs that the limits allow. */
async function work({ main, name, servers: { jobs } }: Site): Promise<void> {
  for (;;) {
    const { ready, paused } = await jobs.count(name);
    if (ready === 0 || paused || jobs.msUntilDue([name]) > 0) return;
    await main.worker({ queues: [name] }).processNext(0.001);
  }
}

it.for(Object.keys(PAUSES).flatMap((pause) => ['retry', 'deferral', 'undo'].map((kind) => [kind, pause])))(
  "a step's %s obeys a pause of %s",
  async ([kind, pause]) => {
    const site = await siteWith({});
    site.code = async (steps, _, delivery) => {
      const error = kind === 'retry' ? undefined : new DeferJobException(0);
      const call = failingOnce(site, 'call', () => PAUSES[pause](site, delivery), error);
      if (kind !== 'undo') return steps.run('call', call);
      await steps.run('charge', () => 1, { undo: call });
      throw new FailJobException('No.');
    };
    const job = await site.push(PUSH);
    await work(site);
    expect(site.ran).toEqual(['call']);
    await site.main.admin.resume(site.name);
    await site.main.admin.resumeGroup(site.name, 'acme');
    await site.pass(60);
    expect(site.ran).toEqual(['call', 'call']);
    expect(await job.status()).toMatchObject({ state: kind === 'undo' ? 'failed' : 'succeeded' });
  },
);

it.for([
  ['the queue', { rate: RATE }, undefined],
  ['the group', { perGroup: { rate: RATE } }, undefined],
  ['an override', {}, { rate: RATE }],
])(
  'each retry takes a start from the rate of %s, and no first attempt does',
  async ([, limits, override]) => {
    const site = await siteWith(limits);
    if (override) await site.main.admin.setLimits(site.name, override);
    site.code = async (steps) => {
      await Promise.all(['a', 'b'].map((name) => steps.run(name, failingOnce(site, name))));
      await steps.run('c', site.note('c'));
    };
    await site.push(PUSH);
    for (const expected of ['ab', 'aba', 'ababc']) {
      await work(site);
      expect(site.ran.join('')).toBe(expected);
      site.clock.ms += 60_000;
    }
  },
);

it('parallel steps take turns under a rate', async () => {
  const site = await siteWith({ rate: RATE });
  const defer = (name: string) => () => {
    throw new DeferJobException(site.ran.push(name) > 20 ? 3_600 : 0);
  };
  site.code = (steps) => Promise.all(['a', 'b'].map((name) => steps.run(name, defer(name))));
  await site.push();
  for (let minute = 0; minute < 5; minute += 1) await work(site).then(() => (site.clock.ms += 60_000));
  expect(site.ran.join('')).toBe('ababab');
});

it('without a rate, the retries of parallel steps share a delivery', async () => {
  const site = await siteWith({ concurrency: 1 });
  await site.begin(
    (steps) => Promise.all([...'abc'].map((name) => steps.run(name, failingOnce(site, name)))).then(() => 1),
    PUSH,
  );
  expect(site.ran.join('')).toBe('abcabc');
  expect(site.main.opened).toBeLessThanOrEqual(2);
});

it.for(['nothing', ...Object.keys(PAUSES)])(
  'next to a long step, a retry waits for the pause of %s',
  async (pause) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] });
    onTestFinished(() => vi.useRealTimers());
    const limits = { partner: {} };
    const site = Object.assign(new Site(await memoryServers({ limits }), () => ({ limits })), {
      name: 'partner',
    });
    const long = deferred();
    site.code = async (steps, _, delivery) => {
      const call = failingOnce(site, 'call', () => PAUSES[pause]?.(site, delivery));
      await Promise.all([steps.run('long', () => long.promise), steps.run('call', call)]);
    };
    await site.push(PUSH);
    const delivery = site.main.worker({ queues: [site.name] }).processNext(1);
    for (let tick = 0; tick < 100; tick += 1) {
      await new Promise(setImmediate);
      vi.advanceTimersByTime(100);
    }
    expect(site.ran).toHaveLength(pause === 'nothing' ? 2 : 1);
    long.resolve();
    await delivery;
  },
);

describeOnEachSite('the recipe for a 429 response in a step', (servers, backend) => {
  it('makes one call, and leaves the job in its queue', async () => {
    const isBroker = backend === 'rabbitmq' || backend === 'sqs';
    const site = new Site(servers, (queue) => (isBroker ? { limits: { [queue]: {} } } : {}));
    await site.run(
      (steps, _, delivery) => {
        const pause = () => delivery[isBroker ? 'pauseQueue' : 'pauseGroup']({ seconds: 600 });
        return steps.run('call', failingOnce(site, 'call', pause, new DeferJobException(0)));
      },
      isBroker ? {} : PUSH,
    );
    await waitFor('the end of the delivery', () => site.main.disposed > 0);
    expect(site.ran).toEqual(['call']);
    await waitFor('the next message', async () => (await site.main.queue.size(site.name)) === 1);
  });
});
