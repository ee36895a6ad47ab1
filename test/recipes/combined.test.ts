import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { eventually, Shop } from './support/shop.js';

const JOBS = ['CreateInvoice', 'BuildSalesReport', 'FulfillOrder', 'CompressFile'];

const PUSH_ISOLATED_JOB = `
  import { NestFactory } from '@nestjs/core';
  import { Queue } from '@kinetis/nestjs-queue';
  import { AppModule } from './dist/app.module.js';
  import { CompressFile } from './dist/isolation.js';

  const app = await NestFactory.createApplicationContext(AppModule);
  await app.get(Queue).push(new CompressFile('package.json'));
  await app.close();`;

test('Drizzle, pino, a schedule, steps and an isolated job work together without a warning', async () => {
  const shop = await Shop.create('combined');
  onTestFinished(() => shop.remove());
  for (const recipe of ['drizzle', 'pino']) await shop.follow(recipe);
  for (const guide of ['schedules', 'steps', 'isolation']) shop.addExample(guide);
  shop.copy('test/recipes/support/place-orders.mjs', 'place-orders.mjs');
  shop.write('compress.mjs', PUSH_ISOLATED_JOB);
  await shop.run('npm run build');

  // The first deploy meets an empty database.
  await shop.database.query('drop schema public, queue, drizzle cascade');
  await shop.database.query('create schema public');
  const [{ command }] = parse(shop.read('migrate.yaml')).spec.template.spec.containers;
  await shop.run(command.map((word: string) => `'${word}'`).join(' '));

  const worker = shop.start(['dist/worker', '--concurrency-per-queue=10']);
  const web = await shop.startWeb();
  await web.post('/orders/1/fulfill');
  await shop.run('node place-orders.mjs 4900 && node compress.mjs');
  await eventually(() => expect(worker.output()).toContain('worker.started'));
  await shop.run('npx kinetis-queue schedules run --name=nightly-report');

  const succeeded = () => worker.entries().filter(({ event }) => event === 'job.succeeded');
  await eventually(() => expect(succeeded().map(({ job }) => job)).toEqual(expect.arrayContaining(JOBS)));
  await shop.run('npx kinetis-queue doctor');
  await web.stop();

  expect(await worker.stop()).toBe(0);
  expect([...worker.entries(), ...web.entries()].filter(({ level }) => level > 30)).toEqual([]);
});
