// @module-tag release
// Adds the first example of each feature's guide to an application, and calls its routes or pushes its job.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Test } from '@nestjs/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import { KinetisQueueModule, memory, Queue, QueueSchedules } from '../../lib/index.js';
import { advanceTime, drain, recordQueues } from '../../lib/testing.js';
import { isTested } from '../support/servers.js';
import { toJavaScript } from '../support/to-javascript.mjs';
import { codeBlocks } from './pages.js';

async function importExample({ code }: { code: string }) {
  mkdirSync('build', { recursive: true });
  const folder = mkdtempSync(resolve('build/guide-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'example.js');
  writeFileSync(file, toJavaScript(code, 'example.ts'));
  const auth = readFileSync('test/docs/guide/status/auth.ts', 'utf8');
  writeFileSync(join(folder, 'auth.js'), toJavaScript(auth, 'auth.ts'));
  return import(file);
}

const examplesOf = (guide: string) =>
  codeBlocks(readFileSync(`docs/guides/${guide}.md`, 'utf8')).filter(({ language }) => language === 'ts');

const STAFF = { id: 7, isStaff: true };
const CUSTOMER = { id: 8 };

async function openShop(guide: string) {
  const example = await importExample(examplesOf(guide)[0]);
  const module = example[Object.keys(example).find((name) => name.endsWith('Module'))];
  const root = KinetisQueueModule.forRoot({
    connections: { default: memory() },
  });
  const builder = Test.createTestingModule({ imports: [root, module] });
  const queues = recordQueues(builder, { track: true });
  const app = (await builder.compile()).createNestApplication({ forceCloseConnections: true });
  onTestFinished(() => app.close());
  app.use((request, _response, next) => {
    request.user = JSON.parse(request.headers['user']);
    next();
  });
  await app.listen(0, '127.0.0.1');

  async function send(method: string, path: string, user: object | null, body?: object): Promise<Response> {
    const headers = { 'content-type': 'application/json', user: JSON.stringify(user) };
    return fetch(`${await app.getUrl()}${path}`, { method, headers, body: JSON.stringify(body) });
  }
  const statusOf = async (method: string, path: string, user: object | null) =>
    (await send(method, path, user)).status;

  async function request(method: string, path: string, body?: object): Promise<string> {
    const response = await send(method, path, STAFF, body);
    expect(response.status).toBeLessThan(300);
    return response.text();
  }
  return { app, example, queue: app.get(Queue), queues, request, statusOf };
}

describe.runIf(isTested('memory'))('the first example of', { timeout: 60_000 }, () => {
  test('keys replaces the reminder, and cancels it at the checkout', async () => {
    const { example, queue, request, statusOf } = await openShop('keys');
    await request('PUT', '/carts/mine');
    const first = await queue.find('cart-reminder-7', example.SendCartReminder);
    await request('PUT', '/carts/mine');
    const second = await queue.find('cart-reminder-7', example.SendCartReminder);
    expect(await first.status()).toMatchObject({ state: 'cancelled' });
    expect(await second.status()).toMatchObject({ state: 'waiting' });

    expect(await statusOf('POST', '/carts/mine/checkout', null)).toBe(401);
    await statusOf('POST', '/carts/mine/checkout', CUSTOMER);
    expect(await second.status()).toMatchObject({ state: 'waiting' });
    await request('POST', '/carts/mine/checkout');
    expect(await second.status()).toMatchObject({ state: 'cancelled' });
  });

  test('waiting admits only staff', async () => {
    const { statusOf } = await openShop('waiting');
    expect(await statusOf('POST', '/returns/7/parcel', null)).toBe(401);
    expect(await statusOf('POST', '/returns/7/parcel', CUSTOMER)).toBe(403);
  });

  test('debounce combines two edits', async () => {
    const { app, example, queue, queues } = await openShop('debounce');
    await example.reindex(queue, '7');
    await example.reindex(queue, '7');
    await advanceTime(app, 5);
    queues.pushed(example.ReindexProduct).times(1);
  });

  test('schedules builds a report', async () => {
    const { app, queue } = await openShop('schedules');
    const id = await (await app.resolve(QueueSchedules)).runNow('nightly-report');
    await drain(app);
    expect(await queue.job(id).status()).toMatchObject({ state: 'succeeded' });
  });

  test.for([
    { guide: 'groups', job: 'ForwardOrder', args: ['acme', '7'] },
    { guide: 'chunks', job: 'PublishPrice', args: [{ sku: 'mug', cents: 1999 }] },
    { guide: 'steps', job: 'FulfillOrder', args: ['7'] },
  ])('$guide runs its job', async ({ guide, job, args }) => {
    const { app, example, queue } = await openShop(guide);
    const id = await queue.push(new example[job](...args));
    await drain(app);
    expect(await queue.job(id).status()).toMatchObject({ state: 'succeeded' });
  });

  test('cancelling cancels its job once, and only for its owner', async () => {
    const { request, statusOf } = await openShop('cancelling');
    const id = await request('POST', '/catalogs');
    expect(await statusOf('DELETE', `/catalogs/${id}`, null)).toBe(401);
    expect(await statusOf('DELETE', `/catalogs/${id}`, CUSTOMER)).toBe(404);
    expect(JSON.parse(await request('DELETE', `/catalogs/${id}`))).toEqual({ cancelled: true });
    expect(JSON.parse(await request('DELETE', `/catalogs/${id}`))).toEqual({ cancelled: false });
  });

  test.for([
    { guide: 'batches', start: 'startInvoiceRun', input: [1, 2, 3] },
    { guide: 'flows', start: 'prepareParcel', input: '7' },
  ])('$guide runs every member', async ({ guide, start, input }) => {
    const { app, example, queue } = await openShop(guide);
    const { id } = await example[start](queue, input);
    await drain(app);
    expect(await queue.batch(id).status()).toMatchObject({ state: 'succeeded', succeeded: 3 });
  });

  test('waiting continues after the signal and the sleep', async () => {
    const { app, example, queue, queues, request } = await openShop('waiting');
    await request('POST', '/returns/7');
    await drain(app);
    await request('POST', '/returns/7/parcel', { cents: 1999 });
    await drain(app);
    queues.pushed(example.RefundOrder, { args: { cents: 1999 } });
    const job = await queue.find('return-7', example.ProcessReturn);
    expect(await job.status()).toMatchObject({ state: 'waiting' });

    await advanceTime(app, 24 * 3600);
    await drain(app);
    expect(await job.status()).toMatchObject({ state: 'succeeded' });
  });

  test('undoing-steps refunds the payment, and then releases the stock', async () => {
    const { app, example, queue } = await openShop('undoing-steps');
    const id = await queue.push(new example.CheckOutOrder('7', 'AQ'));
    await drain(app);
    const { steps } = await queue.job(id).steps();
    expect(steps.filter(({ type }) => type === 'undo')).toMatchObject([
      { name: 'charge', state: 'succeeded' },
      { name: 'reserve', state: 'succeeded' },
    ]);
  });
});
