// @module-tag no-server
import { expect, test } from 'vitest';
import {
  DeferJobException,
  FailJobException,
  JobReconstructionException,
  type Settlement,
} from '../../lib/contract/index.js';
import {
  JobDeferred,
  JobFailedPermanently,
  JobReleased,
  JobStarted,
  JobSucceeded,
} from '../../lib/events/index.js';
import { Job } from '../../lib/jobs/index.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobStarted, JobSucceeded, JobReleased, JobFailedPermanently, JobDeferred];

function throwing(error: unknown): WorkerFixture {
  const fixture = new WorkerFixture();
  fixture.handler = () => {
    throw error;
  };
  return fixture;
}

/** A value at which even `instanceof` throws. */
function unreadable(): object {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  return proxy;
}

function lastSettlement(fixture: WorkerFixture): Settlement | undefined {
  return fixture.backend.settlements.at(-1)?.settlement;
}

test('a job that returns is acked, reported as succeeded, and its scope disposed after that', async () => {
  const fixture = new WorkerFixture();
  const disposedAtEvent: number[] = [];
  fixture.listener = () => disposedAtEvent.push(fixture.disposed);
  await fixture.push('a');
  expect(await fixture.worker({}, OUTCOMES).processNext(1)).toBe(true);
  expect(fixture.begun).toEqual(['a']);
  expect(fixture.backend.applied).toEqual(['ack']);
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobSucceeded']);
  expect([disposedAtEvent, fixture.disposed]).toEqual([[0, 0], 1]);
  expect(fixture.logged('job.succeeded')).toMatchObject([
    { job: 'LabelledJob', queue: 'default', connection: 'default', attempts: 1, worker: 'test-worker' },
  ]);
});

test('the order of a delivery is scope, telemetry, handler, settlement, report, disposal', async () => {
  const fixture = new WorkerFixture();
  const steps: string[] = [];
  fixture.hooks.open = () => steps.push('open');
  fixture.hooks.dispose = () => void steps.push('dispose');
  fixture.handler = () => steps.push('handle');
  fixture.telemetry = {
    startJob: () => {
      steps.push('span');
      return {
        run: (work) => work(),
        end: () => steps.push(`end after ${fixture.backend.applied.join()}`),
      };
    },
  };
  fixture.listener = (event) => steps.push(event.constructor.name);
  await fixture.push('a');
  await fixture.worker({}, [JobStarted, JobSucceeded]).processNext(1);
  const expected = ['open', 'span', 'JobStarted', 'handle', 'end after ack', 'JobSucceeded', 'dispose'];
  expect(steps).toEqual(expected);
});

test('processNext returns false when there is nothing, and handles one job where there are two', async () => {
  const fixture = new WorkerFixture();
  const worker = fixture.worker();
  expect(await worker.processNext(0.01)).toBe(false);
  await fixture.push('a');
  await fixture.push('b');
  expect(await worker.processNext(1)).toBe(true);
  expect(fixture.begun).toEqual(['a']);
});

test('a job that throws below its max attempts is released, and at its max attempts it fails as exhausted', async () => {
  const fixture = throwing(new Error('no'));
  await fixture.push('a', { maxAttempts: 2 });
  const worker = fixture.worker({}, OUTCOMES);
  await worker.processNext(1);
  await worker.processNext(1);
  expect(fixture.backend.applied).toEqual(['release', 'fail']);
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobReleased', 'JobStarted', 'JobFailedPermanently']);
  expect(fixture.events.at(-1)).toMatchObject({ cause: 'exhausted', attempts: 2 });
});

test.each([
  [0, null, 'fail'],
  [1, null, 'fail'],
  [2, null, 'release'],
  [0, 2, 'release'],
  [5, 0, 'fail'],
  [5, 1, 'fail'],
])(
  "a worker's max attempts of %i and a push's of %s make of a first throw: %s",
  async (worker, push, expected) => {
    const fixture = throwing(new Error('no'));
    await fixture.push('a', { maxAttempts: push });
    await fixture.worker({ maxAttempts: worker }).processNext(1);
    expect(fixture.backend.applied).toEqual([expected]);
  },
);

test("a handler sees the max attempts that hold for its delivery and whether the attempt is its job's last", async () => {
  const fixture = new WorkerFixture();
  const seen: unknown[] = [];
  fixture.handler = (delivery) => {
    seen.push([delivery.attempts, delivery.maxAttempts, delivery.lastAttempt]);
    throw new Error('again');
  };
  await fixture.push('a');
  const worker = fixture.worker({ maxAttempts: 2 });
  await worker.processNext(1);
  await worker.processNext(1);
  expect(seen).toEqual([
    [1, 2, false],
    [2, 2, true],
  ]);
});

test('FailJobException is final at once, as fatal', async () => {
  const fixture = throwing(new FailJobException('never'));
  await fixture.push('a', { maxAttempts: 9 });
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.backend.applied).toEqual(['fail']);
  expect(fixture.events.at(-1)).toMatchObject({ cause: 'fatal' });
});

test('DeferJobException brings the job back after its seconds without spending an attempt', async () => {
  const fixture = throwing(new DeferJobException(7, 'rate limit'));
  await fixture.push('a');
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.backend.applied).toEqual(['defer']);
  expect(lastSettlement(fixture)).toMatchObject({ delaySeconds: 7, changes: { deferrals: 1 } });
  expect(lastSettlement(fixture)).not.toHaveProperty('changes.attempts');
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobDeferred']);
  expect(fixture.logged('job.deferred')).toMatchObject([{ level: 'log', delaySeconds: 7 }]);
});

test('a deferral by no usable number is one without delay, with a warning', async () => {
  const fixture = throwing(new DeferJobException(Number.NaN));
  await fixture.push('a');
  await fixture.worker().processNext(1);
  expect(lastSettlement(fixture)).toMatchObject({ operation: 'defer', delaySeconds: 0 });
  expect(fixture.logged('job.backoff-refused')).toHaveLength(1);
});

class Unlisted {
  handle(): void {}
}
Job()(Unlisted);

test.each([
  [0, 'fail'],
  [2, 'release'],
])(
  'without a grace for deploys a job of an unlisted class is a failure: with max attempts of %i it is %s',
  async (maxAttempts, expected) => {
    const fixture = new WorkerFixture();
    await fixture.queue.push(new Unlisted());
    await fixture.worker({ maxAttempts, schemaGraceSeconds: 0 }, OUTCOMES).processNext(1);
    expect(fixture.backend.applied).toEqual([expected]);
    expect(fixture.begun).toEqual([]);
    expect(fixture.events.at(-1)).toMatchObject({
      error: expect.objectContaining({
        reason: 'unknown-class',
        message: expect.stringContaining('provideJobs'),
      }),
    });
  },
);

test('a job of an unlisted class that fails permanently has the cause unknown-class, and no argument is shown', async () => {
  const fixture = new WorkerFixture();
  await fixture.push('a');
  const other = new WorkerFixture(fixture.backend, []);
  await other.worker({ schemaGraceSeconds: 0 }, OUTCOMES).processNext(1);
  expect(other.events.at(-1)).toMatchObject({
    cause: 'unknown-class',
    args: { label: '[redacted]', secret: '[redacted]' },
  });
});

test('an exception of the rebuild vocabulary that the handler itself throws is no unknown class', async () => {
  const fixture = throwing(new JobReconstructionException('unknown-class', 'from within'));
  await fixture.push('a');
  await fixture.worker({}, OUTCOMES).processNext(1);
  expect(fixture.events.at(-1)).toMatchObject({ cause: 'exhausted' });
});

test('a scope that cannot be opened is the failure of its job, and is reported to static listeners', async () => {
  const fixture = new WorkerFixture();
  fixture.hooks.open = () => {
    throw new Error('no tenant');
  };
  await fixture.push('a', { maxAttempts: 2 });
  expect(await fixture.worker({}, OUTCOMES).processNext(1)).toBe(true);
  expect(fixture.backend.applied).toEqual(['release']);
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobReleased']);
  expect([fixture.opened, fixture.disposed]).toEqual([0, 0]);
});

test('a final failure is logged before the transition with redacted arguments, another without any', async () => {
  const fixture = throwing(new Error('no'));
  await fixture.push('visible', { maxAttempts: 2 });
  const worker = fixture.worker();
  await worker.processNext(1);
  await worker.processNext(1);
  const [threw] = fixture.logged('job.threw');
  expect(threw).not.toHaveProperty('args');
  expect(JSON.stringify(threw)).not.toContain('visible');
  expect(fixture.logged('job.failed')).toMatchObject([
    {
      level: 'error',
      cause: 'exhausted',
      error: 'Error: no',
      args: { label: 'visible', secret: '[redacted]' },
    },
  ]);
  expect(JSON.stringify(fixture.lines)).not.toContain('s3cret');
});

test.each([[undefined], [null], ['text'], [Symbol('s')], [Object.create(null)]])(
  'a job may throw anything at all: %s',
  async (thrown) => {
    const fixture = throwing(thrown);
    await fixture.push('a');
    await fixture.worker({}, OUTCOMES).processNext(1);
    expect(fixture.backend.applied).toEqual(['fail']);
    expect(fixture.eventNames).toEqual(['JobStarted', 'JobFailedPermanently']);
  },
);

test('a thrown value of which nothing can be asked is the failure of its job, not the end of the worker', async () => {
  const fixture = throwing(unreadable());
  await fixture.push('a');
  expect(await fixture.worker({}, OUTCOMES).processNext(1)).toBe(true);
  expect(fixture.backend.applied).toEqual(['fail']);
  expect(lastSettlement(fixture)).toMatchObject({ failure: { cause: 'exhausted', error: 'Error' } });
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobFailedPermanently']);
});
