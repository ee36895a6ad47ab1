import { expect } from 'vitest';
import { Isolated, WithMemoryLimit, WithTimeout } from './app/jobs.mjs';
import { type App, SMALL_HEAP, test } from './support/app.js';

/** Starts a job that starts every program. After `proceed()`, the job continues with `task`. */
async function startPrograms(app: App, Job: typeof Isolated, task: string) {
  const worker = app.startWorker([SMALL_HEAP]);
  const id = await app.push(Job, ['startPrograms', 'wait', task, 'hang'], { megabytes: 500 });
  await app.waitForNotes('programs-started');
  const others = () => app.processes.list().flatMap(({ pid, name }) => (pid === worker.pid ? [] : name));
  expect(others()).toEqual(
    expect.arrayContaining([expect.stringMatching(/^chrom/), 'ffmpeg', 'python3', 'sleep']),
  );
  return { worker, id, others };
}

test.for([
  { how: 'times out while it awaits', Job: WithTimeout, task: 'hang', error: 'JobTimeoutException' },
  { how: 'times out while it blocks', Job: WithTimeout, task: 'block', error: 'JobTimeoutException' },
  { how: 'exceeds maxMemoryMb', Job: WithMemoryLimit, task: 'leakBuffer', error: 'JobCrashedException' },
  { how: 'runs out of heap', Job: Isolated, task: 'leakHeap', error: 'JobCrashedException' },
])('Chrome, ffmpeg and Python end with a job that $how', async ({ Job, task, error }, { app }) => {
  const { id, others } = await startPrograms(app, Job, task);

  app.proceed();

  expect(await app.outcome(id)).toMatchObject({ state: 'failed', error: { name: error }, runs: 1 });
  await expect.poll(others).toEqual([]);
});

test.for(['hang', 'block'])(
  'Chrome, ffmpeg and Python end with a killed worker (%s)',
  async (task, { app }) => {
    const { worker, others } = await startPrograms(app, Isolated, task);

    app.proceed();
    await app.waitForNotes(task);
    worker.kill('SIGKILL');

    await expect.poll(others).toEqual([]);
  },
);

test.for([
  { limit: 'maxMemoryMb', Job: WithMemoryLimit, task: 'leakBuffer' },
  { limit: 'the limit of the heap', Job: Isolated, task: 'leakHeap' },
])('jobs that together leak more than $limit start once each', async ({ Job, task }, { app }) => {
  app.startWorker([SMALL_HEAP]);

  for (let count = 0; count < 30; count++) {
    expect(await app.run(Job, task, { megabytes: 25 })).toMatchObject({ state: 'succeeded', runs: 1 });
  }

  expect(new Set(app.notes('started').map(({ pid }) => pid)).size).toBeGreaterThan(1);
});
