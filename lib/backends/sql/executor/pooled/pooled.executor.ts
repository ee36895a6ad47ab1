import type { SqlExecutor } from '../sql-executor.js';
import type { ConnectionPool } from '../connection-pool.js';
import type { PooledDriver } from './pooled-driver.js';
import { lender } from './pooled-lender.js';
import type { PooledFlavour } from '../mikro-orm.js';

export interface PooledExecutorOptions {
  readonly flavour: PooledFlavour;
  readonly driver: PooledDriver;
  readonly pool: ConnectionPool;
  /** MikroORM's connection, the database of which the pool reaches too. */
  readonly connection: unknown;
  /** Longest wait for the answer to one statement, in milliseconds. */
  readonly commandTimeoutMs: number;
  readonly close: () => Promise<void>;
}

/** PostgreSQL, MySQL or MariaDB through a pool; statements go to the driver itself, with their values bound. */
export function pooledExecutor(options: PooledExecutorOptions): SqlExecutor {
  return { session: lender(options), ormConnection: options.connection, close: options.close };
}
