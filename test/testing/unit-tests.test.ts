// @module-tag no-server
import { AssertionError } from 'node:assert';
import { forwardRef, Injectable, Module, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import { defineJob, InvalidQueueArgumentException, KinetisQueueModule, Queue } from '../../lib/index.js';
import { drain, recordQueues } from '../../lib/testing.js';
import { at, mail, SendMail, Shop, ShopModule, unreachable } from './shop.js';

@Injectable()
class Users {
  constructor(readonly queue: Queue) {}
}

async function compile(metadata: ModuleMetadata, options = {}, change = (_builder) => {}) {
  const builder = Test.createTestingModule(metadata);
  const queues = recordQueues(builder, options);
  change(builder);
  const app = await builder.compile();
  onTestFinished(() => app.close());
  return { app, queues };
}

describe('a test that does not import the queue module', () => {
  test('records the pushes of a service, on each connection that it injects', async () => {
    const { app, queues } = await compile({ providers: [Shop] });
    await app.get(Shop).queue.push(mail());
    await app.get(Shop).ledger.push(mail());
    expect(queues.pushes).toMatchObject([{ connection: 'default' }, { connection: 'ledger' }]);
  });

  test('can name the connection of a job', async () => {
    const Audit = defineJob('audit', { connection: 'audit-log' });
    const { app, queues } = await compile({ providers: [Users] }, { connections: ['audit-log'] });
    await app.get(Users).queue.push(new Audit());
    expect(queues.pushes).toMatchObject([{ connection: 'audit-log' }]);
  });

  test('gets a recorded queue although it mocks all other providers', async () => {
    const { app, queues } = await compile({ providers: [Users] }, {}, (each) => each.useMocker(() => ({})));
    await app.get(Users).queue.push(mail());
    expect(queues.pushes).toHaveLength(1);
  });

  test('runs the jobs of a feature module, and can reuse its list of imports', async () => {
    const imports = [ShopModule];
    const { app } = await compile({ imports });
    await app.init();
    await app.get(Shop).queue.push(mail());
    expect(await drain(app)).toMatchObject([{ outcome: 'acked' }]);
    expect(imports).toEqual([ShopModule]);
  });
});

test("the application's own queue module is used, however it is imported", async () => {
  const options = { connections: { default: unreachable }, captureMetadata: () => ({ tenant: 'acme' }) };
  @Module({ imports: [Promise.resolve(KinetisQueueModule.forRoot(options))] })
  class CoreModule {}
  const { app, queues } = await compile({ imports: [forwardRef(() => CoreModule)], providers: [Users] });
  await app.get(Users).queue.push(mail());
  expect(queues.pushes).toMatchObject([{ metadata: { tenant: 'acme' } }]);
});

describe('the field `data` of an expectation', () => {
  const order = {
    id: 7n,
    token: 'hunter2',
    paidAt: at,
    note: null,
    customer: { name: 'Ada', city: 'London' },
    lines: [{ sku: 'a', count: 2 }],
  };
  const Ship = defineJob<typeof order>('ship', { sensitive: ['token'] });

  async function afterPushes() {
    const { app, queues } = await compile({ providers: [Users] });
    await app.get(Users).queue.pushMany([new Ship(order), mail()]);
    return queues;
  }

  test.each([
    {},
    order,
    { id: 7n, paidAt: new Date(at) },
    { customer: { name: 'Ada' } },
    { lines: [{ sku: 'a' }] },
    { coupon: undefined },
  ])('matches %o', async (data) => {
    const queues = await afterPushes();
    expect(queues.pushed(Ship, { data }).jobs).toHaveLength(1);
    expect(() => queues.notPushed('ship', { data })).toThrow(AssertionError);
    expect(() => queues.pushedOn('mail').with({ data })).toThrow(AssertionError);
  });

  test.each([
    { id: 7 },
    { id: undefined },
    { paidAt: new Date(0) },
    { note: {} },
    { customer: { name: 'Bob' } },
    { lines: [] },
    { coupon: 'free' },
  ])('does not match %o', async (data) => {
    const queues = await afterPushes();
    expect(() => queues.pushed(Ship, { data })).toThrow(AssertionError);
  });

  test('leaves `args` exact', async () => {
    const queues = await afterPushes();
    expect(() => queues.pushed(Ship, { args: { data: { id: 7n } } })).toThrow(AssertionError);
  });

  test('is rejected for a job without data', async () => {
    const queues = await afterPushes();
    expect(() => queues.notPushed(SendMail, { data: { to: 'x' } })).toThrow(InvalidQueueArgumentException);
  });

  test('is shown in a failure, without its sensitive fields', async () => {
    const queues = await afterPushes();
    const assertion = () => queues.pushed(Ship, { data: { token: 'hunter3', customer: { name: 'Bob' } } });
    expect(assertion).toThrow('Bob');
    expect(assertion).not.toThrow('hunter');
  });
});
