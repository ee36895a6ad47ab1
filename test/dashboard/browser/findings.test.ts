// @module-tag release
// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../../../lib/internal/time.js';
import { Site } from '../../features/steps/support.js';
import { eventually } from '../../support/eventually.js';
import { memoryServers } from '../../support/feature-fixture.js';
import { jobs, never } from '../../support/site.js';
import { range } from '../../support/worker/client.js';
import { jobNamed, Pay, startDashboard } from '../support.js';
import { buttonOf, cardOf, navigate, openPage, OPTIONS, press } from './support.js';

test('a worker that has died without a successor is never an all-clear', OPTIONS, async () => {
  const site = new Site(await memoryServers(), () => ({ monitoring: true }));
  const { url, admin } = await startDashboard(undefined, {
    connections: { default: () => site.main.backend },
  });
  let isDead = false;
  const worker = site
    .process({ intercept: (_, call) => (isDead ? never : call()) })
    .worker({ queues: [site.name] });
  void worker.run();
  onTestFinished(() => void worker.forceStop());
  await eventually('its first report', async () => (await admin.workers()).length === 1);
  const { page, errors } = await openPage(url);
  const attention = cardOf(page, 'Needs attention');
  await attention.locator('.badge.good').waitFor();

  isDead = true;
  await sleep(45_000);
  await site.main.queue.pushMany(jobs(20), { queue: site.name });
  await attention.locator('.badge.warn, .badge.bad').first().waitFor();
  // The card must stay truthful until the jobs have waited long enough to be a problem themselves.
  while ((await attention.locator('.badge.bad').count()) === 0) {
    expect(await attention.locator('.badge.good').count()).toBe(0);
    await page.waitForResponse(url);
  }

  site.start();
  await attention.locator('.badge.good').waitFor();
  expect(errors).toEqual([]);
});

test('a finding counts a job once, however often it has failed', OPTIONS, async () => {
  const Greet = jobNamed('Greet', () => 'hello');
  const { url, queue, workers } = await startDashboard(undefined, { jobs: [Greet] });
  await queue.pushMany(range(24).map((n) => (n < 4 ? new Pay('a') : new Greet())));
  await workers.start({ queues: ['pay'] });
  const { page, errors } = await openPage(url);
  const finding = (failures: number) =>
    cardOf(page, 'Needs attention').locator('.finding', { hasText: `${failures} failures` });
  for (const failures of [4, 8]) {
    await navigate(page, () => buttonOf(finding(failures), 'Retry failed jobs').click());
    await press(page, 'Retry');
  }
  const text = await finding(12).innerText();
  expect([/(\d+) (?:failed )?jobs/.exec(text)[1], errors]).toEqual(['4', []]);
});
