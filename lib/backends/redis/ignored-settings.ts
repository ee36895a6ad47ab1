// Rejects a setting that would be ignored, unless it agrees with the one in effect. Applying it instead would strand the jobs
// that are stored already.
import type { ClusterNode, ClusterOptions, RedisOptions as ClientOptions } from 'ioredis';
import { QueueConfigurationException } from '../../contract/index.js';
import { describe } from '../../internal/describe.js';
import { coversPrefix } from '../../internal/prefix.js';
import { DEFAULT_PREFIX } from './default-prefix.js';
import type { RedisSource } from './source.js';
import { asksForTls } from './tls.js';

const DEFAULTS = { host: 'localhost', port: 6379, username: 'default', password: '', db: 0, tls: false };

export type ServerKey = keyof typeof DEFAULTS;
export const SERVER_KEYS = Object.keys(DEFAULTS) as ServerKey[];

type ServerSettings = { readonly [Key in ServerKey]?: unknown };

/** An environment variable that is not set becomes one of these values. */
function isUnset(value: unknown): boolean {
  return (value ?? '') === '' || Number.isNaN(value);
}

/** `place` names where the settings were given, such as "the option". On a cluster, they must agree with one of the nodes. */
export function assertInEffect(place: string, settings: ServerSettings, source: RedisSource): void {
  for (const key of SERVER_KEYS.filter((each) => !isUnset(settings[each]))) {
    const wanted = comparable(key, settings[key]);
    const inEffect = serversOf(source).map((server) => comparable(key, server[key]));
    if (inEffect.includes(wanted)) continue;
    const isSecret = key === 'password' || key === 'username';
    const values = isSecret ? '' : ` It is ${describe(wanted)}, but the queue uses ${describe(inEffect[0])}.`;
    throw new QueueConfigurationException(
      `redis(): ${place} "${key}" would be ignored, because it conflicts with the URL, client, cluster or options that name ` +
        `the server.${values} Remove it, or change the other setting. Stored jobs do not move to another server or database.`,
    );
  }
}

function comparable(key: ServerKey, value: unknown): string {
  const text = String(value || DEFAULTS[key]);
  if (key === 'tls') return String(!/^(false|0|no|off)$/i.test(text));
  if (key !== 'host') return text;
  return text
    .toLowerCase()
    .replace(/^\[(.*)]$/, '$1')
    .replace(/^(127\.0\.0\.1|::1)$/, 'localhost');
}

/** Returns the settings with which ioredis connects: those of the server, or of each sentinel or cluster node. */
function serversOf(source: RedisSource): readonly ServerSettings[] {
  const options: ClientOptions & ClusterOptions = Object(
    source.kind === 'client' ? source.client.options : source.options,
  );
  const nodes: readonly ClusterNode[] | undefined =
    source.kind === 'client' ? Reflect.get(source.client, 'startupNodes') : Reflect.get(source, 'nodes');
  if (nodes !== undefined) return nodes.map((node) => ({ ...options.redisOptions, ...settingsOf(node) }));
  const server = { ...options, ...(source.kind === 'server' && source.url && settingsOf(source.url)) };
  return options.sentinels?.map(({ host, port }) => ({ ...server, host, port })) ?? [server];
}

/** Reads a URL or the address of a node as ioredis does. A URL with half a login also overrides the other half. */
function settingsOf(node: ClusterNode): ServerSettings {
  if (typeof node === 'object') return node;
  if (/^\d+$/.test(String(node))) return { port: node };
  const text = String(node).includes('://') ? String(node) : `redis://${node}`;
  const { hostname, port, pathname, username, password, searchParams } = new URL(text);
  const parts = { host: hostname, port, db: pathname.slice(1), tls: asksForTls(text) };
  return {
    ...Object.fromEntries(searchParams),
    ...Object.fromEntries(Object.entries(parts).filter(([, value]) => value)),
    ...((username || password) && {
      username: decodeURIComponent(username),
      password: decodeURIComponent(password),
    }),
  };
}

/** Applications that differ only in the `keyPrefix` of ioredis would run each other's jobs. */
export function assertKeyPrefix(keyPrefix: unknown, prefix: string): void {
  if (!keyPrefix || coversPrefix(prefix, String(keyPrefix), DEFAULT_PREFIX)) return;
  throw new QueueConfigurationException(
    `redis(): the ioredis option "keyPrefix" is ${describe(String(keyPrefix))}, but it would be ignored, and the queue's keys start ` +
      `with "${prefix}:". To keep those keys, remove keyPrefix, or pass client.duplicate({ keyPrefix: '', lazyConnect: true }). ` +
      'To separate applications, put its name into the option "prefix" once the queues are empty, because stored jobs do not move.',
  );
}
