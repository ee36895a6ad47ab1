import type { NewJob } from '../../../contract/index.js';
import { run } from '../dialects/statement.js';
import type { SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { inTransactionOfPush } from './join-transaction.js';

/** Deletes a job with a unique key that the application's transaction has stored. */
export function removeInTransaction(
  client: SqlClient,
  settings: SqlSettings,
  { id, queue, header }: NewJob,
  given: unknown,
): Promise<void> {
  return inTransactionOfPush(client, settings, given, async (session, dialect) => {
    try {
      await run(session, dialect.sql.removeUncommitted, { id, queue, uniqueKey: header.uniqueKey });
    } catch (error) {
      // The push ignores a missing permission. If that error has aborted the transaction, this throws another one.
      if (dialect.classify(error) === 'forbidden') await session.all('select 1 as one');
      throw error;
    }
  });
}
