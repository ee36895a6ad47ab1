import { clientLibraryOf, type MikroOrmLike, type PooledFlavour } from '../mikro-orm.js';
import type { SqlExecutor } from '../sql-executor.js';
import { ConnectionPool } from '../connection-pool.js';
import { connectorsOf } from './connector.js';
import { mysqlDriver } from '../mysql.driver.js';
import { pgDriver } from '../pg.driver.js';
import { type ListenHandle, type ListenOptions, PgListener } from '../pg-listener.js';
import { pooledExecutor } from './pooled.executor.js';

export type { PooledFlavour } from '../mikro-orm.js';
export type { ListenHandle, ListenOptions } from '../pg-listener.js';

const COMMAND_TIMEOUT_MS = 30_000;

/** How long `close()` waits for running statements at most, in milliseconds. */
const CLOSE_GRACE_MS = 5_000;

export interface OpenPooledOptions {
  readonly orm: MikroOrmLike;
  /** The most connections of the queue's own pool. */
  readonly poolSize: number;
  /** Whether PostgreSQL keeps statements prepared on each connection. */
  readonly prepare?: boolean;
  /** Longest wait for the answer to one statement, in milliseconds (30,000). */
  readonly commandTimeoutMs?: number;
  /** Called after the pool was ended. */
  readonly close: () => Promise<void>;
}

export interface PooledDatabase {
  readonly flavour: PooledFlavour;
  readonly executor: SqlExecutor;
  /** PostgreSQL only: hears of a channel over a connection of its own, which is made again after it was lost. */
  readonly listen?: (options: ListenOptions) => ListenHandle;
}

/**
 * Reaches PostgreSQL, MySQL or MariaDB through a MikroORM 6 or 7; null when it is over another database. No connection is
 * opened yet.
 *
 * @throws QueueConfigurationException when no pool can be made beside the application's
 */
export function openPooled(options: OpenPooledOptions): PooledDatabase | null {
  const { orm, poolSize, commandTimeoutMs = COMMAND_TIMEOUT_MS } = options;
  const connection = orm.em.getConnection();
  const library = clientLibraryOf(connection);
  if (library === null) return null;
  const flavour = library === 'pg' ? 'postgresql' : 'mysql';
  const driver = library === 'pg' ? pgDriver({ prepare: options.prepare ?? true }) : mysqlDriver;
  const newConnector = connectorsOf(orm, library);
  const setUp = (raw: object): Promise<void> =>
    driver.setUp(
      driver.statements(raw, () => false),
      commandTimeoutMs,
    );
  const pool = new ConnectionPool({ newConnector, size: poolSize, setUp });
  const close = async (): Promise<void> => {
    await pool.close(Math.min(commandTimeoutMs, CLOSE_GRACE_MS));
    await options.close();
  };
  const executor = pooledExecutor({ flavour, driver, pool, connection, commandTimeoutMs, close });
  if (flavour !== 'postgresql') return { flavour, executor };
  const notify = (channel: string): Promise<unknown> =>
    executor.session({ acquireTimeoutMs: commandTimeoutMs }, (session) => session.run(`notify ${channel}`));
  const listen = (wanted: ListenOptions): ListenHandle =>
    new PgListener({ newConnector, commandTimeoutMs, notify }, wanted);
  return { flavour, executor, listen };
}
