// Compares a drain of 1,000 groups with a plain drain, and measures the share of a rate limit that a backlog gets.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Job, KinetisQueueModule, provideJobs, Queue } from '../dist/lib/index.js';
import { ratioIn, spreadText } from './compare/figures.mjs';
import { targetsReportOf } from './compare/report.mjs';
import { atLeast, ratios } from './compare/targets.mjs';
import { backendOf, withTestbed } from './compare/testbed.mjs';
import { readCommandLine } from './support/command-line.mjs';

const ONE_PER_GROUP = { default: { perGroup: { concurrency: 1 } } };
const HUNDRED_PER_SECOND = { default: { rate: { max: 100, perSeconds: 1 } } };
const TARGETS = { postgres: ratios(['drain'], 'grouped', 'plain', atLeast(0.6)) };

const { backends, scale } = readCommandLine({ scale: 0.2 }, ['redis', 'postgres']);

let onHandled = () => {};
class Work {
  handle() {
    onHandled();
  }
}
Job({ args: [], inject: [] })(Work);

function start(backend, worker) {
  class AppModule {}
  Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: backend }, worker })],
    providers: provideJobs(Work),
  })(AppModule);
  return NestFactory.createApplicationContext(AppModule, { logger: false });
}

/** Returns the backend of a new store that has `count` jobs. */
async function filledBackend(testbed, count, { limits, isGrouped }) {
  const backend = await backendOf((await testbed.fresh({ kind: 'ours' })).ours, { limits });
  const app = await start(backend);
  const jobOf = (_, n) => ({ job: new Work(), ...(isGrouped && { group: `group-${n}` }) });
  for (let from = 0; from < count; from += 1_000)
    await app.get(Queue).pushMany(Array.from({ length: Math.min(1_000, count - from) }, jobOf));
  await app.close();
  await testbed.filled?.();
  return backend;
}

/** Returns the jobs per second. */
async function drain(testbed, settings) {
  const count = Math.ceil(30_000 * scale);
  const backend = await filledBackend(testbed, count, settings);
  let [handled, startedAt] = [0, 0];
  const drained = new Promise((resolve) => {
    onHandled = () => {
      if ((handled += 1) === 1) startedAt = performance.now();
      if (handled === count) resolve((performance.now() - startedAt) / 1_000);
    };
  });
  const app = await start(backend, { queues: ['default'], concurrency: 100 });
  const seconds = await drained;
  await app.close();
  return count / seconds;
}

async function shareOfRate(testbed) {
  const backend = await filledBackend(testbed, 2_000, { limits: HUNDRED_PER_SECOND });
  const apps = await Promise.all(
    [1, 2, 3, 4].map(() => start(backend, { queues: ['default'], concurrency: 10 })),
  );
  let handled = 0;
  onHandled = () => (handled += 1);
  const startedAt = performance.now();
  await sleep(5_000);
  const share = handled / ((performance.now() - startedAt) / 10);
  await Promise.all(apps.map((app) => app.close()));
  return share;
}

async function measure(backend, testbed) {
  const [plain, grouped] = [[], []];
  for (let round = 0; round < 3; round += 1) {
    plain.push(await drain(testbed, {}));
    grouped.push(await drain(testbed, { limits: ONE_PER_GROUP, isGrouped: true }));
  }
  const result = { backend, figures: { drain: { plain, grouped } } };
  console.log(testbed.settings);
  console.log(`grouped drain ÷ plain drain: ${spreadText(ratioIn(result, 'drain', 'grouped', 'plain'))}`);
  console.log(`share of the rate limit: ${(await shareOfRate(testbed)).toFixed(2)}`);
  if (backend in TARGETS) console.log(targetsReportOf([result], () => TARGETS[backend]));
}

for (const backend of backends) await withTestbed(backend, {}, (testbed) => measure(backend, testbed));
