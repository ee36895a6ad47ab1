// Reads for a caller that waits in its transaction. They use that transaction's connection if they can. Behind a pooler, open
// transactions may hold every server connection, and each of them would wait for a second one until it times out.
import { AcquireFailed } from '../executor/sql-executor.js';
import { failedAs } from '../server-errors.js';
import { failureOf, type SqlClient, type Work } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { joinTransaction, onSecondConnection } from './join-transaction.js';
import { adaptTransaction } from './orm-adapters.js';
import { isOwnTransaction } from './own-transaction.js';

/** Reads the latest rows, inside the transaction or else on a connection of the queue. */
export async function readDuring<T>(
  client: SqlClient,
  settings: SqlSettings,
  given: unknown,
  read: Work<T>,
): Promise<T> {
  const inside = await readInside(client, settings, given, read);
  return inside === null ? onSecondConnection(client.session(read)) : inside.result;
}

/** Returns null if the transaction cannot read the latest rows. It also sees the rows that it has written. */
export async function readInside<T>(
  client: SqlClient,
  settings: SqlSettings,
  given: unknown,
  read: Work<T>,
): Promise<{ readonly result: T } | null> {
  const { dialect } = await onSecondConnection(client.database());
  const isOwn = isOwnTransaction(client, given);
  if (dialect.name === 'mysql' && !isOwn) return null;
  const transaction = await adaptTransaction(given);
  const outcome = await joinTransaction(client, settings, transaction, async (session, _, caller) => {
    if (caller?.readsLatest === false) return null;
    try {
      return { result: await read(session, dialect) };
    } catch (cause) {
      const error = failureOf(dialect, cause);
      // The queue's own user may have a permission that the transaction's user lacks.
      return failedAs(error, 'forbidden') && caller?.hasQueuesRole === false ? null : { error };
    }
    // The transaction may be on another database. If it has ended instead, the caller's write reports that.
  }).catch((error: unknown) => (isOwn || error instanceof AcquireFailed ? { error } : null));
  if (outcome !== null && 'error' in outcome) throw outcome.error;
  return outcome;
}
