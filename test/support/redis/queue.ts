import { randomBytes } from 'node:crypto';
import type { Redis } from 'ioredis';
import { onTestFinished } from 'vitest';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import { redis, type RedisOptions } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { type PrivateRedisCluster, startRedisCluster } from './private-cluster.js';
import { PrivateRedis } from './private-server.js';
import { deleteKeys, plainClient, redisTestUrl } from './servers.js';

export { idOf, newJob } from '../backends/jobs.js';

/** A new prefix on the shared server. Its keys are deleted when the test ends. */
export function newPrefix(): { readonly prefix: string; readonly client: Redis } {
  const prefix = `kinetis_test_${randomBytes(6).toString('hex')}`;
  const client = plainClient();
  onTestFinished(async () => {
    await deleteKeys(client, prefix);
    client.disconnect();
  });
  return { prefix, client };
}

/** Only a hang takes this long. The default of five seconds can pass on a busy machine. */
export const LONG_TIMEOUT = { commandTimeoutMs: 40_000 } as const;

/** Opens a separate backend, which is closed when the test ends. */
export async function openRedis(options: RedisOptions): Promise<RedisBackend> {
  const isSomewhere = options.url ?? options.options ?? options.cluster ?? options.client;
  const where = isSomewhere === undefined ? { url: redisTestUrl().href } : {};
  const backend = (await redis({ ...where, ...LONG_TIMEOUT, ...options })(
    testBackendContext(),
  )) as RedisBackend;
  onTestFinished(() => backend.close());
  return backend;
}

/** Starts a private Redis, which is removed when the test ends. */
export async function privateRedis(options: readonly string[] = []): Promise<PrivateRedis> {
  const server = await PrivateRedis.start(options);
  onTestFinished(() => server.remove());
  return server;
}

/** Starts a private cluster, which is removed when the test ends. Its client already knows every node. */
export async function privateCluster(options: readonly string[] = []): Promise<PrivateRedisCluster> {
  const cluster = await startRedisCluster(options);
  onTestFinished(() => cluster.remove());
  await cluster.client.ping();
  return cluster;
}

/** A client of the test's own on a server, closed when the test ends. */
export function clientOf(server: PrivateRedis): Redis {
  const client = plainClient(new URL(server.url));
  client.on('error', () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
}
