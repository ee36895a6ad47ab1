// @module-tag no-server
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import axe from 'axe-core';
import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { QueueAdmin } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { chromiumPath, startChromium } from '../support/processes/chromium.js';
import { sampleFolder, SampleProcess } from '../support/processes/sample-process.js';
import { range } from '../support/worker/client.js';
import { Pay, startDashboard } from './support.js';

const PASSWORD = 'browser-test-password';
const OPTIONS = { tags: ['release'], timeout: 400_000 };

async function openPage(url: string, options = {}) {
  const path = chromiumPath();
  if (path === null)
    throw new Error('Chromium is not on the PATH. Install it, or set KINETIS_TEST_CHROMIUM.');
  const page = await (
    await startChromium(path)
  ).newPage({ httpCredentials: { username: 'board', password: PASSWORD }, ...options });
  page.setDefaultTimeout(90_000);
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
  await page.goto(url);
  return { page, errors };
}

/** Checks the page in both themes and at phone width. */
async function audit(page: Page) {
  await page.waitForLoadState();
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of [
    ['light', 375],
    ['dark', 1_280],
    ['light', 1_280],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const { violations } = await page.evaluate<axe.AxeResults>('axe.run({ preload: false })');
    const serious = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
    expect
      .soft(
        serious.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`),
        page.url(),
      )
      .toEqual([]);
    expect
      .soft(await page.evaluate('document.documentElement.scrollWidth'), page.url())
      .toBeLessThanOrEqual(width);
  }
}

test('clicks answer the questions of an engineer on call, on accessible pages', OPTIONS, async () => {
  const env = { ...(await sampleFolder()).env, SAMPLE_BOARD_PASSWORD: PASSWORD };
  const { page, errors } = await openPage(
    await new SampleProcess(env, 'scripts/start.mjs').printed(/(http:\/\/\S+)\s/),
  );
  const open = (name: string) => page.getByRole('link', { name, exact: true }).first().click();
  const row = (hasText: string | RegExp) => page.locator('tbody tr', { hasText }).first();
  const see = async (card: string, hasText: string | RegExp) =>
    page.locator(`[data-key="${card}"]`, { hasText }).waitFor();
  await page.getByRole('button').click();
  await see('Needs attention', /archive/);
  await audit(page);

  // Is a worker alive, and what is it running?
  await open('Workers');
  await see('Workers', /running[^]*\d+\.\d+\.\d+/);
  await see('Running jobs', 'ProcessVideo');
  await audit(page);

  // Which tenant is flooding, is it getting worse, and can it be stopped?
  await open('Overview');
  await open('webhooks');
  await see('History', /succeeded [1-9]/);
  expect(await page.locator('[data-key="Groups"] tbody tr').first().innerText()).toContain('acme');
  await page.locator('tr[data-key="acme"]').getByRole('button', { name: 'Pause' }).click();
  await see('Groups', 'paused');
  await page.locator('[data-key="Limits"] summary').press('Enter');
  await page.getByLabel('Concurrency', { exact: true }).fill('5');
  await page.keyboard.press('Enter');
  await see('Limits', /Concurrency5/);
  await audit(page);

  // Where is the job of order 4711, and why is it not running?
  await page.getByRole('searchbox').fill('4711');
  await page.keyboard.press('Enter');
  await see('filter', '');
  await audit(page);
  await open('DeliverWebhook');
  await see('Why it waits', /acme.*paused/);
  await audit(page);

  // Which errors are common, and what happened in the attempts of such a job?
  await open('Failures');
  await row('503').getByRole('link').first().click();
  await open('DeliverWebhook');
  await see('Starts', /attempt 3/);
  await see('Log', 'Posting order');
  await audit(page);
  await open('Jobs');
  await page.getByRole('link', { name: /^failed \d/ }).click();
  await page.getByLabel('Select all').check();
  await audit(page);
  await page.getByRole('button', { name: 'Delete' }).click();
  await see('Delete', /[1-9]/);
  await open('Failures');
  await audit(page);
  await row('503').getByRole('button', { name: 'Retry' }).click();
  await see('Retry', /[1-9]/);
  await audit(page);
  await page.getByRole('button', { name: 'Retry' }).click();
  await page.getByRole('status').waitFor();

  // Did the schedule run, and where is the flow stuck?
  await open('Schedules');
  await row('nightly-trailer')
    .getByRole('link', { name: /^failed/ })
    .waitFor();
  await audit(page);
  await open('Batches');
  await audit(page);
  await open('Publish the interview');
  await see('Graph', /subtitles\s*✕ failed/);
  await row(/^bundle.*subtitles/).waitFor();
  await audit(page);
  expect(errors).toEqual([]);
});

test(
  'behind a proxy that rewrites the path, updates keep scrolling, typing and selection',
  OPTIONS,
  async () => {
    const { origin, queue } = await startDashboard();
    const proxy = createServer((incoming, outgoing) => {
      const { url = '', method, headers } = incoming;
      if (!url.startsWith('/ops/jobs')) return void outgoing.writeHead(404).end();
      const forwarded = request(
        origin + url.replace('/ops/jobs', '/api/queues'),
        { method, headers },
        (response) => response.pipe(outgoing.writeHead(response.statusCode!, response.headers)),
      );
      incoming.pipe(forwarded).on('error', () => outgoing.destroy());
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => proxy.close().closeAllConnections());
    const { page, errors } = await openPage(
      `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops/jobs`,
    );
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

const LAPTOP = { viewport: { width: 1_280, height: 800 } };

test('on a laptop, many findings leave room for the queues, and no name is broken', OPTIONS, async () => {
  const { origin, queue } = await startDashboard();
  const names = range(8).map((n) => `customer-contact_synchronization${n}`);
  for (const name of names) {
    await queue.push(new Pay('a long note '.repeat(30)), {
      queue: name,
      group: 'NorthwindTradersInternational',
    });
    await new QueueAdmin(queue).pause(name);
  }
  const { page, errors } = await openPage(`${origin}/api/queues`, LAPTOP);
  await page.getByText(/more, of which/).waitFor();
  await page.reload();
  const { y, height } = await page.locator('[data-key="Queues"] tbody tr').nth(2).boundingBox();
  expect(y + height).toBeLessThan(800);
  await page.getByText('Details').first().click();
  await page.getByRole('button', { name: 'Resume' }).first().waitFor();
  await audit(page);

  const linesOf = (text) =>
    page
      .getByText(text, { exact: true })
      .first()
      .evaluate((element) => {
        const selection = element.ownerDocument.createRange();
        selection.selectNodeContents(element);
        return new Set([...selection.getClientRects()].map(({ top }) => top)).size;
      });
  await page.getByRole('link', { name: 'Jobs', exact: true }).click();
  expect([await linesOf(names[7]), await linesOf('NorthwindTradersInternational')]).toEqual([1, 1]);
  await page.locator('tbody a').first().click();
  expect([await linesOf(names[7]), await linesOf('NorthwindTradersInternational')]).toEqual([1, 1]);
  expect(errors).toEqual([]);
});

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
