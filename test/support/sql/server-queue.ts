import { Queue } from '../../../lib/api/index.js';
import type { QueueBackend } from '../../../lib/contract/index.js';
import { migrateSqlQueue, type SqlServerConnectionOptions } from '../../../lib/sql.js';
import { ProcessFixture } from '../processes/process-fixture.js';
import { connectionTo, driverNamed, newDatabase, type ServerDriver } from './servers.js';
import { queuesOver } from '../backends/fake-backend.js';

/** A database of its own with the queue's tables, dropped when the test ends. */
export async function newQueueDatabase(driver: ServerDriver): Promise<SqlServerConnectionOptions> {
  const connection = connectionTo(driver, await newDatabase(driver));
  await migrateSqlQueue(connection);
  return connection;
}

/** Worker processes over a new PostgreSQL database. */
export async function newPostgresFixture(): Promise<ProcessFixture> {
  const driver = driverNamed('postgresql');
  return new ProcessFixture(connectionTo(driver, await newDatabase(driver)));
}

/** A queue over a backend, as an application would inject it, without the application. */
export function queueOver(backend: QueueBackend): Queue {
  return queuesOver({ default: backend }).default;
}
