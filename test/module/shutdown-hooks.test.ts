// @module-tag no-server
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { memory, provideJobs, QueueWorkers } from '../../lib/index.js';
import { useVirtualTime } from '../support/time.js';
import { boot } from './support/boot.js';
import { Journal, Note } from './support/jobs.js';

useVirtualTime();

// Other test files of this process may have left listeners.
beforeEach(() => {
  const listeners = process.listeners('SIGTERM');
  process.removeAllListeners('SIGTERM');
  return () => listeners.forEach((listener) => process.on('SIGTERM', listener));
});

async function application(options: object) {
  const { app, log } = await boot([Journal, ...provideJobs(Note)], {
    connections: { default: memory() },
    ...options,
  });
  async function warnings() {
    await vi.advanceTimersByTimeAsync(5_000);
    return log.event('worker.no-shutdown-hooks');
  }
  return { app, warnings };
}

test('an application warns once if SIGTERM would not drain its workers', async () => {
  const { warnings } = await application({ worker: [{}, {}] });
  expect(await warnings()).toHaveLength(1);
});

test('it warns only once it has a worker', async () => {
  const { app, warnings } = await application({});
  expect(await warnings()).toEqual([]);
  await app.get(QueueWorkers).start();
  expect(await warnings()).toHaveLength(1);
});

test('shutdown hooks count, also if they are enabled after the boot', async () => {
  const { app, warnings } = await application({ worker: {} });
  app.enableShutdownHooks();
  expect(await warnings()).toEqual([]);
});

test('shutdown hooks for another signal do not count', async () => {
  const { app, warnings } = await application({ worker: {} });
  app.enableShutdownHooks(['SIGINT']);
  expect(await warnings()).toHaveLength(1);
});

test("the application's own signal handler counts", async () => {
  const { app, warnings } = await application({ worker: {} });
  const close = () => void app.close();
  process.once('SIGTERM', close);
  onTestFinished(() => void process.off('SIGTERM', close));
  expect(await warnings()).toEqual([]);
});

test('recorded queues cause no warning', async () => {
  const { log } = await boot([Journal, ...provideJobs(Note)], { worker: {} });
  await vi.advanceTimersByTimeAsync(5_000);
  expect(log.warnings()).toEqual([]);
});
