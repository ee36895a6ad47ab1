import type { ConnectionOptions } from 'node:tls';
import type { Cluster, ClusterNode, ClusterOptions, Redis, RedisOptions as ClientOptions } from 'ioredis';
import * as v from 'valibot';
import {
  FAILED_JOBS,
  type FailedJobsOption,
  FEATURE_OPTIONS,
  type FeatureOptions,
  QueueConfigurationException,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import {
  DIGITS,
  type EntriesOf,
  integer,
  must,
  parseOptions,
  positive,
  unknownOptions,
} from '../../internal/options.js';
import { DEFAULT_PREFIX, keyPrefixWarnings, localhostWarnings } from './misplaced-jobs.js';
import { REDIS_URL, SENTINEL_PARAMETERS, withAppliedParameters } from './redis-url.js';

/** The nodes and the client options of a Redis Cluster. */
export interface RedisClusterOptions {
  /**
   * Some of the nodes, as `redis://host:port` or `{ host, port }`. The others are discovered through them. For TLS, use
   * `rediss://` for all of them.
   */
  readonly nodes: readonly ClusterNode[];
  /** Options for the `Cluster` of ioredis. The username, the password and TLS go in `redisOptions`. */
  readonly options?: ClusterOptions;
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
   * The hostname or IP address. Defaults to `localhost`. This option and the next five are ignored, with a warning, if
   * `url`, `cluster`, `client` or `options` names the server.
   */
  readonly host?: string | undefined;
  /** Defaults to 6379. */
  readonly port?: number | string | undefined;
  readonly username?: string | undefined;
  readonly password?: string | undefined;
  /** The database number. Defaults to 0. */
  readonly db?: number | string | undefined;
  /** `true` or options such as `{ ca }` turn on TLS. */
  readonly tls?: boolean | ConnectionOptions | undefined;
  /** Options for ioredis, such as `tls`, or `sentinels` and `name`. They can be combined with `url`. */
  readonly options?: ClientOptions;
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
}

export type RedisSource =
  | { readonly kind: 'server'; readonly url: string | undefined; readonly options: ClientOptions }
  | { readonly kind: 'cluster'; readonly nodes: readonly ClusterNode[]; readonly options: ClusterOptions }
  | { readonly kind: 'client'; readonly client: Redis | Cluster };

export type RedisSettings = ReturnType<typeof redisSettings>;

const HOST = must(
  'a hostname or an IP address without a port',
  v.pipe(
    v.string(),
    v.check((host) => !/[\s/@]|^[^:]*:\d+$/.test(host)),
    v.transform((host) => host.replace(/^\[(.*)]$/, '$1')),
  ),
  { secret: true, advice: 'Pass a URL as `url`.' },
);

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

const CLUSTER = v.object({
  nodes: v.optional(must('an array of one or more nodes', v.pipe(v.array(NODE), v.nonEmpty())), []),
  options: v.optional(clientOptions<ClusterOptions>(), () => ({})),
} satisfies EntriesOf<RedisClusterOptions>);

const SERVER = {
  host: v.optional(HOST),
  port: v.optional(v.pipe(DIGITS, integer(1, 65_535))),
  username: v.optional(TEXT),
  password: v.optional(TEXT),
  db: v.optional(v.pipe(DIGITS, integer(0))),
  tls: v.optional(TLS),
};

const OPTIONS = v.object({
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
  ...FEATURE_OPTIONS,
} satisfies EntriesOf<RedisOptions>);

type ServerKey = keyof typeof SERVER;
const SERVER_KEYS = Object.keys(SERVER) as ServerKey[];
const SOURCES = ['url', 'cluster', 'client'] as const;

/** Throws `QueueConfigurationException` for an invalid option. `warnings` name the settings that have no effect. */
export function redisSettings(given: RedisOptions) {
  const warnings = unknownOptions('redis()', OPTIONS, given);
  // Each key is read from the object itself, which may be a configuration class with getters.
  const input = Object.fromEntries(Object.keys(OPTIONS.entries).map((key) => [key, Reflect.get(given, key)]));
  for (const key of SERVER_KEYS) if (!isUsed(given, key, warnings)) input[key] = undefined;
  const parsed = parseOptions('redis()', OPTIONS, input, QueueConfigurationException);
  const { prefix, leaseSeconds, failedJobs, commandTimeoutMs, idlePollSeconds, limits } = parsed;
  const source = sourceOf(parsed, warnings);
  const clients = givenClientOptions(source);
  const urls = [parsed.url, ...(parsed.cluster?.nodes ?? [])].filter((url) => typeof url === 'string');
  assertDatabases(clients, parsed.url);
  warnings.push(...keyPrefixWarnings(clients, urls, prefix), ...localhostWarnings(given));
  return {
    source,
    isCluster: source.kind === 'cluster' || (source.kind === 'client' && source.client.isCluster),
    /** The TLS options of every connection, for `doctor`. */
    tls: tlsOptionsOf(clients, urls),
    prefix,
    leaseSeconds,
    failedJobs,
    commandTimeoutMs,
    idlePollSeconds,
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

/** Returns every object of ioredis options that the application has supplied. */
function givenClientOptions(source: RedisSource): readonly ClientOptions[] {
  const options = (source.kind === 'client' ? source.client.options : source.options) as
    | ClusterOptions
    | undefined;
  const nodes = source.kind === 'cluster' ? source.nodes : [];
  return [options, options?.redisOptions, ...nodes].filter(isObject) as ClientOptions[];
}

function tlsOptionsOf(clients: readonly ClientOptions[], urls: readonly string[]): readonly unknown[] {
  const isOnByUrl = urls.some((url) => url.startsWith('rediss:') || new URL(url).searchParams.get('tls'));
  const given = clients.flatMap(({ tls, sentinelTLS }) => [tls, sentinelTLS]).filter(Boolean);
  return given.length === 0 ? [isOnByUrl] : given;
}

/** Every other way to name a server takes precedence, so that a program which uses both keeps its jobs. */
function isUsed(given: RedisOptions, key: ServerKey, warnings: string[]): boolean {
  // An environment variable that is not set becomes one of these.
  if ((given[key] ?? '') === '') return false;
  const rivals = ([key, 'host', 'path', 'sentinels', 'Connector'] as const)
    .filter((name) => (given.options?.[name] ?? null) !== null)
    .map((name) => `options.${name}`);
  const rival = SOURCES.find((name) => given[name] !== undefined) ?? rivals[0];
  if (rival === undefined && !Number.isNaN(given[key])) return true;
  const reason = rival === undefined ? 'it is NaN' : `"${rival}" is set. Set it there or remove it`;
  warnings.push(`redis(): the option "${key}" is ignored, because ${reason}.`);
  return false;
}

function sourceOf(parsed: v.InferOutput<typeof OPTIONS>, warnings: string[]): RedisSource {
  const { url, options, cluster, client } = parsed;
  if (SOURCES.filter((name) => parsed[name] !== undefined).length > 1) {
    throw new QueueConfigurationException('redis(): set only one of url, cluster and client.');
  }
  if (options !== undefined && (cluster ?? client) !== undefined) {
    throw new QueueConfigurationException(
      'redis(): options cannot be combined with cluster or client. Set them in cluster.options or on the client.',
    );
  }
  if (client !== undefined) return { kind: 'client', client };
  if (cluster !== undefined) return clusterSource(cluster, warnings);
  const server = SERVER_KEYS.flatMap((key) => (parsed[key] === undefined ? [] : [[key, parsed[key]]]));
  if (url?.startsWith('rediss:') && options?.tls !== undefined && !options.tls) {
    warnings.push('redis(): options.tls turns TLS off, although the URL asks for it. Remove options.tls.');
  }
  return {
    kind: 'server',
    url: url && withAppliedParameters(url, options?.sentinels ? SENTINEL_PARAMETERS : ['db'], warnings),
    options: { ...options, ...Object.fromEntries(server) },
  };
}

function clusterSource(
  { nodes: given, options }: v.InferOutput<typeof CLUSTER>,
  warnings: string[],
): RedisSource {
  const nodes = given.map((node) =>
    typeof node === 'string' ? withAppliedParameters(node, [], warnings) : node,
  );
  const encrypted = nodes.filter((node) => typeof node === 'string' && node.startsWith('rediss:')).length;
  if (encrypted === 0) return { kind: 'cluster', nodes, options };
  if (encrypted < nodes.length) {
    throw new QueueConfigurationException(
      `redis(): cluster.nodes must use rediss:// for all nodes or for none, but got ${encrypted} of ${nodes.length}.`,
    );
  }
  // ioredis ignores the scheme of a node's URL, and would send the password unencrypted.
  const redisOptions = { ...options.redisOptions, tls: options.redisOptions?.tls || {} };
  return { kind: 'cluster', nodes, options: { ...options, redisOptions } };
}

function isObject(value: unknown): boolean {
  return typeof value === 'object' && value !== null;
}
