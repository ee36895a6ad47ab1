import { expect, test } from 'vitest';
import { JobReconstructionException, type NewJob } from '../../lib/contract/index.js';
import {
  JobDeferred,
  JobFailedPermanently,
  JobReleased,
  JobStarted,
  JobSucceeded,
} from '../../lib/events/index.js';
import { Job, jobDefinition } from '../../lib/jobs/index.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobStarted, JobSucceeded, JobReleased, JobFailedPermanently, JobDeferred];

/** A memory backend whose time is moved by hand. */
function fixtureWithClock() {
  const clock = { ms: Date.now() };
  const backend = new ScriptedBackend(90, { now: () => clock.ms });
  return {
    fixture: new WorkerFixture(backend, []),
    pass: (seconds: number) => (clock.ms += seconds * 1_000),
  };
}

test('a job that the deployed version does not know is redelivered after 30 s without spending an attempt, reported as deferred', async () => {
  const { fixture, pass } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker({}, OUTCOMES);
  await worker.processNext(0.001);
  expect(fixture.backend.settlements).toMatchObject([
    { operation: 'release', settlement: { delaySeconds: 30, changes: { graceRounds: 1 } } },
  ]);
  expect(fixture.backend.settlements[0]?.settlement).not.toHaveProperty('changes.attempts');
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobDeferred']);
  expect(fixture.events[1]).toMatchObject({
    delaySeconds: 30,
    attempts: 1,
    error: expect.any(JobReconstructionException),
  });
  expect(fixture.logged('job.not-rebuilt')).toMatchObject([{ level: 'warn', graceRounds: 1 }]);
  pass(29);
  expect(await worker.processNext(0.001)).toBe(false);
  pass(1);
  expect(await worker.processNext(0.001)).toBe(true);
  expect(fixture.events.at(-1)).toMatchObject({ attempts: 1 });
});

test.each([
  [600, 20],
  [31, 2],
  [30, 1],
  [0.5, 1],
  [0, 0],
])('a grace of %d s is %i rounds, then it is the failure of the job', async (schemaGraceSeconds, rounds) => {
  const { fixture, pass } = fixtureWithClock();
  await fixture.push('a');
  const worker = fixture.worker({ schemaGraceSeconds }, [JobDeferred, JobFailedPermanently]);
  while (await worker.processNext(0.001)) pass(30);
  expect(fixture.eventNames).toEqual([
    ...Array.from({ length: rounds }, () => 'JobDeferred'),
    'JobFailedPermanently',
  ]);
  expect(fixture.events.at(-1)).toMatchObject({ cause: 'unknown-class', attempts: 1 });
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
  @Job({ args: ['label', 'secret'], aliases: ['LabelledJob'] })
  class Renamed extends LabelledJob {}
  const fixture = new WorkerFixture(new ScriptedBackend(), [Renamed]);
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(fixture.begun).toEqual(['a']);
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
