// @module-tag release
// @module-tag versions
// The tests kill a process while it moves a backlog.
import { expect, test } from 'vitest';
import type { QueueBackend } from '../../lib/contract/index.js';
import { idOf, newJob } from '../support/backends/jobs.js';
import { isTested } from '../support/servers.js';
import { openOrm } from '../support/sql/files.js';
import { folderWith, OVERRIDE } from './support/config-file.js';
import { kinetisQueue } from './support/kinetis-queue.js';
import { sqliteStore } from './support/sqlite-store.js';
import { redisStore } from './support/stores.js';

/** Jobs that the mover takes at a time. */
const STEP = 100;

/** The ids of all jobs of a queue, taken as a worker takes them. */
async function drained(backend: QueueBackend): Promise<string[]> {
  const ids: string[] = [];
  for (;;) {
    const items = await backend.reserve(['mail'], 500);
    if (items.length === 0) return ids;
    ids.push(...items.map(idOf));
    await backend.settle(items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }) as never));
  }
}

/** Kills the mover between the two stores: what it stored at the destination is not settled at the source yet. */
function killsIn(step: number): string {
  return `
  const settle = (settlements) => {
    calls += 1;
    if (calls === ${step}) process.kill(process.pid, 'SIGKILL');
    return backend.settle(settlements);
  };
  return ${OVERRIDE}(backend, { settle });`;
}

const move = ['move', '--from=default', '--to=target', '--json'];

interface Killed {
  readonly jobs: number;
  readonly killedIn: number;
  /** What the destination does instead of what Redis does, as code. */
  readonly target?: string;
}

/** Moves from SQLite to Redis, kills the mover in a step, expires the leases of that step, and starts it again. */
async function killedAndAgain({ jobs: count, killedIn, target: changed = 'return backend;' }: Killed) {
  const source = await sqliteStore();
  const target = await redisStore('target');
  const jobs = Array.from({ length: count }, () => newJob());
  for (let from = 0; from < count; from += 500) await source.backend.store(jobs.slice(from, from + 500));
  const lib = `${process.cwd()}/dist/lib`;
  const connection = { driver: 'sqlite', file: source.env['DB_DATABASE'] };
  const sqlite = JSON.stringify({ connection, leaseSeconds: 3_600 });
  const redis = JSON.stringify({
    url: target.env['REDIS_TARGET_URL'],
    prefix: target.env['QUEUE_TARGET_PREFIX'],
  });
  const connections = (change: string) => `
    import { sql } from ${JSON.stringify(`${lib}/sql.js`)};
    import { redis } from ${JSON.stringify(`${lib}/redis.js`)};
    let calls = 0;
    export default {
      default: async (context) => { const backend = await sql(${sqlite})(context); ${change} },
      target: async (context) => { const backend = await redis(${redis})(context); ${changed} },
    };`;
  const folder = await folderWith({
    'killed.mjs': connections(killsIn(killedIn)),
    'config.mjs': connections('return backend;'),
  });
  const killed = await kinetisQueue([...move, '--config=killed.mjs'], { folder });
  expect(killed.code).toBe('SIGKILL');
  const ready = count - killedIn * STEP;
  expect(await source.backend.count('mail')).toMatchObject({ ready, reserved: STEP });
  expect(await target.backend.count('mail')).toMatchObject({ ready: killedIn * STEP });
  const orm = await openOrm(connection.file ?? '');
  await orm.em
    .getConnection()
    .execute('update kinetis_queue_jobs set due_at = 0 where due_at > ?', [Date.now()]);
  const again = await kinetisQueue([...move, '--config=config.mjs'], { folder });
  expect(await source.backend.count('mail')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
  return {
    again,
    sent: jobs.map(({ id }) => id).sort(),
    arrived: (await drained(target.backend)).sort(),
  };
}

async function expectEachOnce(jobs: number, killedIn: number): Promise<void> {
  const { again, sent, arrived } = await killedAndAgain({ jobs, killedIn });
  expect(again.code).toBe(0);
  expect(JSON.parse(again.out)).toMatchObject({
    queues: [{ moved: jobs - killedIn * STEP, alreadyThere: STEP }],
  });
  expect(arrived).toEqual(sent);
}

test.runIf(isTested('redis'))(
  'from SQLite to Redis, the mover killed half way and started again: each job arrives once',
  () => expectEachOnce(500, 3),
);

test.runIf(isTested('redis'))('each of 10,000 jobs arrives once', () => expectEachOnce(10_000, 50));

test.runIf(isTested('redis'))(
  'if the destination cannot be searched, the jobs of the killed batch arrive twice, and no others',
  async () => {
    const target = `
      const capabilities = { ...backend.capabilities, browse: false };
      return ${OVERRIDE}(backend, { capabilities });`;
    const { sent, arrived } = await killedAndAgain({ jobs: 500, killedIn: 3, target });
    expect([...new Set(arrived)]).toEqual(sent);
    expect(arrived.length - sent.length).toBe(STEP);
  },
);
