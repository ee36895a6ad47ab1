import type { ClusterNode, Redis } from 'ioredis';
import { hostWithPort, type Location } from '../../contract/index.js';
import type { RedisClient } from './open-client.js';

/** Reads the options of the client, because ioredis has merged the URL into them. */
export function redisLocation(client: RedisClient, prefix: string): Location {
  if (client.isCluster) {
    const nodes: readonly ClusterNode[] = Reflect.get(client, 'startupNodes') ?? [];
    return { server: `Redis Cluster at ${nodes.map(addressOf).join(' ')}`, prefix };
  }
  const { options } = client as Redis;
  const { sentinels, name, path, db = 0 } = options;
  const server = sentinels
    ? { server: `Redis Sentinel at ${sentinels.map(addressOf).join(' ')}`, master: name }
    : { server: `Redis at ${path || addressOf(options)}` };
  return { ...server, database: String(db), prefix };
}

function addressOf(node: ClusterNode): string {
  if (typeof node === 'object') {
    const { host = 'localhost', port } = node;
    return port === undefined ? host : hostWithPort(host, port);
  }
  if (/^\d+$/.test(String(node))) return hostWithPort('localhost', node);
  const url = String(node).includes('://') ? String(node) : `redis://${node}`;
  return URL.canParse(url) ? new URL(url).host : 'an invalid URL';
}
