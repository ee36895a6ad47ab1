import { expect, it, onTestFinished, vi } from 'vitest';
import { Steps } from '../../../lib/features/steps/index.js';
import { DeferJobException, FailJobException } from '../../../lib/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { memoryServers, wrap } from '../../support/feature-fixture.js';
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
  { tags: ['no-server'] },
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
  { tags: ['no-server'] },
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

it('parallel steps take turns under a rate', { tags: ['no-server'] }, async () => {
  const site = await siteWith({ rate: RATE });
  const defer = (name: string) => () => {
    throw new DeferJobException(site.ran.push(name) > 20 ? 3_600 : 0);
  };
  site.code = (steps) => Promise.all(['a', 'b'].map((name) => steps.run(name, defer(name))));
  await site.push();
  for (let minute = 0; minute < 5; minute += 1) await work(site).then(() => (site.clock.ms += 60_000));
  expect(site.ran.join('')).toBe('ababab');
});

it(
  'a step gets its turn under a rate although each replay reaches it later than another',
  { tags: ['no-server'] },
  async () => {
    const site = await siteWith({ rate: RATE });
    const tick = () => new Promise(setImmediate);
    const poll = () => {
      site.clock.ms += 1;
      if (site.ran.length < 2) throw new DeferJobException(0);
    };
    site.code = (steps) =>
      Promise.all([
        steps.run('poll', () => tick().then(tick).then(poll)),
        tick().then(() => steps.run('upload', failingOnce(site, 'upload'))),
      ]);
    await site.push(PUSH);
    for (let minute = 0; minute < 6; minute += 1) await work(site).then(() => (site.clock.ms += 60_000));
    expect(site.ran).toEqual(['upload', 'upload']);
  },
);

it('without a rate, the retries of parallel steps share a delivery', { tags: ['no-server'] }, async () => {
  const site = await siteWith({ concurrency: 1 });
  await site.begin(
    (steps) => Promise.all([...'abc'].map((name) => steps.run(name, failingOnce(site, name)))).then(() => 1),
    PUSH,
  );
  expect(site.ran.join('')).toBe('abcabc');
  expect(site.main.opened).toBe(1);
});

it.for(Object.keys(PAUSES))(
  'next to a long step, a retry waits for the pause of %s',
  { tags: ['no-server'] },
  async (pause) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] });
    onTestFinished(() => vi.useRealTimers());
    const advanceUntil = async (holds: () => boolean) => {
      while (!holds()) await vi.advanceTimersByTimeAsync(100);
    };
    const site = await siteWith({});
    const checks = vi.spyOn(site.servers.jobs, 'isThrottled');
    const long = deferred();
    site.code = async (steps, _, delivery) => {
      const call = failingOnce(site, 'call', () => PAUSES[pause](site, delivery));
      await Promise.all([steps.run('long', () => long.promise), steps.run('call', call)]);
    };
    await site.push(PUSH);
    const delivery = site.main.worker({ queues: [site.name] }).processNext(1);
    await advanceUntil(() => checks.mock.calls.length > 1 || site.ran.length > 1);
    expect(site.ran).toEqual(['call']);
    await site.main.admin.resume(site.name);
    await site.main.admin.resumeGroup(site.name, 'acme');
    site.clock.ms += 60_000;
    await advanceUntil(() => site.ran.length > 1);
    long.resolve();
    await delivery;
    expect(site.main.opened).toBe(1);
  },
);

it(
  'retries a step that is not awaited, although the handler returns while the limits are read',
  { tags: ['no-server'] },
  async () => {
    const site = await siteWith({});
    const returned = deferred();
    site.servers.jobs.isThrottled = () =>
      returned.promise.then(() => new Promise(setImmediate)).then(() => false);
    await site.begin(async (steps) => {
      void steps.run('mail', failingOnce(site, 'mail'));
      await steps.run('other', () => new Promise((resolve) => setImmediate(resolve)));
      returned.resolve();
    }, PUSH);
    expect(site.ran).toEqual(['mail', 'mail']);
  },
);

it(
  'without a limit, a step that is retried wins a race against a slower one',
  { tags: ['no-server'] },
  async () => {
    const site = await siteWith({});
    const slow = async () => {
      for (let tick = 0; tick < 50; tick += 1) await new Promise(setImmediate);
      return 'slow';
    };
    const job = await site.begin(
      (steps) =>
        Promise.race([
          steps.run('flaky', failingOnce(site, 'flaky')).then(() => 'flaky'),
          steps.run('slow', slow),
        ]),
      PUSH,
    );
    expect(await job.status()).toMatchObject({ result: 'flaky' });
  },
);

it(
  'without a limit, a step polls in one delivery for a branch that is busy outside its steps',
  { tags: ['no-server'] },
  async () => {
    const site = await siteWith({});
    const outside = deferred();
    const poll = () => {
      if (site.ran.push('poll') === 3) setImmediate(outside.resolve);
      if (!site.ran.includes('write')) throw new DeferJobException(0);
    };
    const job = await site.begin(async (steps) => {
      await Promise.all([
        steps.run('poll', poll),
        outside.promise.then(() => steps.run('write', site.note('write'))),
      ]);
    });
    expect([(await job.status()).state, site.main.opened]).toEqual(['succeeded', 1]);
  },
);

it(
  'under a rate, a job whose step polls gives more time to a branch that is busy outside its steps',
  { tags: ['no-server'] },
  async () => {
    const site = await siteWith({ rate: RATE });
    const { parking } = site.main.connection.feature(Steps);
    const linger = vi.spyOn(parking, 'linger');
    const outside = deferred();
    const poll = () => {
      if (!site.ran.includes('write')) throw new DeferJobException(0);
    };
    site.code = async (steps) => {
      const busy = outside.promise.then(() => new Promise((resolve) => setTimeout(resolve, 50)));
      await Promise.all([steps.run('poll', poll), busy.then(() => steps.run('write', site.note('write')))]);
    };
    const job = await site.push();
    await work(site);
    outside.resolve();
    await (
      await waitFor('the late branch', () => linger.mock.results[0])
    ).value;
    expect((await parking.records.read(job.id)).value).toMatchObject({
      state: 'queued',
      lingerMs: linger.mock.calls[0][1],
    });
    await waitFor('the success', async () => {
      site.clock.ms += 60_000;
      await work(site);
      return (await job.status()).state === 'succeeded';
    });
  },
);

/** Runs one delivery of a job whose step fails once, and returns the number of its calls. */
async function callsInOneDelivery(site: Site, push: object, before, process = site.main): Promise<number> {
  site.code = (steps, _, delivery) =>
    steps.run(
      'call',
      failingOnce(site, 'call', () => before?.(site, delivery)),
    );
  await site.push(push);
  while (site.ran.length === 0) await process.worker({ queues: [site.name] }).processNext(1);
  return site.ran.length;
}

it.for(['nothing', ...Object.keys(PAUSES)])(
  'a custom backend reports a pause of %s to a retry',
  { tags: ['no-server'] },
  async (pause) => {
    for (const missing of [{}, { limitControls: undefined }]) {
      const limits = { partner: {} };
      const servers = await memoryServers({ limits });
      const jobs = wrap(servers.jobs, { isThrottled: undefined, ...missing });
      const [operator, site] = [servers, { ...servers, jobs }].map((each) =>
        Object.assign(new Site(each, () => ({ limits })), { name: 'partner' }),
      );
      const calls = await callsInOneDelivery(site, PUSH, (_, delivery) =>
        PAUSES[pause]?.(operator, delivery),
      );
      expect(calls).toBe(pause === 'nothing' ? 2 : 1);
    }
  },
);

describeOnEachSite('the retry of a step in another process', (servers, backend) => {
  const isBroker = backend === 'rabbitmq' || backend === 'sqs';
  const override = (limits) => (site) => site.main.admin.setLimits(site.name, limits);
  const plain = { maxAttempts: 5 };
  const ofQueues = [
    ['runs at once without a limit', 2, plain, undefined],
    ['runs at once under a concurrency', 2, plain, override({ concurrency: 1 })],
    ['waits under a rate', 1, plain, override({ rate: RATE })],
  ];
  const ofGroups = [
    [
      'runs at once if another group is paused',
      2,
      { ...PUSH, group: 'other' },
      PAUSES['its group by an operator'],
    ],
    ['runs at once if only groups have a rate', 2, plain, override({ perGroup: { rate: RATE } })],
    ['waits under the rate of its group', 1, PUSH, override({ perGroup: { rate: RATE } })],
    ['waits if its group is paused', 1, PUSH, PAUSES['its group by an operator']],
    ['waits if its queue is paused', 1, plain, PAUSES['its queue by an operator']],
    [
      'waits if its queue is paused for a time',
      1,
      plain,
      (site) =>
        override({ concurrency: 9 })(site).then(() => site.servers.jobs.pauseFor(site.name, null, 600)),
    ],
  ];
  it.for(isBroker ? ofQueues : [...ofQueues, ...ofGroups])(
    '%s, and counts no jobs',
    async ([, calls, push, before]) => {
      const site = new Site(servers, (queue) => (isBroker ? { limits: { [queue]: {} } } : {}));
      const requests: string[] = [];
      const process = site.process({
        intercept: (name, send) => (requests.push(name), send()),
        keepsStore: true,
      });
      expect(await callsInOneDelivery(site, push, before, process)).toBe(calls);
      expect(requests.filter((name) => name === 'count' || name === 'limitStatus')).toEqual([]);
    },
  );
});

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
