import { redis } from '../backends/redis/redis.backend.js';
import {
  type BackendFactory,
  GIVEN_FEATURES,
  hasStateStore,
  identityOf,
  MAX_DELAY_SECONDS,
  OutcomeUnknown,
} from '../contract/index.js';
import { backoffMs } from '../internal/time.js';
import { connectQueue, type QueueClient } from '../module/connect-queue.js';
import type { QueueConnections } from '../module/queue-module-options.js';
import { warnOnce } from './errors.js';
import { unsupported } from './job-options.js';
import { QueueBinding } from './queue-binding.js';
import type { Telemetry } from './telemetry-types.js';
import type { Untyped } from './untyped.js';

export type { Untyped };

/** Options of ioredis, with an optional `url`. */
export interface RedisOptions {
  url?: string;
  host?: string;
  port?: Untyped;
  retryStrategy?: (times: number) => number | void | null;
  [option: string]: Untyped;
}

/** ioredis and BullMQ 5 allow null as `retryStrategy`, and BullMQ 6 does not. This type fits all three. */
interface IoredisOptions extends RedisOptions {
  retryStrategy?: Untyped;
}

/** Redis settings, an ioredis client, a backend such as `sql({ url })`, or backends by name as for `connectQueue()`. */
export type ConnectionOptions = RedisOptions | IoredisOptions | BackendFactory;

/** The options that `Queue`, `Worker` and `QueueEvents` share. */
export interface QueueBaseOptions {
  connection: ConnectionOptions;
  /** Separates queues of the same name. It becomes a part of the queue's native name. */
  prefix?: string;
  /** Records spans and metrics. Pass `new BullMQOtel()` of the package `bullmq-otel`. */
  telemetry?: Telemetry;
  skipVersionCheck?: boolean;
  skipWaitingForReady?: boolean;
  sharedConnection?: boolean;
  /** It has no effect. */
  blockingConnection?: boolean;
}

export interface SharedClient {
  readonly opening: Promise<QueueClient>;
  readonly bindings: Map<string, { readonly opening: Promise<QueueBinding>; users: number }>;
  users: number;
  release(): Promise<void>;
}

/** A backend has no settings that say how long a call waits out an outage. */
const BACKEND_PATIENCE_MS = 60_000;
/** The bounds of BullMQ's default `retryStrategy`. */
const RECONNECT = { firstMs: 1_000, longestMs: 20_000 };
const DEFAULT_LOCK_MS = 30_000;
/** The options of each job decide what is removed. */
export const KEEP_ALL = { maxAgeSeconds: MAX_DELAY_SECONDS, maxCount: 2 ** 31 - 1 };
const clients = new WeakMap<object, Map<number, SharedClient>>();

export function isBackend(connection: ConnectionOptions): connection is BackendFactory | QueueConnections {
  return typeof connection === 'function' || typeof connection['default'] === 'function';
}

/** Objects that have the same `connection` share one client. The last `release()` closes it. */
export function shareClient(connection: ConnectionOptions, lockMs = DEFAULT_LOCK_MS): SharedClient {
  const byLock = clients.get(identityOf(connection)) ?? new Map<number, SharedClient>();
  const key = isBackend(connection) ? 0 : lockMs;
  const shared: SharedClient = byLock.get(key) ?? {
    opening: open(isBackend(connection) ? connection : redisOf(connection, lockMs)),
    bindings: new Map(),
    users: 0,
    async release() {
      const client = await shared.opening.catch(() => null);
      shared.users -= 1;
      // The jobs in memory must outlive the Queue that added them.
      if (shared.users > 0 || client?.queue.connection.backend.capabilities.durable === false) return;
      byLock.delete(key);
      await client?.close();
    },
  };
  shared.users += 1;
  clients.set(identityOf(connection), byLock.set(key, shared));
  return shared;
}

/** The objects of one queue on one client share a binding, and so the order of their calls. */
export function shareBinding(connection: ConnectionOptions, queue: string, lockMs?: number) {
  const shared = shareClient(connection, lockMs);
  const binding = shared.bindings.get(queue) ?? {
    opening: shared.opening.then(
      (client) => new QueueBinding(client, queue, (error) => reconnects(connection, error)),
    ),
    users: 0,
  };
  binding.users += 1;
  shared.bindings.set(queue, binding);
  return {
    opening: binding.opening,
    release(): Promise<void> {
      if ((binding.users -= 1) === 0) shared.bindings.delete(queue);
      return shared.release();
    },
  };
}

/** Yields the delays of the reconnects through which ioredis would keep a command. */
function* reconnects(connection: ConnectionOptions, error: Error): Generator<number, void> {
  if (isBackend(connection)) return yield BACKEND_PATIENCE_MS;
  const options: RedisOptions = connection['options'] ?? connection;
  const { maxRetriesPerRequest = connection['isCluster'] ? null : 20, enableOfflineQueue } = options;
  const {
    retryStrategy = options['clusterRetryStrategy'] ?? ((times: number) => backoffMs(times, RECONNECT)),
  } = options;
  const mayRepeat = options['autoResendUnfulfilledCommands'] !== false || !(error instanceof OutcomeUnknown);
  let leftMs: number =
    enableOfflineQueue !== false && mayRepeat ? (options['commandTimeout'] ?? Infinity) : 0;
  for (let times = 1; leftMs > 0 && times <= (maxRetriesPerRequest ?? Infinity); times += 1) {
    const ms: unknown = retryStrategy?.(times);
    if (typeof ms !== 'number') return;
    yield Math.min(Math.max(ms, 1), leftMs);
    leftMs -= Math.max(ms, 1);
  }
}

function redisOf(connection: RedisOptions, lockMs: number): BackendFactory {
  const { enableOfflineQueue, commandTimeout } = connection['options'] ?? connection;
  // ioredis waits for a stalled server without a limit. But a dead socket must be replaced before a lease ends.
  const waits = enableOfflineQueue !== false &&
    !commandTimeout &&
    lockMs >= DEFAULT_LOCK_MS && { commandTimeoutMs: DEFAULT_LOCK_MS / 3 };
  const settings = { leaseSeconds: lockMs / 1_000, failedJobs: KEEP_ALL, ...waits };
  if (typeof connection['defineCommand'] === 'function')
    return redis({ ...settings, client: connection as never });
  if (typeof connection['connect'] === 'function' || 'connectionString' in connection)
    throw unsupported(
      'This connection',
      'Pass Redis settings, an ioredis client or a backend such as sql({ url }).',
    );
  const { url, skipVersionCheck: _, ...options } = connection;
  // The copy has only the first value of a getter.
  for (const key of ['username', 'password']) {
    if (Object.getOwnPropertyDescriptor(connection, key)?.get)
      Object.defineProperty(options, key, { get: () => connection[key] });
  }
  return redis({ ...settings, options, ...(url && { url }) });
}

async function open(given: BackendFactory | QueueConnections): Promise<QueueClient> {
  const factories = typeof given === 'function' ? { default: given } : given;
  const withState: BackendFactory = async (context) => {
    const backend = await (factories['default'] as BackendFactory)(context);
    const { history } = GIVEN_FEATURES.get(backend) ?? backend.featureOptions ?? {};
    const stateStore = backend.featureOptions?.stateStore || hasStateStore(backend);
    const featureOptions = { ...backend.featureOptions, stateStore, history: { ...KEEP_ALL, ...history } };
    return Object.assign(backend, { featureOptions });
  };
  const logger = { log: () => undefined, warn: warnOnce, error: warnOnce };
  return connectQueue({ ...factories, default: withState }, { logger });
}
