// @module-tag release
// A load test. connection.test.ts checks a flushed script cache without load.
import type { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { RedisOptions } from '../../../lib/redis.js';
import { Work } from '../../support/apps/work.job.js';
import { clientOf, openRedis, privateRedis, privateCluster } from '../../support/redis/queue.js';
import { ServerWorkers } from '../../support/processes/server-workers.js';
import { queueOver } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';

const JOBS = 3_000;
/** Pushed while the scripts are forgotten, too. */
const PUSH_SIZE = 100;
const PERSISTENT = ['--appendonly', 'yes'];

interface Store {
  readonly options: RedisOptions;
  readonly masters: readonly Redis[];
}

const stores: readonly [name: string, backend: string, open: () => Promise<Store>][] = [
  [
    'one server',
    'redis',
    async () => {
      const server = await privateRedis(PERSISTENT);
      return { options: { url: server.url }, masters: [clientOf(server)] };
    },
  ],
  [
    'a cluster',
    'redis-cluster',
    async () => {
      const cluster = await privateCluster(PERSISTENT);
      return { options: { cluster: { nodes: cluster.nodes } }, masters: cluster.client.nodes('master') };
    },
  ],
];

/** Flushes the script cache of the servers repeatedly, and returns how often. */
async function forgetScripts(masters: readonly Redis[], signal: AbortSignal): Promise<number> {
  let times = 0;
  for (; !signal.aborted; times += 1) await Promise.all(masters.map((master) => master.script('FLUSH')));
  return times;
}

describe.each(stores)('on %s whose script cache is flushed repeatedly', (name, backend, open) => {
  it.runIf(isTested(backend))(`a worker runs ${JOBS} jobs once each, without an error`, async () => {
    const { options, masters } = await open();
    const queue = queueOver(await openRedis(options));
    const fixture = new ServerWorkers({ driver: 'redis', ...options }, 90);
    onTestFinished(() => fixture.close());
    fixture.startWorker('--concurrency=10');
    const stop = new AbortController();
    const forgetting = forgetScripts(masters, stop.signal);
    for (let n = 0; n < JOBS; n += PUSH_SIZE) {
      await queue.pushMany(Array.from({ length: PUSH_SIZE }, (_, index) => new Work(n + index, 'quick')));
    }
    await fixture.history.seen('JobSucceeded', JOBS);
    stop.abort();
    const times = await forgetting;
    expect(await fixture.stop()).toEqual([0]);
    const started = fixture.history.of('start');
    console.log(`${name}: scripts were forgotten ${times} times while ${started.length} jobs ran`);
    expect(times).toBeGreaterThan(100);
    expect(started).toHaveLength(JOBS);
    expect(new Set(started.map(({ n }) => n)).size).toBe(JOBS);
    expect(fixture.history.count('JobSucceeded')).toBe(JOBS);
    expect(fixture.logged('warn', 'error', 'fatal')).toEqual([]);
    expect(fixture.printed()).toEqual([]);
    expect(await queue.counts('work')).toMatchObject({ ready: 0, delayed: 0, reserved: 0, failed: 0 });
  });
});
