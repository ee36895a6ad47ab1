import {
  type CompletionState,
  FEATURES_VERSION,
  InvalidQueueArgumentException,
  type QueuedJob,
  ServerRefused,
} from '../../../contract/index.js';
import type { CallersTransaction, SqlDialect } from '../dialects/sql-dialect.js';
import { first, run, type Statement } from '../dialects/statement.js';
import { AcquireFailed, type SqlSession } from '../executor/sql-executor.js';
import { asSqlReceipt, encodeStoredBody } from '../job-row.js';
import { StatementFailed, translateError } from '../server-errors.js';
import type { SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { joinTransaction } from './join-transaction.js';
import { adaptTransaction } from './orm-adapters.js';

const CALL = 'complete()';

/** See `CompletingBackend.markCompleted()`. */
export async function completeInTransaction(
  client: SqlClient,
  settings: SqlSettings,
  job: QueuedJob,
  body: string,
  given: unknown,
): Promise<boolean> {
  const { seq, token } = asSqlReceipt(job.handle);
  const { serial } = job.header;
  async function mark(
    session: SqlSession,
    dialect: SqlDialect,
    caller: CallersTransaction,
  ): Promise<boolean> {
    const { complete, leasedSerial } = dialect.sql;
    const values = { seq, token, serial, v: FEATURES_VERSION, body: encodeStoredBody(body, caller) };
    if (dialect.name === 'mysql') return (await run(session, complete, values)) === 1;
    // Not every client of an application reports how many rows changed.
    const marks = async (condition: string): Promise<boolean> => {
      const row = await first(session, endingWith(complete, `${condition} returning serial`), values);
      return Number(row?.['serial']) === serial + 1;
    };
    if (!caller.isSerializable) return marks('');
    // PostgreSQL would record a read of the index page, which other jobs share. The row's address avoids the index.
    const findRow = { ...leasedSerial, sql: leasedSerial.sql.replace('serial', 'ctid::text') };
    const row = await caller.outside((own) => first(own, findRow, values)).catch(() => null);
    const address = String(row?.['ctid']);
    // If the snapshot shows an older version of the row, the second update reports the conflict.
    return (/^\(\d+,\d+\)$/.test(address) && (await marks(`and ctid = '${address}'`))) || marks('');
  }
  try {
    return await joinTransaction(client, settings, await adaptTransaction(given), mark);
  } catch (error) {
    throw explained(error);
  }
}

/** See `CompletingBackend.completionState()`. */
export async function completionState(client: SqlClient, job: QueuedJob): Promise<CompletionState> {
  const { seq, token } = asSqlReceipt(job.handle);
  async function read(session: SqlSession, statement: Statement): Promise<CompletionState> {
    const row = await first(session, statement, { seq, token });
    if (row === null) return 'lost';
    return Number(row['serial']) > job.header.serial ? 'committed' : 'rolled-back';
  }
  try {
    return await client.sessionUnlessBlocked(async (session, { name, sql: { leasedSerial } }) => {
      if ((await read(session, leasedSerial)) === 'committed') return 'committed';
      // Only a lock tells a rollback from an open transaction. On SQLite, the transaction itself takes it.
      const locking = name === 'sqlite' ? leasedSerial : endingWith(leasedSerial, 'for update nowait');
      return session.atomically(() => read(session, locking));
    });
  } catch (error) {
    if (isLocked(error) || (error instanceof AcquireFailed && error.reason === 'held')) return 'open';
    throw translateError(error, CALL);
  }
}

function endingWith(statement: Statement, clause: string): Statement {
  return { ...statement, sql: `${statement.sql} ${clause}` };
}

function isLocked(error: unknown): error is StatementFailed {
  return error instanceof StatementFailed && error.kind === 'locked';
}

/** The errors of the adapters speak of a push. */
function explained(error: unknown): unknown {
  if (error instanceof InvalidQueueArgumentException) {
    const [, got = 'another value'] = /but got (.*?)\. /.exec(error.message) ?? [];
    return new InvalidQueueArgumentException(
      `${CALL}: transaction must be an open transaction on the queue's database, but got ${got}. Pass the object that ` +
        'your transaction callback receives, and await the call inside that callback.',
      { cause: error },
    );
  }
  if (!isLocked(error)) return translateError(error, CALL);
  return new ServerRefused(
    `${CALL}: your transaction conflicts with another one, such as a renewal of the job's lease under repeatable read. ` +
      'Roll back, and run the whole transaction again from the start. If this happens often, call complete() first in it.',
    { cause: error.cause },
  );
}
