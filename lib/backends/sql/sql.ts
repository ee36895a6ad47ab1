import type { BackendFactory } from '../../contract/index.js';
import { databaseSource } from './open-database.js';
import { ShortestLease, SqlGate } from './sql-client.js';
import { SqlBackend } from './sql.backend.js';
import { migrateTables, schemaState } from './migrate.js';
import { sqlSettings, type SqlOptions } from './sql.options.js';

/**
 * Stores jobs in PostgreSQL, MySQL, MariaDB or SQLite. Name the database with `url` or `pool`, or use the application's
 * MikroORM. Create the tables with `npx kinetis-queue migrate`, `migrateSqlQueue()` or the files in migrations/.
 *
 * A SQLite file that the queue opens itself uses WAL mode and `synchronous = normal`: a pushed job survives a crash of the
 * process, but a power cut can lose the newest jobs. The settings of a MikroORM's connection are left as they are.
 *
 * Throws `QueueConfigurationException` for an invalid option. The factory rejects with `QueueUnavailableException` if the
 * driver is not installed.
 *
 * @publicApi
 */
export function sql(options: SqlOptions = {}): BackendFactory {
  const settings = sqlSettings(options);
  return async (context) => {
    for (const warning of settings.warnings) context.warn(warning);
    const lease = new ShortestLease(settings.leaseSeconds);
    const source = await databaseSource(settings, context);
    const gate = new SqlGate({ source, lease, acquireTimeoutMs: settings.acquireTimeoutMs });
    const warn = (message: string): void => context.warn(message);
    const schema = {
      state: () => schemaState(gate, settings),
      migrate: () => migrateTables(settings, context),
    };
    return new SqlBackend({ settings, gate, schema, warn });
  };
}
