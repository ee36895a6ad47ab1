import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, describe } from 'vitest';
import { memory } from '../../lib/backends/memory/memory.js';
import type { BackendFactory, QueueBackend } from '../../lib/contract/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { migrateSqlQueue, sql, type SqlConnectionOptions } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { testBackendContext } from '../../lib/testing.js';
import { optionsOf } from './conformance/sqs-harness.js';
import type { Servers } from './feature-fixture.js';
import { startRedisCluster } from './redis/private-cluster.js';
import { LONG_TIMEOUTS } from './rabbitmq/queue.js';
import { newVhost } from './rabbitmq/servers.js';
import { LONG_TIMEOUT } from './redis/queue.js';
import { deleteKeys, plainClient, redisTestUrl } from './redis/servers.js';
import { isTested } from './servers.js';
import {
  administer,
  createDatabase,
  connectionTo,
  driverNamed,
  mysqlServer,
  type ServerDriver,
} from './sql/servers.js';
import { temporaryFolder } from './sql/sqlite-queue.js';
import { SqsEmulator } from './sqs/emulator.js';
import { SqsGateway } from './sqs/gateway.js';

/** Prepares an empty place on a server. `later` takes what must be undone, in the reverse order. */
type Prepare = (later: (undo: () => unknown) => void, options?: object) => Promise<BackendFactory>;

const newName = (): string => `kinetis_test_${randomBytes(6).toString('hex')}`;

async function migrated(connection: SqlConnectionOptions, options = {}): Promise<BackendFactory> {
  await migrateSqlQueue(connection);
  return sql({ connection, ...options });
}

function onSqlServer(driver: ServerDriver): Prepare {
  return async (later, options) => {
    const name = newName();
    await createDatabase(driver, name);
    later(() =>
      administer(driver, `drop database ${name}${driver.name === 'postgresql' ? ' with (force)' : ''}`),
    );
    return migrated(connectionTo(driver, name), options);
  };
}

export const BACKENDS = {
  memory: async (_later, options) => memory(options),
  async sqlite(later, options) {
    const folder = temporaryFolder();
    later(() => folder.remove());
    // Waiting for the disk would slow down every feature's tests. Conformance and the fault runs use the default.
    return migrated(
      { driver: 'sqlite', file: join(folder.path, 'queue.sqlite') },
      { synchronous: 'normal', ...options },
    );
  },
  postgres: onSqlServer(driverNamed('postgresql')),
  mariadb: onSqlServer(driverNamed('mariadb')),
  mysql: onSqlServer(mysqlServer),
  async redis(later, options) {
    const [prefix, client] = [newName(), plainClient()];
    later(() => deleteKeys(client, prefix).finally(() => client.disconnect()));
    return redis({ url: redisTestUrl().href, prefix, ...LONG_TIMEOUT, ...options });
  },
  async 'redis-cluster'(later, options) {
    const cluster = await startRedisCluster();
    later(() => cluster.remove());
    return redis({ cluster: { nodes: [...cluster.nodes] }, ...LONG_TIMEOUT, ...options });
  },
  async rabbitmq(later) {
    const vhost = await newVhost();
    later(() => vhost.remove());
    return rabbitmq({ url: vhost.url.href, ...LONG_TIMEOUTS });
  },
  async sqs(later) {
    const emulator = await SqsEmulator.start();
    later(() => emulator.stop());
    const gateway = await SqsGateway.open(emulator, { createsQueues: true });
    later(() => gateway.close());
    return sqs({
      ...optionsOf(gateway),
      deadLetterQueue: false,
      waitTimeSeconds: 1,
      requestTimeoutMs: 40_000,
    });
  },
} satisfies Record<string, Prepare>;

type Name = keyof typeof BACKENDS;

/** Where the jobs are, and where their state is. CI tests one broker with one store, and the release tier the other pairs. */
const SITES: readonly (readonly [jobs: Name, state: Name, tags?: string[]])[] = [
  ...(['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis', 'redis-cluster'] as const).map(
    (name) => [name, name] as const,
  ),
  ['rabbitmq', 'postgres', ['release']],
  ['rabbitmq', 'redis'],
  ['sqs', 'postgres', ['release']],
  ['sqs', 'redis', ['release']],
];

/**
 * Describes a suite for every state store, and for RabbitMQ and SQS with a SQL and a Redis store. The tests of a suite
 * share its servers, so each should use a queue of its own. `servers` is filled in before the first test.
 */
export function describeOnEachSite(
  title: string,
  suite: (servers: Servers, backend: Name) => void,
  includes: (backend: Name) => boolean = () => true,
): void {
  for (const [jobs, state, tags = []] of SITES.filter(([backend]) => includes(backend))) {
    const where = jobs === state ? jobs : `${jobs} with ${state}`;
    describe.runIf(isTested(jobs) && isTested(state))(`${title} (${where})`, { tags }, () => {
      const servers: Partial<Servers> = {};
      const undos: (() => unknown)[] = [];
      const open = async (name: Name): Promise<QueueBackend> => {
        const backend = await (await BACKENDS[name]((undo) => undos.unshift(undo)))(testBackendContext());
        undos.unshift(() => backend.close());
        return backend;
      };
      beforeAll(async () => {
        const backend = await open(jobs);
        Object.assign(servers, { jobs: backend, state: jobs === state ? backend : await open(state) });
      });
      afterAll(async () => {
        for (const undo of undos) await undo();
      });
      suite(servers as Servers, jobs);
    });
  }
}
