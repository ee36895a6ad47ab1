import { checkMissingServer } from '../../contract/index.js';

/** The parts of `RedisOptions` that can name a server. */
interface ServerOptions {
  readonly url?: string | undefined;
  readonly host?: string | undefined;
  readonly options?: object | undefined;
  readonly cluster?: { readonly nodes: readonly unknown[] } | undefined;
  readonly client?: object | undefined;
}

/** Reports an option that names the server and is present but empty, if no other names one. In production it throws. */
export function localhostWarnings(given: ServerOptions): string[] {
  const empty = emptyServerOption(given);
  if (empty === undefined) return [];
  return [checkMissingServer(`redis(): ${empty} names no server`, "url: 'redis://localhost:6379'")];
}

function emptyServerOption(given: ServerOptions): string | undefined {
  const { url, host, cluster, client } = given;
  if (cluster !== undefined) return cluster.nodes.some(hasEmptyHost) ? 'a host in cluster.nodes' : undefined;
  const options = Object(given.options);
  const { hostname, searchParams } = new URL(url ?? 'redis://');
  const inUrl = hostname || searchParams.get('host') || searchParams.get('path');
  if (client || host || inUrl || options.host || options.path || options.Connector) return undefined;
  if (options.sentinels)
    return options.sentinels.some?.(hasEmptyHost) ? 'a host in options.sentinels' : undefined;
  const own = ['url', 'host', 'cluster', 'client'].find((name) => name in given);
  const nested = ['host', 'path', 'sentinels'].find((name) => name in options);
  if (own !== undefined || nested !== undefined) return own ?? `options.${nested}`;
  return 'options' in given && given.options === undefined ? 'options' : undefined;
}

function hasEmptyHost(node: unknown): boolean {
  return typeof node === 'object' && node !== null && 'host' in node && !node.host;
}
