// @module-tag release
// @module-tag no-server
import { expect, test } from 'vitest';
import { sampleFolder, SampleProcess } from '../../support/processes/sample-process.js';
import { audit, openPage, OPTIONS, PASSWORD } from './support.js';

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
