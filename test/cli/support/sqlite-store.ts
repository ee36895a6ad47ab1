import { onTestFinished } from 'vitest';
import type { QueueBackend } from '../../../lib/contract/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { temporaryFile } from '../../support/sql/files.js';

/** An empty store of a test's own: how the environment describes it, and a backend on it, as an application has it. */
export interface Store {
  readonly env: Readonly<Record<string, string>>;
  readonly backend: QueueBackend;
}

export async function opened(env: Store['env'], factory: ReturnType<typeof sql>): Promise<Store> {
  const backend = await factory(testBackendContext());
  onTestFinished(() => backend.close());
  return { env, backend };
}

/** The variables of one connection: those of "default" have no name in them. */
export function named(connection: string, prefix: string): string {
  return connection === 'default' ? prefix : `${prefix}_${connection.toUpperCase()}`;
}

/** Said, for a connection without a prefix of its own has that of "default". */
export function tablePrefix(connection: string): Record<string, string> {
  return { [`${named(connection, 'QUEUE')}_PREFIX`]: 'kinetis_queue_' };
}

export async function sqliteStore(connection = 'default'): Promise<Store> {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  const env = {
    [`${named(connection, 'QUEUE')}_CONNECTION`]: 'sql',
    [`${named(connection, 'DB')}_DATABASE`]: file,
    ...tablePrefix(connection),
  };
  return opened(env, sql({ connection: { driver: 'sqlite', file } }));
}
