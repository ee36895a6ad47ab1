import { describe, expect, it } from 'vitest';
import { provideJobs } from '../../lib/index.js';
import { Queue, QueueConsumer } from '../../lib/api/index.js';
import { waitFor } from '../support/eventually.js';
import { tracedBackends } from '../telemetry/support/backends.js';
import { mentions } from '../support/mentions.js';
import { BoardFixture } from './support/board-fixture.js';
import { Post, QUEUE, SECRET, SendInvoice } from './support/jobs.js';

const providers = [Post, ...provideJobs(SendInvoice)];
const tested = (...names: string[]) => tracedBackends.filter(({ name }) => names.includes(name));

/** Takes the next job by hand and gives it up, with its secret in the error. */
async function failNext(fixture: BoardFixture, said = `refused with ${SECRET}`): Promise<string> {
  const consumer = await fixture.app.resolve(QueueConsumer);
  const job = await consumer.pop(45, [QUEUE]);
  if (job === null) throw new Error('Expected a job.');
  await consumer.fail(job, new RangeError(said));
  return job.id;
}

describe.each(tested('memory', 'sqlite', 'redis'))('a board over $name', ({ open }) => {
  it('shows jobs by state, without the value of a sensitive argument in any answer', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const queue = fixture.app.get(Queue);
    const failed = await queue.push(new SendInvoice('fails'));
    await failNext(fixture);
    const active = await queue.push(new SendInvoice('runs'));
    const consumer = await fixture.app.resolve(QueueConsumer);
    expect((await consumer.pop(45, [QUEUE]))?.id).toBe(active);
    const waiting = await queue.push(new SendInvoice('waits'), { priority: 5 });
    const delayed = await queue.push(new SendInvoice('later'), { delaySeconds: 3_600 });

    const all = await fixture.queue(QUEUE);
    expect(all.counts).toMatchObject({ active: 1, waiting: 1, failed: 1, delayed: 1 });
    expect(all.statuses).toEqual(['latest', 'active', 'waiting', 'failed', 'delayed']);
    expect(all.jobs.map(({ id }) => id)).toEqual([active, waiting, failed, delayed]);
    const data = (customer: string) => ({ customer, token: '[redacted]' });
    for (const [status, id, customer] of [
      ['active', active, 'runs'],
      ['waiting', waiting, 'waits'],
      ['failed', failed, 'fails'],
      ['delayed', delayed, 'later'],
    ] as const) {
      const { jobs } = await fixture.queue(QUEUE, status);
      expect(jobs).toMatchObject([{ id, name: 'SendInvoice', data: data(customer) }]);
      expect(await fixture.job(QUEUE, id)).toMatchObject({ status, job: { data: data(customer) } });
    }
    const [shown] = (await fixture.queue(QUEUE, 'failed')).jobs;
    expect(shown).toMatchObject({ isFailed: true, attempts: 1, opts: { cause: 'fatal' } });
    expect(shown?.failedReason).toBe('RangeError: refused with [redacted]');

    const paths = [
      `/queues?activeQueue=${QUEUE}`,
      ...[active, waiting, failed, delayed].flatMap((id) => [
        `/queues/${QUEUE}/${id}`,
        `/queues/${QUEUE}/${id}/logs`,
        `/queues/${QUEUE}/${id}/flow`,
      ]),
    ];
    for (const path of paths) {
      const { status, text } = await fixture.ask('GET', path);
      expect([path, status]).toEqual([path, 200]);
      expect(text).not.toContain(SECRET);
    }
  });

  it('a failed job that is retried runs', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers, { worker: {} });
    const post = fixture.app.get(Post);
    post.isOpen = false;
    const id = await fixture.app.get(Queue).push(new SendInvoice('Ada'));
    await waitFor('the job to fail', async () => (await fixture.queue(QUEUE)).counts['failed'] === 1);
    post.isOpen = true;
    expect(await fixture.put(`/queues/${QUEUE}/${id}/retry`)).toMatchObject({ status: 204 });
    await waitFor('the job to run', () => post.sent.includes('Ada'));
    expect((await fixture.queue(QUEUE)).counts['failed']).toBe(0);
  });

  it('shows and retries a job with an undefined argument', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const id = await fixture.app.get(Queue).push(new SendInvoice(undefined as never));
    await failNext(fixture);
    expect((await fixture.queue(QUEUE, 'failed')).jobs).toMatchObject([{ id, name: 'SendInvoice' }]);
    expect(await fixture.put(`/queues/${QUEUE}/${id}/retry`)).toMatchObject({ status: 204 });
    const job = await (await fixture.app.resolve(QueueConsumer)).pop(45, [QUEUE]);
    expect(job).toMatchObject({ id, header: { v: 2 }, body: { undefinedArgs: ['customer'] } });
  });

  it('removes what waits or has failed, and not what a worker holds', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const queue = fixture.app.get(Queue);
    const failed = await queue.push(new SendInvoice('fails'));
    await failNext(fixture);
    const active = await queue.push(new SendInvoice('runs'));
    await (await fixture.app.resolve(QueueConsumer)).pop(45, [QUEUE]);
    const waiting = await queue.push(new SendInvoice('waits'));
    for (const id of [failed, waiting]) {
      expect((await fixture.put(`/queues/${QUEUE}/${id}/clean`)).status).toBe(204);
      expect((await fixture.ask('GET', `/queues/${QUEUE}/${id}`)).status).toBe(404);
    }
    expect((await fixture.put(`/queues/${QUEUE}/${active}/clean`)).status).toBe(409);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ active: 1, waiting: 0, failed: 0 });
  });

  it('promotes one delayed job, and all', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const queue = fixture.app.get(Queue);
    const pushes = Array.from({ length: 4 }, () => ({ job: new SendInvoice('later'), delaySeconds: 3_600 }));
    const [first] = await queue.pushMany(pushes);
    expect((await fixture.put(`/queues/${QUEUE}/${first}/promote`)).status).toBe(204);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ waiting: 1, delayed: 3 });
    expect((await fixture.put(`/queues/${QUEUE}/${first}/promote`)).status).toBe(409);
    expect((await fixture.put(`/queues/${QUEUE}/promote`)).status).toBe(200);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ waiting: 4, delayed: 0 });
  });

  it('pauses and resumes for all workers, empties, and cleans a state', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const queue = fixture.app.get(Queue);
    expect((await fixture.put(`/queues/${QUEUE}/pause`)).status).toBe(200);
    expect((await fixture.queue(QUEUE)).isPaused).toBe(true);
    expect((await queue.counts(QUEUE)).paused).toBe(true);
    expect((await fixture.put(`/queues/${QUEUE}/resume`)).status).toBe(200);
    expect((await fixture.queue(QUEUE)).isPaused).toBe(false);

    await queue.push(new SendInvoice('fails'));
    await failNext(fixture);
    await queue.push(new SendInvoice('waits'));
    await queue.push(new SendInvoice('later'), { delaySeconds: 3_600 });
    expect((await fixture.put(`/queues/${QUEUE}/clean/delayed`)).status).toBe(200);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ waiting: 1, delayed: 0, failed: 1 });
    expect((await fixture.put(`/queues/${QUEUE}/empty`)).status).toBe(200);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ waiting: 0, failed: 1 });
    expect((await fixture.put(`/queues/${QUEUE}/clean/failed`)).status).toBe(200);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ waiting: 0, failed: 0 });
  });

  it('pages through a state, ten at a time, none twice and none left out', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const pushes = Array.from({ length: 23 }, (_, n) => new SendInvoice(`customer ${n}`));
    const ids = await fixture.app.get(Queue).pushMany(pushes);
    const pages = [1, 2, 3, 4].map(
      async (page) => (await fixture.queue(QUEUE, 'waiting', `&page=${page}`)).jobs,
    );
    const shown = await Promise.all(pages);
    expect(shown.map((jobs) => jobs.length)).toEqual([10, 10, 3, 0]);
    expect(shown.flat().map(({ id }) => id)).toEqual(ids);
  });

  it('retries all failed jobs at once; one whose unique key is taken stays and keeps no other back', async () => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const queue = fixture.app.get(Queue);
    const kept = await queue.push(new SendInvoice('kept'), { uniqueKey: 'invoice 1' });
    await failNext(fixture);
    await queue.push(new SendInvoice('taken'), { uniqueKey: 'invoice 1', delaySeconds: 3_600 });
    for (const customer of ['one', 'two', 'three']) {
      await queue.push(new SendInvoice(customer));
      await failNext(fixture);
    }
    expect((await fixture.put(`/queues/${QUEUE}/retry/failed`)).status).toBe(200);
    const { counts, jobs } = await fixture.queue(QUEUE, 'failed');
    expect(counts).toMatchObject({ waiting: 3, failed: 1 });
    expect(jobs.map(({ id }) => id)).toEqual([kept]);
    const alone = await fixture.put(`/queues/${QUEUE}/${kept}/retry`);
    expect(alone.status).toBe(409);
    expect(alone.message).toMatch(/unique/i);
  });
});

it.each(tested('rabbitmq'))(
  'RabbitMQ: what it cannot show is said, its failed jobs are shown and retried',
  async ({ open }) => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    const id = await fixture.app.get(Queue).push(new SendInvoice('Ada'));
    await failNext(fixture);
    await fixture.app.get(Queue).push(new SendInvoice('Eve'));
    const queue = await fixture.queue(QUEUE);
    // It cannot pause, and it scans at most 1,000 failed jobs.
    expect(queue.description).toMatch(mentions('pause', 1_000));
    expect(queue.counts).toMatchObject({ waiting: 1, failed: 1 });
    expect(queue.jobs).toMatchObject([{ id, data: { customer: 'Ada', token: '[redacted]' } }]);
    expect(await fixture.put(`/queues/${QUEUE}/pause`)).toMatchObject({
      status: 400,
      message: expect.stringContaining('rabbitmq'),
    });
    expect((await fixture.put(`/queues/${QUEUE}/${id}/retry`)).status).toBe(204);
    expect((await fixture.queue(QUEUE)).counts).toMatchObject({ waiting: 2, failed: 0 });
  },
);

it.each(tested('sqs'))(
  'SQS: numbers are shown, with what it cannot, and nothing can be changed',
  async ({ open }) => {
    const fixture = await BoardFixture.open({ default: await open() }, providers);
    await fixture.app.get(Queue).push(new SendInvoice('Ada'));
    await waitFor('the job to be counted', async () => (await fixture.queue(QUEUE)).counts['waiting'] === 1);
    const queue = await fixture.queue(QUEUE);
    expect(queue).toMatchObject({ readOnlyMode: true, allowRetries: false, jobs: [] });
    expect(queue.statuses).not.toContain('failed');
    expect(queue.description).toMatch(mentions('failed', 'pause'));
  },
);
