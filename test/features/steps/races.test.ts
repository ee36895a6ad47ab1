// @module-tag no-server
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { describe, expect, it, vi } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import {
  ClearableQueue,
  DeferJobException,
  FailJobException,
  type JobSteps,
  QueueConsumer,
  type StepContext,
} from '../../../lib/index.js';
import { forEachCrashPoint, freezing } from '../../support/crash-points.js';
import { deferred, waitFor } from '../../support/eventually.js';
import type { FeatureFixture, Interceptor } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { DAY, manualSite, Order, shop, throwing, Timed } from './support.js';

type End = 'succeeded' | 'failed' | 'cancelled';

/** A job with a key, two undos, a sleep, a child and a signal. `play()` takes it to its end from wherever it is. */
async function story(end: End) {
  const site = await manualSite();
  const keys = new Map<string, string>();
  const seen = new Set<string>();
  const work = (name: string, { idempotencyKey }: StepContext) => (
    keys.set(idempotencyKey, name),
    site.ran.push(name)
  );
  const run = async (steps: JobSteps, name: string) =>
    seen.add(
      name +
        (await steps.run(name, (step) => work(name, step), {
          undo: (_, step) => work(`undo ${name}`, step),
        })),
    );
  site.code = async (steps) => {
    await run(steps, 'A');
    await steps.sleep('nap', { seconds: 10 });
    await steps.job('child', new LabelledJob('child'), { queue: site.name });
    await run(steps, 'B');
    await steps.waitFor('go');
    if (end === 'failed') await steps.run('C', throwing(new FailJobException('No.')));
  };
  const job = await site.push({ uniqueKey: 'k' });
  const play = async (fixture: FeatureFixture): Promise<void> => {
    for (let round = 0; round < 7; round += 1) {
      site.clock.ms += 100_000;
      await site.drain(fixture);
      if ((await job.steps())?.waitingFor[0]?.name !== 'go') continue;
      const handle = fixture.queue.job(job.id);
      await (end === 'cancelled' ? handle.cancel() : handle.signal('go', 1, { key: 'once' })).catch(
        () => undefined,
      );
    }
  };
  const check = async (repeats: number): Promise<void> => {
    const expected = ['A', 'child', 'B', ...(end === 'succeeded' ? [] : ['undo B', 'undo A'])];
    expect(site.ran.filter((name, index) => name !== site.ran[index - 1])).toEqual(expected);
    expect(site.ran.length - expected.length).toBeLessThanOrEqual(repeats);
    expect([keys.size, seen.size, (await job.status())?.state]).toEqual([expected.length - 1, 2, end]);
    expect(await site.main.queue.counts(site.name)).toMatchObject({
      ready: 0,
      delayed: 0,
      reserved: 0,
      failed: end === 'failed' ? 1 : 0,
    });
    expect(await site.main.admin.steps.count(site.name)).toBe(0);
    if (end === 'failed') {
      site.code = () => undefined;
      await site.main.admin.failed.retry(job.id).then(() => site.drain());
      expect((await job.status())?.state).toBe('succeeded');
    }
    expect(await site.main.queue.push(new Order(''), { queue: site.name, uniqueKey: 'k' })).not.toBeNull();
  };
  return { site, job, play, check };
}

describe.for<End>(['succeeded', 'failed', 'cancelled'])(
  'a job that ends as %s',
  { timeout: 240_000 },
  (end) => {
    it('repeats only the step in flight after a crash at any call', { tags: ['release'] }, async () => {
      const crashes = await forEachCrashPoint(async ({ intercept, run }) => {
        const { site, job, play, check } = await story(end);
        await run(() => play(site.process({ intercept })));
        const finished = (await job.steps())?.steps.filter(({ state }) => state === 'succeeded') ?? [];
        const before = site.ran.length;
        await play(site.main);
        for (const { name, type } of finished)
          expect(site.ran.slice(before)).not.toContain(type === 'undo' ? `undo ${name}` : name);
        await check(1);
      });
      expect(crashes).toBeGreaterThan(50);
    });

    it('is not disturbed by a process that was frozen at any call', { tags: ['release'] }, async () => {
      await forEachCrashPoint(async (crash) => {
        const { site, play, check } = await story(end);
        const { intercept, thaw } = freezing(crash);
        const slow = play(site.process({ intercept }));
        await crash.run(() => slow);
        await play(site.main);
        // A frozen process sees on its own clock how long it was away.
        const now = performance.now.bind(performance);
        const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 700_000);
        thaw();
        await slow.then(() => play(site.main)).finally(() => clock.mockRestore());
        await check(1);
      });
    });

    it('repeats nothing if the response to any write is lost', { tags: ['release'] }, async () => {
      for (let point = 0, writes = 1; point < writes; point += 1) {
        const { site, play, check } = await story(end);
        let count = 0;
        const intercept: Interceptor = async (name, call) => {
          const result = await call();
          if (name !== 'state.write' || count++ !== point) return result;
          return (result as unknown[]).map(() => ({
            status: 'unknown',
            error: new ConnectionFailed('Lost.'),
          }));
        };
        await play(site.process({ intercept }));
        await check(0);
        writes = count;
      }
    });
  },
);

it.for(['signal', 'cancel'])('misses no %s at any point of parking', async (call) => {
  await forEachCrashPoint(async (crash) => {
    const site = await manualSite();
    site.code = (steps) => site.undoable(steps, 'A').then(() => steps.waitFor('go'));
    const job = await site.push();
    const { intercept, thaw } = freezing(crash);
    const parking = site.drain(site.process({ intercept }));
    await crash.run(() => parking);
    await (call === 'cancel' ? job.cancel() : job.signal('go'));
    thaw();
    await parking.then(() => site.drain());
    expect((await job.status())?.state).toBe(call === 'cancel' ? 'cancelled' : 'succeeded');
    expect(call === 'cancel' ? ['', 'A,undo A'] : ['A']).toContain(site.ran.join());
  });
});

it.for(['parked', 'finished'])(
  'fences a worker that wakes up in a step of a job that has %s',
  async (end) => {
    const site = await manualSite();
    const gate = deferred<string>();
    let calls = 0;
    site.code = async (steps) => {
      site.ran.push(await steps.run('A', () => ((calls += 1) === 1 ? gate.promise : 'stored')));
      await steps.run('B', site.note('B'));
      if (end === 'parked') await steps.waitFor('go');
    };
    await site.push();
    const frozen = site.drain(site.process());
    await waitFor('the step', () => calls === 1);
    await site.pass(100);
    gate.resolve('late');
    await frozen;
    expect(site.ran).toEqual(['stored', 'B']);
  },
);

it('takes each signal once, and stores one job for a key, with 200 callers', async () => {
  const site = await manualSite();
  site.code = async (steps) => {
    const all = [];
    for (let index = 0; index < 100; index += 1)
      all.push((await steps.waitFor(`${index}`, { signals: ['n'] })).data);
    return new Set(all).size;
  };
  const processes = Array.from({ length: 10 }, () => site.process());
  for (const each of processes.slice(0, 3)) site.start(each);
  const callers = Array.from({ length: 200 }, (_, index) => (processes[index % 10] as FeatureFixture).queue);
  const ids = await Promise.all(
    callers.map((queue) => queue.push(new Order(''), { queue: site.name, uniqueKey: 'k' })),
  );
  const [id, ...others] = ids.filter((each) => each !== null) as [string];
  await Promise.all(
    callers.map((queue, index) => queue.job(id).signal('n', index >> 1, { key: `${index >> 1}` })),
  );
  expect([await site.main.queue.job(id).result(), others]).toEqual([100, []]);
});

describe('a retry', () => {
  it.for(['all', 'allSettled'] as const)('repeats every failed step of Promise.%s', async (method) => {
    const site = await manualSite();
    let work: () => unknown = throwing(new Error('Down.'));
    const job = await site.begin(async (steps) => {
      const all = [steps.run('A', work), steps.run('B', work)];
      all.push(steps.run('C', () => setImmediate().then(site.note('C'))));
      const results = await Promise[method](all);
      if (results.some((each) => each?.status === 'rejected')) throw new Error('Some have failed.');
    });
    work = () => 1;
    await site.main.admin.failed.retry(job.id).then(() => site.drain());
    expect([(await job.status())?.state, site.ran]).toEqual(['succeeded', ['C']]);
  });

  it.for(['together', 'first'])('runs a failed child once if its parent is retried %s', async (when) => {
    const site = await manualSite();
    const { plain, main } = site;
    site.plain = throwing(new Error('Down.'));
    const job = await site.begin((steps) => steps.job('child', new LabelledJob('c'), { queue: site.name }));
    site.plain = plain;
    if (when === 'first') await main.admin.failed.retry(job.id).then(() => site.drain());
    await main.admin.failed.retryAll().then(() => site.drain());
    expect([await job.result(), site.ran]).toEqual(['c', ['c']]);
  });
});

describe('the undos', () => {
  const fail = (steps: JobSteps) => steps.run('fail', throwing(new Error('No.')));

  it.for(['failed', 'cancelled'])('of a %s job go on after one has timed out', async (state) => {
    const site = await manualSite();
    site.code = async (steps) => {
      await site.undoable(steps, 'A');
      await steps.run('B', () => 1, {
        undo: (_, { signal }) => once(signal, 'abort').then(() => signal.throwIfAborted()),
      });
      await (state === 'failed' ? fail(steps) : steps.waitFor('go'));
    };
    const job = await site.begin(site.code, {}, new Timed(''));
    await job.cancel().then(() => site.drain());
    expect(site.ran).toEqual(['A', 'undo A']);
    expect(await job.status()).toMatchObject({
      state,
      error: state === 'failed' ? { name: 'StepFailedException' } : null,
    });
  });

  it('include a branch that the replay reaches after the failure', async () => {
    const site = await manualSite();
    await site.begin((steps) => {
      const branch = setImmediate()
        .then(() => setImmediate())
        .then(() => site.undoable(steps, 'A'));
      return Promise.all([branch, steps.run('B', () => branch.then(throwing(new Error('No.'))))]);
    });
    expect(site.ran).toEqual(['A', 'undo A']);
  });

  it('go on before the journal expires if one keeps deferring', async () => {
    const site = await manualSite();
    await site.begin(async (steps) => {
      await site.undoable(steps, 'A');
      await steps.run('B', () => 1, { undo: throwing(new DeferJobException(DAY)) });
      await fail(steps);
    });
    await site.passEach(10 * DAY, 40);
    expect(site.ran).toEqual(['A', 'undo A']);
  });
});

describe('clear', () => {
  it('strands no job that wakes up meanwhile', async () => {
    const site = await manualSite();
    const job = await site.begin((steps) => steps.waitFor('go'));
    const { queue } = site.process({
      intercept: (name, call) => (name.startsWith('clear') ? job.signal('go').then(call) : call()),
    });
    expect(await new ClearableQueue(queue).clear(site.name, { state: 'ready' })).toBe(1);
    await site.pass(100);
    expect((await job.status())?.state).not.toBe('waiting');
  });

  it.for(['key', 'undo'])('does not forget the %s of a job whose first worker has crashed', async (what) => {
    const site = await manualSite();
    const crashed = deferred();
    let isDead = false;
    site.code = async (steps) => {
      if (what === 'undo') await site.undoable(steps, 'A');
      await steps.run('B', () => ((isDead = true), crashed.resolve()));
    };
    const options = { queue: site.name, ...(what === 'key' && { uniqueKey: 'k' }) };
    await site.push(options);
    void site.drain(site.process({ intercept: (_, call) => (isDead ? deferred().promise : call()) }));
    await crashed.promise;
    site.clock.ms += 100_000;
    // A broker makes the job ready by itself.
    const consumer = new QueueConsumer(site.main.queue);
    await consumer.release(await consumer.pop(0.001, [site.name]));
    expect(await new ClearableQueue(site.main.queue).clear(site.name)).toBe(1);
    await site.pass(100);
    expect(site.ran).toEqual(what === 'undo' ? ['A', 'undo A'] : []);
    expect(await site.main.queue.push(new Order(''), options)).not.toBeNull();
  });
});

it.for(['retry', 'wait'])('does not revive a finished job after a slow call before a %s', async (what) => {
  await forEachCrashPoint(async (crash) => {
    const site = await manualSite();
    const { queue } = site.main;
    site.code = what === 'wait' ? (steps) => steps.waitFor('go') : throwing(new Error('Once.'));
    await queue.chain([new Order(''), new LabelledJob('next')], { queue: site.name, maxAttempts: 3 });
    const { intercept, thaw } = freezing(crash);
    const slow = site
      .process({ intercept })
      .worker({ queues: [site.name] })
      .processNext(0.001);
    await crash.run(() => slow);
    site.code = () => undefined;
    if ((await site.main.admin.steps.count(site.name)) > 0) return thaw();
    await site.pass(100);
    thaw();
    await slow.then(() => site.drain()).then(() => site.pass(31 * DAY));
    expect([site.ran, (await queue.counts(site.name)).failed]).toEqual([['next'], 0]);
  });
});

it('does not count the cursors of failed steps towards the limit', async () => {
  const site = await manualSite();
  const job = await site.begin(async (steps) => {
    for (let index = 0; index <= 100; index += 1)
      await steps
        .run(`${index}`, ({ checkpoint }) => checkpoint(1).then(throwing(new Error('No.'))))
        .catch(() => undefined);
  });
  expect((await job.status())?.state).toBe('succeeded');
});

it('keeps the undo of a job that is retried during a slow forget()', async () => {
  await forEachCrashPoint(async (crash) => {
    const site = await shop();
    site.down.add('check');
    const job = await site.begin((steps) =>
      site
        .step(steps, 'check')
        .then(() => site.charge(steps))
        .then(() => steps.waitFor('go')),
    );
    const { intercept, thaw } = freezing(crash);
    const forgetting = site.process({ intercept }).admin.steps.forget(job.id);
    await crash.run(() => forgetting);
    await site
      .repair(job)
      .then(thaw)
      .then(() => forgetting);
    await job.cancel().then(() => site.pass(10));
    expect(site.ran).toEqual(['check', 'charge', 'undo charge']);
  });
});
