import * as v from 'valibot';
import { serverUrl } from '../../internal/server-url.js';

const SCHEME = /^(?:redis|valkey)(s?):\/\//i;

/** The result starts with `redis://` or `rediss://`. ioredis turns TLS on for no other spelling. */
export const REDIS_URL = v.pipe(
  serverUrl(SCHEME, {
    example: 'redis://user:password@host:6379/0',
    severalHosts: 'Name one server, or list the hosts in cluster.nodes or options.sentinels of redis().',
  }),
  v.transform((url) => url.replace(SCHEME, (_, secure: string) => (secure ? 'rediss://' : 'redis://'))),
);

/** The options of ioredis that work as strings, and that the queue does not override. */
const URL_PARAMETERS =
  'host port path username password family tls connectionName protocol disconnectTimeout'.split(' ');
/** One of these that differs from the setting in effect is an error, so none needs a warning. */
const CHECKED_PARAMETERS = 'host port db username password keyPrefix'.split(' ');
export const SENTINEL_PARAMETERS =
  'db name role sentinelUsername sentinelPassword sentinelTLS enableTLSForSentinelMode failoverDetector'.split(
    ' ',
  );

/**
 * Removes the parameters that are not applied, and warns about each. ioredis would copy them over the queue's options,
 * including those that keep a command from being sent twice.
 */
export function withAppliedParameters(
  text: string,
  alsoApplied: readonly string[],
  warnings: string[],
): string {
  const url = new URL(text);
  const login = url.username + url.password;
  // A parameter does not override the main part of the URL.
  const main: Record<string, string> = {
    host: url.host,
    port: url.port,
    db: url.pathname.slice(1),
    username: login,
    password: login,
  };
  const isApplied = (name: string): boolean =>
    [...URL_PARAMETERS, ...alsoApplied].includes(name) && !main[name];
  const ignored = [...url.searchParams].filter(([name]) => !isApplied(name));
  for (const [name] of ignored) {
    url.searchParams.delete(name);
    if (CHECKED_PARAMETERS.includes(name)) continue;
    const warning = `redis(): the URL parameter "${name}" is ignored. Remove it. Use rediss:// for TLS, and \`options\` for other settings.`;
    if (!warnings.includes(warning)) warnings.push(warning);
  }
  return ignored.length === 0 ? text : url.href;
}
