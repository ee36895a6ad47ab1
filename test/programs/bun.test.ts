import { QueueSchedules } from '@kinetis/nestjs-queue';
import { describe, expect } from 'vitest';
import { isTested } from '../support/servers.js';
import { Isolated, Plain, WithSteps, WithTimeout } from './app/jobs.mjs';
import { type App, pathOf, test, WORKER } from './support/app.js';

// Install scripts are off, so the program is still in the package of its platform.
const BUN = pathOf(`node_modules/@oven/bun-linux-${process.arch === 'arm64' ? 'aarch64' : 'x64'}/bin/bun`);

const startBun = (app: App) =>
  app.start(BUN, ['--no-install', WORKER, '--concurrency=2'], { DO_NOT_TRACK: '1' });

describe.for(['postgres', 'redis'].filter(isTested))('Bun on %s', (backend) => {
  test.override({ backend });

  test('runs plain jobs, steps and isolated jobs, and each of them can push', async ({ app }) => {
    startBun(app);

    for (const Job of [Plain, WithSteps, Isolated]) {
      const { state, result: pushedId } = await app.run(Job, ['nothing', 'push']);

      expect(state).toBe('succeeded');
      expect(await app.outcome(pushedId)).toMatchObject({ state: 'succeeded', runs: 1 });
    }
  });

  test('runs a schedule', async ({ app }) => {
    startBun(app);

    const job = new Plain({ tasks: ['nothing'] });
    const schedules = await app.producer.resolve(QueueSchedules);
    await schedules.upsert('tick', { everySeconds: 1, job });

    for (const { id } of await app.waitForNotes('started', 2)) {
      expect(await app.outcome(id)).toMatchObject({ state: 'succeeded', runs: 1 });
    }
  });

  test('kills a child that blocks beyond its timeout, and starts another', async ({ app }) => {
    startBun(app);

    expect(await app.run(WithTimeout, 'block')).toMatchObject({
      state: 'failed',
      error: { name: 'JobTimeoutException' },
    });

    const [{ pid: child }] = app.notes('started');
    await expect.poll(() => app.processes.list().map(({ pid }) => pid)).not.toContain(child);
    expect(await app.run(Isolated, 'nothing')).toMatchObject({ state: 'succeeded' });
  });

  test('finishes its jobs after SIGTERM, and leaves no process', async ({ app }) => {
    const worker = startBun(app);
    const ids = [await app.push(Plain, 'wait'), await app.push(Isolated, 'wait')];
    await app.waitForNotes('started', 2);

    worker.kill('SIGTERM');
    await expect.poll(() => worker.output.stdout).toContain('"worker.stopping"');
    app.proceed();

    expect(await worker.exitCode).toBe(0);
    for (const id of ids) expect(await app.details(id)).toMatchObject({ state: 'succeeded', attempts: 1 });
    await expect.poll(() => app.processes.list()).toEqual([]);
  });
});
