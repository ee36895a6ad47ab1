import { hostWithPort } from '../../contract/index.js';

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

const SCHEME = /^amqps?:\/\//i;
/** The groups are the scheme, the credentials, the comma-separated hosts and the rest. */
const HOST_LIST = /^(amqps?:\/\/)([^/?#]*@)?([^/?#@]*)(\/(?!\/).*|[?#].*)?$/i;

/** Returns the addresses in a URL, or null if it is invalid. */
export function brokerAddresses(url: string): readonly BrokerAddress[] | null {
  const addresses = splitUrls(url).map(brokerAddress);
  return addresses.every((address) => address !== null) ? addresses : null;
}

/** Accepts `amqp://a,amqp://b`, and also `amqp://user:password@a,b:5673/vhost`, where the hosts share the rest. */
function splitUrls(text: string): readonly string[] {
  const parts = text.split(',');
  if (parts.every((part) => SCHEME.test(part))) return parts;
  const [, scheme = '', user = '', hosts = '', rest = ''] = HOST_LIST.exec(text) ?? [];
  return hosts.split(',').map((host) => `${scheme}${user}${host}${rest}`);
}

function brokerAddress(text: string): BrokerAddress | null {
  if (!SCHEME.test(text) || !URL.canParse(text)) return null;
  const url = new URL(text);
  if (url.hostname === '') return null;
  const heartbeat = Number(url.searchParams.get('heartbeat') ?? Number.NaN);
  const hasCredentials = url.username !== '' || url.password !== '';
  // After an unencoded "?", the rest of a password looks like a parameter.
  const mayBeSecret = !hasCredentials && url.search.includes('@');
  try {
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
      parameters: mayBeSecret ? ['***'] : [...url.searchParams.keys()],
    };
  } catch {
    // The user name or password has an unencoded "%".
    return null;
  }
}

/** Formats an address for a message, without its credentials. */
export function hostAndPort({ protocol, hostname, port }: BrokerAddress): string {
  return hostWithPort(hostname, port ?? (protocol === 'amqps' ? 5671 : 5672));
}
