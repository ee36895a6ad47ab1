import type { ConnectionOptions } from 'node:tls';
import type { Cluster, ClusterNode, ClusterOptions, Redis, RedisOptions as ClientOptions } from 'ioredis';
import * as v from 'valibot';
import {
  FAILED_JOBS,
  type FailedJobsOption,
  backendOptions,
  type OwnEntriesOf,
  type FeatureOptions,
  QueueConfigurationException,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import {
  BOOLEAN,
  DIGITS,
  type EntriesOf,
  integer,
  must,
  parseOptions,
  positive,
  strictOptions,
} from '../../internal/options.js';
import { PASSWORD_FUNCTION, type PasswordFunction } from '../../internal/password.js';
import { HOST } from '../../internal/server-url.js';
import { credentialsFrom, type Login } from './credentials.js';
import { DEFAULT_PREFIX } from './default-prefix.js';
import { assertInEffect, assertKeyPrefix, SERVER_KEYS, type ServerKey } from './ignored-settings.js';
import { localhostWarnings } from './missing-server.js';
import { REDIS_URL, SENTINEL_PARAMETERS, withAppliedParameters } from './redis-url.js';
import type { RedisSource, Server } from './source.js';
import { asksForTls, checkTls, clusterWithTls, serverWithTls } from './tls.js';

/** Options of ioredis whose passwords may be functions. */
type WithPassword<Options> = {
  [Key in keyof Options]: Key extends 'password' | 'sentinelPassword'
    ? Options[Key] | PasswordFunction
    : Key extends 'redisOptions'
      ? WithPassword<Options[Key]>
      : Options[Key];
};

/** The nodes and the client options of a Redis Cluster. */
export interface RedisClusterOptions {
  /**
   * Some of the nodes, as `redis://host:port` or `{ host, port }`. The others are discovered through them. For TLS, use
   * `rediss://` for all of them.
   */
  readonly nodes: readonly ClusterNode[];
  /** Options for the `Cluster` of ioredis. The username, the password and TLS go in `redisOptions`. */
  readonly options?: WithPassword<ClusterOptions>;
}

/**
 * The options of `redis()`. Set at most one of `url`, `cluster` and `client`.
 *
 * @publicApi
 */
export interface RedisOptions extends FeatureOptions {
  /** `redis://[user:password@]host:port/database`, or `rediss://` for TLS. `valkey://` and `valkeys://` work too. */
  readonly url?: string;
  /**
   * The hostname or IP address. Defaults to `localhost`. If `url`, `cluster`, `client` or `options` names the
   * server, this option and the next four must agree with it.
   */
  readonly host?: string | undefined;
  /** Defaults to 6379. */
  readonly port?: number | string | undefined;
  readonly username?: string | undefined;
  /** A function is called for each new connection. Unlike a string, it also applies alongside `url`, and so does `username` then. */
  readonly password?: string | PasswordFunction | undefined;
  /** The database number. Defaults to 0. */
  readonly db?: number | string | undefined;
  /** `true` or options such as `{ ca }` turn on TLS, also alongside `url`, `options` and `cluster`. */
  readonly tls?: boolean | ConnectionOptions | undefined;
  /** Options for ioredis, such as `tls`, or `sentinels` and `name`. They can be combined with `url`. */
  readonly options?: WithPassword<ClientOptions>;
  readonly cluster?: RedisClusterOptions;
  /** An existing ioredis client. The queue copies its settings and opens separate connections. It never closes this one. */
  readonly client?: Redis | Cluster;
  /** The start of every key. Use a different one for each application and environment. Defaults to `kinetis_queue`. */
  readonly prefix?: string;
  /** How long a job stays reserved for a worker, in seconds. A job can override it. Defaults to 90. */
  readonly leaseSeconds?: number;
  /** How long failed jobs are kept, or `false` to keep none. Defaults to 30 days and 10,000 jobs per queue. */
  readonly failedJobs?: FailedJobsOption;
  /** The longest wait for a connection and a response together, in milliseconds. Defaults to 5,000. */
  readonly commandTimeoutMs?: number;
  /**
   * How often an idle worker polls, in seconds. A push wakes it at once, so this only bounds the wait after a lost
   * notification. Use the same value in producers and workers. Defaults to 1.
   */
  readonly idlePollSeconds?: number;
  /**
   * Accepts a server with a memory limit and an `allkeys-*` policy, which deletes jobs when it is full. Otherwise a process
   * without a worker fails its boot there, and pushes from outside a job are rejected. Defaults to false.
   */
  readonly allowEviction?: boolean;
}

/** What the BullMQ classes take from the options of ioredis, which `redis()` ignores. */
export interface Impatience {
  /** A command fails at once while the server is known to be away. */
  readonly failsFast?: boolean;
  /** With `failsFast`, how long a command waits for a silent server. */
  readonly silenceMs?: number | undefined;
  readonly connectTimeoutMs?: number | undefined;
}

export type RedisSettings = ReturnType<typeof redisSettings>;

const TEXT = must('a string', v.pipe(v.union([v.string(), v.number()]), v.transform(String)), {
  secret: true,
});

/** The object is passed on unchanged. */
const clientOptions = <Options>() =>
  must('an object of ioredis options', v.custom<Options>(isObject), { secret: true });

const TLS = must(
  'true, false or an object of TLS options',
  v.union([
    v.custom<ConnectionOptions>(isObject),
    v.pipe(
      v.union([v.boolean(), v.picklist(['true', 'false'])]),
      v.transform((on) => (String(on) === 'true' ? {} : undefined)),
    ),
  ]),
);

const NODE = v.lazy((node) => (typeof node === 'string' ? REDIS_URL : v.custom<ClusterNode>(() => true)));

const CLUSTER = strictOptions({
  nodes: v.optional(must('an array of one or more nodes', v.pipe(v.array(NODE), v.nonEmpty())), []),
  options: v.optional(clientOptions<ClusterOptions>(), () => ({})),
} satisfies EntriesOf<RedisClusterOptions>);

const SERVER = {
  host: v.optional(HOST),
  port: v.optional(v.pipe(DIGITS, integer(1, 65_535))),
  username: v.optional(TEXT),
  password: v.optional(v.lazy((given) => (typeof given === 'function' ? PASSWORD_FUNCTION : TEXT))),
  db: v.optional(v.pipe(DIGITS, integer(0))),
  tls: v.optional(TLS),
};

const OPTIONS = backendOptions({
  url: v.optional(REDIS_URL),
  ...SERVER,
  options: v.optional(clientOptions<ClientOptions>()),
  cluster: v.optional(must('an object with `nodes`', CLUSTER)),
  client: v.optional(
    must(
      'an ioredis client',
      v.custom<Redis | Cluster>((client) => typeof Object(client).duplicate === 'function'),
    ),
  ),
  // Braces would replace the hash tag that keeps the keys of a queue on one node.
  prefix: v.nullish(
    must('1 to 100 letters, digits, "_", ":", "." or "-"', v.pipe(v.string(), v.regex(/^[\w:.-]{1,100}$/))),
    DEFAULT_PREFIX,
  ),
  leaseSeconds: v.nullish(positive('seconds'), 90),
  failedJobs: FAILED_JOBS,
  commandTimeoutMs: v.nullish(positive('milliseconds', LONGEST_TIMER_MS), 5_000),
  idlePollSeconds: v.nullish(positive('seconds', 3_600), 1),
  allowEviction: v.nullish(BOOLEAN, false),
} satisfies OwnEntriesOf<RedisOptions>);

type Parsed = v.InferOutput<typeof OPTIONS>;
const SOURCES = ['url', 'cluster', 'client'] as const;

/** Throws `QueueConfigurationException` for an invalid option, and for one that would be ignored. */
export function redisSettings(given: RedisOptions, impatience: Impatience = {}) {
  const warnings: string[] = [];
  // Each key is read from the object itself, which may be a configuration class with getters.
  const keys = [...Object.keys(given), ...Object.keys(OPTIONS.entries)];
  const input = Object.fromEntries(keys.map((key) => [key, Reflect.get(given, key)]));
  const overridden = SERVER_KEYS.filter((key) => isOverridden(given, key));
  for (const key of SERVER_KEYS)
    if (overridden.includes(key) || (input[key] ?? '') === '') input[key] = undefined;
  const parsed = parseOptions('redis()', OPTIONS, input, QueueConfigurationException);
  const { prefix, leaseSeconds, failedJobs, commandTimeoutMs, idlePollSeconds, limits } = parsed;
  const login = changingLogin(given, parsed);
  const source: RedisSource = {
    ...sourceOf(parsed, warnings),
    credentials: login && credentialsFrom(login, commandTimeoutMs, parsed.client),
  };
  const clients = givenClientOptions(source);
  const urls = [parsed.url, ...(parsed.cluster?.nodes ?? [])].filter((url) => typeof url === 'string');
  assertDatabases(clients, parsed.url);
  if (parsed.client === undefined) assertHosts(clients);
  const parameters = urls.map((url) => Object.fromEntries(new URL(url).searchParams));
  for (const { keyPrefix } of [...clients, ...parameters]) assertKeyPrefix(keyPrefix, prefix);
  for (const each of parameters) assertInEffect('the URL parameter', each, source);
  assertInEffect('the option', Object.fromEntries(overridden.map((key) => [key, given[key]])), source);
  if (parsed.url !== undefined && parsed.options !== undefined) {
    // Credentials that can change replace those of the URL.
    const { host, port, db, username, password } = parsed.options;
    assertInEffect('the ioredis option', { host, port, db, ...(!login && { username, password }) }, source);
  }
  warnings.push(...localhostWarnings(given), ...checkTls(clients[0], parsed.url));
  return {
    source,
    isCluster: source.kind === 'cluster' || (source.kind === 'client' && source.client.isCluster),
    /** The TLS options of every connection, for `doctor`. */
    tls: tlsOptionsOf(clients, urls),
    prefix,
    leaseSeconds,
    failedJobs,
    commandTimeoutMs,
    impatience,
    idlePollSeconds,
    allowEviction: parsed.allowEviction,
    limits,
    warnings,
  };
}

/** With a database that is not a number, ioredis ends the process with an unhandled rejection. */
function assertDatabases(clients: readonly ClientOptions[], url = 'redis://'): void {
  const { pathname, searchParams } = new URL(url);
  const inUrl = pathname.slice(1) || searchParams.get('db');
  const given = inUrl === null ? clients.flatMap(({ db }) => db ?? []) : [inUrl];
  if (!given.some((db) => Number.isNaN(Number.parseInt(String(db), 10)))) return;
  throw new QueueConfigurationException(
    `redis(): the database in ${inUrl === null ? 'the ioredis option db' : 'url'} must be a number, as in ` +
      'redis://host:6379/0. If it comes from a variable, check that the variable is set.',
  );
}

/** ioredis takes any string as a host, and takes a sentinel that is a string for one on localhost. */
function assertHosts(clients: readonly ClientOptions[]): void {
  const sentinels: unknown[] = clients.flatMap((client) => client.sentinels ?? []);
  if (sentinels.some((sentinel) => typeof sentinel === 'string'))
    throw new QueueConfigurationException(
      'redis(): each of options.sentinels must be { host, port }, but got a string.',
    );
  for (const { host } of [...clients, ...sentinels].map((each) => Object(each)))
    if (host) parseOptions('redis(): the ioredis option host', HOST, host, QueueConfigurationException);
}

/** Returns every object of ioredis options that the application has supplied. */
function givenClientOptions(source: RedisSource): readonly ClientOptions[] {
  const options = (source.kind === 'client' ? source.client.options : source.options) as
    | ClusterOptions
    | undefined;
  const nodes = source.kind === 'cluster' ? source.nodes : [];
  return [options, options?.redisOptions, ...nodes].filter(isObject) as ClientOptions[];
}

function tlsOptionsOf(clients: readonly ClientOptions[], urls: readonly string[]): readonly unknown[] {
  const given = clients.flatMap(({ tls, sentinelTLS }) => [tls, sentinelTLS]).filter(Boolean);
  return given.length === 0 ? [urls.some(asksForTls)] : given;
}

/** Every other way to name a server takes precedence. */
function isOverridden(given: RedisOptions, key: ServerKey): boolean {
  if (appliesToAnyServer(given, key)) return false;
  const inOptions = ([key, 'host', 'path', 'sentinels', 'Connector'] as const).map(
    (name) => given.options?.[name],
  );
  return (
    SOURCES.some((name) => given[name] !== undefined) || inOptions.some((value) => (value ?? null) !== null)
  );
}

function appliesToAnyServer(given: RedisOptions, key: ServerKey): boolean {
  if (key === 'username' || key === 'password') return typeof given.password === 'function';
  // The application's client or connector decides on TLS itself, as its SQL pool does.
  if (key !== 'tls' || given.client || given.options?.Connector) return false;
  return Boolean(given.tls) && !(typeof given.tls === 'string' && /^(false|0|no|off)$/i.test(given.tls));
}

/** Returns a function that reads the credentials, if they come from a function, a getter or the application's client. */
function changingLogin(given: RedisOptions, parsed: Parsed): (() => Login) | undefined {
  const { client, cluster, options } = parsed;
  const nested = (): Login => {
    const settings = Object(client?.options ?? cluster?.options ?? options);
    return settings.redisOptions ?? settings;
  };
  if (client === undefined && !canChange(given) && !canChange(nested())) return undefined;
  return () => {
    const { username, password, sentinelUsername, sentinelPassword } = nested();
    return {
      username: parsed.username === undefined ? username : given.username,
      password: parsed.password === undefined ? password : given.password,
      sentinelUsername,
      sentinelPassword,
    };
  };
}

/** A plain string is read only once, because a program may change its object to configure the next connection. */
function canChange(login: Login): boolean {
  return (['password', 'sentinelPassword'] as const).some((key) => {
    const isGetter = key in login && !('value' in (Object.getOwnPropertyDescriptor(login, key) ?? {}));
    return isGetter || typeof login[key] === 'function';
  });
}

function sourceOf(parsed: Parsed, warnings: string[]): Server {
  const { url, options, cluster, client, tls } = parsed;
  if (SOURCES.filter((name) => parsed[name] !== undefined).length > 1) {
    throw new QueueConfigurationException('redis(): set only one of url, cluster and client.');
  }
  if (options !== undefined && (cluster ?? client) !== undefined) {
    throw new QueueConfigurationException(
      'redis(): options cannot be combined with cluster or client. Set them in cluster.options or on the client.',
    );
  }
  if (client !== undefined) return { kind: 'client', client };
  if (cluster !== undefined) {
    const nodes = cluster.nodes.map((node) =>
      typeof node === 'string' ? withAppliedParameters(node, [], warnings) : node,
    );
    return { kind: 'cluster', ...clusterWithTls(nodes, cluster.options, tls) };
  }
  const server = SERVER_KEYS.flatMap((key) => (parsed[key] === undefined ? [] : [[key, parsed[key]]]));
  const applied =
    url && withAppliedParameters(url, options?.sentinels ? SENTINEL_PARAMETERS : ['db'], warnings);
  const merged = { ...options, ...Object.fromEntries(server), tls: options?.tls };
  return { kind: 'server', ...serverWithTls(applied, merged, tls) };
}

function isObject(value: unknown): boolean {
  return typeof value === 'object' && value !== null;
}
