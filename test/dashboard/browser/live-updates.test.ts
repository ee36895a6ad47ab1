// @module-tag release
// @module-tag no-server
import { expect, test } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { range } from '../../support/worker/client.js';
import { Pay, startDashboard } from '../support.js';
import { openPage, OPTIONS, startProxy } from './support.js';

test(
  'behind a proxy that rewrites the path, updates keep scrolling, typing and selection',
  OPTIONS,
  async () => {
    const { url, queue } = await startDashboard();
    const { page, errors } = await openPage(await startProxy(url));
    await page.getByRole('link', { name: 'pay', exact: true }).click();
    await page.getByRole('button', { name: 'Pause', exact: true }).click();
    await page.getByRole('status').waitFor();
    await page.locator('summary', { hasText: 'Filter' }).click();
    await page.getByLabel('Job name').fill('half');
    await page.evaluate('scrollTo(0, 100)');
    const scrolled = await page.evaluate('scrollY');
    expect(scrolled).toBeGreaterThan(0);
    await queue.push(new Pay('first-note'));
    await page.getByText('first-note').waitFor();
    await page.keyboard.type('-typed');
    expect([await page.getByLabel('Job name').inputValue(), await page.evaluate('scrollY')]).toEqual([
      'half-typed',
      scrolled,
    ]);
    await page.getByText('first-note').selectText();
    await waitFor('the updates to pause', async () => (await page.locator('#live').innerText()) === 'Paused');
    expect(await page.evaluate('String(getSelection())')).toContain('first-note');
    expect(errors).toEqual([]);
  },
);

test('times are local on request, also after an update and on the next page', OPTIONS, async () => {
  const { origin, queue } = await startDashboard();
  const id = await queue.push(new Pay('note'));
  const url = `${origin}/api/queues?page=job&queue=pay&id=${id}`;
  const { page, errors } = await openPage(url, { timezoneId: 'America/St_Johns' });
  const time = page.locator('time.absolute').first();
  const utc = await time.innerText();
  await page.getByRole('button', { name: 'Local time' }).click();
  const local = await time.innerText();
  expect(local).toMatch(/ -0[23]:30$/);
  expect(Date.parse(local)).toBe(Date.parse(utc));
  for (const _ of range(2)) await page.waitForResponse(url);
  expect(await time.innerText()).toBe(local);
  await page.reload();
  expect(await time.innerText()).toBe(local);
  await page.getByRole('button', { name: 'Local time' }).click();
  expect([await time.innerText(), errors]).toEqual([utc, []]);
});

test(
  'updates wait while a row is ticked, and resume when it is unticked or Live is pressed',
  OPTIONS,
  async () => {
    const { url, queue } = await startDashboard();
    await queue.push(new Pay('first-note'));
    const { page, errors } = await openPage(`${url}?page=search`);
    const [live, row, all] = [
      page.locator('#live'),
      page.locator('tbody input').first(),
      page.getByLabel('Select all'),
    ];
    const endings = [
      [all, () => row.uncheck()],
      [row, () => row.click({ modifiers: ['Shift'] })],
      [row, () => live.click()],
    ] as const;
    for (const [index, [box, end]] of endings.entries()) {
      await box.check();
      expect(await live.innerText()).toBe('Paused');
      await queue.push(new Pay(`note-${index}`));
      await end();
      expect([await live.innerText(), await page.locator(':checked').count()]).toEqual(['Live', 0]);
      await page.getByText(`note-${index}`).waitFor();
    }
    expect(errors).toEqual([]);
  },
);
