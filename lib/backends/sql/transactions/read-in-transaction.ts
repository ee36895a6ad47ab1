// Reads for a caller that waits in its transaction. They use that transaction's connection if they can. Behind a pooler, open
// transactions may hold every server connection, and each of them would wait for a second one until it times out.
import type { ReadTable } from '../dialects/sql-dialect.js';
import { AcquireFailed } from '../executor/sql-executor.js';
import type { SqlClient, Work } from '../sql-client.js';
import { asConflict, joinTransaction, onSecondConnection } from './join-transaction.js';
import { adaptTransaction } from './orm-adapters.js';
import { isOwnTransaction } from './own-transaction.js';

interface Read<T> {
  readonly table: ReadTable;
  readonly read: Work<T>;
}

/** Reads the latest rows of a table, inside the transaction or else on a connection of the queue. */
export async function readDuring<T>(client: SqlClient, given: unknown, request: Read<T>): Promise<T> {
  const inside = await readInside(client, given, request);
  return inside === null ? onSecondConnection(client.session(request.read)) : inside.result;
}

/** Returns null if the transaction cannot read the latest rows. It also sees the rows that it has written. */
export async function readInside<T>(
  client: SqlClient,
  given: unknown,
  { table, read }: Read<T>,
): Promise<{ readonly result: T } | null> {
  const { dialect } = await onSecondConnection(client.database());
  if (dialect.name === 'mysql' && !isOwnTransaction(client, given)) return null;
  const transaction = await adaptTransaction(given);
  let isReading = false;
  try {
    return await joinTransaction(client, transaction, async (session, _, caller) => {
      isReading = caller === undefined || (await caller.canRead(table));
      // This transaction may be the first use of the connection.
      if (isReading && dialect.mayLackColumns) await dialect.addJobColumns?.(session);
      return isReading ? { result: await read(session, dialect) } : null;
    });
  } catch (error) {
    const conflict = asConflict(error);
    if (conflict !== null || isReading || error instanceof AcquireFailed) throw conflict ?? error;
    // The transaction may be on another database. If it has ended instead, the caller's write reports that.
    return null;
  }
}
