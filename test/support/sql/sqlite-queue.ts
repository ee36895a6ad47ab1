import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Queue } from '../../../lib/api/index.js';
import type { FeatureOptions } from '../../../lib/contract/index.js';
import { createConnection, linkConnections } from '../../../lib/module/features.js';
import { ConnectionDirectory } from '../../../lib/queue/index.js';
import { migrateSqlQueue, sql, type SqlConnectionOptions } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';

export function temporaryFolder(): { readonly path: string; remove(): void } {
  const path = mkdtempSync(join(tmpdir(), 'kinetis-queue-test-'));
  return { path, remove: () => rmSync(path, { recursive: true, force: true }) };
}

/** A queue over a migrated database, as an application would inject it, without the application. */
export async function openSqlQueue(
  connectionOptions: SqlConnectionOptions,
  leaseSeconds: number,
  features: FeatureOptions = {},
): Promise<{ queue: Queue; close(): Promise<void> }> {
  await migrateSqlQueue(connectionOptions);
  const backend = await sql({ connection: connectionOptions, leaseSeconds, ...features })(
    testBackendContext(),
  );
  const directory = new ConnectionDirectory();
  const reporter = { warn: () => {}, error: () => {} };
  const connection = createConnection({ name: 'default', backend, reporter });
  directory.add(connection);
  linkConnections(directory);
  return { queue: new Queue(connection, directory), close: () => backend.close() };
}
