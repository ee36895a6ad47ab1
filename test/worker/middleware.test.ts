// @module-tag no-server
import { expect, test } from 'vitest';
import {
  DeferJobException,
  JobMiddlewareException,
  JobTimeoutException,
  LeaseLostException,
} from '../../lib/contract/index.js';
import { JobDeferred, JobFailedPermanently, JobStarted, JobSucceeded } from '../../lib/events/index.js';
import { Job, jobDefinition, type JobMiddleware, type ProviderRef } from '../../lib/jobs/index.js';
import { QueueWorker } from '../../lib/worker/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { DEFAULTS, LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobStarted, JobSucceeded, JobFailedPermanently, JobDeferred];

type Use = JobMiddleware['use'];

/** A fixture whose worker has these middleware, the first outermost. */
function fixtureWith(...uses: Use[]) {
  const fixture = new WorkerFixture();
  const middleware: readonly ProviderRef[] = uses.map((use, index) => ({
    name: `Middleware${index}`,
    wrapper: { use },
    host: null,
  }));
  const audit = { name: 'Audit', wrapper: null, host: null };
  const scopes = fixture.scopes();
  const worker = new QueueWorker(
    {
      connection: fixture.connection,
      registry: fixture.registry,
      scopes: {
        ...scopes,
        open: (definition, delivery) => {
          const scope = scopes.open(definition, delivery);
          return {
            handle: (job) => scope.handle(job),
            dispose: () => scope.dispose(),
            resolve: async (provider) => (provider.wrapper as object | null) ?? scope.resolve(provider),
          };
        },
      },
      listeners: [{ provider: audit, method: 'on', events: OUTCOMES }],
      middleware,
      telemetry: fixture.telemetry,
      logger: fixture.logger,
    },
    { ...DEFAULTS, timeoutGraceSeconds: 0 },
  );
  const process = async (job = new LabelledJob('a')): Promise<void> => {
    await fixture.queue.push(job);
    await worker.processNext(1);
  };
  return { fixture, process };
}

test('middleware runs around the job in order, with its delivery', async () => {
  const steps: string[] = [];
  const named =
    (name: string): Use =>
    async (delivery, next) => {
      steps.push(`${name} before ${delivery.name} ${delivery.attempts}`);
      const returned = await next();
      steps.push(`${name} after ${String(returned)}`);
      return returned;
    };
  const { fixture, process } = fixtureWith(named('outer'), named('inner'));
  fixture.handler = () => {
    steps.push('handle');
    return 'done';
  };
  await process();
  expect(steps).toEqual([
    'outer before LabelledJob 1',
    'inner before LabelledJob 1',
    'handle',
    'inner after done',
    'outer after done',
  ]);
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobSucceeded']);
});

test('what it throws, before or after the job, is the failure of the job', async () => {
  const before = new Error('no connection');
  const first = fixtureWith(() => Promise.reject(before));
  await first.process();
  expect(first.fixture.begun).toEqual([]);
  expect(first.fixture.events).toMatchObject([{ error: before, cause: 'exhausted' }]);
  const after = new Error('no commit');
  const second = fixtureWith(async (_, next) => {
    await next();
    throw after;
  });
  await second.process();
  expect(second.fixture.begun).toEqual(['a']);
  expect(second.fixture.events.at(-1)).toMatchObject({ error: after });
});

test('one that throws synchronously, as only JavaScript can, is the failure of the job', async () => {
  const { fixture, process } = fixtureWith(() => {
    throw new Error('at once');
  });
  await process();
  expect(fixture.events).toMatchObject([{ error: { message: 'at once' } }]);
});

test('one that never calls next is the failure of the job, which says so', async () => {
  const { fixture, process } = fixtureWith(async () => undefined);
  await process();
  expect(fixture.begun).toEqual([]);
  expect(fixture.eventNames).toEqual(['JobFailedPermanently']);
  expect(fixture.events).toMatchObject([{ error: expect.any(JobMiddlewareException) }]);
  expect(fixture.events).toMatchObject([{ error: { message: expect.stringContaining('Middleware0') } }]);
});

test('one that swallows the error makes the job a success', async () => {
  const { fixture, process } = fixtureWith(async (_, next) => next().catch(() => undefined));
  fixture.handler = () => {
    throw new Error('swallowed');
  };
  await process();
  expect(fixture.backend.applied).toEqual(['ack']);
});

test('a second call of next is an error, and the job runs once', async () => {
  const { fixture, process } = fixtureWith(async (_, next) => {
    await next();
    await next();
  });
  await process();
  expect(fixture.begun).toEqual(['a']);
  expect(fixture.events.at(-1)).toMatchObject({ error: { code: 'JOB_MIDDLEWARE' } });
});

test('the handler is waited for by one that does not wait, and its error is not lost', async () => {
  const handler = deferred();
  const error = new Error('late');
  const { fixture, process } = fixtureWith(async (_, next) => void next());
  fixture.handler = () => handler.promise;
  const processed = process();
  await new Promise((resolve) => setImmediate(resolve));
  expect(fixture.backend.settlements).toEqual([]);
  handler.reject(error);
  await processed;
  expect(fixture.events.at(-1)).toMatchObject({ error });
});

test('the handler is waited for by one that gives up on it', async () => {
  const handler = deferred();
  const impatient = new Error('impatient');
  const { fixture, process } = fixtureWith(async (_, next) => {
    void next().catch(() => undefined);
    throw impatient;
  });
  fixture.handler = () => handler.promise;
  const processed = process();
  await new Promise((resolve) => setImmediate(resolve));
  expect(fixture.backend.settlements).toEqual([]);
  handler.resolve(undefined);
  await processed;
  expect(fixture.events.at(-1)).toMatchObject({ error: impatient });
});

test('it can put a job off, which then was not started', async () => {
  const { fixture, process } = fixtureWith(() => Promise.reject(new DeferJobException(7, 'maintenance')));
  await process();
  expect(fixture.eventNames).toEqual(['JobDeferred']);
  expect(fixture.backend.applied).toEqual(['defer']);
});

@Job({ args: ['label', 'secret'], backoff: 0, timeoutSeconds: 0.01 })
class Timed extends LabelledJob {}

test('the timeout covers a middleware that hangs, and the job does not begin afterwards', async () => {
  const gate = deferred();
  let signal;
  const { fixture, process } = fixtureWith(async (delivery, next) => {
    signal = delivery.signal;
    await gate.promise;
    return next();
  });
  fixture.registry.add(jobDefinition(Timed));
  const processed = process(new Timed('a'));
  await eventually('the job to fail', () => fixture.eventNames.length > 0);
  expect(signal.reason).toBeInstanceOf(JobTimeoutException);
  gate.resolve();
  await processed;
  expect(fixture.eventNames).toEqual(['JobFailedPermanently']);
  expect(fixture.begun).toEqual([]);
});

test('a job does not begin if it has lost its lease while a middleware waited', async () => {
  let reason;
  const { fixture, process } = fixtureWith(async (delivery, next) => {
    fixture.backend.nextSettlements.push('stale');
    await delivery.extend({ seconds: 60 }).catch(() => undefined);
    ({ reason } = delivery.signal);
    return next();
  });
  await process();
  expect(reason).toBeInstanceOf(LeaseLostException);
  expect(fixture.begun).toEqual([]);
  expect(fixture.eventNames).not.toContain('JobFailedPermanently');
});
