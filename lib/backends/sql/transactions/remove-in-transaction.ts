import type { NewJob } from '../../../contract/index.js';
import { run } from '../dialects/statement.js';
import type { SqlClient } from '../sql-client.js';
import { inTransactionOfPush } from './join-transaction.js';

/** Deletes a job with a unique key that the application's transaction has stored. */
export function removeInTransaction(
  client: SqlClient,
  { id, queue, header }: NewJob,
  given: unknown,
): Promise<void> {
  return inTransactionOfPush(client, given, async (session, dialect) => {
    try {
      await run(session, dialect.sql.removeUncommitted, { id, queue, uniqueKey: header.uniqueKey });
    } catch (error) {
      // The push ignores a missing permission. If that error has aborted the transaction, this throws another one.
      if (dialect.classify(error) === 'forbidden') await session.all('select 1 as one');
      throw error;
    }
  });
}
