// @module-tag no-server
import { beforeEach, expect, test, vi } from 'vitest';
import {
  CLOCK,
  DeferJobException,
  JobReconstructionException,
  type NewJob,
} from '../../lib/contract/index.js';
import {
  JobDeferred,
  JobFailedPermanently,
  JobReleased,
  JobStarted,
  JobSucceeded,
} from '../../lib/events/index.js';
import { Job, jobDefinition } from '../../lib/jobs/index.js';
import { PostponementPace } from '../../lib/worker/delivery/postponement-pace.js';
import type { QueueWorker } from '../../lib/worker/index.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { Random } from '../support/random.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobStarted, JobSucceeded, JobReleased, JobFailedPermanently, JobDeferred];

// The spacing follows the real time that deliveries take, so it would lengthen the delays on a slow machine.
beforeEach(() => {
  const spacing = vi.spyOn(PostponementPace.prototype, 'spacingMs', 'get').mockReturnValue(0);
  return () => spacing.mockRestore();
});

// One delay in 2,000 gets the largest jitter and also skips a turn, which makes it a millisecond longer than a second.
beforeEach(() => {
  const seeded = new Random(1);
  const random = vi.spyOn(Math, 'random').mockImplementation(() => seeded.next());
  return () => random.mockRestore();
});

/** A memory backend whose time is moved by hand. */
function fixtureWithClock() {
  const clock = { ms: Date.now() };
  const now = () => clock.ms;
  const backend = Object.assign(new ScriptedBackend(90, { now }), { [CLOCK]: now });
  const fixture = new WorkerFixture(backend, []);
  const pass = (seconds: number) => (clock.ms += seconds * 1_000);
  return {
    fixture,
    pass,
    /** Delivers the only job whenever it is due, until it fails. Returns each postponement, and the seconds to the failure. */
    async untilFailed(nextWorker: (delivery: number) => QueueWorker) {
      const start = clock.ms;
      const postponements: { at: number; delaySeconds: number; rounds: number }[] = [];
      while (clock.ms - start < 3_600_000) {
        expect(await nextWorker(postponements.length).processNext(0.001)).toBe(true);
        const at = (clock.ms - start) / 1_000;
        const { operation, settlement } = backend.settlements.at(-1);
        if (operation === 'fail') return { postponements, seconds: at };
        const { delaySeconds, changes } = settlement;
        postponements.push({ at, delaySeconds, rounds: changes.graceRounds });
        pass(delaySeconds + 0.001);
      }
      throw new Error('The job has not failed within an hour.');
    },
  };
}

test('a job that the deployed version does not know is redelivered within a second without spending an attempt, reported as deferred', async () => {
  const { fixture, pass } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker({}, OUTCOMES);
  await worker.processNext(0.001);
  expect(fixture.backend.settlements).toMatchObject([
    { operation: 'release', settlement: { changes: { graceRounds: 1 } } },
  ]);
  expect(fixture.backend.settlements[0]?.settlement).not.toHaveProperty('changes.attempts');
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobDeferred']);
  expect(fixture.events[1]).toMatchObject({ attempts: 1, error: expect.any(JobReconstructionException) });
  expect(fixture.logged('job.not-rebuilt')).toMatchObject([{ level: 'warn', graceRounds: 1 }]);
  pass(0.4);
  expect(await worker.processNext(0.001)).toBe(false);
  pass(0.6);
  expect(await worker.processNext(0.001)).toBe(true);
  expect(fixture.events.at(-1)).toMatchObject({ attempts: 1 });
});

test.each([600, 100, 31, 30, 3, 0.2, 0])(
  'a grace of %d s counts from the first postponement, and then the job fails',
  async (schemaGraceSeconds) => {
    const { fixture, pass, untilFailed } = fixtureWithClock();
    await fixture.push('a');
    pass(3_600);
    const worker = fixture.worker({ schemaGraceSeconds }, [JobFailedPermanently]);
    const { seconds } = await untilFailed(() => worker);
    expect(seconds).toBeGreaterThanOrEqual(schemaGraceSeconds);
    expect(seconds).toBeLessThan(schemaGraceSeconds * 1.05 + 1.1);
    expect(fixture.events).toMatchObject([{ cause: 'unknown-class', attempts: 1 }]);
  },
);

test('the delay grows with the wait, up to 30 s', async () => {
  const { fixture, untilFailed } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker({ schemaGraceSeconds: 900 });
  const { postponements } = await untilFailed(() => worker);
  for (const { at, delaySeconds } of postponements) {
    expect(delaySeconds).toBeLessThanOrEqual(Math.min(30, Math.max(1, at / 10)));
    expect(delaySeconds).toBeGreaterThanOrEqual(Math.min(15, Math.max(0.5, at / 50)));
  }
});

test.each([
  ['one worker', 1],
  ['ten workers in turn', 10],
  ['workers that restart after each job', Infinity],
])('with %s, the stored rounds never overstate the wait, and the grace ends', async (_, count) => {
  const { fixture, untilFailed } = fixtureWithClock();
  await fixture.push('a');
  const workers: QueueWorker[] = [];
  const { postponements, seconds } = await untilFailed((n) => (workers[n % count] ??= fixture.worker()));
  for (const { at, delaySeconds, rounds } of postponements)
    expect(rounds).toBeLessThanOrEqual(Math.max(1, (at + delaySeconds) / 30 + 0.5));
  expect(seconds).toBeGreaterThanOrEqual(590);
  expect(seconds).toBeLessThan(900);
});

test('the mark of a postponed job does not use up a grace of one round', async () => {
  const { fixture, untilFailed } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker({ schemaGraceSeconds: 30 });
  expect((await untilFailed(() => worker)).seconds).toBeGreaterThanOrEqual(29);
});

test('the time in which no worker fetches a due job does not use up its grace', async () => {
  const { fixture, pass, untilFailed } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker();
  await worker.processNext(0.001);
  pass(590);
  expect((await untilFailed(() => worker)).seconds).toBeGreaterThan(500);
});

test.each([
  ['deferred', new DeferJobException(300)],
  ['retried', new Error('The bank is down.')],
])('the time in which a job is %s by a worker with its class does not use up its grace', async (_, error) => {
  const { fixture, pass } = fixtureWithClock();
  await fixture.push('a', { maxAttempts: 20 });
  const owning = new WorkerFixture(fixture.backend);
  owning.handler = () => Promise.reject(error);
  const [stranger, owner] = [fixture.worker(), owning.worker()];
  for (let round = 0; round < 10; round += 1) {
    expect(await stranger.processNext(0.001)).toBe(true);
    expect(fixture.backend.settlements.at(-1).settlement.changes).toEqual({ graceRounds: 1 });
    pass(1);
    expect(await owner.processNext(0.001)).toBe(true);
    pass(300);
  }
});

test.each([3, 600])("an operator's retry gets a new grace of %d s", async (schemaGraceSeconds) => {
  const { fixture, untilFailed } = fixtureWithClock();
  const id = await fixture.push('a');
  const workers = [fixture.worker({ schemaGraceSeconds }), fixture.worker({ schemaGraceSeconds })];
  const next = (n: number) => workers[schemaGraceSeconds > 30 ? n % 2 : 0];
  await untilFailed(next);
  await fixture.backend.inner.retryFailed(id);
  expect((await untilFailed(next)).seconds).toBeGreaterThanOrEqual(schemaGraceSeconds);
});

test('a class is logged once a minute, however many of its jobs are postponed', async () => {
  const { fixture, pass } = fixtureWithClock();
  for (const label of 'abcde') await fixture.push(label);
  const worker = fixture.worker();
  const loud = () =>
    [...fixture.logged('job.not-rebuilt'), ...fixture.logged('job.deferred')].filter(
      ({ level }) => level !== 'debug',
    );
  for (let second = 0; second < 90; second += 1) {
    while (await worker.processNext(0.001));
    pass(1);
  }
  expect(loud().map(({ level }) => level)).toEqual(['warn', 'warn', 'log', 'log']);
});

test('after its grace a job has the attempts of its max attempts', async () => {
  const { fixture, pass } = fixtureWithClock();
  await fixture.push('a', { maxAttempts: 2 });
  const worker = fixture.worker({ schemaGraceSeconds: 30 }, [JobDeferred, JobReleased, JobFailedPermanently]);
  while (await worker.processNext(0.001)) pass(30);
  expect(fixture.eventNames).toEqual(['JobDeferred', 'JobReleased', 'JobFailedPermanently']);
});

test('newer code that knows the job runs it within the grace, as its first attempt', async () => {
  const { fixture, pass } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker({}, OUTCOMES);
  await worker.processNext(0.001);
  fixture.registry.add(jobDefinition(LabelledJob));
  pass(30);
  await worker.processNext(0.001);
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobDeferred', 'JobStarted', 'JobSucceeded']);
  expect(fixture.events.at(-1)).toMatchObject({ attempts: 1 });
});

@Job({ name: 'LabelledJob', args: ['label'] })
class Earlier {
  constructor(readonly label: string) {}

  handle(): void {}
}

@Job({ name: 'LabelledJob', args: ['label', 'secret', 'more'] })
class Later {
  constructor(
    readonly label: string,
    readonly secret: string,
    readonly more: string,
  ) {}

  handle(): void {}
}

test.each([
  ['an argument too many', Earlier, 'extra-argument'],
  ['an argument too few', Later, 'missing-argument'],
])('%s has a grace too, and then uses up its attempts', async (_, target, reason) => {
  const { fixture, pass } = fixtureWithClock();
  fixture.registry.add(jobDefinition(target));
  await fixture.push('a');
  const worker = fixture.worker({ schemaGraceSeconds: 30 }, [JobDeferred, JobFailedPermanently]);
  while (await worker.processNext(0.001)) pass(30);
  expect(fixture.events).toMatchObject([{ error: { reason } }, { error: { reason }, cause: 'exhausted' }]);
});

test('a renamed class runs the jobs that were pushed under its alias', async () => {
  @Job({ args: ['label', 'secret'], backoff: 0, aliases: ['LabelledJob'] })
  class Renamed extends LabelledJob {}
  const fixture = new WorkerFixture(new ScriptedBackend(), [Renamed]);
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(fixture.begun).toEqual(['a']);
});

test('where delays are whole seconds, postponed jobs do not all return in the same second', async () => {
  class WholeSeconds extends ScriptedBackend {
    override get capabilities() {
      return { ...super.capabilities, delayGranularitySeconds: 1 };
    }
  }
  const fixture = new WorkerFixture(new WholeSeconds(90, { now: () => 0 }), []);
  const worker = fixture.worker();
  for (let count = 0; count < 100; count += 1) {
    await fixture.push('a');
    await worker.processNext(0.001);
  }
  const seconds = fixture.backend.settlements.map(({ settlement }) => Math.ceil(settlement.delaySeconds));
  expect(new Set(seconds)).toEqual(new Set([1, 2]));
});

/** As a broker that counts every delivery. */
class NoFreeDeferral extends ScriptedBackend {
  constructor(readonly deliveries = 0) {
    super();
  }

  override store(jobs: readonly NewJob[]) {
    return super.store(jobs.map((job) => ({ ...job, header: { ...job.header, attempts: this.deliveries } })));
  }

  override get capabilities() {
    return { ...super.capabilities, freeDeferral: false, maxReleaseDelaySeconds: 10, countsCrashes: false };
  }
}

test('where nothing is requeued for free, each delivery is a round, and the delay is what the backend keeps', async () => {
  const fixture = new WorkerFixture(new NoFreeDeferral(), []);
  await fixture.push('a');
  await fixture.worker({ schemaGraceSeconds: 30 }, OUTCOMES).processNext(0.001);
  expect(fixture.backend.settlements).toMatchObject([
    { operation: 'release', settlement: { delaySeconds: 10 } },
  ]);
  const counted = new WorkerFixture(new NoFreeDeferral(1), []);
  await counted.push('a');
  await counted.worker({ schemaGraceSeconds: 30 }, OUTCOMES).processNext(0.001);
  expect(counted.eventNames.at(-1)).toBe('JobFailedPermanently');
});
