// What an idle worker costs with few and with many run-time schedules, none of which is due.
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { applicationOver, Ping } from './support/ping-application.mjs';
import { backendOf } from './support/ping-backend.mjs';
import { servers } from './support/wake-up-servers.mjs';
import { QueueSchedules } from '../dist/lib/index.js';

const USAGE = `Usage: npm run bench -- idle-schedules [--server=postgres|redis] [--schedules=100000] [--seconds=20] [--json]
Compares an idle worker that has 10 schedules with one that has many. Exits with code 1 if the second makes more requests to
the state store, or if its median poll takes more than twice as long.`;
const FEW = 10;
const BATCH = 1_000;

const { values: flags } = parseArgs({
  options: {
    server: { type: 'string', default: 'postgres' },
    schedules: { type: 'string', default: '100000' },
    seconds: { type: 'string', default: '20' },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
if (flags.help) {
  console.log(USAGE);
  process.exit(0);
}
const [many, seconds] = [Number(flags.schedules), Number(flags.seconds)];
if (!Object.hasOwn(servers, flags.server) || !(many > FEW) || !(seconds >= 2)) {
  console.error(USAGE);
  process.exit(64);
}

const server = await servers[flags.server]();
const backend = { ...server.backend, options: { ...server.backend.options, stateStore: true } };
try {
  const rows = [];
  for (const count of [FEW, many]) {
    await fill(rows.at(-1)?.schedules ?? 0, count);
    rows.push({ schedules: count, ...(await measure()) });
  }
  const [small, large] = rows;
  const isSame = large.requests <= small.requests + 2 && large.pollMs <= 2 * small.pollMs;
  if (flags.json) console.log(JSON.stringify({ server: flags.server, seconds, rows, isSame }));
  else {
    console.table(rows);
    console.log(
      `An idle worker on ${flags.server} ${isSame ? 'costs the same' : 'costs more'} with ${many} schedules.`,
    );
  }
  process.exitCode = isSame ? 0 : 1;
} finally {
  await server.close();
}

async function fill(from, to) {
  const { app } = await applicationOver(await backendOf(backend));
  const schedules = await app.resolve(QueueSchedules);
  for (let start = from; start < to; start += BATCH) {
    const numbers = Array.from({ length: Math.min(BATCH, to - start) }, (_, index) => start + index);
    await Promise.all(
      numbers.map((n) => schedules.upsert(`digest-${n}`, { everySeconds: 86_400, job: new Ping(n) })),
    );
  }
  await app.close();
}

async function measure() {
  const calls = [];
  const factory = await backendOf(backend);
  const timed = async (context) => {
    const opened = await factory(context);
    const store = timing(opened.stateStore(), calls);
    return Object.assign(opened, { stateStore: () => store });
  };
  const { app } = await applicationOver(timed, { worker: {} });
  // The first seconds connect, prepare statements and collect the garbage of `fill()`.
  await pause(5_000);
  calls.length = 0;
  const before = process.cpuUsage();
  await pause(seconds * 1_000);
  const { user, system } = process.cpuUsage(before);
  const requests = calls.length;
  const polls = calls
    .flatMap(({ method, ms }) => (method === 'claimDue' ? ms : []))
    .toSorted((a, b) => a - b);
  await app.close();
  return {
    requests,
    pollMs: round(polls[polls.length >> 1]),
    cpuMsPerSecond: round((user + system) / 1_000 / seconds),
  };
}

function timing(store, calls) {
  return new Proxy(store, {
    get:
      (_, method) =>
      async (...args) => {
        const startedAt = performance.now();
        const result = await store[method](...args);
        calls.push({ method, ms: performance.now() - startedAt });
        return result;
      },
  });
}

function round(value) {
  return Math.round(value * 100) / 100;
}
