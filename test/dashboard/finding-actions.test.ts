// @module-tag no-server
import { expect, it } from 'vitest';
import { MARKUP, Pay, startDashboard } from './support.js';

async function withInterventions(options = {}) {
  const dashboard = await startDashboard({ allowAnonymous: true, ...options });
  const { admin } = dashboard;
  await admin.pause('pay');
  await admin.pauseGroup('mail', MARKUP);
  await admin.pauseGroup('pay', 'hunter2');
  await admin.setLimits('pay', { concurrency: 1 });
  await admin.schedules.upsert('nightly', { job: new Pay('a'), everySeconds: 86_400 });
  await admin.schedules.pause('nightly');
  return dashboard;
}

const formsIn = (page: string) =>
  [...page.matchAll(/method="post" action="([^"]+)"/g)].map(([, query]) =>
    Object.fromEntries(new URLSearchParams(query.replaceAll('&#38;', '&'))),
  );

it('the buttons of the overview end each pause and override', async () => {
  const { open, post, admin } = await withInterventions();
  const page = await open({});
  expect(page).not.toMatch(/npx kinetis-queue|<x-injected|hunter2/);
  expect(formsIn(page)).toHaveLength(5);
  for (const form of formsIn(page)) expect((await post(form)).status).toBe(303);
  expect((await admin.findings()).filter(({ action }) => action)).toEqual([]);
});

it('a user sees the command of an action that is not allowed, and nothing of a hidden queue', async () => {
  const { open } = await withInterventions({
    authorize: (_, action, queue) => queue === 'pay' && action !== 'set-limits',
  });
  const page = await open({});
  expect(
    formsIn(page)
      .map((form) => form.do)
      .sort(),
  ).toEqual(['resume-group', 'resume-queue', 'resume-schedule']);
  expect(page).toContain('npx kinetis-queue limits reset --queue=pay');
  expect(page).not.toContain('x-injected');
});
