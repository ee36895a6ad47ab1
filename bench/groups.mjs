// What groups and limits cost on Redis or PostgreSQL: a reserve by depth, a drain, and the share of a rate that a backlog gets.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { newHeader } from '../dist/lib/contract/index.js';
import { Job, KinetisQueueModule, provideJobs, Queue } from '../dist/lib/index.js';
import { redis } from '../dist/lib/redis.js';
import { sql } from '../dist/lib/sql.js';
import { testBackendContext } from '../dist/lib/testing.js';

const HELP = `Usage: npm run bench -- groups <redis | postgres> [--scale=1] [--json]

Starts a private server and measures three things:
  - the time of a reserve behind a million blocked jobs and among 100,000 groups, compared with 100 jobs in 10 groups;
  - a drain of 1,000 groups at concurrency 100, compared with a plain drain and, on PostgreSQL, with pg-boss.
    That comparison is made twice: with the groups' jobs interleaved, and with each group's jobs pushed together;
  - the share of a rate of 100 per second that a backlog gets on four workers.
On Redis, the time of a reserve is the server's own. --scale multiplies the numbers of jobs.`;

const {
  values: flags,
  positionals: [server],
} = parseArgs({
  allowPositionals: true,
  options: { scale: { type: 'string', default: '1' }, json: { type: 'boolean' }, help: { type: 'boolean' } },
});
const isRedis = server === 'redis';
const backendOf = isRedis ? redis : sql;
let testbed;
let database;
const scaled = (count) => Math.ceil(count * Number(flags.scale));
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];
const rounded = (value) => Number(value.toPrecision(3));
const ONE_PER_GROUP = { default: { perGroup: { concurrency: 1 } } };

const interleaved = (n) => `group-${n % 1_000}`;
const together = (n) => `group-${Math.floor(n / scaled(30))}`;

let onHandled = () => {};
class Work {
  handle() {
    onHandled();
  }
}
Job({ args: [], inject: [] })(Work);

async function inChunks(count, itemOf, send) {
  for (let from = 0; from < count; from += 1_000) {
    await send(Array.from({ length: Math.min(1_000, count - from) }, (_, index) => itemOf(from + index)));
  }
}

/** Returns the microseconds that `work` takes. On Redis, only the server's time in scripts counts. */
async function microsecondsOf({ url }, work) {
  if (!isRedis) {
    const startedAt = performance.now();
    await work();
    return (performance.now() - startedAt) * 1_000;
  }
  const client = new Redis(url);
  await client.config('RESETSTAT');
  await work();
  const [, microseconds] = /cmdstat_evalsha:calls=\d+,usec=(\d+)/.exec(await client.info('commandstats'));
  client.disconnect();
  return Number(microseconds);
}

function start(options, worker) {
  class AppModule {}
  Module({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: backendOf(options) }, ...(worker && { worker }) }),
    ],
    providers: provideJobs(Work),
  })(AppModule);
  return NestFactory.createApplicationContext(AppModule, { logger: false });
}

async function push(options, count, groupOf) {
  const app = await start(options);
  await inChunks(
    count,
    (n) => ({ job: new Work(), ...groupOf(n) }),
    (jobs) => app.get(Queue).pushMany(jobs),
  );
  await app.close();
  await testbed.filled?.(database);
}

/** The first job stays reserved, which blocks its group. Each other job is requeued, so that the depth stays. */
async function reserveMicroseconds(options, count, groupOf) {
  const backend = await backendOf({ ...options, limits: ONE_PER_GROUP })(testBackendContext());
  const header = newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null });
  const body = 'x'.repeat(200);
  const jobOf = (n) => ({
    id: String(n).padStart(32, '0'),
    queue: 'default',
    header,
    body,
    delaySeconds: 0,
    group: groupOf(n),
  });
  await inChunks(count, jobOf, (jobs) => backend.store(jobs));
  await testbed.filled?.(database);
  await backend.reserve(['default'], 1);
  const times = [];
  for (let round = 0; round < 200; round += 1) {
    let item;
    times.push(await microsecondsOf(options, async () => ([item] = await backend.reserve(['default'], 1))));
    await backend.settle([{ operation: 'release', receipt: item.receipt, changes: {}, delaySeconds: 0 }]);
  }
  await backend.close();
  return median(times);
}

async function drain(options, groupOf) {
  const count = scaled(30_000);
  await push(options, count, groupOf);
  let [handled, startedAt, seconds] = [0, 0, 0];
  const microseconds = await microsecondsOf(options, async () => {
    const done = new Promise((resolve) => {
      onHandled = () => {
        if ((handled += 1) === 1) startedAt = performance.now();
        if (handled === count) resolve((seconds = (performance.now() - startedAt) / 1_000));
      };
    });
    const app = await start(options, { queues: ['default'], concurrency: 100 });
    await done;
    await app.close();
  });
  return { perSecond: count / seconds, serverMicroseconds: microseconds / count };
}

/**
 * pg-boss has the same limit of one job per group, but takes no lock for it. The limit holds here because one worker makes one
 * fetch at a time. The drain is cut off after `seconds`, because it may be slow.
 */
async function drainPgBoss(groupOf, seconds) {
  const { open } = await import('./compare/drivers/postgres/pg-boss.mjs');
  database = await testbed.fresh({ kind: 'peer' });
  const boss = await open(database, { groupOf: ({ n }) => groupOf(n) });
  const count = scaled(30_000);
  await inChunks(count, (n) => ({ n }), boss.pushMany);
  await testbed.filled(database);
  const times = [];
  await boss.work(100, () => times.push(performance.now()));
  const deadline = performance.now() + seconds * 1_000;
  while (times.length < count && performance.now() < deadline) await sleep(50);
  await boss.close();
  return times.length / ((times.at(-1) - times[0]) / 1_000);
}

async function shareOfRate(connection) {
  const options = { ...connection, limits: { default: { rate: { max: 100, perSeconds: 1 } } } };
  await push(options, 2_000, () => ({}));
  const apps = await Promise.all(
    [1, 2, 3, 4].map(() => start(options, { queues: ['default'], concurrency: 10 })),
  );
  let handled = 0;
  onHandled = () => (handled += 1);
  const startedAt = performance.now();
  await sleep(5_000);
  const share = handled / ((performance.now() - startedAt) / 10);
  await Promise.all(apps.map((app) => app.close()));
  return share;
}

async function fresh() {
  database = await testbed.fresh({ kind: 'ours' });
  return database.ours.options;
}

async function drainGroups(groupOf) {
  return drain({ ...(await fresh()), limits: ONE_PER_GROUP }, (n) => ({ group: groupOf(n) }));
}

async function measure() {
  const blocked = scaled(1_000_000);
  const small = await reserveMicroseconds(await fresh(), 100, (n) => `group-${n % 10}`);
  const deep = await reserveMicroseconds(await fresh(), blocked + 1, (n) => (n < blocked ? 'a' : 'b'));
  const wide = await reserveMicroseconds(await fresh(), scaled(100_000), (n) => `group-${n}`);
  const [plain, grouped] = [[], []];
  for (let round = 0; round < 3; round += 1) {
    plain.push(await drain(await fresh(), () => ({})));
    grouped.push(await drainGroups(interleaved));
  }
  const of = (runs, figure) => median(runs.map((run) => run[figure]));
  return {
    'reserve among 10 groups, µs': small,
    'behind a blocked group / 10 groups (goal: at most 2)': deep / small,
    'among many groups / 10 groups (goal: at most 2)': wide / small,
    'plain drain, jobs per second': of(plain, 'perSecond'),
    [`grouped drain / plain drain (goal: at least ${isRedis ? 0.5 : 0.6})`]:
      of(grouped, 'perSecond') / of(plain, 'perSecond'),
    ...(isRedis
      ? {
          'plain drain, server µs per job': of(plain, 'serverMicroseconds'),
          'grouped drain, server µs per job': of(grouped, 'serverMicroseconds'),
        }
      : {
          'grouped drain / pg-boss with groups (goal: at least 2)':
            of(grouped, 'perSecond') / (await drainPgBoss(interleaved, 10)),
          'the same, with each group pushed together':
            (await drainGroups(together)).perSecond / (await drainPgBoss(together, 3)),
        }),
    'share of the rate (goal: at least 0.9)': await shareOfRate(await fresh()),
  };
}

if (flags.help || !['redis', 'postgres'].includes(server)) {
  console.log(HELP);
  if (!flags.help) process.exitCode = 64;
} else {
  testbed = await (await import(`./compare/testbeds/${server}.mjs`)).openTestbed();
  try {
    const figures = await measure();
    if (flags.json) console.log(JSON.stringify(figures, null, 2));
    else for (const [name, value] of Object.entries(figures)) console.log(`${name}: ${rounded(value)}`);
  } finally {
    await testbed.close();
  }
}
