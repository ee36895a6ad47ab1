// @module-tag release
// @module-tag no-server
import type { Locator } from 'playwright-core';
import { expect, test } from 'vitest';
import { QueueAdmin } from '../../../lib/index.js';
import { failJob } from '../../cli/support/fail-job.js';
import { newJob } from '../../support/backends/jobs.js';
import { waitFor } from '../../support/eventually.js';
import { range } from '../../support/worker/client.js';
import { jobNamed, Pay, startDashboard } from '../support.js';
import { audit, cardOf, enter, LAPTOP, navigate, openPage, OPTIONS, PHONE } from './support.js';

async function isOnScreen(element: Locator): Promise<boolean> {
  const { y, height } = await element.boundingBox();
  return y >= 0 && y + height <= PHONE.viewport.height;
}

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

test('on a laptop, the longest names push no column or button out of view', OPTIONS, async () => {
  const longest = (word: string, length: number) => word.repeat(length).slice(0, length);
  const name = longest('SynchronizeCustomerContacts', 100);
  const Long = jobNamed(name, () => Promise.reject(new Error(longest('Timeout', 300))));
  const { url, queue, admin, workers } = await startDashboard(undefined, { jobs: [Long] });
  const where = { queue: longest('warehouse_eu_', 80), group: longest('NorthwindTraders', 128) };
  const id = await queue.push(new Long(), where);
  await workers.start({
    name: longest('worker_', 100),
    queues: [where.queue],
  });
  await waitFor('the failure', async () => (await queue.counts(where.queue)).failed === 1);
  await admin.pause(where.queue);
  const flow = await queue.flow(
    { [name]: { job: new Long(), ...where }, last: { job: new Long(), after: [name] } },
    { name },
  );
  await admin.schedules.upsert(name, { cron: '0 3 * * *', job: new Long(), queue: where.queue });
  const { page, errors } = await openPage(url, LAPTOP);
  const pages = ['overview', 'search', 'failures', 'schedules', 'workers', 'batches'];
  for (const query of [...pages, `queue&queue=${where.queue}`, `job&id=${id}`, `batch&id=${flow.id}`]) {
    await page.goto(`${url}?page=${query}`);
    await page.locator('main :is(tbody tr, dl)').first().waitFor();
    const overflowing = await page
      .locator('html, .card, .table')
      .evaluateAll((all) =>
        all
          .filter((each) => each.scrollWidth > each.clientWidth)
          .map((each) => each.textContent.slice(0, 60)),
      );
    expect.soft(overflowing, query).toEqual([]);
  }
  expect(errors).toEqual([]);
});

test('on a phone, the result of a search or a filter begins on the screen', OPTIONS, async () => {
  const { url, queue } = await startDashboard();
  await queue.push(new Pay('order-4790'), { group: 'acme' });
  const { page, errors } = await openPage(url, PHONE);
  const result = page.getByText('order-4790');
  await enter(page, 'Find a job', '4790');
  expect(await isOnScreen(result)).toBe(true);
  expect(await cardOf(page, 'filter').locator('summary').innerText()).toContain('4790');

  await page.goto(`${url}?page=queue&queue=pay`);
  await cardOf(page, 'filter').locator('summary').click();
  await enter(page, 'Until (UTC)', 'tomorrow');
  await waitFor('the message to show', () => isOnScreen(page.getByRole('alert')));
  await enter(page, 'Until (UTC)', '0s');
  expect([await isOnScreen(result), errors]).toEqual([true, []]);
});

test(
  'with 1,000 queues, the overview is small, begins with the one in trouble, and leads to any other',
  OPTIONS,
  async () => {
    const { url, queue, admin } = await startDashboard();
    await queue.pushMany(
      range(1_000).map((n) => ({ job: new Pay('a'), queue: `tenant-${n}`, delaySeconds: 600 })),
    );
    await failJob(queue.connection.backend, newJob({ queue: 'tenant-998' }));
    await admin.pause('tenant-999');
    const { page, errors } = await openPage(url, LAPTOP);
    const names = () => page.locator('tbody td:first-child a').allInnerTexts();
    await cardOf(page, 'Needs attention', 'tenant-999').waitFor();
    expect((await names()).slice(0, 2).sort()).toEqual(['tenant-998', 'tenant-999']);
    expect((await (await page.reload()).body()).length).toBeLessThan(150_000);
    await audit(page);
    await navigate(page, () => page.getByRole('link', { name: 'Next page' }).click());
    expect(await names()).not.toContain('tenant-999');
    await enter(page, 'Queue name', '-777 ');
    expect([await names(), errors]).toEqual([['tenant-777'], []]);
  },
);
