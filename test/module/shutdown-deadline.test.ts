// @module-tag no-server
import { Module } from '@nestjs/common';
import { describe, expect, test, vi } from 'vitest';
import { KinetisQueueModule, memory, provideJobs, Queue, QueueWorkers } from '../../lib/index.js';
import { useVirtualTime, msUntil } from '../support/time.js';
import { Gate, Journal, Note, Slow } from './support/jobs.js';
import { start } from './support/run.js';

useVirtualTime();

const TIMEOUT = '--shutdown-timeout=2';

/** A function that never ends, and a promise for its first call. */
function hanging() {
  const called = Promise.withResolvers<void>();
  const hang = (): Promise<never> => (called.resolve(), new Promise(() => undefined));
  return { hang, reached: called.promise };
}

function application(provider: object) {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
    providers: [Gate, Journal, ...provideJobs(Note, Slow), { provide: 'hooks', ...provider }],
  })
  class AppModule {}
  return AppModule;
}

describe('a stop signal during a boot that hangs', () => {
  test.each<[string, (hang: () => Promise<never>) => ReturnType<typeof start>]>([
    ['a factory', (hang) => start(application({ useFactory: hang }), [TIMEOUT])],
    ['onModuleInit', (hang) => start(application({ useValue: { onModuleInit: hang } }), [TIMEOUT])],
    ['configure', (hang) => start(application({ useValue: {} }), [TIMEOUT], hang)],
  ])('in %s ends the process after the shutdown timeout', async (_, boot) => {
    const { hang, reached } = hanging();
    const run = boot(hang);
    await reached;
    process.emit('SIGTERM', 'SIGTERM');
    expect((await msUntil(run.ended)) / 1_000).toBeCloseTo(2, 0);
    expect(run.exits).toEqual([1]);
    expect(run.log.event('worker.not-started')).toMatchObject([{ exitCode: 1 }]);
  });
});

describe.each(['onModuleDestroy', 'beforeApplicationShutdown', 'onApplicationShutdown'])(
  'if %s hangs, the process ends within 10 seconds of the shutdown timeout',
  (hook) => {
    async function expectEnd(run: ReturnType<typeof start>, reached: Promise<void>): Promise<void> {
      await reached;
      await vi.advanceTimersByTimeAsync(2_000);
      expect(run.exits).toEqual([]);
      await vi.advanceTimersByTimeAsync(9_000);
      expect(run.exits).toEqual([1]);
      expect(run.log.event('worker.close-failed')).toHaveLength(1);
    }

    test('after a signal', async () => {
      const { hang, reached } = hanging();
      const run = start(application({ useValue: { [hook]: hang } }), [TIMEOUT]);
      await run.app;
      await vi.advanceTimersByTimeAsync(100);
      process.emit('SIGTERM', 'SIGTERM');
      await expectEnd(run, reached);
    });

    test('after a limit of the worker', async () => {
      const { hang, reached } = hanging();
      await expectEnd(start(application({ useValue: { [hook]: hang } }), [TIMEOUT, '--max-time=1']), reached);
    });

    test('after a failed start', async () => {
      const { hang, reached } = hanging();
      const fail = () => Promise.reject(new Error('no'));
      await expectEnd(start(application({ useValue: { [hook]: hang } }), [TIMEOUT], fail), reached);
    });
  },
);

test('a worker that the application has started keeps its longer shutdown timeout', async () => {
  const run = start(application({ useValue: {} }), [TIMEOUT, '--queue=default']);
  const app = await run.app;
  await app.get(QueueWorkers).start({ queues: ['slow'], shutdownTimeoutSeconds: 60 });
  await app.get(Queue).push(new Slow('slow'));
  await msUntil(app.get(Journal).has(1));
  process.emit('SIGTERM', 'SIGTERM');
  await vi.advanceTimersByTimeAsync(50_000);
  app.get(Gate).open();
  await msUntil(run.ended);
  expect([run.exits, app.get(Journal).lines]).toEqual([[0], ['slow began', 'slow ended']]);
});
