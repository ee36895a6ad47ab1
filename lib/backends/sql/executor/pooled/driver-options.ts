import { connect, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { QueueConfigurationException } from '../../../../contract/index.js';
import type { ClientLibrary, MikroOrmLike } from '../mikro-orm.js';

export type Options = { readonly [name: string]: unknown };

export interface SocketOwner {
  /** Records the socket of a connection, and returns it. `abort` destroys it in a way that the client library notices. */
  readonly keep: (socket: Duplex, abort: (socket: Duplex) => void) => Duplex;
  /** Calls the listener when the connection has failed or is being closed. */
  readonly onLost: (listener: () => void) => void;
}

type StreamCallback = (error?: Error | null, socket?: Duplex) => void;

/**
 * Returns the application's `driverOptions`.
 *
 * @throws QueueConfigurationException when they are a client, from which no more connections can be made
 */
export function userOptions(orm: MikroOrmLike): Options {
  let given: unknown = orm.config?.get('driverOptions');
  if (typeof given === 'function' && !('context' in given)) given = given();
  if (given === undefined || given === null) return {};
  const client = clientIn(given);
  if (client === null) return given as Options;
  throw new QueueConfigurationException(
    `sql(): expected the driverOptions of the MikroORM to be options, of which the queue makes a pool of its own, came ${client}. ` +
      'Give sql() a `connection` to the same database instead of that MikroORM.',
  );
}

function clientIn(given: unknown): string | null {
  if (typeof given === 'function' || hasKey(given, 'context')) return 'a knex instance';
  if (hasKey(given, 'getExecutor') || hasKey(given, 'startTransaction')) return 'a Kysely instance';
  return hasKey(given, 'createDriver') ? 'a Kysely dialect' : null;
}

function hasKey(value: unknown, key: string): boolean {
  return typeof value === 'object' && value !== null && key in value;
}

/**
 * Returns what the queue changes in the `given` options of a client library. The library's own timeouts are turned off,
 * because they count the time for which the event loop is blocked. The queue has deadlines that do not.
 */
export function clientOverrides(library: ClientLibrary, given: Options, owner: SocketOwner): Options {
  const stream = streamOption(library, given, owner);
  if (library === 'pg') return { stream, connectionTimeoutMillis: 0, query_timeout: 0 };
  const { foundRows, flags } = given;
  return {
    stream,
    connectTimeout: 0,
    // The login carries the character set, and the queue needs no time zone. Otherwise mariadb sets both with statements
    // of its own, and a connection that is lost during those ends the process with an unhandled rejection.
    charset: 'utf8mb4',
    timezone: 'local',
    // The queue counts matched rows, which is the default of both libraries.
    ...(foundRows === undefined ? {} : { foundRows: true }),
    ...(flags ? { flags: String(flags).replaceAll(/-FOUND_ROWS/gi, 'FOUND_ROWS') } : {}),
    // mariadb would use another socket than ours for a path or after a redirect.
    ...(library === 'mariadb' ? { socketTimeout: 0, socketPath: null, permitRedirect: false } : {}),
  };
}

/** The `stream` option is the public way to get at the socket in all three libraries. An application's own one is kept. */
function streamOption(library: ClientLibrary, given: Options, { keep, onLost }: SocketOwner): unknown {
  const custom =
    typeof given['stream'] === 'function'
      ? (given['stream'] as (argument: unknown) => Duplex | undefined)
      : undefined;
  // pg connects the socket itself.
  if (library === 'pg')
    return (argument: unknown) => keep(custom?.(argument) ?? new Socket(), abortWithError);
  if (library === 'mysql2') {
    // mysql2 passes its own settings, which include the parts of a `uri`.
    return (argument?: { readonly config?: Options }) =>
      keep(custom?.(argument) ?? connectToMysql(argument?.config ?? given), abortWithError);
  }
  return (callback: StreamCallback): void => {
    let state: 'waiting' | 'done' | 'aborted' = 'waiting';
    const done: StreamCallback = (error, socket) => {
      if (state === 'aborted') return void socket?.destroy();
      state = 'done';
      if (error) callback(error);
      else callback(null, keep(socket ?? connectToMysql(given), abortWithEnd));
    };
    // The application's function may never call back.
    onLost(() => {
      if (state !== 'waiting') return;
      state = 'aborted';
      callback(aborted());
    });
    const returned = custom === undefined ? connectToMysql(given) : custom(done);
    if (returned) done(null, returned);
  };
}

/** The error has a code, as network errors do, so the outcome of a running statement is reported as unknown. */
export function aborted(): Error {
  return Object.assign(new Error('The queue stopped waiting for the database.'), { code: 'ECONNABORTED' });
}

function abortWithError(socket: Duplex): void {
  socket.destroy(aborted());
}

/** mariadb ignores a socket that only closes. After an error it removes the listeners of its TLS socket, which then throws. */
function abortWithEnd(socket: Duplex): void {
  socket.emit('end');
  socket.destroy();
}

function connectToMysql({ socketPath, host, port, ...given }: Options): Socket {
  if (typeof socketPath === 'string' && socketPath !== '') return connect(socketPath);
  return connect({
    host: typeof host === 'string' && host !== '' ? host : 'localhost',
    port: Number(port) || 3306,
    noDelay: true,
    keepAlive: given['enableKeepAlive'] !== false,
    keepAliveInitialDelay: Number(given['keepAliveInitialDelay']) || 0,
  });
}
