import type { Server } from './database-url.js';
import { isPgPool, mysqlPoolOf, type SqlPoolLike } from './executor/connectors.js';
import { hasMethod, type MikroOrmLike } from './executor/mikro-orm.js';

/** Where the database is. */
export type SqlSource =
  | { readonly kind: 'context'; readonly contextName: string | undefined }
  | { readonly kind: 'orm'; readonly orm: MikroOrmLike }
  | { readonly kind: 'pool'; readonly pool: SqlPoolLike }
  | { readonly kind: 'file'; readonly file: string }
  | { readonly kind: 'server'; readonly server: Server };

export interface DriverSettings {
  readonly host?: unknown;
  readonly port?: unknown;
  readonly socketPath?: unknown;
  readonly database?: unknown;
  readonly password?: unknown;
  readonly ssl?: boolean | object | undefined;
}

/** Returns the settings of the application's own pool or MikroORM, if they can be read. */
export function driverSettingsOf(source: SqlSource): DriverSettings | undefined {
  if (source.kind === 'orm') {
    const connection = source.orm.em.getConnection();
    return hasMethod(connection, 'getConnectionOptions')
      ? (connection.getConnectionOptions() as DriverSettings)
      : undefined;
  }
  if (source.kind !== 'pool') return undefined;
  // A client of pg parses the pool's connection string, and does not connect by itself.
  if (isPgPool(source.pool)) return new source.pool.Client(source.pool.options) as DriverSettings;
  return mysqlPoolOf(source.pool)?.config.connectionConfig;
}
