import { expect } from 'vitest';
import { waitFor } from '../support/eventually.js';
import { Isolated, Plain } from './app/jobs.mjs';
import { type App, serve, SMALL_HEAP, test } from './support/app.js';
import { peakMemoryMb } from './support/processes.js';

/** Runs a job, and returns what must not depend on isolation. `failure` is the error that `@OnJobFailed()` got. */
async function observe(app: App, ...job: Parameters<App['run']>) {
  const { id, state, attempts, runs, result, error } = await app.run(...job);
  if (state !== 'failed') return { state, attempts, runs, result };
  const { name, message, code, status } = await waitFor('@OnJobFailed()', () =>
    app.notes('failed').find((note) => note.id === id),
  );
  return { state, attempts, runs, error, failure: { name, message, code, status } };
}

test('a job that computes for each row of a stream runs once, on a connection that an earlier job opened', async ({
  app,
}) => {
  app.startWorker();
  const { result } = await app.run(Isolated, 'streamRows', { rows: 1, msPerRow: 0 });

  expect(await app.run(Isolated, 'streamRows', { rows: 1_400, msPerRow: 6 })).toMatchObject({
    state: 'succeeded',
    runs: 1,
    result: { handled: 1_400, connection: result.connection },
  });
});

test.for([
  { what: 'an image of sharp', task: 'renderImage', expected: { state: 'succeeded' } },
  {
    what: 'an error of axios',
    task: 'upload',
    expected: { state: 'failed', failure: { name: 'AxiosError', code: 'ERR_BAD_RESPONSE', status: 503 } },
  },
])(
  '$what with 100 MB stays out of the worker, and keeps its outcome',
  async ({ task, expected }, { app }) => {
    const { url } = await serve((request, response) =>
      request.resume().on('end', () => response.writeHead(503).end()),
    );
    const worker = app.startWorker([SMALL_HEAP]);
    await observe(app, Isolated, task, { megabytes: 1 / 64, url });
    const before = peakMemoryMb(worker.pid);

    const isolated = await observe(app, Isolated, task, { megabytes: 100, url });

    expect(isolated).toMatchObject({ ...expected, runs: 1 });
    expect(peakMemoryMb(worker.pid) - before).toBeLessThan(50);
    expect(isolated).toEqual(await observe(app, Plain, task, { megabytes: 100, url }));
  },
);

test.for([
  { task: 'returnNodes', state: 'succeeded' },
  { task: 'throwNodes', state: 'failed' },
])('the linked nodes of htmlparser2 do not change the outcome of $task', async ({ task, state }, { app }) => {
  app.startWorker();
  // The stack overflows at a different depth in each stage of copying.
  for (const siblings of [10, 500, 1_000, 1_250, 1_500, 1_750, 2_000, 2_500, 3_000, 5_000, 10_000]) {
    const isolated = await observe(app, Isolated, task, { siblings });

    expect(isolated, `${siblings} siblings`).toMatchObject({ state, runs: 1 });
    expect(isolated, `${siblings} siblings`).toEqual(await observe(app, Plain, task, { siblings }));
  }
});

test.for([{ awaits: false }, { awaits: true }])(
  'a job logs and reports each of a million rows in a small heap (awaits: $awaits)',
  async ({ awaits }, { app }) => {
    const rows = 1_000_000;
    app.startWorker([SMALL_HEAP]);

    const { log, ...outcome } = await app.run(Isolated, 'reportRows', { rows, awaits });

    expect(outcome).toMatchObject({ state: 'succeeded', runs: 1, progress: { row: rows } });
    expect(log.lines.at(-1).text).toBe(`row ${rows}`);
    expect(log.lines.length + log.dropped).toBe(rows);
  },
);
