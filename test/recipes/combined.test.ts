import { readFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { codeBlocks } from '../docs/pages.js';
import { newUsers } from '../support/sql/grants.js';
import { driverNamed } from '../support/sql/servers.js';
import { eventually, Shop, TOKEN } from './support/shop.js';

const JOBS = ['CreateInvoice', 'BuildSalesReport', 'FulfillOrder', 'CompressFile'];

const PUSH_JOBS = `
  import { NestFactory } from '@nestjs/core';
  import { Queue } from '@kinetis/nestjs-queue';
  import { AppModule } from './dist/app.module.js';
  import { CompressFile } from './dist/isolation.js';
  import { FulfillOrder } from './dist/steps.js';

  const app = await NestFactory.createApplicationContext(AppModule);
  await app.get(Queue).push(new CompressFile('package.json'));
  await app.get(Queue).push(new FulfillOrder('1'));
  await app.close();`;

const GRANTS = ['backends/sql', 'recipes/drizzle'].flatMap((page) =>
  codeBlocks(readFileSync(`docs/${page}.md`, 'utf8')),
);

/** Deploys to an empty database with the users and grants of the manual. */
async function deploy(shop: Shop, { userOf, renamed }: ReturnType<typeof newUsers>): Promise<void> {
  const { database } = shop;
  const grants = (...names: string[]): string =>
    renamed(
      names.map((name) => GRANTS.find(({ marker }) => marker === `grants: ${name}`).code).join(''),
      database.server.database,
    );
  const connectAs = (role: 'migrator' | 'operator'): void => {
    const url = Object.assign(new URL(database.url), {
      username: userOf(role),
      password: 'choose-one',
    });
    shop.write('.env', shop.read('.env').replace(/^DATABASE_URL=.*/m, `DATABASE_URL=${url}`));
  };
  await database.query('drop schema public, kinetis_queue, drizzle cascade; create schema public');
  await database.query(grants('postgresql before', 'drizzle before'));

  connectAs('migrator');
  const [{ command }] = parse(shop.read('migrate.yaml')).spec.template.spec.containers;
  await shop.run(command.map((word: string) => `'${word}'`).join(' '));
  const afterwards = grants('postgresql after', 'postgresql state', 'drizzle after');
  await database.query(`set role ${userOf('migrator')}; set search_path = kinetis_queue; ${afterwards}`);
  connectAs('operator');
}

test('Drizzle, pino, a schedule, steps and an isolated job work together without a warning', async () => {
  const users = newUsers(driverNamed('postgresql'));
  const shop = await Shop.create('combined');
  onTestFinished(() => shop.remove());
  for (const recipe of ['drizzle', 'pino']) await shop.follow(recipe);
  for (const guide of ['schedules', 'steps', 'isolation']) shop.addExample(guide);
  shop.addDevelopmentLogin();
  shop.copy('test/recipes/support/place-orders.mjs', 'place-orders.mjs');
  shop.write('push-jobs.mjs', PUSH_JOBS);
  await shop.run('npm run build');
  await deploy(shop, users);

  const worker = shop.start(['dist/worker', '--concurrency-per-queue=10']);
  const web = await shop.startWeb({ NODE_ENV: 'development' });
  const headers = { authorization: `Bearer ${TOKEN}` };
  for (const path of ['/health', '/health/demand'])
    expect((await fetch(web.url + path, { headers })).status).toBe(200);
  await shop.run('node place-orders.mjs 4900 && node push-jobs.mjs');
  await eventually(() => expect(worker.output()).toContain('worker.started'));
  await shop.run('npx kinetis-queue schedules run --name=nightly-report');

  const succeeded = () => worker.entries().filter(({ event }) => event === 'job.succeeded');
  await eventually(() => expect(succeeded().map(({ job }) => job)).toEqual(expect.arrayContaining(JOBS)));
  await shop.run('npx kinetis-queue doctor');
  await web.stop();

  expect(await worker.stop()).toBe(0);
  expect([...worker.entries(), ...web.entries()].filter(({ level }) => level > 30)).toEqual([]);
});
