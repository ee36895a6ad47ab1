import type { RedisClient } from '../../backends/redis/open-client.js';
import { impatientRedis } from '../../backends/redis/redis.js';
import {
  type BackendFactory,
  comparedSettingsOf,
  GIVEN_FEATURES,
  hasStateStore,
  identityOf,
  MAX_DELAY_SECONDS,
  OutcomeUnknown,
  settingsKeyOf,
} from '../../contract/index.js';
import { Batches } from '../../features/batches/index.js';
import { settingsKey } from '../../internal/settings-key.js';
import { backoffMs } from '../../internal/time.js';
import { openQueueClient, type QueueClient } from '../../module/connect-queue.js';
import type { QueueConnections } from '../../module/queue-module-options.js';
import { announceRelease } from '../flows/flow-members.js';
import { unsupported } from '../jobs/job-options.js';
import { warnOnce } from '../names/errors.js';
import type { Untyped } from '../names/untyped.js';
import type { Telemetry } from '../telemetry/telemetry-types.js';
import type { Patience } from './calls.js';
import { EqualClients } from './equal-clients.js';
import { sharingKey, UnsharedFunctions } from './inline-functions.js';
import { QueueBinding } from './queue-binding.js';

/** Options of ioredis, with an optional `url`. */
export interface RedisOptions {
  url?: string;
  host?: string;
  port?: Untyped;
  /** Accepts a server that deletes jobs when its memory is full, as in `redis()`. */
  allowEviction?: boolean;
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

interface SharedBinding {
  readonly opening: Promise<QueueBinding>;
  users: number;
}

interface SharedClient {
  readonly opening: Promise<QueueClient>;
  /** By queue, and then by `retryStrategy`. Two of those with the same source code can make calls wait for different times. */
  readonly bindings: Map<string, Map<unknown, SharedBinding>>;
  readonly functions: UnsharedFunctions;
  users: number;
  release(): Promise<void>;
}

/** A backend has no settings that say how long a call waits out an outage. */
const BACKEND_PATIENCE_MS = 60_000;
/** The bounds of BullMQ's default `retryStrategy`. */
const RECONNECT = { firstMs: 1_000, longestMs: 20_000 };
const defaultRetryStrategy = (times: number): number => backoffMs(times, RECONNECT);
const DEFAULT_LOCK_MS = 30_000;
/** The options of each job decide what is removed. */
export const KEEP_ALL = { maxAgeSeconds: MAX_DELAY_SECONDS, maxCount: 2 ** 31 - 1 };
const clientsOfServers = new Map<string, SharedClient>();
/** A client with jobs in memory is never closed, so it must be collected with its backend. */
const clientsByBackend = new WeakMap<object, Map<string, SharedClient>>();

export function isBackend(connection: ConnectionOptions): connection is BackendFactory | QueueConnections {
  return typeof connection === 'function' || typeof connection['default'] === 'function';
}

function isIoredis(connection: RedisOptions): boolean {
  return typeof connection['defineCommand'] === 'function' || connection instanceof EqualClients;
}

/** Objects whose `connection` is equal share one client. The last `release()` closes it. */
function shareClient(connection: ConnectionOptions, lockMs = DEFAULT_LOCK_MS): SharedClient {
  const clients = clientsLike(connection);
  const key = clientKeyOf(connection, lockMs);
  const forget = (): void => {
    if (clients.get(key) === shared) clients.delete(key);
  };
  const shared: SharedClient = clients.get(key) ?? {
    opening: open(isBackend(connection) ? connection : redisOf(connection, lockMs)),
    bindings: new Map(),
    functions: new UnsharedFunctions(settingsOf(connection, lockMs)),
    users: 0,
    async release() {
      const client = await shared.opening.catch(() => null);
      shared.users -= 1;
      // The jobs in memory must outlive the Queue that added them.
      if (shared.users > 0 || client?.queue.connection.backend.capabilities.durable === false) return;
      forget();
      await client?.close();
    },
  };
  if (!clients.has(key)) {
    announceReleases(shared).catch(() => undefined);
    for (const other of clients.values()) shared.functions.warnIfApartFrom(other.functions);
  }
  // A later object must not inherit the error of an earlier one.
  shared.opening.catch(forget);
  shared.users += 1;
  clients.set(key, shared);
  return shared;
}

/** A parent's queue may have no open object in this process. */
async function announceReleases({ opening, bindings }: SharedClient): Promise<void> {
  const client = await opening;
  client.queue.connection.feature(Batches).progress.releaseListeners.add(async (parent, at) => {
    const inUse = await bindings.get(parent.queue)?.values().next().value?.opening;
    const binding = inUse ?? new QueueBinding(client, parent.queue);
    announceRelease(binding, parent, at);
    if (inUse === undefined) await binding.events.flush();
  });
}

function backendsOf(connection: BackendFactory | QueueConnections): QueueConnections {
  return typeof connection === 'function' ? { default: connection } : connection;
}

/** Returns the map in which the client of this connection belongs. */
function clientsLike(connection: ConnectionOptions): Map<string, SharedClient> {
  const backend = isBackend(connection) ? backendsOf(connection)['default'] : undefined;
  if (backend === undefined || settingsKeyOf(backend) !== undefined) return clientsOfServers;
  return clientsByBackend.getOrInsert(identityOf(backend), new Map());
}

function settingsOf(connection: ConnectionOptions, lockMs: number): object {
  if (!isBackend(connection)) return { options: connection['options'] ?? connection, lockMs };
  return Object.entries(backendsOf(connection)).map(([name, backend]) => [
    name,
    comparedSettingsOf(backend) ?? settingsKey(identityOf(backend)),
  ]);
}

/** The lease is a setting of the backend, so each `lockDuration` needs a client. */
function clientKeyOf(connection: ConnectionOptions, lockMs: number): string {
  if (!isBackend(connection)) return sharingKey({ connection, lockMs });
  const backends = Object.entries(backendsOf(connection)).map(([name, backend]) => [
    name,
    settingsKeyOf(backend) ?? identityOf(backend),
  ]);
  return settingsKey(Object.fromEntries(backends));
}

/** The objects of one queue on one client share a binding, and so the order of their calls. */
export function shareBinding(connection: ConnectionOptions, queue: string, lockMs?: number) {
  const options = isBackend(connection) ? undefined : ioredisOptionsOf(connection);
  // A test double of ioredis may have no options to compare.
  if (isBackend(connection) || !isIoredis(connection) || !connection['options'])
    return bindingOn(shareClient(connection, lockMs), queue, options);
  const client = connection as RedisClient;
  const clients = EqualClients.join(client);
  try {
    const { opening, release } = bindingOn(shareClient(clients, lockMs), queue, options);
    return { opening, release: () => release().finally(() => clients.leave(client)) };
  } catch (error) {
    clients.leave(client);
    throw error;
  }
}

/** A backend has no `options`. */
function bindingOn(shared: SharedClient, queue: string, options: RedisOptions | undefined) {
  const ofQueue = shared.bindings.getOrInsert(queue, new Map());
  const binding = ofQueue.getOrInsertComputed(options?.retryStrategy, () => ({
    opening: shared.opening.then((client) => new QueueBinding(client, queue, patienceOf(options))),
    users: 0,
  }));
  binding.users += 1;
  return {
    opening: binding.opening,
    release: (): Promise<void> => {
      if ((binding.users -= 1) === 0) {
        ofQueue.delete(options?.retryStrategy);
        if (ofQueue.size === 0) shared.bindings.delete(queue);
        binding.opening.then(({ calls }) => calls.end()).catch(() => undefined);
      }
      return shared.release();
    },
  };
}

/** Returns a copy, because the application may change its object to configure the next connection. */
function ioredisOptionsOf(connection: RedisOptions): RedisOptions {
  const options: RedisOptions = connection['options'] ?? connection;
  const { enableOfflineQueue, autoResendUnfulfilledCommands } = options;
  const { maxRetriesPerRequest = connection['isCluster'] ? null : 20 } = options;
  const { retryStrategy = options['clusterRetryStrategy'] ?? defaultRetryStrategy } = options;
  const { commandTimeout = options['commandTimeout'], connectTimeout } = options['redisOptions'] ?? options;
  return {
    enableOfflineQueue,
    autoResendUnfulfilledCommands,
    maxRetriesPerRequest,
    retryStrategy,
    commandTimeout: timeoutOf(commandTimeout),
    connectTimeout: timeoutOf(connectTimeout),
  };
}

/** A value that comes from a variable can be a string or NaN. */
function timeoutOf(given: unknown): number | undefined {
  return Number(given) > 0 ? Number(given) : undefined;
}

function patienceOf(options: RedisOptions | undefined): Patience {
  if (options === undefined) return () => [BACKEND_PATIENCE_MS].values();
  return (error) => reconnects(options, error);
}

/** Yields the delays of the reconnects through which ioredis would keep a command. */
function* reconnects(options: RedisOptions, error: Error): Generator<number, void> {
  const { maxRetriesPerRequest, enableOfflineQueue, retryStrategy } = options;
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
  const { enableOfflineQueue, commandTimeout, connectTimeout } = ioredisOptionsOf(connection);
  const failsFast = enableOfflineQueue === false || commandTimeout !== undefined;
  const impatience = { failsFast, silenceMs: commandTimeout, connectTimeoutMs: connectTimeout };
  // ioredis waits for a stalled server without a limit. But a dead socket must be replaced before a lease ends.
  const waits = !failsFast && lockMs >= DEFAULT_LOCK_MS && { commandTimeoutMs: DEFAULT_LOCK_MS / 3 };
  const settings = { leaseSeconds: lockMs / 1_000, failedJobs: KEEP_ALL, ...waits };
  if (isIoredis(connection)) return impatientRedis({ ...settings, client: connection as never }, impatience);
  if (typeof connection['connect'] === 'function' || 'connectionString' in connection)
    throw unsupported(
      'This connection',
      'Pass Redis settings, an ioredis client or a backend such as sql({ url }).',
    );
  const { url, allowEviction = false, skipVersionCheck: _, ...options } = connection;
  // The copy has only the first value of a getter.
  for (const key of ['username', 'password']) {
    if (Object.getOwnPropertyDescriptor(connection, key)?.get)
      Object.defineProperty(options, key, { get: () => connection[key] });
  }
  return impatientRedis({ ...settings, options, allowEviction, ...(url && { url }) }, impatience);
}

async function open(given: BackendFactory | QueueConnections): Promise<QueueClient> {
  const factories = { ...backendsOf(given) };
  const withState: BackendFactory = async (context) => {
    const backend = await (factories['default'] as BackendFactory)(context);
    const { history } = GIVEN_FEATURES.get(backend) ?? backend.featureOptions ?? {};
    const stateStore = backend.featureOptions?.stateStore || hasStateStore(backend);
    const featureOptions = { ...backend.featureOptions, stateStore, history: { ...KEEP_ALL, ...history } };
    return Object.assign(backend, { featureOptions });
  };
  const logger = { log: () => undefined, warn: warnOnce, error: warnOnce };
  // No variable configures these classes. Many BullMQ programs have their own QUEUE_PREFIX, for the option `prefix`.
  return openQueueClient({ ...factories, default: withState }, { logger }, {});
}
