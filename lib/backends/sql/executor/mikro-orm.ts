import type { SqlValue } from './sql-executor.js';
import type { Statements } from './transaction.js';

/** The parts of a MikroORM that the queue uses, described by shape: version 6 and 7 both fit, and no type of either leaks. */
export interface MikroOrmLike {
  readonly em: EntityManagerLike;
  readonly config?: { get(option: string): unknown };
  close(force?: boolean): Promise<void>;
}

/**
 * An entity manager of MikroORM, as far as the queue needs it.
 *
 * @publicApi
 */
export interface EntityManagerLike {
  getConnection(): unknown;
  getTransactionContext(): unknown;
}

/** knex, which MikroORM 6 speaks through. */
export interface KnexLike {
  readonly client: {
    readonly dialect: string;
    readonly pool?: PoolLike;
    readonly connectionSettings?: { readonly filename?: string };
  };
}

export interface PoolLike {
  acquire(): { readonly promise: Promise<unknown>; abort(): void };
  release(connection: unknown): boolean;
}

/** kysely, which MikroORM 7 speaks through. */
export interface KyselyLike {
  connection(): { execute<T>(work: (connection: KyselyConnectionLike) => Promise<T>): Promise<T> };
}

export interface KyselyConnectionLike {
  executeQuery(query: object): Promise<{
    readonly rows: readonly { readonly [column: string]: unknown }[];
    readonly numAffectedRows?: bigint;
  }>;
}

export function hasMethod<Name extends string>(
  value: unknown,
  name: Name,
): value is { readonly [Method in Name]: (...values: readonly unknown[]) => unknown } {
  return (
    typeof value === 'object' &&
    value !== null &&
    name in value &&
    typeof Reflect.get(value, name) === 'function'
  );
}

export function isMikroOrm(value: unknown): value is MikroOrmLike {
  return hasMethod(value, 'close') && 'em' in value && isEntityManager(value.em);
}

export function isEntityManager(value: unknown): value is EntityManagerLike {
  return hasMethod(value, 'getConnection') && hasMethod(value, 'getTransactionContext');
}

/** The knex instance of a connection of MikroORM 6, undefined with another version. */
export function knexOf(connection: unknown): KnexLike | undefined {
  if (!hasMethod(connection, 'getKnex')) return undefined;
  return connection.getKnex() as KnexLike;
}

/** The kysely instance of a connection of MikroORM 7, undefined with another version. */
export function kyselyOf(connection: unknown): KyselyLike | undefined {
  if (!hasMethod(connection, 'getClient')) return undefined;
  return connection.getClient() as KyselyLike;
}

/** The databases that are reached through a pool; `mysql` is MySQL and MariaDB alike. */
export type PooledFlavour = 'postgresql' | 'mysql';

/** The npm package that talks to the server. */
export type ClientLibrary = 'pg' | 'mysql2' | 'mariadb';

/** Returns the flavour of a connection of MikroORM, or null for another database. */
export function flavourOf(connection: unknown): PooledFlavour | null {
  const library = clientLibraryOf(connection);
  if (library === null) return null;
  return library === 'pg' ? 'postgresql' : 'mysql';
}

/**
 * Returns the library that MikroORM 6 uses for a connection. MikroORM 7 uses mysql2 for MariaDB too. This goes by the names
 * of the classes, because an application may have its own subclass, and no driver may be imported here.
 */
export function clientLibraryOf(connection: unknown): ClientLibrary | null {
  for (let at: unknown = connection; typeof at === 'object' && at !== null; at = Object.getPrototypeOf(at)) {
    const name = at.constructor.name;
    if (/^PostgreSqlConnection$/i.test(name)) return 'pg';
    if (/^MariaDbConnection$/i.test(name)) return 'mariadb';
    if (/^MySqlConnection$/i.test(name)) return 'mysql2';
  }
  return null;
}

/** Statements on a connection, or in a transaction, of kysely, which passes text and values to the driver (MikroORM 7). */
export function kyselyStatements(connection: KyselyConnectionLike): Statements {
  const execute = (
    sql: string,
    values: readonly SqlValue[] = [],
  ): ReturnType<typeof connection.executeQuery> =>
    connection.executeQuery({
      sql,
      parameters: values,
      query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
      queryId: { queryId: 'kinetis-queue' },
    });
  return {
    async run(sql, values) {
      const result = await execute(sql, values);
      return result.numAffectedRows === undefined ? result.rows.length : Number(result.numAffectedRows);
    },
    async all(sql, values) {
      return (await execute(sql, values)).rows;
    },
  };
}
