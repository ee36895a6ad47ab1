// @module-tag no-server
import { expect, test } from 'vitest';
import { failJob } from '../cli/support/fail-job.js';
import { newJob } from '../support/backends/jobs.js';
import { eventually } from '../support/eventually.js';
import { formIn, Pay, startDashboard } from './support.js';

const questionIn = ({ text }) => /class="question">(.*?)</.exec(text)?.[1];
const selecting = (ids: string[]) => Object.fromEntries(ids.map((id) => [`job:${id}`, 'pay']));

test('a question counts only the selected jobs that its change fits, and its form has only those', async () => {
  const { get, post, queue, admin } = await startDashboard();
  const failed = [newJob({ queue: 'pay' }), newJob({ queue: 'pay' })];
  for (const job of failed) await failJob(queue.connection.backend, job);
  const failedIds = failed.map(({ id }) => id);
  const [cancelled, ...ready] = await queue.pushMany([new Pay('a'), new Pay('b'), new Pay('c')]);
  await admin.cancel(cancelled);
  const delayed = await queue.push(new Pay('d'), { delaySeconds: 600 });
  const all = selecting([...failedIds, cancelled, ...ready, delayed]);
  for (const [name, ids] of Object.entries({
    'retry-jobs': failedIds,
    'delete-jobs': failedIds,
    'run-jobs': [delayed],
    'cancel-jobs': [...ready, delayed],
  })) {
    const page = await get({ page: 'confirm', do: name, ...all });
    expect(questionIn(page)).toContain(` ${ids.length} `);
    expect(Object.keys(formIn(page, name)).filter((key) => key.startsWith('job:'))).toEqual(
      Object.keys(selecting(ids)),
    );
  }
  expect((await get({ page: 'confirm', do: 'retry-jobs', ...selecting(ready) })).status).toBe(409);
  await post({ do: 'cancel-jobs', ...all });
  expect(await queue.counts('pay')).toMatchObject({ ready: 0, delayed: 0, failed: 2 });
});

test('Clear says that it fails batches and flows, and does', async () => {
  const { get, post, queue } = await startDashboard();
  const started = [await queue.batch([new Pay('a')]), await queue.flow({ a: new Pay('a') })];
  const page = await get({ page: 'confirm', do: 'clear', queue: 'pay' });
  expect(page.text).toMatch(/batch.*flow.*fail/);
  await post(formIn(page, 'clear'));
  for (const each of started)
    await eventually('its failure', async () => (await each.status()).state === 'failed');
});
