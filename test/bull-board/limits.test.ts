// @module-tag no-server
import { expect, it, test } from 'vitest';
import type { BackendFactory, QueueBackend } from '../../lib/contract/index.js';
import {
  getQueueToken,
  Handle,
  InvalidQueueArgumentException,
  Job,
  memory,
  provideJobs,
  Sensitive,
  sync,
} from '../../lib/index.js';
import { newHeader } from '../../lib/contract/index.js';
import { Queue, QueueAdmin, QueueConsumer } from '../../lib/api/index.js';
import { bullBoardQueues } from '../../lib/bull-board.js';
import { mentions } from '../support/mentions.js';
import { BoardFixture } from './support/board-fixture.js';
import { Post, QUEUE, SECRET, SendInvoice } from './support/jobs.js';

const providers = [Post, ...provideJobs(SendInvoice)];

/** Pushed here and listed nowhere, as by another application. */
@Job({ queue: QUEUE })
class Foreign {
  constructor(
    readonly plain: string,
    @Sensitive() readonly token: string,
    readonly nested: object,
  ) {}

  @Handle()
  handle(): void {}
}

async function failNext(fixture: BoardFixture, error: Error): Promise<void> {
  const consumer = await fixture.app.resolve(QueueConsumer);
  const job = await consumer.pop(5, [QUEUE]);
  if (job === null) throw new Error('Expected a job.');
  await consumer.fail(job, error);
}

/** A backend whose every answer, or that of one method, is the test's own error, once `broken` says so. */
function breakable(only?: keyof QueueBackend): { readonly factory: BackendFactory; broken: Error | null } {
  const state: { factory: BackendFactory; broken: Error | null } = {
    broken: null,
    factory: async (context) => {
      const backend: QueueBackend = await memory()(context);
      return new Proxy(backend, {
        get(target, name) {
          const value: unknown = Reflect.get(target, name, target);
          if (typeof value !== 'function') return value;
          return async (...args: unknown[]) => {
            const breaks = only === undefined ? name !== 'close' : name === only;
            if (state.broken !== null && breaks) throw state.broken;
            return Reflect.apply(value, target, args);
          };
        },
      });
    },
  };
  return state;
}

test('of a class that the application does not list no argument is shown, neither in the error', async () => {
  const fixture = await BoardFixture.open({ default: memory() }, providers);
  const job = new Foreign('plain-value-1', SECRET, { deep: ['deep-value-2'] });
  const id = await fixture.app.get(Queue).push(job);
  await failNext(fixture, new Error(`plain-value-1, ${SECRET}, deep-value-2`));
  const { text } = await fixture.ask('GET', `/queues/${QUEUE}/${id}`);
  for (const value of ['plain-value-1', SECRET, 'deep-value-2']) expect(text).not.toContain(value);
  const { job: shown } = await fixture.job(QUEUE, id);
  expect(shown).toMatchObject({
    name: 'Foreign',
    data: { plain: '[redacted]', token: '[redacted]', nested: '[redacted]' },
    failedReason: 'Error: [redacted], [redacted], [redacted]',
  });
});

test('bytes that do not decode are counted, not shown', async () => {
  const backend = await memory()({ connection: 'default', warn: () => {} } as never);
  const fixture = await BoardFixture.open({ default: () => backend }, providers);
  const header = newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null });
  await backend.store([
    { id: 'f'.repeat(32), queue: QUEUE, delaySeconds: 0, header, body: `{"x":"${SECRET}` },
  ]);
  const { jobs } = await fixture.queue(QUEUE, 'waiting');
  expect(jobs).toMatchObject([{ id: 'f'.repeat(32), data: { bytes: 23 } }]);
  expect(JSON.stringify(jobs)).not.toContain(SECRET);
});

test('long payloads and errors are cut, and say so', async () => {
  const fixture = await BoardFixture.open({ default: memory() }, providers, { maxTextLength: 50 });
  const id = await fixture.app.get(Queue).push(new SendInvoice('c'.repeat(200_000)));
  expect((await fixture.job(QUEUE, id)).job.data['customer']).toMatch(/^c{50}[^c].*200,?000/);
  await failNext(fixture, new Error('m'.repeat(5_000)));
  const { text } = await fixture.ask('GET', `/queues/${QUEUE}/${id}`);
  expect(text.length).toBeLessThan(2_000);
  expect((await fixture.job(QUEUE, id)).job.failedReason).toMatch(/^Error: m{43}[^m].*5,?007/);
});

test('metadata is shown only where the option says so', async () => {
  for (const showMetadata of [false, true]) {
    const fixture = await BoardFixture.open({ default: memory() }, providers, { showMetadata });
    const metadata = { tenant: 'tenant-4712' };
    const id = await fixture.app.get(Queue).push(new SendInvoice('Ada'), { metadata });
    const { text } = await fixture.ask('GET', `/queues/${QUEUE}/${id}`);
    expect(text.includes('tenant-4712')).toBe(showMetadata);
  }
});

const OWN_REASON = /"message":"[^"]/;

it.each([
  ['POST', `/queues/${QUEUE}/add`, { name: 'SendInvoice', data: {}, options: {} }, OWN_REASON],
  ['PATCH', `/queues/${QUEUE}/ID/update-data`, { jobData: { customer: 'Eve' } }, OWN_REASON],
  ['PUT', `/queues/${QUEUE}/concurrency`, { concurrency: 3 }, OWN_REASON],
  ['PUT', `/queues/${QUEUE}/obliterate`, {}, OWN_REASON],
  ['PATCH', `/queues/${QUEUE}/ID/delay`, { runAt: 1 }, /JOB_EDIT_NOT_SUPPORTED/],
  ['PATCH', `/queues/${QUEUE}/ID/priority`, { priority: 1 }, /JOB_EDIT_NOT_SUPPORTED/],
  ['PUT', `/queues/${QUEUE}/clean/active`, {}, OWN_REASON],
] as const)('%s %s is refused, and says why', async (method, path, body, why) => {
  const fixture = await BoardFixture.open({ default: memory() }, providers);
  const id = await fixture.app.get(Queue).push(new SendInvoice('Ada'));
  await fixture.put(`/queues/${QUEUE}/pause`);
  const answer = await fixture.ask(method, path.replace('ID', id), body);
  expect(answer.status).toBe(400);
  expect(answer.text).toMatch(why);
  expect((await fixture.job(QUEUE, id)).job.data['customer']).toBe('Ada');
});

test('a backend that is down takes no other queue off the board and shows nothing of its driver', async () => {
  const ledger = breakable();
  const fixture = await BoardFixture.open({ default: memory(), ledger: ledger.factory }, providers, {
    queues: { ledger: ['invoices'] },
  });
  const id = await fixture.app
    .get<Queue>(getQueueToken('ledger'))
    .push(new SendInvoice('Ada'), { queue: 'invoices' });
  await fixture.app.get(Queue).push(new SendInvoice('Ada'));
  ledger.broken = new Error(`connect redis://admin:${SECRET}@10.0.0.7 refused`);
  const [first, second] = await fixture.queues('activeQueue=ledger.invoices');
  expect(first).toMatchObject({ name: QUEUE, counts: { waiting: 1 } });
  expect(second).toMatchObject({
    name: 'ledger.invoices',
    displayName: expect.stringMatching(/^ledger\.invoices./),
    jobs: [],
  });
  const answer = await fixture.ask('GET', `/queues/ledger.invoices/${id}`);
  expect(answer.status).toBe(503);
  expect(answer.text + JSON.stringify(second)).not.toMatch(/10\.0\.0\.7|secret-token/);
  ledger.broken = null;
  const [, back] = await fixture.queues('activeQueue=ledger.invoices');
  expect(back).toMatchObject({ counts: { waiting: 1 }, jobs: [{ id }] });
  expect(back?.displayName).toBeUndefined();
  expect(back?.description).not.toBe(second?.description);
});

test('numbers that are missing are said to be, also where jobs can be listed', async () => {
  const backend = breakable('count');
  const fixture = await BoardFixture.open({ default: backend.factory }, providers);
  await fixture.app.get(Queue).push(new SendInvoice('Ada'));
  const healthy = await fixture.queue(QUEUE, 'waiting');
  backend.broken = new Error('no count');
  const queue = await fixture.queue(QUEUE, 'waiting');
  expect(queue.jobs).toHaveLength(1);
  expect(queue.displayName).toMatch(new RegExp(`^${QUEUE}.`));
  expect(queue.description).not.toBe(healthy.description);
});

test('a backend that never answers is given up on after the timeout', async () => {
  const stalled: BackendFactory = async (context) =>
    Object.assign(await memory()(context), { count: () => new Promise<never>(() => undefined) });
  const fixture = await BoardFixture.open({ default: stalled }, providers, { timeoutMs: 50 });
  expect((await fixture.queue(QUEUE)).description).toMatch(mentions(50));
});

test('a backend that stores nothing is only watched', async () => {
  const fixture = await BoardFixture.open({ default: sync() }, providers);
  const queue = await fixture.queue(QUEUE);
  expect(queue).toMatchObject({ readOnlyMode: true, allowRetries: false });
  expect((await fixture.put(`/queues/${QUEUE}/pause`)).status).toBe(405);
});

test('with readOnly everything is shown and nothing is changed', async () => {
  const fixture = await BoardFixture.open({ default: memory() }, providers, { readOnly: true });
  const id = await fixture.app.get(Queue).push(new SendInvoice('Ada'));
  await failNext(fixture, new Error('no'));
  expect((await fixture.queue(QUEUE)).jobs).toMatchObject([{ id }]);
  for (const path of [`${id}/retry`, `${id}/clean`, 'pause', 'empty', 'retry/failed', 'clean/failed']) {
    expect((await fixture.put(`/queues/${QUEUE}/${path}`)).status).toBe(405);
  }
  expect((await (await fixture.app.resolve(QueueAdmin)).failed.list()).jobs).toHaveLength(1);
});

test('a job of another queue is not found by its id', async () => {
  const fixture = await BoardFixture.open({ default: memory() }, providers, {
    queues: { default: ['other'] },
  });
  const id = await fixture.app.get(Queue).push(new SendInvoice('Ada'));
  expect((await fixture.ask('GET', `/queues/other/${id}`)).status).toBe(404);
  await failNext(fixture, new Error('no'));
  expect((await fixture.ask('GET', `/queues/other/${id}`)).status).toBe(404);
  expect((await fixture.put(`/queues/other/${id}/clean`)).status).toBe(404);
  expect((await fixture.ask('GET', `/queues/${QUEUE}/${id}`)).status).toBe(200);
});

it.each([
  ['an unknown option', { shown: true }, 'shown'],
  ['an unknown connection', { connections: ['ledger'] }, 'ledger'],
  ['queues of an unknown connection', { queues: { ledger: ['x'] } }, 'ledger'],
  ['a name that no queue has', { queues: { default: ['a b'] } }, 'queues'],
  ['a name instead of a list of queues', { queues: { default: 'mail' } }, 'queues'],
  ['a text length of 0', { maxTextLength: 0 }, 'maxTextLength'],
  ['a timeout of 0', { timeoutMs: 0 }, 'timeoutMs'],
  ['readOnly as a text', { readOnly: 'no' }, 'readOnly'],
])('%s is refused', async (_what, options, named) => {
  const { app } = await BoardFixture.open({ default: memory() }, providers);
  const make = () => bullBoardQueues(app, options as never);
  expect(make).toThrow(InvalidQueueArgumentException);
  expect(make).toThrow(named);
});
