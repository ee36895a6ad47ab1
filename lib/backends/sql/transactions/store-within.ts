import { describe } from '../../../internal/describe.js';
import {
  InvalidQueueArgumentException,
  type NewJob,
  QueueServerException,
  ServerRefused,
  type StoreOutcome,
  UnserializableJobException,
} from '../../../contract/index.js';
import type { CallersTransaction } from '../dialects/sql-dialect.js';
import { isEntityManager } from '../executor/mikro-orm.js';
import type { OpenTransaction } from '../executor/sql-executor.js';
import { readyQueuesOf } from '../job-row.js';
import { StatementFailed, translateError } from '../server-errors.js';
import type { SqlBackendParts } from '../sql-client.js';

/** How long the caller's transaction waits for one of the queue's connections, which it can do without. */
const LONGEST_ACQUIRE_MS = 1_000;

/** The errors after which InnoDB has rolled back the whole transaction: changed since it was read, and deadlock. */
const ROLLS_BACK_ALL: readonly unknown[] = [1020, 1213];

/**
 * Stores jobs in a transaction that the caller opened: they appear with its commit or not at all. `committed` is called
 * after the commit where the driver tells of it.
 */
export async function storeWithin(
  { gate, settings }: SqlBackendParts,
  jobs: readonly NewJob[],
  transaction: unknown,
  committed: () => void,
): Promise<readonly StoreOutcome[]> {
  const open = openTransactionOf(transaction);
  try {
    const tell = settings.notify ? readyQueuesOf(jobs) : [];
    const caller: CallersTransaction = {
      context: open.context,
      outside: (work) => gate.session(work, Math.min(settings.acquireTimeoutMs, LONGEST_ACQUIRE_MS)),
    };
    const options = { tell, caller, lockWaitMs: Math.ceil(settings.commandTimeoutMs) };
    const stored = await gate.within(open, (session, dialect) =>
      session.atomically(() => dialect.insert(session, jobs, options)),
    );
    if (stored === null) refuse('a transaction on another database');
    afterCommit(open.context, committed);
    return stored.map((applied) => ({ status: applied ? 'applied' : 'duplicate' }));
  } catch (error) {
    const translated = rolledBack(error) ?? translateError(error, 'push()');
    if (!(translated instanceof QueueServerException || translated instanceof UnserializableJobException))
      throw translated;
    return jobs.map(() => ({ status: 'refused', error: translated }));
  }
}

/** The caller must not continue after such an error, because each later statement would commit by itself. */
function rolledBack(error: unknown): ServerRefused | null {
  const cause = error instanceof StatementFailed ? error.cause : null;
  if (!(cause instanceof Error && 'errno' in cause && ROLLS_BACK_ALL.includes(cause.errno))) return null;
  return new ServerRefused(
    `push(): the database rolled back your whole transaction because of a conflict with another one (error ` +
      `${String(cause.errno)}). The job was not stored. Do not continue in this transaction. Run it again from the start.`,
    { cause },
  );
}

function refuse(came: string): never {
  throw new InvalidQueueArgumentException(
    `push(): transaction: expected an EntityManager of MikroORM with an open transaction on the queue's database, came ${came}.`,
  );
}

function openTransactionOf(transaction: unknown): OpenTransaction {
  if (!isEntityManager(transaction)) refuse(describe(transaction));
  const context = transaction.getTransactionContext();
  if (context === undefined || context === null) refuse('an EntityManager without an open transaction');
  if (isOver(context)) refuse('an EntityManager whose transaction has ended');
  return { connection: transaction.getConnection(), context };
}

/** knex has `isCompleted()`, kysely `isCommitted` and `isRolledBack`. */
function isOver(context: object): boolean {
  const isCompleted: unknown = Reflect.get(context, 'isCompleted');
  if (typeof isCompleted === 'function') return isCompleted.call(context) === true;
  return Reflect.get(context, 'isCommitted') === true || Reflect.get(context, 'isRolledBack') === true;
}

/** knex tells when a transaction has ended; kysely does not, and a worker then finds the job at its next sweep. */
function afterCommit(context: object, committed: () => void): void {
  const execution: unknown = Reflect.get(context, 'executionPromise');
  if (execution instanceof Promise) execution.then(committed, () => undefined);
}
