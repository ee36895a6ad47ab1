import { fileURLToPath } from 'node:url';
import { QueueConfigurationException } from '../../contract/index.js';
import { readTls, type Tls, type UrlParameters } from './url-tls.js';

export type ServerDriver = 'postgresql' | 'mariadb' | 'mysql';

/** A database server and how to log in to it. A part that is undefined gets the driver's default. */
export interface Server {
  readonly driver: ServerDriver;
  /** A host name, or a Unix socket if it starts with a slash. */
  readonly host?: string | undefined;
  readonly port?: number | undefined;
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly database?: string | undefined;
  /** The TLS settings to try, in order. */
  readonly tls: readonly Tls[];
  readonly schema?: string | undefined;
  /** PostgreSQL's command-line options for the session, such as `-c search_path=app`. */
  readonly options?: string | undefined;
  readonly applicationName?: string | undefined;
  readonly isBehindPgbouncer?: boolean;
}

export interface UrlContext {
  /** Begins each message, such as "sql(): url". */
  readonly owner: string;
  /** The `ssl` option, which wins over the URL. */
  readonly ssl?: Tls;
  /** Whether the `schema` option is set, which wins too. */
  readonly hasSchema?: boolean;
  /** Set for `connection.url`, whose server and user have never come from the query. */
  readonly driver?: ServerDriver;
  readonly warn: (message: string) => void;
}

/** The URL schemes that each driver accepts. The first driver that lists a scheme is its default. */
const SCHEMES = {
  postgresql: ['postgresql:', 'postgres:'],
  mysql: ['mysql:'],
  mariadb: ['mariadb:', 'mysql:'],
};

/** The name is written into statements, in quotes. */
const SCHEMA_NAME = /^[\w-]{1,63}$/;

/** Stands in for an empty host after a user name, which libpq allows and `URL` does not. */
const NO_HOST = 'no-host';

/** Reads the URL of a database, and warns about each parameter that is not applied. No message shows a value. */
export function readUrl(
  url: string,
  context: UrlContext,
): Server | { readonly driver: 'sqlite'; readonly file: string } {
  const { owner, warn } = context;
  const [, path, query] = /^(?:sqlite|file):(?:\/\/)?([^?]*)\??(.*)$/i.exec(url) ?? [];
  if (path === undefined) return readServerUrl(url, context);
  if (path === '') fail(owner, 'must name a file, as in sqlite:./queue.sqlite.');
  for (const name of new URLSearchParams(query).keys()) warn(ignored(owner, name));
  return { driver: 'sqlite', file: url.startsWith('file:///') ? fileURLToPath(url) : decode(owner, path) };
}

export function readServerUrl(text: string, context: UrlContext): Server {
  const { owner } = context;
  const url = parse(owner, text);
  const driver = driverOf(url, context);
  const unread = new Map([...url.searchParams].map(([name, value]) => [normalize(name), { name, value }]));
  const take: UrlParameters['take'] = (...names) => {
    const name = names.find((candidate) => unread.has(candidate)) ?? '';
    const value = unread.get(name)?.value;
    unread.delete(name);
    return value || undefined;
  };
  const override = context.driver === undefined || url.hostname === NO_HOST ? take : () => undefined;
  const hostname = url.hostname === NO_HOST ? '' : url.hostname.replace(/^\[(.*)\]$/, '$1');
  const host = override('host', 'socket', 'socketpath') ?? decode(owner, hostname);
  const isPostgresql = driver === 'postgresql';
  const usesSchema = context.hasSchema !== true && SCHEMA_NAME.test(unread.get('schema')?.value ?? '');
  const server: Server = {
    driver,
    host,
    port: Number(override('port') ?? url.port) || undefined,
    user: override('user') ?? decode(owner, url.username),
    password: override('password') ?? decode(owner, url.password),
    database: decode(owner, url.pathname.slice(1)),
    tls: context.ssl === undefined ? readTls({ owner, take, unread }, host, isPostgresql) : [context.ssl],
    schema: usesSchema ? take('schema') : undefined,
    options: isPostgresql ? take('options') : undefined,
    applicationName: isPostgresql ? take('applicationname') : undefined,
    isBehindPgbouncer: isPostgresql && /^(true|1)$/i.test(take('pgbouncer') ?? ''),
  };
  for (const { name } of unread.values()) context.warn(ignored(owner, name));
  return server;
}

function parse(owner: string, text: string): URL {
  const complete = URL.canParse(text) ? text : text.replace('@/', `@${NO_HOST}/`);
  if (!URL.canParse(complete)) {
    if (/:\/\/.*@/.test(text)) failUnencoded(owner);
    fail(owner, 'must be a URL such as postgresql://user:password@host:5432/database.');
  }
  const url = new URL(complete);
  // After a "/", "?" or "#" in a password, the real host ends up in a later part of the URL.
  const later = url.pathname + [...url.searchParams.keys()].join() + url.hash;
  const hasLostPath = url.pathname === '' && /@.*\//.test(url.search);
  if (url.host !== '' && (/@.*\//.test(later) || hasLostPath)) failUnencoded(owner);
  return url;
}

function driverOf({ protocol }: URL, { owner, driver }: UrlContext): ServerDriver {
  const candidates = driver === undefined ? (Object.keys(SCHEMES) as ServerDriver[]) : [driver];
  const found = candidates.find((candidate) => SCHEMES[candidate].includes(protocol));
  if (found !== undefined) return found;
  // The scheme is not shown: in a malformed URL, it may be the user name.
  return fail(
    owner,
    driver === undefined
      ? 'must start with postgresql://, postgres://, mysql://, mariadb://, sqlite: or file:.'
      : `must start with ${SCHEMES[driver].join('// or ')}//, because the driver is ${driver}.`,
  );
}

/** Tools spell one parameter as `sslmode`, `ssl-mode`, `ssl_mode` or `sslMode`. */
function normalize(name: string): string {
  return name.toLowerCase().replaceAll(/[-_]/g, '');
}

function decode(owner: string, part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return failUnencoded(owner);
  }
}

function ignored(owner: string, name: string): string {
  return `${owner}: the parameter "${name.slice(0, 40)}" is ignored. docs/sql-connections.md says which parameters apply, and when.`;
}

function failUnencoded(owner: string): never {
  return fail(
    owner,
    'is not a valid URL. If the password contains characters such as # / ? @ or %, percent-encode it with ' +
      'encodeURIComponent(). For example, write # as %23.',
  );
}

function fail(owner: string, problem: string): never {
  throw new QueueConfigurationException(`${owner} ${problem}`);
}
