// @module-tag no-server
import { expect, test } from 'vitest';
import { defineJob } from '../../lib/index.js';
import { Pay, startDashboard } from './support.js';

const BUTTON = 'value="rerun-job"';
const KEPT = { track: { args: true }, delaySeconds: 600 };

async function start(options = {}) {
  const dashboard = await startDashboard({ allowAnonymous: true, userOf: () => 'ada', ...options });
  const { queue, admin, get } = dashboard;
  async function cancelled(more: object = KEPT, job: object = new Pay('note')): Promise<string> {
    const id = (await queue.push(job, more)) as string;
    await admin.cancel(id);
    return id;
  }
  const pageOf = async (id: string) => (await get({ page: 'job', id })).text;
  /** Returns the fields of the form on the confirmation page. */
  async function confirm(id: string) {
    const { text } = await get({ page: 'confirm', do: 'rerun-job', id });
    const [, query = ''] = /method="post" action="\?([^"]+)"/.exec(text) ?? [];
    return Object.fromEntries(new URLSearchParams(query.replaceAll(/&(amp|#38);/g, '&')));
  }
  return { ...dashboard, cancelled, pageOf, confirm };
}

test('a form that is sent twice pushes one copy, logs it once and leads to it', async () => {
  const { queue, post, logged, cancelled, pageOf, confirm } = await start();
  const id = await cancelled();
  expect(await pageOf(id)).toContain(BUTTON);
  const form = await confirm(id);
  const [first, second] = await Promise.all([post(form), post(form)]);
  expect(second.location).toBe(first.location);
  const copy = new URLSearchParams(first.location!).get('id')!;
  expect(await queue.job(copy).status()).toMatchObject({ state: 'waiting' });
  expect(await queue.size('pay')).toBe(1);
  expect(logged).toEqual([expect.stringMatching(new RegExp(`ada.*${id}.*${copy}`))]);
  await post(await confirm(id));
  expect(await queue.size('pay')).toBe(2);
});

test('it copies a job whose class the application lacks', async () => {
  const { queue, post, cancelled, confirm } = await start();
  const Foreign = defineJob<{ n: number }>('foreign', { queue: 'foreign' });
  expect((await post(await confirm(await cancelled(KEPT, new Foreign({ n: 1 }))))).status).toBe(303);
  expect(await queue.size('foreign')).toBe(1);
});

test('the button is only where it can work, and a rejection says why', async () => {
  const { queue, post, cancelled, pageOf } = await start();
  const bare = await cancelled({});
  const hidden = await cancelled({ ...KEPT, metadata: { token: 'hunter2' } });
  const keyed = await cancelled({ ...KEPT, uniqueKey: 'a' });
  const waiting = (await queue.push(new Pay('note'), { ...KEPT, uniqueKey: 'a' })) as string;
  for (const id of [bare, hidden, waiting]) expect(await pageOf(id)).not.toContain(BUTTON);
  expect(await pageOf(bare)).toContain('args: true');
  expect(await post({ do: 'rerun-job', id: keyed })).toMatchObject({
    status: 409,
    text: expect.stringContaining('unique key'),
  });
  expect((await post({ do: 'rerun-job', id: waiting })).status).toBe(404);
  expect(await queue.size('pay')).toBe(1);
});

test.each([
  ['read-only mode', { readOnly: true }],
  [
    'the permission to retry',
    { authorize: (_: unknown, action: string) => ['view', 'retry'].includes(action) },
  ],
])('%s does not allow it', async (_, options) => {
  const { post, cancelled, pageOf } = await start(options);
  const id = await cancelled();
  expect(await pageOf(id)).not.toContain(BUTTON);
  expect((await post({ do: 'rerun-job', id })).status).toBe(403);
});
