import * as v from 'valibot';
import { hostWithPort } from '../../contract/index.js';
import { must } from '../../internal/options.js';
import { urlProblem } from '../../internal/server-url.js';

/** One RabbitMQ node, with the field names of amqplib. */
export interface BrokerAddress {
  readonly protocol: 'amqp' | 'amqps';
  readonly hostname: string;
  readonly port?: number;
  readonly username?: string;
  readonly password?: string;
  readonly vhost: string;
  /** The URL's `heartbeat` parameter, if it is valid. */
  readonly heartbeatSeconds?: number;
  /** The names of the URL's parameters, for warnings. */
  readonly parameters: readonly string[];
}

const EXAMPLE = 'amqp://user:password@host:5672/vhost';
/** The groups are the scheme with the credentials, the comma-separated hosts and the rest. */
const HOST_LIST = /^(amqps?:\/\/(?:[^/?#]*@)?)([^/?#@]*)(\/(?!\/).*|[?#].*)?$/i;

/** One URL or an array of them. Each may list several hosts. */
export const BROKER_ADDRESSES = v.pipe(
  must(
    `a URL such as ${EXAMPLE}, or an array of such URLs`,
    v.union([v.string(), v.pipe(v.array(v.string()), v.nonEmpty())]),
    { secret: true },
  ),
  v.transform((given) => [given].flat().flatMap(splitUrls)),
  v.check(
    (urls) => !urls.some(problemOf),
    ({ input }) => input.map(problemOf).find(Boolean) ?? '',
  ),
  v.transform((urls) => urls.map(brokerAddress)),
);

/** Accepts `amqp://a,amqp://b`, and also `amqp://user:password@a,b:5673/vhost`, where the hosts share the rest. */
function splitUrls(text: string): readonly string[] {
  return text
    .trim()
    .split(/\s*,\s*(?=amqps?:\/\/)/i)
    .flatMap((url) => {
      const [, start = '', hosts, rest = ''] = HOST_LIST.exec(url) ?? [];
      return hosts?.split(/\s*,\s*/).map((host) => start + host + rest) ?? url;
    });
}

function problemOf(url: string): string | undefined {
  const problem = urlProblem(url, {
    example: EXAMPLE,
    severalHosts: 'Begin each URL with amqp:// or amqps://.',
  });
  const isBroker = /^amqps?:\/\/[^/?#]/i.test(url);
  return problem ?? (isBroker ? undefined : `must be a URL such as ${EXAMPLE}, with that scheme and a host.`);
}

function brokerAddress(text: string): BrokerAddress {
  const url = new URL(text);
  const heartbeat = Number(url.searchParams.get('heartbeat') ?? Number.NaN);
  const hasCredentials = url.username !== '' || url.password !== '';
  return {
    protocol: url.protocol === 'amqps:' ? 'amqps' : 'amqp',
    hostname: url.hostname.replace(/^\[|\]$/g, ''),
    ...(url.port === '' ? {} : { port: Number(url.port) }),
    ...(hasCredentials
      ? { username: decodeURIComponent(url.username), password: decodeURIComponent(url.password) }
      : {}),
    // amqplib decodes it.
    vhost: url.pathname.slice(1),
    ...(Number.isInteger(heartbeat) && heartbeat >= 0 ? { heartbeatSeconds: heartbeat } : {}),
    parameters: [...url.searchParams.keys()],
  };
}

/** Formats an address for a message, without its credentials. */
export function hostAndPort({ protocol, hostname, port }: BrokerAddress): string {
  return hostWithPort(hostname, port ?? (protocol === 'amqps' ? 5671 : 5672));
}
