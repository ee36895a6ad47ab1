// @module-tag no-server
import { expect, it } from 'vitest';
import { Queue } from '../../lib/api/index.js';
import { memory, provideJobs } from '../../lib/index.js';
import { BoardFixture } from './support/board-fixture.js';
import { Post, QUEUE, SECRET, SendInvoice } from './support/jobs.js';

const providers = [Post, ...provideJobs(SendInvoice)];

it.each([false, true])(
  'a job that waits for its retry shows that it has failed (tracked: %s)',
  async (track) => {
    const fixture = await BoardFixture.open({ default: memory({ stateStore: true }) }, providers, {
      worker: {},
    });
    const queue = fixture.app.get(Queue);
    fixture.app.get(Post).isOpen = false;
    const fresh = await queue.push(new SendInvoice('Bob'), { track, delaySeconds: 600 });
    const id = await queue.push(new SendInvoice('Ada'), { track, maxAttempts: 2, backoff: [600] });
    await expect.poll(async () => (await queue.counts(QUEUE)).delayed, { timeout: 20_000 }).toBe(2);
    const { job } = await fixture.job(QUEUE, id);
    expect(job.stacktrace).toEqual([expect.stringContaining(track ? 'No post for Ada' : 'track')]);
    expect(JSON.stringify(job)).not.toContain(SECRET);
    expect((await fixture.job(QUEUE, fresh)).job.stacktrace).toEqual([]);
  },
);

it('a queue shows its concurrency limit', async () => {
  const backend = memory({ limits: { [QUEUE]: { concurrency: 7 } } });
  const fixture = await BoardFixture.open({ default: backend }, providers, { queues: { default: ['free'] } });
  expect(await fixture.queues()).toMatchObject([{ globalConcurrency: 7 }, { globalConcurrency: null }]);
});

it('a late page has its jobs or a notice, and is empty only after the last job', async () => {
  const fixture = await BoardFixture.open({ default: memory() }, providers);
  const push = () =>
    fixture.app.get(Queue).pushMany(Array.from({ length: 5_005 }, () => new SendInvoice('Ada')));
  const ids = [...(await push()), ...(await push())];
  const page = async (number: number) =>
    (await fixture.queue(QUEUE, 'waiting', `&jobsPerPage=10&page=${number}`)).jobs;
  expect((await page(700)).map(({ id }) => id)).toEqual(ids.slice(6_990, 7_000));
  const notices = await page(1_001);
  expect(notices).toHaveLength(1);
  expect((await fixture.put(`/queues/${QUEUE}/${notices[0]?.id}/clean`)).status).toBe(404);
  expect(await page(1_002)).toEqual([]);
});
