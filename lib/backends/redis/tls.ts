// ioredis ignores a request for TLS in several places. These functions move each request to where ioredis applies it.
import type { ConnectionOptions } from 'node:tls';
import type { ClusterNode, ClusterOptions, RedisOptions as ClientOptions } from 'ioredis';
import { QueueConfigurationException } from '../../contract/index.js';

type Tls = ConnectionOptions | undefined;
type GivenTls = ClientOptions['tls'];

export function asksForTls(url: string): boolean {
  return url.startsWith('rediss:') || Boolean(new URL(url).searchParams.get('tls'));
}

/** `demanded` is the `tls` option of `redis()`. */
export function serverWithTls(url: string | undefined, given: ClientOptions, demanded: Tls) {
  const tls = combine(demanded, given.tls);
  const options: ClientOptions = { ...given, ...(tls && { tls }) };
  // Without this option, ioredis talks to the master unencrypted.
  if (given.sentinels && (tls || (url && asksForTls(url))))
    options.enableTLSForSentinelMode = demanded !== undefined || given.enableTLSForSentinelMode !== false;
  const hasTlsAnyway = Boolean(tls ?? url?.startsWith('rediss:'));
  return { url: url && hasTlsAnyway ? withoutTlsSwitch(url) : url, options };
}

/** ioredis ignores the scheme of a node's URL, and gives only `redisOptions` to the nodes that it discovers. */
export function clusterWithTls(nodes: readonly ClusterNode[], options: ClusterOptions, demanded: Tls) {
  const urls = nodes.filter((node) => typeof node === 'string');
  const encrypted = urls.filter((url) => url.startsWith('rediss:')).length;
  if (encrypted > 0 && encrypted < nodes.length) {
    throw new QueueConfigurationException(
      `redis(): cluster.nodes must use rediss:// for all nodes or for none, but got ${encrypted} of ${nodes.length}.`,
    );
  }
  const given = [options.redisOptions, options, ...nodes].map((each): Tls => Object(each).tls).find(Boolean);
  const tls = combine(demanded, given) || (urls.some(asksForTls) && {});
  if (!tls) return { nodes, options };
  return {
    nodes: nodes.map((node) => nodeWithTls(node, tls)),
    options: { ...options, redisOptions: { ...options.redisOptions, tls } },
  };
}

/** The settings of a node win over `redisOptions`. */
function nodeWithTls(node: ClusterNode, tls: GivenTls): ClusterNode {
  if (typeof node === 'string') return withoutTlsSwitch(node);
  const turnsTlsOff = typeof node === 'object' && 'tls' in node && !node.tls;
  return turnsTlsOff ? ({ ...node, tls } as ClusterNode) : node;
}

/** Rejects the settings of ioredis that turn off the TLS that another setting asks for. Returns a warning for a doubtful one. */
export function checkTls(options: ClientOptions = {}, url = 'redis://'): string[] {
  const { tls, sentinels, enableTLSForSentinelMode } = options;
  if (url.startsWith('rediss:') && tls !== undefined && !tls) {
    throw new QueueConfigurationException(
      'redis(): options.tls turns TLS off, although the URL asks for it. Remove options.tls, or use redis://.',
    );
  }
  if (!sentinels || Boolean(tls || asksForTls(url)) === Boolean(enableTLSForSentinelMode)) return [];
  const message =
    'redis(): the connection to the master is not encrypted, because only one of the ioredis options "tls" and ' +
    '"enableTLSForSentinelMode" is on. Set both, or remove both.';
  // A program may leave this switch on, and set `tls` only in production.
  if (enableTLSForSentinelMode) return [message];
  throw new QueueConfigurationException(message);
}

/** In ioredis, a string is the name of a TLS profile. */
function combine(demanded: Tls, given: GivenTls): GivenTls {
  if (demanded === undefined) return given;
  return { ...demanded, ...(typeof given === 'string' ? { profile: given } : given) };
}

/** The parameter `tls=true` would replace the TLS options, and an empty one would turn TLS off. The name of a profile stays, because it brings a CA. */
function withoutTlsSwitch(text: string): string {
  const url = new URL(text);
  const value = url.searchParams.get('tls');
  if (value === null || value.startsWith('RedisCloud')) return text;
  url.searchParams.delete('tls');
  return url.href;
}
