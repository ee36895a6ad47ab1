// @module-tag no-server
import { expect, test } from 'vitest';
import { linkIn, Pay, startDashboard } from './support.js';

const LATER = { job: new Pay('first'), delaySeconds: 3_600 };

test.each([true, false])('the later job of a chain links to the earlier one (track: %s)', async (track) => {
  const { get, queue } = await startDashboard();
  const [first, second] = await queue.chain([LATER, new Pay('second')], { track });
  const firstPage = await get({ page: 'job', id: first });
  expect(firstPage.text).toContain('reschedule-job');
  const page = await get(linkIn(firstPage, `id=${second}`));
  expect(page).toMatchObject({ status: 200, text: expect.stringContaining('blocked') });
  expect(page.text).not.toMatch(/reschedule-job|run-job/);
  expect((await get(linkIn(page, `&id=${first}`))).text).toContain(`<code>${first}</code>`);
});

test.each([true, false])('an earlier job in a hidden queue is not named (track: %s)', async (track) => {
  const { get, queue } = await startDashboard({
    allowAnonymous: true,
    authorize: (_, __, name) => name === 'pay',
  });
  const [first, id] = await queue.chain([{ ...LATER, queue: 'payroll' }, new Pay('second')], { track });
  const { status, text } = await get({ page: 'job', id, ...(!track && { after: first }) });
  expect([status, text.includes('payroll'), text.includes(`(${first})`)]).toEqual([
    track ? 200 : 403,
    false,
    false,
  ]);
});

test('a job of a flow that waits for another one has no Reschedule', async () => {
  const { get, queue, admin } = await startDashboard();
  const flow = await queue.flow({ a: new Pay('a'), b: { job: new Pay('b'), after: ['a'] } });
  const { nodes } = await admin.batches.nodes(flow.id);
  const pages = await Promise.all(nodes.map(({ id }) => get({ page: 'job', id })));
  expect(pages.map(({ text }) => text.includes('reschedule-job'))).toEqual([true, false]);
});
