// @module-tag no-server
import { Scope } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { BehaviorSubject, defer, EMPTY, map, Observable, of, Subject, take, throwError } from 'rxjs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  connectQueue,
  defineJob,
  FailJobException,
  Job,
  JobHandler,
  JobSucceeded,
  JobTimeoutException,
  memory,
  OnJobEvent,
  OnJobFailed,
  provideJobs,
  sync,
} from '../../lib/index.js';
import { drain, runJob } from '../../lib/testing.js';
import { waitFor } from '../support/eventually.js';
import { boot, provider } from './support/boot.js';

const Call = defineJob('call', { track: true });
const Order = defineJob('order', { steps: true });
const error = new Error('down');
const withWorker = () => ({ connections: { default: memory({ stateStore: true }) }, worker: {} });

/** An Observable that never ends, and counts its subscribers. */
function endless() {
  const state = { subscribers: 0 };
  const source = new Observable(() => ((state.subscribers += 1), () => (state.subscribers -= 1)));
  return { source, has: (count) => waitFor('subscribers', async () => state.subscribers === count) };
}

describe('a handler', () => {
  test.each([
    ['the last value', () => of(1, 2), 2],
    ['the last value, also through a promise', async () => defer(async () => 3), 3],
    ['undefined for an empty Observable', () => EMPTY, undefined],
    [
      'the value of a pipe that starts at a Subject',
      () => new BehaviorSubject(2).pipe(take(1), map(String)),
      '2',
    ],
  ])('gives %s', async (_, run, result) => {
    const { queue } = await boot([provider(JobHandler(Call), run)], withWorker());

    expect(await queue.job(await queue.push(new Call())).result()).toBe(result);
  });

  test('fails its attempt with the error of the Observable', async () => {
    const { app } = await boot([provider(JobHandler(Call), () => throwError(() => error), Scope.REQUEST)]);

    expect(await runJob(app, new Call())).toMatchObject({ outcome: 'failed', error });
  });

  test('is subscribed to once in a job class, on sync() and inside a middleware that returns an Observable', async () => {
    const send = vi.fn(async () => undefined);
    @Job()
    class Own {
      handle() {
        return defer(send);
      }
    }
    class Around {
      async use(_, next) {
        return defer(next);
      }
    }
    const { queue } = await boot([Around, ...provideJobs(Own)], {
      connections: { default: sync() },
      middleware: [Around],
    });

    await queue.push(new Own());

    expect(send).toHaveBeenCalledOnce();
  });

  test('is subscribed to without a Nest application', async () => {
    const client = await connectQueue(memory({ stateStore: true }), { logger: false });
    onTestFinished(() => client.close());
    client.handle(Call, () => of('sent'));
    await client.workers.start();

    expect(await client.queue.job(await client.queue.push(new Call())).result()).toBe('sent');
  });

  test.each([{}, { chunk: { size: 2, waitSeconds: 0 } }])(
    'is unsubscribed at a timeout, with %j',
    async (options) => {
      const Timed = defineJob('timed', { timeoutSeconds: 0.05 });
      const { source, has } = endless();
      const { app } = await boot([provider(JobHandler(Timed, options), () => source)]);

      expect((await runJob(app, new Timed())).error).toBeInstanceOf(JobTimeoutException);
      await has(0);
    },
  );

  test('is not subscribed to after an abort', async () => {
    const Timed = defineJob('timed', { timeoutSeconds: 0.05 });
    const send = vi.fn(async () => undefined);
    const late = (_, { signal }) =>
      new Promise((resolve) => signal.addEventListener('abort', () => resolve(defer(send))));
    const { app } = await boot([provider(JobHandler(Timed), late)]);

    await runJob(app, new Timed());

    expect(send).not.toHaveBeenCalled();
  });

  test('may return a client that has a subscribe() of its own', async () => {
    const Plain = defineJob('plain');
    const client = { subscribe: vi.fn() };
    const { app } = await boot([provider(JobHandler(Plain), () => client)]);

    expect((await runJob(app, new Plain())).outcome).toBe('acked');
    expect(client.subscribe).not.toHaveBeenCalled();
  });

  test.each([
    ['an Observable of the results', () => of(['sent', error])],
    ['an Observable for each job', () => [of('sent'), throwError(() => error)]],
  ])('of chunks may return %s', async (_, run) => {
    const { queue } = await boot(
      [provider(JobHandler(Call, { chunk: { size: 2, waitSeconds: 30 } }), run)],
      withWorker(),
    );

    const ids = await queue.pushMany([new Call(), new Call()]);

    const results = await Promise.allSettled(ids.map((id) => queue.job(id).result()));
    expect(results).toMatchObject([{ value: 'sent' }, { status: 'rejected' }]);
  });
});

test('@OnJobFailed() is subscribed to, although a timeout has aborted the signal', async () => {
  const Timed = defineJob('timed', { timeoutSeconds: 0.05 });
  const alert = vi.fn(async () => undefined);
  const { app } = await boot([
    provider(JobHandler(Timed), () => endless().source),
    provider(OnJobFailed(Timed), () => defer(alert)),
  ]);

  await runJob(app, new Timed());

  expect(alert).toHaveBeenCalledOnce();
});

describe('steps', () => {
  test('a step and its undo are subscribed to in each attempt', async () => {
    const charge = vi.fn().mockRejectedValueOnce(error).mockResolvedValue('receipt');
    const refund = vi.fn().mockRejectedValueOnce(error).mockResolvedValue(new Map());
    const run = async (_, { steps }) => {
      await steps.run('charge', () => defer(charge), {
        maxAttempts: 2,
        backoff: 0,
        undo: (value) => defer(() => refund(value)),
      });
      throw new FailJobException('sold out');
    };
    const { app, queue, log } = await boot([provider(JobHandler(Order), run)]);

    await queue.push(new Order());
    await drain(app);

    expect(charge).toHaveBeenCalledTimes(2);
    expect(refund.mock.calls).toEqual([['receipt'], ['receipt']]);
    expect(log.event('job.undo-failed')).toEqual([]);
  });

  test('a cancellation unsubscribes from the running step, and still subscribes to the undos', async () => {
    const { source, has } = endless();
    const refund = vi.fn(async () => undefined);
    const run = async (_, { steps }) => {
      await steps.run('charge', () => of(1), { undo: () => defer(refund) });
      await steps.run('ship', () => source);
    };
    const { queue } = await boot([provider(JobHandler(Order), run)], withWorker());
    const job = queue.job(await queue.push(new Order()));
    await has(1);

    await job.cancel();

    await has(0);
    await waitFor('the refund', async () => refund.mock.calls.length === 1);
  });
});

describe('only a warning', () => {
  test.each([
    ['a handler', Call, () => new Subject()],
    ['a step', Order, (_, { steps }) => steps.run('wait', () => new BehaviorSubject(1))],
  ])('is logged, once, for the Subject of %s', async (_, TheJob, run) => {
    const { queue, log } = await boot([provider(JobHandler(TheJob), run)], withWorker());

    for (const id of await queue.pushMany([new TheJob(), new TheJob()]))
      expect(await queue.job(id).result()).toBeUndefined();

    expect(log.event('worker.observable-ignored')).toHaveLength(1);
  });

  test.each([
    ['an array', (inner) => Promise.all([1, inner])],
    ['an Observable', (inner) => of(inner)],
  ])('is logged for an Observable inside %s', async (_, wrap) => {
    const send = vi.fn();
    const undo = () => wrap(defer(send));
    const order = (__, { steps }) => steps.run('a', () => 1, { undo }).then(() => Promise.reject(error));
    const { queue, log } = await boot(
      [provider(JobHandler(Call), undo), provider(JobHandler(Order), order)],
      withWorker(),
    );

    await queue.pushMany([new Call(), new Order()]);

    await waitFor('the warnings', async () => log.event('worker.observable-ignored').length === 2);
    expect(send).not.toHaveBeenCalled();
  });

  test('is logged for a listener of job events', async () => {
    const send = vi.fn();
    const listener = provider(OnJobEvent(JobSucceeded), async () => defer(send));
    const { queue, log } = await boot([provider(JobHandler(Call)), listener], withWorker());

    await queue.push(new Call());

    await waitFor('the warning', async () => log.warnings('Processor.run').length === 1);
    expect(send).not.toHaveBeenCalled();
  });

  test.each([false, true])('is logged for a queued listener, with inline: %s', async (inline) => {
    const send = vi.fn();
    class Mails {
      @OnQueuedEvent('registered', { inline })
      welcome() {
        return defer(send);
      }
    }
    const imports = [EventEmitterModule.forRoot(), KinetisQueueListenersModule];
    const { app, log } = await boot([Mails, provider(JobHandler(Call))], { ...withWorker(), imports });

    await app.get(EventEmitter2).emitAsync('registered');

    await waitFor('the warning', async () => log.warnings('Mails.welcome').length === 1);
    expect(send).not.toHaveBeenCalled();
  });
});
