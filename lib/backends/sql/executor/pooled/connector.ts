import { QueueConfigurationException } from '../../../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../../../internal/deadline.js';
import { type ClientLibrary, hasMethod, knexOf, type MikroOrmLike } from '../mikro-orm.js';
import { aborted, clientOverrides, type Options, type SocketOwner, userOptions } from './driver-options.js';

/** Makes one connection of a client library, with the settings of a MikroORM. */
export interface Connector {
  /** Connects and logs in. It is called once at most. */
  connect(): Promise<object>;
  /** Logs out of the connection, if there is one, and frees the connector. */
  end(raw: object | undefined): Promise<void>;
}

export type NewConnector = (owner: SocketOwner) => Promise<Connector>;

/** What the connection classes of MikroORM 6 and 7 have in common. */
interface OrmConnection {
  connect(options?: { readonly skipOnConnect: boolean }): Promise<void> | void;
  getConnectionOptions(): Options;
  close(): Promise<void>;
}

type OrmConnectionClass = new (config: unknown, options: object, type: 'write') => OrmConnection;

interface PgPool {
  connect(): Promise<object>;
  end(): Promise<void>;
  on(event: 'error', listener: () => void): unknown;
}

interface Mysql2Pool {
  getConnection(done: (error: Error | null, raw: object) => void): void;
  end(done: () => void): void;
}

/** knex would print each lost connection. The queue reports them itself. */
const QUIET = { warn: () => undefined, error: () => undefined };

/**
 * Each connector is another connection object of the MikroORM, with a pool of one. That way MikroORM still loads the
 * client library and builds its options, and the queue knows which socket belongs to which connection.
 *
 * @throws QueueConfigurationException when this MikroORM cannot make such connections
 */
export function connectorsOf(orm: MikroOrmLike, library: ClientLibrary): NewConnector {
  const connection = orm.em.getConnection();
  // This throws at startup what each connector would throw later.
  userOptions(orm);
  if (hasMethod(connection, 'getKnex')) return (owner) => knexConnector(orm, library, owner);
  if (hasMethod(connection, 'getNativeClient')) return (owner) => nativeConnector(orm, library, owner);
  throw unsupported('MikroORM has neither getKnex() nor getNativeClient()');
}

/** The error for a dependency that lacks something that the queue needs. */
export function unsupported(lack: string): QueueConfigurationException {
  return new QueueConfigurationException(
    `sql(): the installed ${lack}. Use MikroORM 6.6, or 7.2.1 or later, with the database driver that it installs.`,
  );
}

/** MikroORM 6 merges these `driverOptions` over those of the application, and passes them to knex. */
async function knexConnector(
  orm: MikroOrmLike,
  library: ClientLibrary,
  owner: SocketOwner,
): Promise<Connector> {
  const user = userOptions(orm);
  const own = newOrmConnection(orm, withOwnPoolOptions(orm), {
    connection: await knexConnection(orm, library, user['connection'], owner),
    acquireConnectionTimeout: LONGEST_TIMER_MS,
    pool: {
      min: 0,
      max: 1,
      propagateCreateError: true,
      acquireTimeoutMillis: LONGEST_TIMER_MS,
      createTimeoutMillis: LONGEST_TIMER_MS,
      afterCreate: abortableAfterCreate(orm, owner),
    },
    log: user['log'] ?? QUIET,
  });
  const client: unknown = knexOf(own)?.client;
  if (!hasMethod(client, 'acquireConnection') || !hasMethod(client, 'releaseConnection')) {
    throw unsupported('knex has no acquireConnection() and releaseConnection()');
  }
  return {
    connect: async () => (await client.acquireConnection()) as object,
    async end(raw) {
      if (raw !== undefined) await client.releaseConnection(raw);
      await own.close();
    },
  };
}

/** Returns the `connection` option of knex. The application's functions are called now, so knex waits only for the socket. */
async function knexConnection(
  orm: MikroOrmLike,
  library: ClientLibrary,
  custom: unknown,
  owner: SocketOwner,
): Promise<unknown> {
  if (typeof custom === 'function') {
    const found = (await custom()) as Options;
    // knex and pg make passwords and keys non-enumerable. MikroORM would copy an object without them, but not a function.
    const names = Object.getOwnPropertyNames(found).filter((name) => name !== 'expirationChecker');
    const given = Object.fromEntries(names.map((name) => [name, found[name]]));
    return () => ({ ...given, ...clientOverrides(library, given, owner) });
  }
  if (typeof custom === 'string') {
    if (library === 'pg') return { connectionString: custom, ...clientOverrides(library, {}, owner) };
    throw new QueueConfigurationException(
      'sql(): driverOptions.connection cannot be a string on MySQL or MariaDB. Put the URL in the clientUrl option of MikroORM.',
    );
  }
  const given: Options = {
    ...(orm.em.getConnection() as OrmConnection).getConnectionOptions(),
    ...Object.fromEntries(Object.entries(custom ?? {}).filter(([, value]) => value !== undefined)),
  };
  const settings = { ...given, ...clientOverrides(library, given, owner) };
  if (typeof given['password'] !== 'function') return settings;
  const secret = (await given['password']()) as string | { readonly password: string };
  return { ...settings, password: typeof secret === 'string' ? secret : secret.password };
}

/** Ends the application's hook when the connection is lost. Otherwise knex's timers would keep the process running. */
function abortableAfterCreate(orm: MikroOrmLike, { onLost }: SocketOwner): unknown {
  const pools = [userOptions(orm)['pool'], orm.config?.get('pool')];
  const pool = pools.find((options) => hasMethod(options, 'afterCreate'));
  if (pool === undefined) return undefined;
  return (raw: object, done: (error: Error) => void): unknown => {
    onLost(() => done(aborted()));
    return pool.afterCreate(raw, done);
  };
}

/** MikroORM 6 merges into its `pool` option in place, which would resize the application's pool. This gives it a copy. */
function withOwnPoolOptions({ config }: MikroOrmLike): unknown {
  const get = (option: string, fallback?: unknown): unknown =>
    option === 'pool' ? { ...(config?.get(option) as Options) } : (config?.get(option) ?? fallback);
  return Object.assign(Object.create(config ?? null), { get });
}

/** MikroORM 7 uses these `driverOptions` instead of those of the application, and passes them to the client library. */
async function nativeConnector(
  orm: MikroOrmLike,
  library: ClientLibrary,
  owner: SocketOwner,
): Promise<Connector> {
  const user = userOptions(orm);
  const given = { ...(orm.em.getConnection() as OrmConnection).getConnectionOptions(), ...user };
  const overrides =
    library === 'pg'
      ? { ...clientOverrides('pg', given, owner), min: 0, max: 1 }
      : { ...clientOverrides('mysql2', given, owner), connectionLimit: 1, maxIdle: 1 };
  // MikroORM would copy an object, but calls a function.
  const own = newOrmConnection(orm, orm.config, () => ({ ...user, ...overrides }));
  // Without the option, MikroORM would create a missing database.
  await own.connect({ skipOnConnect: true });
  const pool = hasMethod(own, 'getNativeClient') ? await own.getNativeClient() : undefined;
  if (hasMethod(pool, 'getConnection')) return mysql2Connector(pool as unknown as Mysql2Pool);
  if (hasMethod(pool, 'connect')) return pgConnector(pool as unknown as PgPool);
  throw unsupported('MikroORM driver uses neither pg nor mysql2');
}

function pgConnector(pool: PgPool): Connector {
  pool.on('error', () => undefined);
  return {
    connect: () => pool.connect(),
    async end(raw) {
      if (hasMethod(raw, 'release')) raw.release();
      await pool.end();
    },
  };
}

function mysql2Connector(pool: Mysql2Pool): Connector {
  return {
    connect: () =>
      new Promise((resolve, reject) => {
        pool.getConnection((error, raw) => (error ? reject(error) : resolve(raw)));
      }),
    end: () => new Promise((resolve) => pool.end(() => resolve())),
  };
}

function newOrmConnection(orm: MikroOrmLike, config: unknown, driverOptions: object): OrmConnection {
  const { constructor } = orm.em.getConnection() as { constructor: OrmConnectionClass };
  return new constructor(config, { driverOptions }, 'write');
}
