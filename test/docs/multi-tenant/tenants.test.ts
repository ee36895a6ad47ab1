// @module-tag no-server
import type { INestApplication } from '@nestjs/common';
import { ContextIdFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import type { AddressInfo } from 'node:net';
import { Queue, QueueAdmin } from '@kinetis/nestjs-queue';
import { drain } from '@kinetis/nestjs-queue/testing';
import knex, { type Knex } from 'knex';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { AppModule } from './app.module.js';
import { TENANT } from './current-tenant.js';
import { SendInvoice } from './send-invoice.job.js';
import { TenantPools } from './tenant-database.js';

let app: INestApplication;
let databases: Record<string, Knex>;
let opened: string[];

async function newDatabase(): Promise<Knex> {
  const database = knex({
    client: 'better-sqlite3',
    connection: { filename: ':memory:' },
    useNullAsDefault: true,
  });
  await database.raw('create table invoices (id integer, archived boolean)');
  return database;
}

function open(tenant: string): Knex {
  opened.push(tenant);
  return databases[tenant];
}

beforeEach(async () => {
  databases = { acme: await newDatabase(), globex: await newDatabase() };
  opened = [];
  const module = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(TenantPools)
    .useValue({ open })
    .compile();
  app = module.createNestApplication({ logger: false });
  app.useLogger(false);
  app.use((request, _response, next) => {
    request.user = { tenant: request.headers['logged-in-at'] };
    next();
  });
  await app.listen(0, '127.0.0.1');
});
afterEach(async () => {
  await app.close();
  await Promise.all(Object.values(databases).map((database) => database.destroy()));
  ContextIdFactory.apply({ attach: (contextId) => () => contextId });
});

async function post(invoice: number, tenant: string | null): Promise<void> {
  const { port } = (app.getHttpServer() as { address(): AddressInfo }).address();
  const headers: Record<string, string> = tenant === null ? {} : { [TENANT]: tenant, 'logged-in-at': tenant };
  const response = await fetch(`http://127.0.0.1:${port}/invoices/${invoice}`, { method: 'POST', headers });
  expect(response.status).toBe(201);
}

const archived = (tenant: string) =>
  databases[tenant]('invoices').where({ archived: true }).orderBy('id').pluck('id');

test('a job is of the tenant whose request pushed it, and so are its retries and what it pushes', async () => {
  await post(1, 'acme');
  await post(2, 'globex');
  await post(3, 'acme');
  await drain(app, { delayed: true });
  expect(await archived('acme')).toEqual([1, 3]);
  expect(await archived('globex')).toEqual([2]);
});

test("a user cannot choose another user's tenant", async () => {
  const headers = { [TENANT]: 'acme', 'logged-in-at': 'globex' };
  expect((await fetch(`${await app.getUrl()}/invoices/1`, { method: 'POST', headers })).status).toBe(403);
});

test('a durable provider is made once for each tenant, however many deliveries it has', async () => {
  await post(1, 'acme');
  await post(2, 'globex');
  await post(3, 'acme');
  await drain(app, { delayed: true });
  expect(opened).toEqual(['acme', 'globex']);
});

test('a job of nobody fails by what its provider throws, and leaves the tenants alone', async () => {
  await post(1, null);
  await post(2, 'acme');
  await drain(app, { delayed: true });
  const admin = await app.resolve(QueueAdmin);
  const { jobs } = await admin.failed.list({ queue: 'invoices' });
  expect(await archived('acme')).toEqual([2]);
  expect(jobs[0]?.failure).toMatchObject({
    cause: 'exhausted',
    message: 'The tenant is missing or unknown.',
  });
});

test('a push names another tenant by metadata of its own', async () => {
  await app.get(Queue).push(new SendInvoice(9), { metadata: { [TENANT]: 'globex' } });
  await drain(app, { delayed: true });
  expect(await archived('globex')).toEqual([9]);
});

test('a tenant that is not among the known ones keeps nothing in memory', async () => {
  await post(1, 'unknown');
  await post(2, 'acme');
  await drain(app, { delayed: true });
  expect(opened).toEqual(['acme']);
});

test('a pool names the database of its tenant, and is closed at shutdown', async () => {
  vi.stubEnv('DATABASE_URL', 'postgresql://localhost/shop');
  onTestFinished(() => void vi.unstubAllEnvs());
  const pools = new TenantPools();
  const { client } = pools.open('acme');
  expect(client.database()).toBe('shop_acme');
  await pools.onApplicationShutdown();
  expect(client.pool).toBeUndefined();
});
