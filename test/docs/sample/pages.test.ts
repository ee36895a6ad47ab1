// @module-tag no-server
// @module-tag release
import { DatabaseSync } from 'node:sqlite';
import { expect, test, vi } from 'vitest';
import { chromiumPath, startChromium } from '../../support/processes/chromium.js';
import { sampleFolder, SampleProcess } from '../../support/processes/sample-process.js';

vi.setConfig({ testTimeout: 120_000 });

/** Without `workerFlags`, no worker runs, so jobs keep waiting. */
async function openSample(path: string, ...workerFlags: string[]) {
  const executablePath = chromiumPath();
  if (executablePath === null)
    throw new Error('Chromium is not on the PATH. Install it, or set KINETIS_TEST_CHROMIUM.');
  const { env, read } = await sampleFolder();
  expect(await new SampleProcess(env, 'dist/migrate.js').exit()).toBe(0);
  const worker = workerFlags.length > 0 ? new SampleProcess(env, 'dist/worker.js', ...workerFlags) : null;
  const address = await new SampleProcess(env, 'dist/main.js').printed(/(http:\/\/\S+:\d+)\s/);
  const page = await (await startChromium(executablePath)).newPage();
  await page.goto(address + path);
  const click = (name: string) => page.getByRole('button', { name }).click();
  return { env, read, worker, address, page, click };
}

test('a cancelled import counts the rows that it has stored, on its page and in its mail', async () => {
  const { env, read, worker, page, click } = await openSample('/imports', '--concurrency=8');
  await page.getByRole('textbox').fill(Array(1_000).fill('A,a@example.com').join('\n'));
  await click('Import');
  await page.locator('progress:not([value="0"])').waitFor();
  await click('Cancel');
  await page.getByRole('status').getByText('Cancelled').waitFor();
  await worker?.printed(/ran SendImportSummary/);
  worker?.signal('SIGTERM');
  await worker?.exit();

  using database = new DatabaseSync(env['SAMPLE_DATABASE_FILE'], { readOnly: true });
  const { rows } = database.prepare('select count(*) as rows from registrations').get();
  expect(await page.getByRole('status').textContent()).toContain(` ${rows} of 1000`);
  expect(read('outbox.log')).toContain(` ${rows} of 1000`);
});

test.each([
  ['imports', 'Import', 'ImportLine'],
  ['reports', 'Build report', 'BuildReport'],
])('the page /%s says when a request fails, and links to its jobs', async (path, start, name) => {
  const { page, click } = await openSample(`/${path}`);
  const failsOffline = async (button: string): Promise<void> => {
    await page.context().setOffline(true);
    await click(button);
    await page.getByRole('alert').getByText(/\w/).waitFor();
    await page.context().setOffline(false);
  };
  await failsOffline(start);
  await click(start);
  await page.locator('#cancel:enabled').waitFor();
  expect(await page.getByRole('alert').getByText(/\w/).count()).toBe(0);

  // The requests for the status still work, and must not wipe the error.
  await page.route('**/*', (route) =>
    route.request().method() === 'DELETE' ? route.abort() : route.continue(),
  );
  await click('Cancel');
  await page.getByRole('alert').getByText(/\w/).waitFor();

  await page.getByRole('link', { name: 'dashboard' }).click();
  await page.getByText(name).first().waitFor();
  expect(new URL(page.url()).pathname).toBe('/dashboard');
});

test('the dashboard finds an imported line by its address', async () => {
  const { address, worker, page, click } = await openSample('/imports', '--concurrency=1');
  await page.getByRole('textbox').fill('Ada,ada@example.com\nGrace,grace@example.com');
  await click('Import');
  await worker?.printed(/ran SendImportSummary/);

  await page.goto(`${address}/dashboard?page=search&text=grace@example.com`);
  const found = page.getByRole('row').filter({ hasText: 'ImportLine' });
  await found.waitFor();
  expect(await found.textContent()).toContain('succeeded');
});
