// @module-tag no-server
import { AsyncLocalStorage } from 'node:async_hooks';
import { Global, Injectable, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { Test } from '@nestjs/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '../../lib/health.js';
import {
  connectQueue,
  defineJob,
  JobDeclarationException,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  QueueConfigurationException,
  QueueWorkers,
  sync,
} from '../../lib/index.js';
import { drain, recordQueues } from '../../lib/testing.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { wrap } from '../support/feature-fixture.js';
import { Gate, Journal, Note, Slow } from './support/jobs.js';
import { start } from './support/run.js';

/** Every poll is an internal error, which ends a worker. */
const broken = async (context) =>
  wrap(await memory()(context), { reserve: () => Promise.reject(new TypeError('bug')) });
const queues = (options = {}) =>
  KinetisQueueModule.forRoot({ connections: { default: memory(), broken }, ...options });

function moduleOf(imports = [queues()], providers = []) {
  @Module({
    imports: [...imports, KinetisQueueHealthModule],
    providers: [Journal, Gate, ...provideJobs(Note, Slow), ...providers],
  })
  class AppModule {}
  return AppModule;
}

const partsOf = (app) => ({
  app,
  workers: app.get(QueueWorkers),
  queue: app.get(Queue),
  journal: app.get(Journal),
  gate: app.get(Gate),
});

async function boot(module = moduleOf(), prepare = (_builder): unknown => undefined) {
  const builder = Test.createTestingModule({ imports: [module] });
  prepare(builder);
  const app = await builder.compile();
  onTestFinished(() => app.close());
  return partsOf(await app.init());
}

describe('QueueWorkers', () => {
  it('accepts a worker from the first hook on, and runs its jobs after the boot', async () => {
    const seen = [];
    @Global()
    @Module({})
    class EarlyModule {
      constructor(
        readonly workers: QueueWorkers,
        readonly queue: Queue,
      ) {
        workers.start().catch((error) => seen.push(error));
      }

      async onModuleInit() {
        await this.queue.push(new Note('job'));
        await this.workers.start({ queues: ['default'] });
      }

      async onApplicationBootstrap() {
        await this.workers
          .list()
          .find((each) => each.name === 'own')
          .setConcurrency(3);
        seen.push(await this.queue.size('default'));
      }
    }
    const { journal, workers } = await boot(
      moduleOf([EarlyModule, queues({ worker: { name: 'own', queues: ['slow'] } })]),
    );
    await journal.has(1);
    expect(seen).toEqual([expect.any(QueueConfigurationException), 1]);
    expect(workers.list().map(({ concurrency }) => concurrency)).toEqual([1, 3]);
  });

  it('drains at shutdown, and rejects a start meanwhile', async () => {
    const { app, workers, queue, journal, gate } = await boot();
    await workers.start();
    await queue.push(new Slow('job'));
    await journal.has(1);
    const closing = app.close().then(() => journal.write('closed'));
    await eventually('the shutdown', () => workers.list().length === 0);
    await expect(workers.start()).rejects.toThrow(QueueConfigurationException);
    gate.open();
    await closing;
    expect(journal.lines).toEqual(['job began', 'job ended', 'closed']);
  });

  it('is unhealthy after a failure, but not after a stop', async () => {
    const { app, workers } = await boot();
    const status = () => {
      try {
        return app.get(QueueHealthIndicator).workerCheck('worker').worker.status;
      } catch (error) {
        // Terminus 10 throws.
        return error.causes.worker.status;
      }
    };
    await (await workers.start()).stop();
    expect(status()).toBe('up');
    const failing = await workers.start({ queues: ['broken/default'] });
    expect(await failing.ended).toMatchObject({ exitCode: 70 });
    expect(status()).toBe('down');
    await failing.stop();
    expect(status()).toBe('up');
  });

  it('takes part in the probes, the shutdown and the exit code of a worker process', async () => {
    const run = start(moduleOf(), ['--queue=default', '--health-port=0']);
    const { workers, queue, journal, gate } = partsOf(await run.app);
    const { port } = await waitFor('the port', () => run.log.event('worker.health')[0]);
    const ready = async () => (await fetch(`http://127.0.0.1:${port}/ready`)).json();
    await workers.start({ queues: ['slow'] });
    await queue.push(new Slow('job'));
    await journal.has(1);
    expect(await ready()).toMatchObject({ status: 'up', running: 1 });
    await (
      await workers.start({ queues: ['broken/default'] })
    ).ended;
    expect(await ready()).toMatchObject({ status: 'down', running: 1 });
    gate.open();
    expect(await run.ended).toBe(70);
    expect(journal.lines).toEqual(['job began', 'job ended']);
  });

  it('leaves recorded jobs to the test', async () => {
    const { app, workers, queue } = await boot(moduleOf(), recordQueues);
    await queue.push(new Note('job'));
    await (await workers.start()).setConcurrency(2);
    expect(await drain(app)).toMatchObject([{ outcome: 'acked' }]);
  });

  it.each([null, { concurrency: 0 }, { queue: 'mail' }, { queues: ['mail', 'broken/mail'] }])(
    'rejects %j',
    async (options) => {
      const { workers } = await boot();
      await expect(workers.start(options)).rejects.toThrow(QueueConfigurationException);
      expect(workers.list()).toEqual([]);
    },
  );
});

it.each([
  [{ concurrencyPerQueue: '2' }, [4]],
  [false, []],
])('takes the worker %j from ConfigService', async (worker, expected) => {
  const module = KinetisQueueModule.forRootAsync({
    connections: ['default'],
    imports: [ConfigModule.forFeature(() => ({ worker }))],
    inject: [ConfigService],
    useFactory: () => ({ default: memory() }),
    workerFactory: async (config) => config.get('worker'),
  });
  const { app, workers } = await boot(moduleOf([module]));
  expect(app.get(QueueHealthIndicator).workerCheck('worker').worker.status).toBe('up');
  expect(workers.list().map(({ concurrency }) => concurrency)).toEqual(expected);
});

class Double extends defineJob<number>('double', { queue: 'numbers' }) {}

it('wraps each job of a chunk in middleware, also if that holds a job back until the others have ended', async () => {
  const [storage, firstEnded, calls, results] = [new AsyncLocalStorage(), deferred(), [], []];
  @Injectable()
  class Processor {
    entered = 0;

    async use(delivery, next) {
      if ((this.entered += 1) === 3) await firstEnded.promise;
      results.push(await storage.run(delivery.id, next));
      firstEnded.resolve();
    }

    @JobHandler(Double, { chunk: { size: 3, waitSeconds: 0 } })
    double(jobs: Double[]) {
      calls.push([jobs.length, storage.getStore()]);
      return jobs.map(({ data }) => data * 2);
    }
  }
  const { queue, workers } = await boot(moduleOf([queues({ middleware: [Processor] })], [Processor]));
  await queue.pushMany([1, 2, 3].map((n) => new Double(n)));
  await workers.start();
  await eventually('the results', () => results.length === 3);
  expect(results).toEqual([2, 4, 6]);
  expect(calls).toEqual([
    [2, undefined],
    [1, undefined],
  ]);
});

describe('connectQueue()', () => {
  it('accepts a handler after the start, reports a permanent failure, and starts no worker after close()', async () => {
    const [client, failed, error] = [
      await connectQueue(memory(), { logger: false }),
      deferred(),
      new Error('no'),
    ];
    client.handle(Note, () => undefined);
    await client.workers.start();
    client.handle(Double, () => Promise.reject(error), { onFailed: (...given) => failed.resolve(given) });
    const id = await client.queue.push(new Double(1));
    expect(await failed.promise).toMatchObject([{ data: 1 }, error, { id }]);
    await client.close();
    await expect(client.workers.start()).rejects.toThrow(QueueConfigurationException);
  });

  it('runs a handler inside the push with sync(), and rejects a second handler', async () => {
    const [client, error] = [await connectQueue(sync()), new Error('no')];
    client.handle(Double, () => [error], { chunk: { size: 5 } });
    await expect(client.queue.push(new Double(1))).rejects.toBe(error);
    expect(() => client.handle(Double, () => undefined)).toThrow(JobDeclarationException);
  });

  it.each(['redis://:s3cret@host', { url: 'redis://:s3cret@host' }, undefined])(
    'rejects the backend %j',
    async (given) => {
      const error = await connectQueue(given).catch((thrown) => thrown);
      expect(error).toBeInstanceOf(QueueConfigurationException);
      expect(error.message).not.toContain('s3cret');
    },
  );
});
