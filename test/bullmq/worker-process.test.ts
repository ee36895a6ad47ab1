// @module-tag no-server
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Queue, Worker } from '../../lib/bullmq.js';
import {
  defineJob,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue as NativeQueue,
} from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { provider } from '../module/support/boot.js';
import { Journal, Note } from '../module/support/jobs.js';
import { sendFromParent, start } from '../module/support/run.js';
import { useVirtualTime } from '../support/time.js';

useVirtualTime();

/** Three jobs wait. As in `@nestjs/bullmq`, a provider creates the Worker during the boot, and closes it in the last hook. */
async function setUp({ jobSeconds, bootSeconds = 0, backend = memory() }) {
  const connection = memory();
  const queue = new Queue('mail', { connection });
  onTestFinished(() => queue.close());
  await queue.addBulk([1, 2, 3].map((data) => ({ name: 'send', data })));
  const journal: string[] = [];
  const started = Promise.withResolvers<void>();
  const processor = async ({ data }, _token, signal) => {
    journal.push(`started ${data}`);
    started.resolve();
    await sleep(jobSeconds * 1_000, signal);
    signal.throwIfAborted();
    journal.push(`ended ${data}`);
  };
  let worker: Worker;
  const hooks = {
    async onModuleInit() {
      await sleep(bootSeconds * 1_000);
      worker = new Worker('mail', processor, { connection }).on('error', (error) =>
        journal.push(error.message),
      );
      await sleep(bootSeconds * 1_000);
    },
    onModuleDestroy: () => journal.push('destroyed'),
    onApplicationShutdown: () => worker.close(),
  };
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: backend } })],
    providers: [Journal, ...provideJobs(Note), { provide: 'hooks', useValue: hooks }],
  })
  class AppModule {}
  return { AppModule, hooks, queue, journal, started: started.promise };
}

describe('a Worker in a worker process', () => {
  test('finishes its job after a signal, before the providers are destroyed', async () => {
    const { AppModule, journal, started } = await setUp({ jobSeconds: 5 });
    const run = start(AppModule);
    await Promise.all([started, run.app]);
    process.emit('SIGTERM', 'SIGTERM');
    expect(await run.ended).toBe(0);
    expect(journal).toEqual(['started 1', 'ended 1', 'destroyed']);
  });

  test('has its job requeued at the shutdown timeout', async () => {
    const { AppModule, queue, journal, started } = await setUp({ jobSeconds: 1_000 });
    const run = start(AppModule, ['--shutdown-timeout=2']);
    await Promise.all([started, run.app]);
    process.emit('SIGTERM', 'SIGTERM');
    expect(await run.ended).toBe(1);
    expect(journal).toEqual(['started 1', 'destroyed']);
    expect(await queue.getJobCounts('waiting', 'active')).toMatchObject({ waiting: 3, active: 0 });
    expect((await queue.getWaiting()).map(({ attemptsMade }) => attemptsMade)).toEqual([0, 0, 0]);
    expect(run.log.event('worker.close-failed')).toEqual([]);
  });

  test('finishes its job before the providers are destroyed if the boot fails', async () => {
    const { AppModule, journal, started } = await setUp({ jobSeconds: 5 });
    const run = start(AppModule, [], () => started.then(() => Promise.reject(new Error('down'))));
    expect(await run.ended).toBe(1);
    expect(journal).toEqual(['started 1', 'ended 1', 'destroyed']);
  });

  test('finishes a long job after a limit of the process', async () => {
    const { AppModule, journal } = await setUp({ jobSeconds: 60 });
    expect(await start(AppModule, ['--max-time=1', '--shutdown-timeout=2']).ended).toBe(0);
    expect(journal).toEqual(['started 1', 'ended 1', 'destroyed']);
  });

  test('has its job requeued if the boot outlasts the shutdown timeout', async () => {
    const { AppModule, queue, started } = await setUp({ jobSeconds: 1_000, bootSeconds: 10 });
    const run = start(AppModule, ['--shutdown-timeout=2']);
    await started;
    process.emit('SIGTERM', 'SIGTERM');
    expect(await run.ended).toBe(1);
    expect(await queue.getJobCounts('waiting', 'active')).toMatchObject({ waiting: 3, active: 0 });
  });

  test('goes on after a limit while a native job waits for it', async () => {
    const { AppModule, queue } = await setUp({ jobSeconds: 5 });
    const Report = defineJob('Report');
    const waitForMail = async () => {
      while ((await queue.getCompletedCount()) < 3) await sleep(1_000);
    };
    @Module({ imports: [AppModule], providers: [provider(JobHandler(Report), waitForMail)] })
    class Root {}
    const run = start(Root, ['--max-time=1'], (app) => app.get(NativeQueue).push(new Report({})));
    expect(await run.ended).toBe(0);
    expect(await queue.getCompletedCount()).toBe(3);
  });

  test('starts no job if the signal has come before it exists', async () => {
    const { AppModule, journal } = await setUp({ jobSeconds: 1, bootSeconds: 4 });
    const run = start(AppModule);
    await sleep(1_000);
    process.emit('SIGTERM', 'SIGTERM');
    expect(await run.ended).toBe(0);
    expect(journal).toEqual(['destroyed']);
  });
});

test("a Worker in any process finishes its job after PM2's shutdown message, and starts no other", async () => {
  vi.stubEnv('pm_id', '0');
  onTestFinished(() => void vi.unstubAllEnvs());
  const { hooks, journal, started } = await setUp({ jobSeconds: 5 });
  await hooks.onModuleInit();
  await started;
  sendFromParent('shutdown');
  await sleep(20_000);
  expect(journal).toEqual(['started 1', 'ended 1']);
});

test("a Worker starts no job if PM2's message has come earlier in the application's boot", async () => {
  vi.stubEnv('pm_id', '0');
  onTestFinished(() => void vi.unstubAllEnvs());
  const backend = (context) => (sendFromParent('shutdown'), memory()(context));
  const { AppModule, journal } = await setUp({ jobSeconds: 1, backend });
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  await sleep(5_000);
  await app.close();
  expect(journal).toEqual(['destroyed']);
});
