import {
  type NewJob,
  QueueServerException,
  ServerRefused,
  type StoreOutcome,
  UnserializableJobException,
} from '../../../contract/index.js';
import type { InsertOptions } from '../dialects/sql-dialect.js';
import { readyQueuesOf } from '../job-row.js';
import { StatementFailed, translateError } from '../server-errors.js';
import type { SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { joinTransaction } from './join-transaction.js';
import { adaptTransaction } from './orm-adapters.js';

/** How long an insert waits for one of the queue's own connections. It can do without one. */
const LONGEST_ACQUIRE_MS = 1_000;

/** The errors after which InnoDB has rolled back the whole transaction: changed since it was read, and deadlock. */
const ROLLS_BACK_ALL: readonly unknown[] = [1020, 1213];

/** Stores jobs in a transaction of the application. Calls `onCommit` after the commit, if the library reports it. */
export async function storeInTransaction(
  client: SqlClient,
  settings: SqlSettings,
  jobs: readonly NewJob[],
  given: unknown,
  onCommit: () => void,
): Promise<readonly StoreOutcome[]> {
  const transaction = await adaptTransaction(given);
  const options: InsertOptions = {
    notify: settings.notify ? readyQueuesOf(jobs) : [],
    lockWaitMs: Math.ceil(settings.commandTimeoutMs),
    caller: {
      id: transaction.id ?? {},
      outside: (work) => client.session(work, Math.min(settings.acquireTimeoutMs, LONGEST_ACQUIRE_MS)),
    },
  };
  try {
    const stored = await joinTransaction(client, settings.tables.prefix, transaction, (session, dialect) =>
      dialect.insert(session, jobs, options),
    );
    transaction.onCommit?.(onCommit);
    return stored.map((applied) => ({ status: applied ? 'applied' : 'duplicate' }));
  } catch (cause) {
    const error = asRollback(cause) ?? translateError(cause, 'push()');
    if (!(error instanceof QueueServerException || error instanceof UnserializableJobException)) throw error;
    return jobs.map(() => ({ status: 'refused', error }));
  }
}

/** The caller must not continue after such an error, because each later statement would commit by itself. */
function asRollback(error: unknown): ServerRefused | null {
  const cause = error instanceof StatementFailed ? error.cause : null;
  if (!(cause instanceof Error && 'errno' in cause && ROLLS_BACK_ALL.includes(cause.errno))) return null;
  return new ServerRefused(
    `push(): the database rolled back your whole transaction because of a conflict with another one (error ` +
      `${String(cause.errno)}). The job was not stored. Do not continue in this transaction. Run it again from the start.`,
    { cause },
  );
}
