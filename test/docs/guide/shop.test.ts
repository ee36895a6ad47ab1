// @module-tag no-server
import { Test } from '@nestjs/testing';
import { Queue } from '@kinetis/nestjs-queue';
import { advanceTime, drain, recordQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { BillingService } from './billing.service.js';
import { BookPickup } from './book-pickup.job.js';
import { ChargeOrder } from './charge-order.job.js';
import { CheckoutService } from './checkout.service.js';
import { GuideModule } from './guide.module.js';
import { ImportPrices } from './import-prices.job.js';
import { SendInvoice } from './order.jobs.js';
import { OrdersService } from './orders.service.js';
import { SendOrderConfirmation } from './send-order-confirmation.job.js';
import { Alerts, Carrier, Catalog, Invoices, Mailer, Payments, Subscriptions } from './services.js';
import { ShipOrder } from './ship-order.job.js';
import { CustomerDto, Money, Plan, StartSubscription } from './start-subscription.job.js';
import { Support } from './support.js';
import { currentTenant } from './tenant.middleware.js';

async function openShop() {
  const mocks = {
    alerts: { send: vi.fn() },
    carrier: { createShipment: vi.fn() },
    catalog: { updatePrices: vi.fn() },
    invoices: { create: vi.fn(), send: vi.fn(), remind: vi.fn() },
    mailer: { confirmOrder: vi.fn() },
    payments: { charge: vi.fn() },
    subscriptions: { start: vi.fn() },
  };
  const providers = [
    { provide: Alerts, useValue: mocks.alerts },
    { provide: Carrier, useValue: mocks.carrier },
    { provide: Catalog, useValue: mocks.catalog },
    { provide: Invoices, useValue: mocks.invoices },
    { provide: Mailer, useValue: mocks.mailer },
    { provide: Payments, useValue: mocks.payments },
    { provide: Subscriptions, useValue: mocks.subscriptions },
  ];
  const builder = Test.createTestingModule({ imports: [{ module: GuideModule, providers }] });
  const queues = recordQueues(builder);
  const app = await builder.compile();
  onTestFinished(() => app.close());
  app.useLogger(false);
  return { ...mocks, app, queues, queue: app.get(Queue), checkout: app.get(CheckoutService) };
}

test('a push carries its metadata', async () => {
  const { app, queues } = await openShop();
  await app.get(BillingService).resendInvoice(1, 'ada');
  queues.pushed(SendInvoice, { args: { orderId: 1 }, metadata: { requestedBy: 'ada' } });
});

test('delayed jobs run when they are due', async () => {
  const { app, checkout, invoices } = await openShop();
  const dueAt = new Date(Date.now() + 86_400_000);
  await checkout.billLater(1, dueAt);
  expect(await drain(app)).toEqual([]);
  await advanceTime(app, 15 * 60);
  await drain(app);
  expect(invoices.send).toHaveBeenCalledWith(1);
  expect(invoices.remind).not.toHaveBeenCalled();
  await advanceTime(app, 86_400);
  await drain(app);
  expect(invoices.remind).toHaveBeenCalledWith(1, dueAt);
});

test('a bulk push skips duplicates, and a higher priority overtakes it', async () => {
  const { app, checkout, invoices } = await openShop();
  await checkout.billAll([1]);
  expect(await checkout.billAll([1, 2])).toEqual([null, expect.any(String)]);
  await checkout.billFirst(3);
  await drain(app);
  expect(invoices.send.mock.calls).toEqual([[3], [1], [2]]);
});

test('a chain runs in order', async () => {
  const { app, checkout, invoices } = await openShop();
  expect(await checkout.bookAndBill(1)).toHaveLength(2);
  await drain(app);
  expect(invoices.create).toHaveBeenCalledBefore(invoices.send);
});

test('arguments of every kind arrive unchanged', async () => {
  const { app, subscriptions } = await openShop();
  const day = new Date('2026-02-01');
  const address = { street: 'Lane 1', zip: '12345' };
  const job = new StartSubscription(
    day,
    null,
    Plan.Yearly,
    [{ validUntil: day }],
    new CustomerDto(),
    new Money(4_900n),
    address,
    'a-secret',
  );
  await runJob(app, job);
  expect(subscriptions.start.mock.calls).toStrictEqual([[job]]);
});

test.for([
  [200, { outcome: 'acked' }],
  [402, { outcome: 'failed', cause: 'fatal' }],
  [429, { outcome: 'deferred', delaySeconds: 60 }],
] as const)('a charge with the status %i ends as %o', async ([status, outcome]) => {
  const { app, payments } = await openShop();
  payments.charge.mockResolvedValue(new Response(null, { status }));
  expect(await runJob(app, new ChargeOrder(1))).toMatchObject(outcome);
});

test('a charge backs off, fails permanently, raises an alert and can be retried', async () => {
  const { app, queue, payments, alerts } = await openShop();
  payments.charge.mockResolvedValue(new Response(null, { status: 500 }));
  const id = await queue.push(new ChargeOrder(1));
  expect(await drain(app, { delayed: true })).toMatchObject([
    ...[10, 20, 40, 80].map((delaySeconds) => ({ outcome: 'released', delaySeconds })),
    { outcome: 'failed', cause: 'exhausted' },
  ]);
  expect(alerts.send).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(id));

  payments.charge.mockResolvedValue(new Response());
  await app.get(Support).retryExhausted('payments');
  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }]);
  expect(payments.charge).toHaveBeenLastCalledWith(1, { idempotencyKey: id });
});

test('a job runs in the service that pushed it', async () => {
  const { app, carrier } = await openShop();
  await app.get(OrdersService).confirm(5);
  await drain(app);
  expect(carrier.createShipment).toHaveBeenCalledWith(5);
});

test.for([new BookPickup(5), new ShipOrder({ orderId: 5 })])(
  'the failure hook of %o gets the error',
  async (job) => {
    const { app, carrier, alerts } = await openShop();
    carrier.createShipment.mockRejectedValue(new Error('no driver'));
    await runJob(app, job, { attempts: 3 });
    expect(alerts.send).toHaveBeenCalledWith(expect.stringContaining('no driver'));
  },
);

test('an import downloads the prices', async () => {
  const { app, catalog } = await openShop();
  vi.stubEnv('PRICES_URL', 'data:text/csv,prices');
  onTestFinished(() => void vi.unstubAllEnvs());
  await runJob(app, new ImportPrices(4));
  expect(catalog.updatePrices).toHaveBeenCalledWith('prices/4');
});

test('a renamed class keeps its stored name', async () => {
  const { app, queue, queues, mailer } = await openShop();
  await queue.push(new SendOrderConfirmation(1));
  await drain(app);
  queues.pushed('SendOrderMail');
  expect(mailer.confirmOrder).toHaveBeenCalledWith(1, 'en');
});

test("middleware gives the handler's services the tenant", async () => {
  const { app, invoices } = await openShop();
  invoices.send.mockImplementation(() => currentTenant.getStore());
  await runJob(app, new SendInvoice(1), { metadata: { tenant: 'acme' } });
  expect(invoices.send).toHaveReturnedWith('acme');
});
