// @module-tag no-server
// @module-tag release
import type { Page } from 'playwright-core';
import { expect, test, vi } from 'vitest';
import { chromiumPath, startChromium } from '../../support/processes/chromium.js';
import { sampleFolder, SampleProcess } from '../../support/processes/sample-process.js';
import { ScriptedModel } from '../../support/scripted-model.js';

const ADDRESS = /(http:\/\/\S+:\d+)\s/;

vi.setConfig({ testTimeout: 120_000 });

async function openPage(url: string) {
  const executablePath = chromiumPath();
  if (executablePath === null)
    throw new Error('Chromium is not on the PATH. Install it, or set KINETIS_TEST_CHROMIUM.');
  const page = await (await startChromium(executablePath)).newPage({ viewport: { width: 900, height: 700 } });
  await page.addInitScript(`
    window.EventSource = class extends EventSource {
      constructor(url) { super(url); window.stream = this; }
    };`);
  await page.goto(url);
  return page;
}

/** Waits until an element has exactly this text. */
async function shows(page: Page, id: string, text: string): Promise<void> {
  await page.waitForFunction(`document.getElementById('${id}')?.textContent === ${JSON.stringify(text)}`);
}

const hasClosedStream = (page: Page) => page.evaluate('stream.readyState === EventSource.CLOSED');

async function write(page: Page, topic: string): Promise<void> {
  await page.getByLabel('Topic').fill(topic);
  await page.getByRole('button', { name: 'Write' }).click();
}

/** Starts the web application and the worker separately, with a model that the test controls. */
async function startSample() {
  const model = await ScriptedModel.start();
  const env = { ...(await sampleFolder()).env, SAMPLE_MODEL_URL: model.url };
  expect(await new SampleProcess(env, 'dist/migrate.js').exit()).toBe(0);
  const web = new SampleProcess(env, 'dist/main.js');
  await new SampleProcess(env, 'dist/worker.js', '--queue=drafts').printed(/worker: started/);
  const address = await web.printed(ADDRESS);
  return { model, env, web, address, page: await openPage(`${address}/drafts`) };
}

test('npm start shows a draft from its own mock, after a 429 and a broken reply', async () => {
  const start = new SampleProcess((await sampleFolder()).env, 'scripts/start.mjs');
  const page = await openPage(await start.printed(ADDRESS));
  await page.getByRole('link', { name: 'Drafts' }).click();
  await write(page, 'busy bees');
  await page.getByRole('button', { name: 'Reject' }).click();
  await shows(page, 'state', 'Finished: rejected');
  const reply = await page.locator('#draft').textContent();
  expect(reply).toMatch(/^\w.+\.$/);

  await write(page, 'flaky pastry');
  await page.getByRole('button', { name: 'Approve' }).waitFor();
  const screenshots = process.env['KINETIS_TEST_SCREENSHOTS'];
  if (screenshots) await page.screenshot({ path: `${screenshots}/drafts.png` });
  await page.getByRole('button', { name: 'Approve' }).click();
  await shows(page, 'state', 'Finished: published');
  expect(await page.locator('#outline').textContent()).toBe(reply);

  start.signal('SIGTERM');
  expect(await start.exit()).toBe(0);
});

test('the page continues after a restart of the web application, and drops the text of a failed attempt', async () => {
  const { model, env, web, address, page } = await startSample();
  await write(page, 'tea');
  const outline = await model.nextCall();
  outline.send('One, ');
  await shows(page, 'outline', 'One, ');

  web.signal('SIGTERM');
  expect(await web.exit()).toBe(0);
  await shows(page, 'state', 'Reconnecting');
  outline.send('two,\n\n', '<b>three</b> 🍵').finish();
  await new SampleProcess({ ...env, PORT: new URL(address).port }, 'dist/main.js').printed(ADDRESS);
  const wholeOutline = 'One, two,\n\n<b>three</b> 🍵';
  await shows(page, 'outline', wholeOutline);

  const failing = (await model.nextCall()).send('A false start');
  await shows(page, 'draft', 'A false start');
  failing.response.destroy();
  (await model.nextCall()).send('The ', 'article').finish();
  await shows(page, 'draft', 'The article');
  await shows(page, 'outline', wholeOutline);

  await page.reload();
  await page.getByRole('button', { name: 'Approve' }).click();
  await shows(page, 'state', 'Finished: published');
  expect(await page.locator('#outline, #draft').allTextContents()).toEqual([wholeOutline, 'The article']);
  expect(await hasClosedStream(page)).toBe(true);
});

test('the page stops reconnecting after a failed job, an error of the stream and an unknown id', async () => {
  const { model, address, page } = await startSample();
  await write(page, 'tea');
  (await model.nextCall()).response.writeHead(400).end();
  await shows(page, 'state', 'Finished: failed');
  expect(await hasClosedStream(page)).toBe(true);

  const isUnavailable = () => page.getByRole('status').getByText('not available').waitFor();
  await page.setExtraHTTPHeaders({ 'last-event-id': 'abcdefgh.1.1' });
  await page.reload();
  await isUnavailable();
  expect(await hasClosedStream(page)).toBe(true);

  await page.goto(`${address}/drafts?id=unknown`);
  await isUnavailable();
  expect(await hasClosedStream(page)).toBe(true);
});
