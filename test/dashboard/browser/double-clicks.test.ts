// @module-tag release
// @module-tag no-server
import { expect, test } from 'vitest';
import { Pay, startDashboard } from '../support.js';
import { audit, buttonOf, navigate, openPage, OPTIONS } from './support.js';

test('a double click on "Run again" pushes one copy, and opens it', OPTIONS, async () => {
  const { url, queue, admin } = await startDashboard();
  const id = await queue.push(new Pay('note'), { track: { args: true } });
  await admin.cancel(id);
  const { page, errors } = await openPage(`${url}?page=job&id=${id}`);
  const button = page.getByRole('button', { name: 'Run again' });
  await audit(page);
  await button.click();
  await page.getByRole('heading', { name: 'Are you sure?' }).waitFor();
  await audit(page);
  let posts = 0;
  await page.route('**/*', async (route) => {
    if (route.request().method() === 'POST') posts += 1;
    await route.continue();
  });
  // Both clicks come before the response, as on a slow network.
  await button.evaluate(async (element: { click(): void }) => {
    element.click();
    await new Promise((resolve) => setTimeout(resolve));
    element.click();
  });
  await page.getByRole('status').waitFor();
  const copy = new URL(page.url()).searchParams.get('id')!;
  expect(await queue.job(copy).status()).toMatchObject({ state: 'waiting' });
  expect([posts, await queue.size('pay')]).toEqual([1, 1]);
  expect(errors).toEqual([]);
});

test('the second click of a double click on Pause does not press Resume', OPTIONS, async () => {
  const { url, queue } = await startDashboard();
  const { page, errors } = await openPage(`${url}?page=queue&queue=pay`);
  await navigate(page, () => buttonOf(page, 'Pause').click());
  await buttonOf(page, 'Resume').hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await page.getByRole('status').waitFor({ state: 'detached' });
  expect([(await queue.counts('pay')).paused, errors]).toEqual([true, []]);
});

test('without scripts, a form that is sent twice pushes one job', OPTIONS, async () => {
  const { url, queue, admin } = await startDashboard();
  await admin.schedules.upsert('nightly', { everySeconds: 86_400, job: new Pay('a'), overlap: 'allow' });
  const { page } = await openPage(`${url}?page=schedules`, { javaScriptEnabled: false });
  await page.route(/do=run-schedule/, async (route) => {
    await route.fetch({ maxRedirects: 0, headers: await route.request().allHeaders() });
    await route.continue();
  });
  await buttonOf(page, 'Run now').click();
  await page.getByRole('status').waitFor();
  expect(await queue.counts('pay')).toMatchObject({ ready: 1 });
});
