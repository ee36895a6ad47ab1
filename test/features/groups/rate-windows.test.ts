import { describe, expect, test } from 'vitest';
import {
  acquirePermits,
  LIMITS,
  LIMITS_OVERRIDE,
  NO_PERMITS,
  parseArgument,
} from '../../../lib/contract/index.js';
import { StoredLimits } from '../../../lib/features/limits/stored-limits.js';
import type { QueueLimits } from '../../../lib/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { eventually } from '../../support/eventually.js';
import {
  FeatureFixture,
  type Interceptor,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { newJob, openClient, range } from '../../support/worker/client.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { describeOnEachStore } from './stores.js';
import { isTested } from '../../support/servers.js';

const TEN = { max: 10, perSeconds: 1 };

/** The shortest time in which more than `max` jobs started. */
const shortestMs = (starts: number[], max: number): number =>
  Math.min(...starts.slice(max).map((at, index) => at - starts[index]));

const jobsOf = (count: number, group?: string) =>
  range(count).map(() => ({ job: new LabelledJob('a'), group }));

async function serversWith(limits: QueueLimits | null, groups: boolean): Promise<Servers> {
  const servers = await memoryServers({
    clock: { now: () => Date.now() },
    limits: groups && limits ? { default: limits } : {},
  });
  Object.assign(servers.jobs, { capabilities: { ...servers.jobs.capabilities, groups } });
  return servers;
}

describe.runIf(isTested('memory'))('a rate without a burst', () => {
  useVirtualTime();

  describe.each(['queue', 'group', 'override', 'state store', 'override in the state store'])(
    'of the %s',
    (place) => {
      test.each([
        [1, 1, 20, 3],
        [5, 1, 40, 1],
        [10, 1, 4, 3],
        [5, 0.1, 2, 3],
        [30, 0.5, 4, 3],
        [7, 2, 40, 2],
      ])(
        'starts at most %i in %d s, and 90 percent of that, with round trips of %i ms on %i workers',
        { tags: place === 'queue' ? [] : ['release'] },
        async (max, perSeconds, tripMs, workers) => {
          const rate = { max, perSeconds };
          const isOverride = place.startsWith('override');
          const limits = isOverride ? {} : place === 'group' ? { perGroup: { rate } } : { rate };
          const servers = await serversWith(limits, !place.endsWith('store'));
          const intercept: Interceptor = async (name, call) => {
            if (name !== 'reserve' && name !== 'state.write') return call();
            await sleep(tripMs / 2);
            return call().finally(() => sleep(tripMs / 2));
          };
          const fixtures = range(workers).map(
            () => new FeatureFixture(servers, { limits: { default: limits }, intercept }),
          );
          const [{ admin, queue }] = fixtures;
          if (isOverride) await admin.setLimits('default', { rate });
          const starts: number[] = [];
          for (const fixture of fixtures) {
            fixture.handler = () => starts.push(performance.now());
            fixture.start({ concurrency: 10 });
          }
          try {
            for (const count of [max + 1, 3 * max + 1]) {
              await sleep(perSeconds * 1_200);
              starts.length = 0;
              await queue.pushMany(jobsOf(count, place === 'group' ? 'a' : undefined));
              await sleep((count / max) * perSeconds * 1_000);
              await eventually('all starts', () => starts.length === count);
              expect(shortestMs(starts, max)).toBeGreaterThan(perSeconds * 1_000);
            }
            expect((2_000 * perSeconds) / (starts[3 * max] - starts[max])).toBeGreaterThanOrEqual(0.9);
          } finally {
            await Promise.all(fixtures.map((fixture) => fixture.stop()));
          }
        },
      );
    },
  );

  test.each([
    ['queue', { rate: TEN }, null],
    ['group', { perGroup: { rate: TEN } }, null],
    ['state store', { rate: TEN }, null],
    ['override', null, { rate: TEN }],
    ['override of a slower rate', { rate: { max: 10, perSeconds: 60 } }, { rate: TEN }],
    ['override of the group', null, { perGroup: { rate: TEN } }],
    ['override in the state store', {}, { rate: TEN }],
  ])(
    'of the %s holds when a new worker takes over the retries of another',
    async (place, configured, override) => {
      const limits = configured ? { default: configured } : {};
      const servers = await serversWith(configured, !place.endsWith('store'));
      const [old, next] = range(2).map(() => new FeatureFixture(servers, { limits }));
      if (override) await old.admin.setLimits('default', override);
      const jobs = jobsOf(30, place.endsWith('group') ? 'a' : undefined);
      await old.queue.pushMany(jobs.map((each) => ({ ...each, maxAttempts: 5, backoff: [0, 10] })));
      let failures = 0;
      old.handler = () => {
        failures += 1;
        throw new Error('The provider is down.');
      };
      old.start({ concurrency: 10 });
      await sleep(7_000);
      await old.stop();
      expect(failures).toBe(60);

      await sleep(10_000);
      const starts: number[] = [];
      next.handler = () => starts.push(performance.now());
      next.start({ concurrency: 10 });
      await eventually('all starts', () => starts.length === 30).finally(() => next.stop());
      expect(shortestMs(starts, TEN.max)).toBeGreaterThan(1_000);
    },
  );

  test.each(['queue', 'override'])(
    'of the %s holds for a third attempt while the polls of another queue are slow',
    async (place) => {
      const rate = { max: 1, perSeconds: 1 };
      const limits = place === 'queue' ? { rate } : {};
      const intercept: Interceptor = (name, call, [queues]) =>
        name === 'reserve' && queues.includes('busy') ? sleep(500).then(call) : call();
      const fixture = new FeatureFixture(await serversWith(limits, true), {
        limits: { default: limits },
        intercept,
      });
      if (place === 'override') await fixture.admin.setLimits('default', { rate });
      const starts: number[] = [];
      fixture.handler = ({ queue, attempts }) => {
        if (queue === 'busy') return;
        starts.push(performance.now());
        if (attempts < 3) throw new Error('The provider is down.');
        if (starts.length === 3) return fixture.queue.push(new LabelledJob('next'));
      };
      await fixture.queue.pushMany(jobsOf(200).map((each) => ({ ...each, queue: 'busy' })));
      await fixture.queue.push(new LabelledJob('a'), { maxAttempts: 3 });
      fixture.start();
      fixture.start({ queues: ['busy'] });
      await eventually('all starts', () => starts.length === 4).finally(() => fixture.stop());
      expect(shortestMs(starts, 1)).toBeGreaterThan(1_000);
    },
  );

  test.each([true, false])('can be set again as it is reported (groups: %s)', async (groups) => {
    const limits = { rate: TEN };
    const { admin } = new FeatureFixture(await serversWith(limits, groups), {
      limits: { default: limits },
    });
    for (const rate of [TEN, { ...TEN, burst: 2 }]) {
      await admin.setLimits('default', { rate });
      await admin.setLimits('default', { concurrency: 3 });
      const status = await admin.limits('default');
      expect([status.limits.rate, status.override.rate, status.configured.rate]).toMatchObject([
        rate,
        rate,
        TEN,
      ]);
      expect(parseArgument('', LIMITS, { a: { rate: status.override.rate } })).toEqual(
        parseArgument('', LIMITS, { a: { rate } }),
      );
    }
  });

  test('gets no burst when its reported form is edited', () => {
    const parse = (rate) => parseArgument('', LIMITS, { a: { rate } }).a.rate;
    const reported = parse({ max: 1_000, perSeconds: 1 });
    expect(parse({ ...reported, max: 10 })).toEqual(parse(TEN));
    expect(parse({ ...reported, max: 10, burst: 2 })).toEqual({ ...TEN, burst: 2 });
  });

  test('is an override that keeps its pace, also in the stored forms of earlier versions', async () => {
    const { admin, connection } = new FeatureFixture(await serversWith({}, false), {
      limits: { default: {} },
    });
    await admin.setLimits('default', { rate: TEN });
    const { records } = new StoredLimits(connection);
    const { limits } = await admin.limits('default');
    expect(limits).toEqual({ rate: { ...TEN, burst: 2, pace: expect.any(Object) } });
    const of040 = {
      override: { rate: { ...TEN, burst: 2 } },
      pacedRate: limits.rate,
      overriddenAt: undefined,
    };
    await records.update('default', (stored) => ({ ...stored, ...of040 }));
    expect((await admin.limits('default')).limits).toEqual(limits);
    await admin.setLimits('default', of040.override);
    expect((await admin.limits('default')).limits).toEqual(of040.override);
    const override = { rate: { max: 3, perSeconds: 1, burst: 1 } };
    await records.update('default', (stored) => ({ ...stored, ...of040, override }));
    expect((await admin.limits('default')).limits).toEqual(override);
  });

  test('holds in a state store whose acquire() knows no pace', async () => {
    const { store } = new FeatureFixture(await memoryServers()).connection.state('');
    const older = {
      read: store.read.bind(store),
      write: store.write.bind(store),
      acquire: async () => ({ starts: 2 }),
    };
    const { limits } = parseArgument('', LIMITS, { limits: { rate: TEN } });
    expect(
      await acquirePermits(older, 'limits', 'a', { ...NO_PERMITS, limits, waiting: 5, starts: 5 }),
    ).toMatchObject({ starts: 1 });
  });

  test.each([5, 10, 19, 100])(
    'of %i gives no extra starts next to a worker that knows no pace',
    async (max) => {
      const { store } = new FeatureFixture(await serversWith({}, false)).connection.state('');
      const { rate } = parseArgument('', LIMITS, { a: { rate: { max, perSeconds: 1 } } }).a;
      let starts = 0;
      for (const endsAt = Date.now() + 2_000; Date.now() < endsAt; await sleep(4)) {
        for (const each of [rate, { ...rate, pace: undefined }]) {
          const request = { ...NO_PERMITS, limits: { rate: each }, waiting: 20, starts: 20 };
          starts += (await acquirePermits(store, 'limits', 'a', request)).starts;
        }
      }
      expect(starts).toBeLessThanOrEqual(2 * max + rate.burst);
    },
  );

  test.each([
    [0, 0],
    [5, 1],
  ])('limits chunks that wait for %i s, with %i warnings', async (waitSeconds, warnings) => {
    const Job = newJob();
    const limits = { [Job.queue]: { rate: TEN } };
    const { client, push, log } = await openClient(
      await memoryServers({ clock: { now: () => Date.now() }, limits }),
      { limits },
    );
    const starts: number[] = [];
    client.handle(Job, (jobs) => jobs.map(() => starts.push(performance.now())), {
      chunk: { size: 50, waitSeconds },
    });
    await push(Job, range(30));
    await client.workers.start();
    await eventually('all starts', () => starts.length === 30);
    expect(shortestMs(starts, 10)).toBeGreaterThan(1_000);
    expect(log.event('worker.chunks-exceed-rate')).toHaveLength(warnings);
  });
});

describeOnEachStore('a rate without a burst', (open, name) => {
  test.each(['queue', 'group'])(
    'of a %s starts its jobs one at a time, also after an idle time',
    async (scope) => {
      const rate = { max: 5, perSeconds: 0.1 };
      const { backend, advance } = await open({
        default: scope === 'queue' ? { rate } : { perGroup: { rate } },
      });
      await new WorkerFixture(backend).queue.pushMany(jobsOf(20, 'a'));
      for (let round = 0; round < 2; round += 1) {
        expect(await backend.reserve(['default'], 10)).toHaveLength(1);
        await advance(2);
      }
    },
  );

  test.each([[['default']], [['other', 'default']]])(
    'of an override is known after a reserve from %j',
    async (queues) => {
      const { backend } = await open({});
      const controls = backend.limitControls();
      const override = parseArgument('', LIMITS_OVERRIDE, { rate: TEN, perGroup: { rate: TEN } });
      await new WorkerFixture(backend).queue.pushMany(jobsOf(2));
      // On Redis, the script that claims tracked jobs reads the same reply.
      const claim = { run: 'a', startedAt: Date.now(), claimMs: 1_000, worker: 'a' };
      for (const each of [override, null]) {
        await controls.override('default', each);
        expect(await backend.reserve(queues, 1, { claim })).toHaveLength(1);
        expect(controls.lastOverride('default')).toEqual(each);
        expect(controls.lastOverride('other')).toBeNull();
      }
    },
  );

  // The clock of the memory store stands still.
  for (const limits of name === 'memory' ? [] : [{ rate: TEN }, { perGroup: { rate: TEN } }]) {
    test(`makes up for late reserves (${Object.keys(limits)})`, { tags: ['release', 'alone'] }, async () => {
      const { backend } = await open({ default: limits });
      await new WorkerFixture(backend).queue.pushMany(jobsOf(61, 'a'));
      const starts: number[] = [];
      const requests: number[] = [];
      let stalledMs = 0;
      while (starts.length < 61) {
        const requestedAt = performance.now();
        const [jobs] = await Promise.all([backend.reserve(['default'], 10), sleep(32)]);
        // A strict rate cannot make up for a reserve that takes far longer, as during a slow write to disk.
        if (starts.length > 10) stalledMs += Math.max(performance.now() - requestedAt - 50, 0);
        starts.push(...jobs.map(() => performance.now()));
        requests.push(...jobs.map(() => requestedAt));
      }
      // The server grants a start at some time between the request and its response.
      expect(Math.min(...starts.slice(10).map((at, index) => at - requests[index]))).toBeGreaterThan(1_030);
      expect(5_000 / (starts[60] - starts[10] - stalledMs)).toBeGreaterThanOrEqual(0.9);
    });
  }
});
