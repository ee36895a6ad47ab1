import {
  type CompletionState,
  FEATURES_VERSION,
  hasCompletionMark,
  InvalidQueueArgumentException,
  type QueuedJob,
  ServerRefused,
} from '../../../contract/index.js';
import type { CallersTransaction, SqlDialect } from '../dialects/sql-dialect.js';
import { all, first, run, type Statement } from '../dialects/statement.js';
import { AcquireFailed, type SqlSession } from '../executor/sql-executor.js';
import { asSqlReceipt, decodeStoredBody, encodeStoredBody } from '../job-row.js';
import { failedAs, translateError } from '../server-errors.js';
import { LONGEST_LOCK_WAIT_MS, type SqlClient, type Work } from '../sql-client.js';
import { joinTransaction } from './join-transaction.js';
import { adaptTransaction } from './orm-adapters.js';

const CALL = 'complete()';

/** A row as it was last seen. Its token is empty unless it is leased. */
type Row = { readonly seq: number; readonly token: string; readonly serial: number };
type Copy = Row & { readonly body: string | Uint8Array };

/** See `CompletingBackend.markCompleted()`. */
export async function completeInTransaction(
  client: SqlClient,
  job: QueuedJob,
  body: string,
  given: unknown,
): Promise<boolean | 'contested'> {
  const own = rowOf(job);
  async function markAll(session: SqlSession, dialect: SqlDialect, caller?: CallersTransaction) {
    const stored = encodeStoredBody(body, caller);
    const isSqlite = dialect.name === 'sqlite';
    // After a read, SQLite would fail the write instead of waiting for its lock.
    if (isSqlite && !(await mark(session, dialect, own, stored))) return false;
    const read = (through: SqlSession): Promise<Copy[]> => copiesOf(through, dialect, job.id, own.seq);
    // Otherwise the caller's snapshot may be old, and under serializable its read would conflict with unrelated jobs.
    const copies = await (!caller || (await caller.canRead('jobs'))
      ? read(session)
      : caller.outside(read).catch(() => read(session)));
    if (copies.some((copy) => hasCompletionMark(copy.body))) return 'contested';
    // Every copy locks the rows in the same order, so the first one wins and there is no deadlock.
    for (const row of isSqlite ? copies : [own, ...copies].sort((a, b) => a.seq - b.seq)) {
      if (!(await mark(session, dialect, row, stored, caller))) return row === own ? false : 'contested';
    }
    return true;
  }
  try {
    return await joinTransaction(client, await adaptTransaction(given), markAll);
  } catch (error) {
    throw explained(error);
  }
}

/** See `CompletingBackend.completionState()`. */
export async function completionState(client: SqlClient, job: QueuedJob): Promise<CompletionState> {
  const own = rowOf(job);
  async function read(session: SqlSession, statement: Statement): Promise<CompletionState> {
    const row = await first(session, statement, own);
    if (row === null) return 'lost';
    if (Number(row['serial']) > own.serial) return 'committed';
    return Number(row['stored_at']) === -own.serial ? 'lost' : 'rolled-back';
  }
  try {
    return await client.sessionUnlessBlocked(async (session, dialect) => {
      if ((await read(session, dialect.sql.leasedSerial)) === 'committed') return 'committed';
      return session.atomically(async () => {
        // Only a lock tells a rollback from an open transaction.
        const state = await read(session, locking(dialect));
        if (state !== 'rolled-back') return state;
        // A copy that was stored after the commit takes the mark over.
        const copies = await copiesOf(session, dialect, job.id, own.seq);
        const marked = copies.find((copy) => hasCompletionMark(copy.body));
        return marked && (await mark(session, dialect, own, encodeStoredBody(marked.body, dialect)))
          ? 'committed'
          : state;
      });
    });
  } catch (error) {
    if (failedAs(error, 'locked') || (error instanceof AcquireFailed && error.reason === 'held'))
      return 'open';
    throw translateError(error, CALL);
  }
}

/** See `CompletingBackend.preventCompletion()`. */
export async function preventCompletion(client: SqlClient, id: string): Promise<boolean> {
  // A producer may cancel jobs without access to their table. Only the worker's check of the status applies then.
  const unlessForbidden = (error: unknown): Copy[] => {
    if (failedAs(error, 'forbidden')) return [];
    throw translateError(error, 'cancel()');
  };
  const read: Work<Copy[]> = (session, dialect) => copiesOf(session, dialect, id, 0);
  const prevent: Work<void> = async (session, dialect) => {
    for (const { seq, token } of await read(session, dialect)) {
      if (token === '') continue;
      await session.atomically(async () => {
        await first(session, locking(dialect), { seq, token });
        await run(session, dialect.sql.preventCompletion, { seq, token });
      });
    }
  };
  await client.session(prevent, { longestLockWaitMs: LONGEST_LOCK_WAIT_MS }).catch(unlessForbidden);
  return !(await client.session(read).catch(unlessForbidden)).some((row) => hasCompletionMark(row.body));
}

function rowOf(job: QueuedJob): Row {
  const { seq, token } = asSqlReceipt(job.handle);
  return { seq, token, serial: job.header.serial };
}

async function copiesOf(session: SqlSession, dialect: SqlDialect, id: string, seq: number): Promise<Copy[]> {
  return (await all(session, dialect.sql.copies, { id, seq })).map((row) => ({
    seq: Number(row['seq']),
    token: String(row['token'] ?? ''),
    serial: Number(row['serial']),
    body: decodeStoredBody(row['body']),
  }));
}

async function mark(
  session: SqlSession,
  dialect: SqlDialect,
  { seq, token, serial }: Row,
  body: string,
  caller?: CallersTransaction,
): Promise<boolean> {
  const { complete, leasedSerial } = dialect.sql;
  const values = { seq, token, serial, v: FEATURES_VERSION, body };
  if (dialect.name === 'mysql') return (await run(session, complete, values)) === 1;
  // Not every client of an application reports how many rows changed.
  const marks = async (condition: string): Promise<boolean> => {
    const row = await first(session, endingWith(complete, `${condition} returning serial`), values);
    return Number(row?.['serial']) === serial + 1;
  };
  if (!caller?.isSerializable) return marks('');
  // PostgreSQL would record a read of the index page, which other jobs share. The row's address avoids the index.
  const findRow = { ...leasedSerial, sql: leasedSerial.sql.replace('serial', 'ctid::text') };
  const row = await caller.outside((own) => first(own, findRow, values)).catch(() => null);
  const address = String(row?.['ctid']);
  // If the snapshot shows an older version of the row, the second update reports the conflict.
  return (/^\(\d+,\d+\)$/.test(address) && (await marks(`and ctid = '${address}'`))) || marks('');
}

/** Reads a leased row, and fails at once if it is locked. On SQLite, the transaction itself takes the lock. */
function locking({ name, sql: { leasedSerial } }: SqlDialect): Statement {
  return name === 'sqlite' ? leasedSerial : endingWith(leasedSerial, 'for update nowait');
}

function endingWith(statement: Statement, clause: string): Statement {
  return { ...statement, sql: `${statement.sql} ${clause}` };
}

/** The errors of the adapters speak of a push. */
function explained(error: unknown): unknown {
  if (error instanceof InvalidQueueArgumentException) {
    const [, got = 'another value', given = ''] = /but got (.*?)\. (.*)/.exec(error.message) ?? [];
    const advice = given.includes('`schema`')
      ? given
      : 'Pass the object that your transaction callback receives, and await the call inside that callback.';
    return new InvalidQueueArgumentException(
      `${CALL}: transaction must be an open transaction on the queue's database, but got ${got}. ${advice}`,
      { cause: error },
    );
  }
  if (!failedAs(error, 'locked')) return translateError(error, CALL);
  return new ServerRefused(
    `${CALL}: your transaction conflicts with another one, such as a renewal of the job's lease under repeatable read. ` +
      'Roll back, and run the whole transaction again from the start. If this happens often, call complete() first in it.',
    { cause: error.cause },
  );
}
