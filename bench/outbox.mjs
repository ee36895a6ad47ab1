// The throughput and the latency of an outbox from PostgreSQL to Redis, compared with each backend alone.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Client } from 'pg';
import { applicationOver, Ping } from './support/ping-application.mjs';
import { backendOf, outboxOf } from './support/ping-backend.mjs';
import { servers } from './support/wake-up-servers.mjs';

const USAGE = `Usage: npm run bench -- outbox [--jobs=50000] [--rounds=3] [--pushes=100] [--json]
It uses its own database and prefix on the servers of KINETIS_TEST_POSTGRES_URL and KINETIS_TEST_REDIS_URL, or of this machine.`;
const WARM_UP_PUSHES = 10;

const { values: flags } = parseArgs({
  options: {
    jobs: { type: 'string', default: '50000' },
    rounds: { type: 'string', default: '3' },
    pushes: { type: 'string', default: '100' },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
const [jobs, rounds, pushes] = [flags.jobs, flags.rounds, flags.pushes].map(Number);
if (flags.help || ![jobs, rounds, pushes].every((count) => Number.isInteger(count) && count > 0)) {
  console.log(USAGE);
  process.exit(flags.help ? 0 : 64);
}

const [postgres, redis] = [await servers.postgres(), await servers.redis()];
const { url, database } = postgres.backend.options.connection;
const client = new Client(Object.assign(new URL(url), { pathname: database }).href);
// The prefix keeps these jobs from the worker that measures Redis alone.
const relayed = {
  name: 'redis',
  options: { ...redis.backend.options, prefix: `${redis.backend.options.prefix}:relayed`, outbox: 'db' },
  outbox: postgres.backend,
};
try {
  await client.connect();
  const pickupMs = await measurePickup({ postgres: postgres.backend, redis: redis.backend, outbox: relayed });
  const rates = { drain: [], relay: [] };
  for (let round = 0; round < rounds; round += 1) {
    rates.drain.push(await measureDrain());
    rates.relay.push(await measureRelay());
  }
  report(pickupMs, { drain: median(rates.drain), relay: median(rates.relay) });
} finally {
  await client.end();
  await Promise.all([postgres.close(), redis.close()]);
}

async function open(description, options) {
  return applicationOver(await backendOf(description), options, await outboxOf(description));
}

/** The median time until an idle worker of another process starts a job: from the push, or from the outbox's commit. */
async function measurePickup(descriptions) {
  const sides = [];
  for (const [name, description] of Object.entries(descriptions)) {
    const worker = fork(fileURLToPath(new URL('./support/ping-worker.mjs', import.meta.url)), [
      JSON.stringify(description),
    ]);
    await once(worker, 'message');
    sides.push({ name, worker, millis: [], ...(await open(description)) });
  }
  for (let push = -WARM_UP_PUSHES; push < pushes; push += 1) {
    for (const { name, worker, queue, millis } of sides) {
      await sleep(20 + Math.random() * 40);
      const handled = once(worker, 'message');
      if (name === 'outbox') {
        await client.query('begin');
        await queue.push(new Ping(push), { transaction: client });
      }
      const sentAt = process.hrtime.bigint();
      await (name === 'outbox' ? client.query('commit') : queue.push(new Ping(push)));
      const [startedAt] = await handled;
      if (push >= 0) millis.push(Number(BigInt(startedAt) - sentAt) / 1e6);
    }
  }
  for (const { worker, app } of sides) {
    worker.kill('SIGTERM');
    await Promise.all([once(worker, 'exit'), app.close()]);
  }
  return Object.fromEntries(sides.map(({ name, millis }) => [name, median(millis)]));
}

async function measureDrain() {
  let handled = 0;
  Ping.onHandled = () => (handled += 1);
  return rateOf(postgres.backend, { concurrency: 100 }, () => handled);
}

/** The worker watches another queue, so the relayed jobs stay in Redis and can be counted there. */
async function measureRelay() {
  let before;
  return rateOf(relayed, { queues: ['idle'] }, async (queue) => {
    const size = await queue.size();
    return size - (before ??= size);
  });
}

/** Commits a backlog, starts a worker, and returns the jobs per second until `done` has counted all of them. */
async function rateOf(description, worker, done) {
  await client.query('truncate kinetis_queue_jobs');
  const { app, queue } = await open(description);
  await client.query('begin');
  for (let left = jobs; left > 0; left -= 5_000) {
    const batch = Array.from({ length: Math.min(left, 5_000) }, (_, n) => new Ping(n));
    await queue.pushMany(batch, { transaction: client });
  }
  await client.query('commit');
  await client.query('analyze kinetis_queue_jobs');
  await done(queue);
  const working = await open(description, { worker });
  const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
  while ((await done(queue)) < jobs) await sleep(10);
  const perSecond = jobs / ((performance.now() - startedAt) / 1_000);
  const { user, system } = process.cpuUsage(cpu);
  console.error(
    `${description.outbox ? 'relay' : 'drain'}: ${Math.round(perSecond)} jobs/s, ${Math.round((user + system) / jobs)} µs of CPU per job`,
  );
  await working.app.close();
  await app.close();
  return perSecond;
}

function median(values) {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];
}

function report(pickupMs, jobsPerSecond) {
  const throughputRatio = jobsPerSecond.relay / jobsPerSecond.drain;
  const latencyRatio = pickupMs.outbox / (pickupMs.postgres + pickupMs.redis);
  if (flags.json)
    return console.log(JSON.stringify({ jobsPerSecond, throughputRatio, pickupMs, latencyRatio }));
  const ms = (name) => `${pickupMs[name].toFixed(2)} ms`;
  return console.log(
    `relay: ${Math.round(jobsPerSecond.relay)} jobs/s, PostgreSQL drain at concurrency 100: ${Math.round(jobsPerSecond.drain)} jobs/s, ` +
      `ratio ${throughputRatio.toFixed(2)} (goal: at least 0.5)\n` +
      `commit to handler: ${ms('outbox')}, PostgreSQL pickup: ${ms('postgres')}, Redis pickup: ${ms('redis')}, ` +
      `ratio to their sum ${latencyRatio.toFixed(2)} (goal: at most 2)`,
  );
}
