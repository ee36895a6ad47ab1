// @module-tag no-server
import { expect, test } from 'vitest';
import { MaxAttemptsExceededException } from '../../lib/contract/index.js';
import { JobFailedPermanently, JobReleased, JobStarted, JobSucceeded } from '../../lib/events/index.js';
import { Attempted } from '../support/backends/recording-backend.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobStarted, JobSucceeded, JobReleased, JobFailedPermanently];

/** Cap, allowance, completed attempts, and whether the job still runs. */
test.each([
  [0, 3, 3, true],
  [0, 3, 4, false],
  [1, 3, 3, true],
  [1, 3, 4, false],
  [5, 3, 7, true],
  [5, 3, 8, false],
  [2, 0, 1, true],
  [2, 0, 2, false],
  [0, Infinity, 1_000, true],
])(
  'with max attempts of %i and an allowance of %d a job that ended %i workers runs again: %s',
  async (maxAttempts, crashAllowance, attempts, runs) => {
    const fixture = new WorkerFixture(new Attempted(attempts));
    await fixture.push('a', { maxAttempts });
    await fixture.worker({ crashAllowance }, OUTCOMES).processNext(1);
    expect(fixture.begun).toEqual(runs ? ['a'] : []);
    expect(fixture.backend.applied).toEqual([runs ? 'ack' : 'fail']);
    expect(fixture.eventNames).toEqual(runs ? ['JobStarted', 'JobSucceeded'] : ['JobFailedPermanently']);
  },
);

test('a job beyond the allowance fails with its own cause, in event, log and failed jobs, and its scope is disposed', async () => {
  const fixture = new WorkerFixture(new Attempted(4));
  await fixture.push('a');
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.events).toMatchObject([
    {
      cause: 'crash-limit',
      attempts: 5,
      error: expect.any(MaxAttemptsExceededException),
      args: { label: 'a', secret: '[redacted]' },
    },
  ]);
  expect(fixture.logged('job.failed')).toMatchObject([{ cause: 'crash-limit' }]);
  expect(fixture.backend.settlements[0]?.settlement).toMatchObject({
    failure: { cause: 'crash-limit', error: 'MaxAttemptsExceededException' },
  });
  expect([fixture.opened, fixture.disposed]).toEqual([1, 1]);
});

test('where crashes are not counted, no number of attempts keeps a job from running', async () => {
  const fixture = new WorkerFixture(new Attempted(99, false));
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(fixture.begun).toEqual(['a']);
});

test('a job whose leases ran out in worker after worker fails permanently', async () => {
  const clock = { ms: 0 };
  const fixture = new WorkerFixture(new ScriptedBackend(90, { now: () => clock.ms }));
  await fixture.push('a');
  for (let crash = 0; crash < 4; crash += 1) {
    await fixture.backend.reserve(['default'], 1);
    clock.ms += 90_000;
  }
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.events).toMatchObject([{ cause: 'crash-limit', attempts: 5 }]);
});

test.each([
  [3, 3, true],
  [3, 4, false],
  [0, 1, true],
  [0, 2, false],
])(
  'with an allowance of %i, a job for which a broker reports %i crashes runs again: %s',
  async (crashAllowance, crashes, runs) => {
    const backend = new Attempted(0, false);
    backend.reserve = async (...args) =>
      (await backend.inner.reserve(...args)).map((item) => ({ ...item, crashes }));
    const fixture = new WorkerFixture(backend);
    await fixture.push('a');
    await fixture.worker({ crashAllowance }).processNext(1);
    expect(backend.applied).toEqual([runs ? 'ack' : 'fail']);
  },
);
