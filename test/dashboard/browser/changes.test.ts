// @module-tag release
// What an operator does most, on each kind of server and behind a proxy.
import { describe, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../support/eventually.js';
import { BACKENDS } from '../../support/feature-sites.js';
import { isTested } from '../../support/servers.js';
import { range } from '../../support/worker/client.js';
import { jobNamed, Pay, startDashboard } from '../support.js';
import {
  audit,
  buttonOf,
  cardOf,
  enter,
  navigate,
  openPage,
  OPTIONS,
  PASSWORD,
  press,
  startProxy,
} from './support.js';

const Greet = jobNamed('Greet', () => 'hello');
const Approve = jobNamed('Approve', async ({ steps }) => (await steps.waitFor('approve')).data, {
  steps: true,
});

const SETUPS = [
  ['sqlite', 'directly'],
  ['sqlite', 'behind a proxy'],
  ['postgres', 'directly'],
  ['redis', 'directly'],
] as const;

for (const [backend, way] of SETUPS)
  describe.runIf(isTested(backend))(`on ${backend}, ${way}`, OPTIONS, () => {
    async function start() {
      const features = { stateStore: true, monitoring: true, track: true };
      const factory = await BACKENDS[backend](
        (undo) => onTestFinished(async () => void (await undo())),
        features,
      );
      const app = await startDashboard(
        { password: PASSWORD },
        { connections: { default: factory }, jobs: [Greet, Approve] },
      );
      const url = way === 'directly' ? app.url : await startProxy(app.url);
      const browse = async (query: string) => {
        const { page, errors } = await openPage(`${url}?${query}`);
        // The browser logs the status of a page that rejects a value.
        const unexpected = () => errors.filter((error) => !error.includes('status of 400'));
        onTestFinished(() => expect([unexpected(), page.url().split('?')[0]]).toEqual([[], url]));
        return page;
      };
      return { ...app, browse };
    }

    test('the later job of a chain links to the job that it waits for', async () => {
      const { queue, browse } = await start();
      const [first, second] = await queue.chain([{ job: new Greet(), delaySeconds: 3_600 }, new Pay('b')]);
      const page = await browse(`page=job&id=${second}`);
      const why = cardOf(page, 'Why it waits');
      expect(await why.innerText()).not.toMatch(/delayed|due/);
      expect(await why.getByRole('button').count()).toBe(0);
      await navigate(page, () => why.getByRole('link').click());
      await press(page, 'Run now');
      expect(await queue.counts('pay')).toMatchObject({ ready: 1 });
      expect(await page.locator('.heading').innerText()).toContain(first);
    });

    test('a confirmation shows once', async () => {
      const { admin, browse } = await start();
      const page = await browse('page=queue&queue=pay');
      const confirmations = () => page.getByRole('status').count();
      await press(page, 'Pause');
      expect(await confirmations()).toBe(1);
      await page.reload();
      expect([await confirmations(), page.url()]).toEqual([0, expect.not.stringContaining('done')]);

      await press(page, 'Resume');
      expect(await confirmations()).toBe(1);
      await admin.pause('pay');
      await buttonOf(page, 'Resume').waitFor();
      expect(await confirmations()).toBe(0);
    });

    test('a search and a signal work with spaces around them, and a bad signal keeps its form', async () => {
      const { queue, admin, workers, browse } = await start();
      await queue.push(new Pay('order-4790'), { delaySeconds: 600 });
      const id = await queue.push(new Approve());
      await workers.start({ queues: ['pay'] });
      await eventually('the wait', async () => (await admin.explain(id)).job.reasons[0]?.code === 'step');
      const page = await browse('');
      await enter(page, 'Find a job', '4790 ');
      expect(await page.locator('tbody').innerText()).toContain('order-4790');
      await enter(page, 'Find a job', `\u00a0${id}\u00a0`);
      await navigate(page, () => page.getByRole('link', { name: 'Approve' }).click());

      await page.getByLabel('Signal', { exact: true }).fill('approve ');
      await enter(page, 'Data as JSON', '{by: 1}');
      expect(await page.getByRole('alert').innerText()).toContain('Data as JSON');
      expect(await page.getByLabel('Data as JSON').inputValue()).toBe('{by: 1}');
      await enter(page, 'Data as JSON', '{"by": 1} ');
      expect(await queue.job(id).result()).toEqual({ by: 1 });
    });

    test('a bad limit or delay keeps its form and its input', async () => {
      const { queue, admin, browse } = await start();
      const id = await queue.push(new Pay('a'));
      const page = await browse('page=queue&queue=pay');
      const field = (label: string) => page.getByLabel(label, { exact: true });
      await cardOf(page, 'edit').locator('summary').click();
      await field('Concurrency').fill('None');
      await enter(page, 'Rate', '0/1m');
      expect(await page.getByRole('alert').innerText()).toContain('Rate');
      expect([await field('Concurrency').inputValue(), await page.locator(':focus').inputValue()]).toEqual([
        'None',
        '0/1m',
      ]);
      await audit(page);
      await enter(page, 'Rate', ' 10/1m');
      expect((await admin.limits('pay')).override).toMatchObject({ concurrency: null, rate: { max: 10 } });

      await navigate(page, () => page.locator(`a[href*="${id}"]`).click());
      await enter(page, 'Run in', '30');
      expect(await page.getByRole('alert').innerText()).toContain('Run in');
      expect(await field('Run in').inputValue()).toBe('30');
      await press(page, 'Refresh');
      expect(await page.getByRole('alert').count()).toBe(0);
      await enter(page, 'Run in', '30 m ');
      expect(await queue.counts('pay')).toMatchObject({ delayed: 1 });
    });

    test('a double click on Run now pushes one job', async () => {
      const { queue, admin, browse } = await start();
      await admin.schedules.upsert('nightly', { everySeconds: 86_400, job: new Greet(), overlap: 'allow' });
      const page = await browse('page=schedules');
      await buttonOf(page, 'Run now').hover();
      // As a hand does it: the first request is on its way, or answered, when the second click comes.
      for (const clickCount of [1, 2]) {
        await page.mouse.down({ clickCount });
        await new Promise((resolve) => setTimeout(resolve, 80));
        await page.mouse.up({ clickCount });
      }
      await page.locator('a.run').first().waitFor();
      await page.getByRole('status').waitFor({ state: 'detached' });
      expect(await queue.counts('pay')).toMatchObject({ ready: 1 });
    });

    test('Retry counts only the failed jobs of a selection, and Clear says what it fails', async () => {
      const { queue, admin, workers, browse } = await start();
      await queue.pushMany(range(25).map((n) => (n < 4 ? new Pay('a') : new Greet())));
      await workers.start({ queues: ['pay'] });
      await eventually('their ends', async () => {
        const { ready, reserved, failed } = await queue.counts('pay');
        return ready + reserved === 0 && failed === 4;
      });
      await admin.pause('pay');
      const page = await browse('page=search');
      await page.locator('tr', { hasText: 'succeeded' }).first().getByRole('checkbox').check();
      expect(await cardOf(page, 'selection').getByRole('button').count()).toBe(0);
      await page.getByLabel('Select all').check();
      await press(page, 'Retry');
      expect((await page.locator('.question').innerText()).match(/\d+/g)).toEqual(['4']);
      await press(page, 'Retry');
      await eventually('the retries', async () => (await queue.counts('pay')).ready === 4);

      const batch = await queue.batch([new Greet()]);
      await page.goto(new URL('?page=queue&queue=pay', page.url()).href);
      await press(page, 'Clear');
      expect(await cardOf(page, 'Clear').innerText()).toMatch(/batch.*flow.*fail/);
      await press(page, 'Clear');
      await eventually('the failure of the batch', async () => (await batch.status()).state === 'failed');
    });
  });
