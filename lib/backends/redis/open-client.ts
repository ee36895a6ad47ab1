import type { Cluster, ClusterOptions, Redis, RedisOptions as ClientOptions } from 'ioredis';
import { QueueUnavailableException } from '../../contract/index.js';
import { importPeer, type Peer } from '../../internal/peer.js';
import { backoffMs } from '../../internal/time.js';
import { importDriver } from '../import-driver.js';
import { connectNow, type Credentials, renewLogins } from './credentials.js';
import { isFromReplica, replyCodeOf } from './server-errors.js';
import { type IoRedis, PLAIN_LOGIN, type Sockets } from './sockets.js';
import type { RedisSource } from './source.js';

export type RedisClient = Redis | Cluster;

const IOREDIS: Peer = {
  name: 'ioredis',
  supported: '^5.2.5 || ^6',
  neededBy: 'redis()',
  Exception: QueueUnavailableException,
};

/** Loads ioredis. Throws `QueueUnavailableException` if it is missing, unsupported, or lacks something that we rely on. */
export async function importIoRedis(): Promise<IoRedis> {
  const ioredis = await importPeer(IOREDIS, () => importDriver<IoRedis>('ioredis'));
  // ioredis exports these, but does not document them. It has no public way to tell whether a command was written.
  const { Command, AbstractConnector, SentinelConnector } = ioredis;
  const needed: Record<string, unknown> = {
    AbstractConnector,
    'Command.toWritable()': Reflect.get(Command?.prototype ?? {}, 'toWritable'),
    'Command.reject()': Command && new Command('ping').reject,
    'SentinelConnector.connectToSentinel()': Reflect.get(
      SentinelConnector?.prototype ?? {},
      'connectToSentinel',
    ),
  };
  const missing = Object.keys(needed).find((name) => typeof needed[name] !== 'function');
  if (missing !== undefined) throw unsupportedIoRedis(missing);
  return ioredis;
}

export function unsupportedIoRedis(part: string): QueueUnavailableException {
  return new QueueUnavailableException(
    `redis(): the installed version of ioredis is not supported, because its ${part} is missing or has changed. ` +
      'Update @kinetis/nestjs-queue, or install a tested version: npm install ioredis@6.0.0',
  );
}

const RECONNECT = { firstMs: 50, longestMs: 1_000 };
const retryStrategy = (attempt: number): number => backoffMs(attempt, RECONNECT);

/** A command that was sent and got no response fails at once, because a resend could apply it twice (ADR 0019). */
const OVERRIDES = {
  lazyConnect: true,
  maxRetriesPerRequest: 0,
  autoResendUnfulfilledCommands: false,
  // A master that became a replica keeps its connections, and would reject every write forever. So would a connection
  // whose password function returned an empty token.
  reconnectOnError: (error: Error) => isFromReplica(error) || replyCodeOf(error) === 'NOAUTH',
  // `Notifications` subscribes again itself, because ioredis leaves a failure to do so unhandled.
  autoResubscribe: false,
  maxLoadingRetryTime: RECONNECT.longestMs,
  enableOfflineQueue: true,
  enableAutoPipelining: false,
  readOnly: false,
  keyPrefix: '',
  ...PLAIN_LOGIN,
  replyMapping: 'legacy',
  stringNumbers: false,
} as const satisfies ClientOptions;

/** Returns a client that connects on first use. */
export function openClient(ioredis: IoRedis, source: RedisSource, sockets: Sockets): RedisClient {
  const credentials = source.credentials && { ...source.credentials, closed: sockets.closed };
  return withCredentials(queueClient(ioredis, source, sockets), credentials);
}

function queueClient(ioredis: IoRedis, source: RedisSource, sockets: Sockets): RedisClient {
  const overrides = (given?: ClientOptions) => ({ ...OVERRIDES, ...sockets.optionsFor(ioredis, given) });
  if (source.kind === 'cluster') {
    const options = clusterOptions(source.options, overrides(source.options.redisOptions));
    return watchNodes(new ioredis.Cluster([...source.nodes], options), sockets);
  }
  if (source.kind === 'client' && source.client.isCluster) {
    const cluster = source.client as Cluster;
    const options = clusterOptions(cluster.options, overrides(cluster.options.redisOptions));
    return watchNodes(cluster.duplicate([], options), sockets);
  }
  if (source.kind === 'client') {
    const client = source.client as Redis;
    // A client's `false` is the default of ioredis, so it does not show that the application chose it.
    const failoverDetector = client.options?.failoverDetector || !client.options?.Connector;
    return sockets.watchLogin(
      client.duplicate({ ...overrides(client.options), retryStrategy, failoverDetector }),
    );
  }
  // After a planned failover, the old master accepts pushes for ten more seconds, and then discards them. `Sockets` makes
  // the detector safe, which it cannot do for a custom connector.
  const { Connector, failoverDetector = !Connector } = source.options;
  const client = serverClient(ioredis, source, { ...overrides(source.options), failoverDetector });
  // A URL parameter is a string.
  if (String(client.options.failoverDetector) === 'false') client.options.failoverDetector = false;
  return sockets.watchLogin(client);
}

/** Returns a client with the application's own settings, which connects at once. */
export function plainClient(ioredis: IoRedis, source: RedisSource): RedisClient {
  return connectNow(withCredentials(withPlainSentinels(lazyClient(ioredis, source)), source.credentials));
}

/** ioredis has no option for the connections to the sentinels themselves. */
function withPlainSentinels(client: RedisClient): RedisClient {
  const connector = Object(Reflect.get(client, 'connector'));
  const connect = connector.connectToSentinel?.bind(connector);
  if (connect !== undefined)
    connector.connectToSentinel = (endpoint: unknown, options?: object) =>
      connect(endpoint, { ...options, ...PLAIN_LOGIN });
  return client;
}

function lazyClient(ioredis: IoRedis, source: RedisSource): RedisClient {
  const lazy = { ...PLAIN_LOGIN, lazyConnect: true };
  const lazyCluster = (options: ClusterOptions) => ({
    ...options,
    lazyConnect: true,
    redisOptions: { ...withAnyFamily(options.redisOptions), ...PLAIN_LOGIN },
  });
  if (source.kind === 'cluster') return new ioredis.Cluster([...source.nodes], lazyCluster(source.options));
  if (source.kind !== 'client') return serverClient(ioredis, source, lazy);
  const { client } = source;
  return client.isCluster
    ? (client as Cluster).duplicate([], lazyCluster((client as Cluster).options))
    : (client as Redis).duplicate(lazy);
}

function serverClient(ioredis: IoRedis, source: RedisSource & { kind: 'server' }, overrides: object): Redis {
  const options: object = { retryStrategy, ...withAnyFamily(source.options), ...overrides };
  return source.url === undefined ? new ioredis.Redis(options) : new ioredis.Redis(source.url, options);
}

/**
 * Older versions of ioredis 5 look up only IPv4 addresses by default. ioredis prefers the `family` of a URL, a sentinel or a
 * node to this one. An application's own `Redis` client keeps its family, because its default looks like a choice.
 */
function withAnyFamily<Options extends { family?: number | undefined }>(options: Options | undefined) {
  return { ...options, family: options?.family ?? 0 };
}

function withCredentials(client: RedisClient, credentials: Credentials | undefined): RedisClient {
  if (credentials === undefined) return client;
  if (!client.isCluster) return renewLogins(client as Redis, credentials);
  const { options } = client as Cluster;
  // A duplicate of the cluster would send the function's source code as its password.
  if (credentials.hasFunction) options.redisOptions = { ...options.redisOptions, password: undefined };
  // This timeout includes a login, and its default of one second is too short for a token provider.
  if (credentials.hasFunction)
    options.slotsRefreshTimeout = (options.slotsRefreshTimeout ?? 0) + credentials.timeoutMs;
  return client.on('+node', (node: Redis) => renewLogins(node, credentials));
}

function clusterOptions(options: ClusterOptions, overrides: typeof OVERRIDES) {
  return {
    clusterRetryStrategy: retryStrategy,
    ...options,
    lazyConnect: true,
    scaleReads: 'master',
    shardedSubscribers: false,
    enableOfflineQueue: true,
    enableAutoPipelining: false,
    // A redirection proves that nothing was applied. A lost connection does not.
    retryDelayOnFailover: 0,
    keyPrefix: '',
    redisOptions: { ...withAnyFamily(options.redisOptions), ...overrides },
  } as const satisfies ClusterOptions;
}

/**
 * ioredis sends ASKING before a command to a migrating slot, and leaves its failure unhandled. A missing permission or a
 * lost connection would end the process. The command itself reports the same error.
 */
function watchNodes(cluster: Cluster, sockets: Sockets): Cluster {
  return cluster.on('+node', (node: Redis) => {
    // The options in a node's own address win over `redisOptions`. The node has not connected yet.
    Object.assign(node.options, OVERRIDES, { readOnly: node.options.readOnly });
    const asking = node.asking.bind(node);
    node.asking = () => asking().catch(() => 'OK');
    sockets.watchLogin(node);
  });
}
