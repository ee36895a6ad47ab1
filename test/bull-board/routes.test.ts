// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { Queue, QueueConsumer, QueueSchedules } from '../../lib/api/index.js';
import { memory, provideJobs } from '../../lib/index.js';
import { mentions } from '../support/mentions.js';
import { BoardFixture } from './support/board-fixture.js';
import { Post, QUEUE, SECRET, SendInvoice } from './support/jobs.js';

const providers = [Post, ...provideJobs(SendInvoice)];
const invoices = (length: number) => Array.from({ length }, () => new SendInvoice('Ada'));

async function open({ stateStore = true, readOnly = false } = {}) {
  const board = await BoardFixture.open({ default: memory({ stateStore }) }, providers, { readOnly });
  return { board, queue: board.app.get(Queue) };
}

async function failJobs(board: BoardFixture, count: number): Promise<void> {
  const consumer = await board.app.resolve(QueueConsumer);
  for (let failed = 0; failed < count; failed += 1) {
    const job = await consumer.pop(45, [QUEUE]);
    if (job === null) throw new Error('Expected a job.');
    await consumer.fail(job, new Error('no'));
  }
}

/** Fails `count` jobs, and then gives their unique keys to other jobs. */
async function failWithTakenKeys(board: BoardFixture, count: number): Promise<void> {
  const queue = board.app.get(Queue);
  const pushes = invoices(count).map((job, n) => ({ job, uniqueKey: `invoice ${n}` }));
  await queue.pushMany(pushes);
  await failJobs(board, count);
  await queue.pushMany(pushes.map((push) => ({ ...push, delaySeconds: 3_600 })));
}

describe('creating a schedule', () => {
  const create = (board: BoardFixture, id: string) =>
    board.ask('POST', `/queues/${QUEUE}/job-schedulers`, {
      id,
      name: 'SendInvoice',
      data: { customer: 'Eve', token: SECRET },
      repeat: { every: 1_000 },
    });

  it.each([
    { readOnly: false, status: 400 },
    { readOnly: true, status: 405 },
  ])('neither adds nor replaces a schedule (readOnly: $readOnly)', async ({ readOnly, status }) => {
    const { board } = await open({ readOnly });
    const schedules = await board.app.resolve(QueueSchedules);
    await schedules.upsert('digest', { everySeconds: 60, job: new SendInvoice('Ada') });
    const before = await schedules.list();
    for (const id of ['digest', 'new']) {
      const answer = await create(board, id);
      expect(answer.status).toBe(status);
      expect(answer.text).not.toContain(SECRET);
    }
    expect(await schedules.list()).toEqual(before);
  });

  it.each([false, true])('is rejected with a reason (state store: %s)', async (stateStore) => {
    const { board } = await open({ stateStore });
    expect(await create(board, 'new')).toMatchObject({ status: 400, message: expect.stringMatching(/\S/) });
  });
});

describe('search', () => {
  it('is not offered, and responds the same to a right and a wrong guess', async () => {
    const { board, queue } = await open();
    const id = await queue.push(new SendInvoice('Ada'));
    expect(await board.queues()).toMatchObject([{ searchable: false }]);
    const search = (path: string) => board.ask('GET', `/queues/${QUEUE}/search${path}`);
    const wrong = await search('?field=token&value=wrong');
    expect(wrong.status).toBe(404);
    expect(JSON.parse(wrong.text)).toEqual({ error: { key: 'ERRORS.SEARCH_NOT_CONFIGURED' } });
    for (const path of [`?field=token&value=${SECRET}`, '/fields', '/status', '/coverage', `/jobs/${id}`])
      expect(await search(path), path).toEqual(wrong);
  });

  // Enter in the search box opens its text as the id of a job.
  it.each([
    ['a job name', 'SendInvoice'],
    ['a sensitive argument', SECRET],
    ['words', 'Ada & Bob/ü'],
    ['a long text', 'x'.repeat(1_000)],
  ])('finds no job for %s as the id', async (_what, text) => {
    const { board, queue } = await open();
    await queue.push(new SendInvoice('Ada'), { track: true });
    expect((await board.ask('GET', `/queues/${QUEUE}/${encodeURIComponent(text)}`)).status).toBe(404);
  });
});

it('the workers of a queue are unknown, so the board does not warn that it has none', async () => {
  const { board } = await open();
  const { text } = await board.ask('GET', '/queues/has-workers');
  expect(JSON.parse(text)).toEqual({ hasWorkers: { [QUEUE]: null } });
});

it('no job names are suggested, because the board cannot add jobs', async () => {
  const { board } = await open();
  expect(JSON.parse((await board.ask('GET', '/queues/job-names')).text)).toEqual({ jobNames: {} });
});

it('pages of the largest size leave out no job', async () => {
  const { board, queue } = await open();
  const ids = await queue.pushMany(invoices(310));
  const page = async (n: number) => (await board.queue(QUEUE, 'waiting', `&jobsPerPage=300&page=${n}`)).jobs;
  expect([...(await page(1)), ...(await page(2))].map(({ id }) => id)).toEqual(ids);
});

// Failed jobs are listed newest first.
describe('"Retry all"', () => {
  it('retries the jobs behind a whole page of taken unique keys, and keeps the skipped jobs', async () => {
    const { board, queue } = await open();
    await queue.pushMany(invoices(120));
    await failJobs(board, 120);
    await failWithTakenKeys(board, 150);
    expect((await board.put(`/queues/${QUEUE}/retry/failed`)).status).toBe(200);
    expect((await board.queue(QUEUE)).counts).toMatchObject({ waiting: 120, failed: 150, delayed: 150 });
  });

  it('stops with an error at the last listed job, and keeps every job', { tags: ['release'] }, async () => {
    const { board, queue } = await open();
    await queue.push(new SendInvoice('Ada'));
    await failJobs(board, 1);
    await failWithTakenKeys(board, 10_000);
    const answer = await board.put(`/queues/${QUEUE}/retry/failed`);
    expect(answer).toMatchObject({ status: 400, message: expect.stringMatching(mentions(10_000)) });
    expect((await board.queue(QUEUE)).counts).toMatchObject({ waiting: 0, failed: 10_001, delayed: 10_000 });
  });
});
