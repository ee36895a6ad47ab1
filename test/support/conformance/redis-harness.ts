import { randomBytes } from 'node:crypto';
import type { Cluster, Redis } from 'ioredis';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import { REDIS_CAPABILITIES } from '../../../lib/backends/redis/redis.backend.js';
import type { JobHeader, QueueBackend } from '../../../lib/contract/index.js';
import { redis, type RedisOptions } from '../../../lib/redis.js';
import { type ConformanceHarness, type RawItem, testBackendContext } from '../../../lib/testing.js';
import { DEADLINE_MS } from '../eventually.js';
import { startRedisCluster } from '../redis/private-cluster.js';
import { redisRequests } from '../redis/requests.js';
import { deleteKeys, plainClient, redisTestUrl } from '../redis/servers.js';
import { TcpProxy } from '../network/tcp-proxy.js';
import { passTime } from './redis-time.js';

export interface RedisHarness {
  readonly harness: ConformanceHarness;
  /** Deletes every key, or ends the servers. */
  close(): Promise<void>;
}

/** The connections of a harness: one for the backend, one for the test, and the proxies. */
interface Store {
  readonly name: string;
  readonly prefix: string;
  readonly options: RedisOptions;
  readonly foreign: Redis | Cluster;
  /** Drops the next store or settle request, or its response. Null if there is no proxy. */
  readonly lose: ((part: 'request' | 'answer') => void) | null;
}

/** A delimited header cannot distinguish a number from its digits, or null from an empty string. */
const CANNOT_HOLD = ['header.v: "1"', 'header.uniqueKey: ""'];

function newPrefix(): string {
  return `kinetis_test_${randomBytes(6).toString('hex')}`;
}

/** The Redis backend on the shared server, with a new prefix and a proxy. */
export async function openRedisHarness(): Promise<RedisHarness> {
  const prefix = newPrefix();
  const url = redisTestUrl();
  const foreign = plainClient(url);
  const port = Number(url.port) || 6379;
  const wire = await TcpProxy.open({ host: url.hostname, port, reader: redisRequests });
  const through = new URL(url);
  through.host = `127.0.0.1:${wire.port}`;
  const lose = (part: 'request' | 'answer'): void => void wire.lose(part);
  return {
    harness: harnessOn({ name: 'redis', prefix, foreign, options: { url: through.href }, lose }),
    async close() {
      await deleteKeys(foreign, prefix);
      foreign.disconnect();
      await wire.close();
    },
  };
}

/** The redis backend on a cluster of its own, with nothing but the addresses of its nodes. */
export async function openRedisClusterHarness(): Promise<RedisHarness> {
  const { nodes, client, remove } = await startRedisCluster();
  const options = { cluster: { nodes: [...nodes] } };
  const name = 'redis-cluster';
  return {
    harness: harnessOn({ name, prefix: newPrefix(), foreign: client, options, lose: null }),
    close: remove,
  };
}

/** The same, with a proxy for each node. */
export async function openWiredRedisClusterHarness(): Promise<RedisHarness> {
  const cluster = await startRedisCluster();
  const losses = { armed: false };
  const reader = (): ReturnType<typeof redisRequests> => {
    const read = redisRequests();
    return (chunk) => (losses.armed ? read(chunk) : { writes: false, commits: false });
  };
  const wires = await Promise.all(cluster.nodes.map((node) => TcpProxy.open({ ...node, reader })));
  const ports = wires.map(({ port }) => port);
  await cluster.announce(ports);
  return {
    harness: harnessOn({
      name: 'redis-cluster behind wires',
      prefix: newPrefix(),
      foreign: cluster.client,
      options: { cluster: { nodes: ports.map((port) => ({ host: '127.0.0.1', port })) } },
      // The first proxy that sees the request drops it, and the others are disarmed.
      lose: (part) => {
        losses.armed = true;
        void Promise.race(wires.map((wire) => wire.lose(part))).then(() => (losses.armed = false));
      },
    }),
    async close() {
      await Promise.all(wires.map((wire) => wire.close()));
      await cluster.remove();
    },
  };
}

function harnessOn({ name, prefix, options, foreign, lose }: Store): ConformanceHarness {
  const newBackend = async (own: RedisOptions): Promise<QueueBackend> =>
    redis({ ...options, prefix, ...own, commandTimeoutMs: DEADLINE_MS })(testBackendContext());
  return {
    name,
    capabilities: REDIS_CAPABILITIES,
    testsStateStore: true,
    testsGroups: true,
    testsChunkTurns: true,
    facilities: [
      'clock',
      'storeRaw',
      'second',
      ...(lose === null ? [] : (['silence', 'silenceAck'] as const)),
    ],
    cannotHold: CANNOT_HOLD,
    async open({ leaseSeconds, limits = {} }) {
      const backends = [await newBackend({ leaseSeconds, limits })];
      return {
        backend: backends[0] as QueueBackend,
        advance: (seconds) => passTime(foreign, prefix, seconds),
        storeRaw: (item) => pushRaw(foreign, prefix, item),
        async silence(part) {
          lose?.(part);
        },
        async second(own = limits) {
          const backend = await newBackend({ leaseSeconds, limits: own });
          backends.push(backend);
          return backend;
        },
        async close() {
          for (const backend of backends) await backend.close();
          await deleteKeys(foreign, prefix);
        },
      };
    },
  };
}

const HEADER_FIELDS = [
  'v',
  'serial',
  'attempts',
  'deferrals',
  'graceRounds',
  'leaseSeconds',
  'priority',
  'rank',
  'uniqueKey',
] as const satisfies readonly (keyof JobHeader)[];

/** Stores a raw item, like a foreign writer that knows the key layout. */
async function pushRaw(
  client: Redis | Cluster,
  prefix: string,
  { queue, header, body }: RawItem,
): Promise<void> {
  const id = randomBytes(16).toString('hex');
  const fields = HEADER_FIELDS.map((field) => String(header?.[field] ?? ''));
  const head = header === null ? '' : `q1|${[...fields, id].join('|')}|${Date.now()}|||`;
  await client.lpush(
    queueKey(prefix, queue, 'pending'),
    Buffer.concat([Buffer.from(head), Buffer.from(body)]),
  );
}
