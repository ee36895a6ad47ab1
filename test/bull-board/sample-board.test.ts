// @module-tag no-server
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { chromiumPath, startChromium } from '../support/processes/chromium.js';
import { sampleFolder, SampleProcess } from '../support/processes/sample-process.js';

const PASSWORD = 'board-test-password';

async function startWeb(
  env: Readonly<Record<string, string>>,
): Promise<{ readonly web: SampleProcess; readonly address: string }> {
  const web = new SampleProcess(env, 'dist/main.js');
  return { web, address: await web.printed(/(http:\/\/[^\s/]+:\d+)\s/) };
}

function authorization(user: string, password: string): Record<string, string> {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` };
}

async function statusOf(url: string, headers: Record<string, string> = {}): Promise<number> {
  const response = await fetch(url, { headers, redirect: 'manual' });
  await response.arrayBuffer();
  return response.status;
}

// test/bull-board/guard.test.ts tries every route of the guard.
test(
  'the sample guards its board and its routes with SAMPLE_BOARD_PASSWORD',
  { tags: ['release'] },
  async () => {
    const { env } = await sampleFolder();
    expect(await new SampleProcess(env, 'dist/migrate.js').exit()).toBe(0);
    const { address } = await startWeb({ ...env, SAMPLE_BOARD_PASSWORD: PASSWORD });
    const url = `${address}/queues/api/queues`;
    expect(await statusOf(url)).toBe(401);
    expect(await statusOf(url, authorization('board', 'wrong'))).toBe(401);
    expect(await statusOf(url, authorization('board', PASSWORD))).toBe(200);
    for (const path of ['/', '/health/ready']) expect(await statusOf(address + path)).toBe(200);
    for (const path of ['/orders/1', '/reports/1/events', '/imports/1', '/duplicates/1', '/health/backlog'])
      expect(await statusOf(address + path)).toBe(401);
    expect(await statusOf(url, { ...authorization('board', PASSWORD), origin: 'http://other.test' })).toBe(
      403,
    );
  },
);

/** A page that can reach the sample only: the board's style sheet names a server of fonts. */
async function openPage(address: string): Promise<Page> {
  const executablePath = chromiumPath();
  if (executablePath === null)
    throw new Error('Chromium is not on the PATH. Install it, or set KINETIS_TEST_CHROMIUM.');
  const browser = await startChromium(executablePath);
  const httpCredentials = { username: 'board', password: PASSWORD };
  const page = await browser.newPage({ httpCredentials, viewport: { width: 1_280, height: 900 } });
  await page.route('**/*', (route) =>
    route.request().url().startsWith(address) ? route.continue() : route.abort(),
  );
  return page;
}

/** For a look at the board: `KINETIS_TEST_SCREENSHOTS` names a folder. */
async function screenshot(page: Page, name: string): Promise<void> {
  const folder = process.env['KINETIS_TEST_SCREENSHOTS'];
  if (folder !== undefined && folder !== '') await page.screenshot({ path: join(folder, `${name}.png`) });
}

// Release: it needs a browser.
test(
  'in Chromium: a failed job is retried by a click and runs',
  { tags: ['release'], timeout: 120_000 },
  async () => {
    const { env } = await sampleFolder();
    // A file where a folder has to be: no report can be written.
    const blocked = join(dirname(env['SAMPLE_REPORTS_FILE'] ?? ''), 'blocked');
    await writeFile(blocked, '');
    const all = {
      ...env,
      SAMPLE_BOARD_PASSWORD: PASSWORD,
      SAMPLE_REPORTS_FILE: join(blocked, 'reports.log'),
    };
    expect(await new SampleProcess(all, 'dist/migrate.js').exit()).toBe(0);
    const { address } = await startWeb(all);
    const worker = new SampleProcess(all, 'dist/worker.js', '--queue=mail,reports');
    const body = new URLSearchParams({ month: '2026-11' });
    const pushed = (await (
      await fetch(`${address}/reports`, { method: 'POST', body, headers: authorization('board', PASSWORD) })
    ).json()) as {
      job: string;
    };
    await worker.printed(/failed BuildReport/);

    const page = await openPage(address);
    await page.goto(`${address}/queues`);
    await page.getByRole('link', { name: 'reports' }).first().click();
    await page.getByRole('link', { name: 'Failed' }).click();
    await page.getByText(pushed.job).waitFor();
    await page.getByText('EEXIST').first().waitFor();
    await screenshot(page, 'failed');

    await rm(blocked);
    await mkdir(blocked);
    // The button on the job has no name, only an icon; the one above the list says "Retry all".
    await page.locator('button:has(svg.lucide-refresh-cw)').filter({ hasNotText: /\S/ }).click();
    await page.getByText('Are you sure that you want to retry this job?').waitFor();
    await screenshot(page, 'confirm');
    await page.getByRole('button', { name: 'Confirm' }).click();
    await worker.printed(/ran BuildReport from "reports"/);
    await page.getByText('No failed jobs in this queue.').waitFor();
    await screenshot(page, 'retried');
    expect(await readFile(all.SAMPLE_REPORTS_FILE, 'utf8')).toBe('2026-11: 0 registrations\n');
  },
);

test(
  'in Chromium: a report shows its progress and is cancelled, and the sample exits while a page watches',
  { tags: ['release'], timeout: 120_000 },
  async () => {
    const { env } = await sampleFolder();
    const all = { ...env, SAMPLE_BOARD_PASSWORD: PASSWORD, SAMPLE_REPORT_DAY_MS: '3000' };
    expect(await new SampleProcess(all, 'dist/migrate.js').exit()).toBe(0);
    const { web, address } = await startWeb(all);
    const worker = new SampleProcess(all, 'dist/worker.js');
    const page = await openPage(address);

    await page.goto(`${address}/reports`);
    await page.getByRole('button', { name: 'Build report' }).click();
    await page.locator('progress:not([value="0"])').waitFor();
    await screenshot(page, 'progress');
    await page.getByRole('button', { name: 'Cancel' }).click();
    await page.locator('#cancel:disabled').waitFor();
    await worker.printed(/cancelled BuildReport/);
    await page.goto(`${address}/queues/queue/reports?status=completed`);
    await page.getByText('BuildReport').waitFor();
    await page.getByRole('link', { name: 'Schedulers' }).first().click();
    await page.getByText('count-registrations').waitFor();
    await screenshot(page, 'schedules');

    worker.signal('SIGTERM');
    await worker.exit();
    await page.goto(`${address}/reports`);
    await page.getByRole('button', { name: 'Build report' }).click();
    await page.getByRole('status').waitFor();
    web.signal('SIGTERM');
    expect(await web.exit()).toBe(0);
    expect(web.output).not.toContain('QUEUE_CONNECTION_FAILED');
  },
);

test(
  'in Chromium: an import shows its progress and its failed line, and is cancelled',
  { tags: ['release'], timeout: 120_000 },
  async () => {
    const { env, read } = await sampleFolder();
    const all = { ...env, SAMPLE_BOARD_PASSWORD: PASSWORD };
    expect(await new SampleProcess(all, 'dist/migrate.js').exit()).toBe(0);
    const { address } = await startWeb(all);
    const worker = new SampleProcess(all, 'dist/worker.js');
    const page = await openPage(address);

    await page.goto(`${address}/imports`);
    await page
      .getByRole('textbox')
      .fill(['Ada,ada@example.com', 'Grace', ...Array(300).fill('A,a@example.com')].join('\n'));
    await page.getByRole('button', { name: 'Import' }).click();
    await page.locator('progress:not([value="0"])').waitFor();
    await page.getByRole('listitem').getByText('Line 2').waitFor();
    await screenshot(page, 'import');
    await page.getByRole('button', { name: 'Cancel' }).click();
    await page.locator('#cancel:disabled').waitFor();
    await worker.printed(/ran SendImportSummary/);
    expect(read('outbox.log')).toContain('of 302');
  },
);
