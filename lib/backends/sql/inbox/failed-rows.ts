// How a row of the inbox is stored as a failed job, and how a retry puts it back.
//
// | The row   | `v` | `body`                                                    | A retry          |
// | --------- | --- | --------------------------------------------------------- | ---------------- |
// | small     | 1   | An envelope with all columns                              | Puts it back     |
// | large     | -1  | An envelope without `args`, a line break, and then `args` | Puts it back     |
// | oversized | 0   | Only `args`                                               | Leaves it failed |
//
// The server copies the `args` of the last two, so they never enter a heap.
import {
  ENVELOPE_VERSION,
  type InboxColumns,
  type InboxRow,
  type JobBody,
  QueueConfigurationException,
  type RowFailure,
  type StoredFailedJob,
} from '../../../contract/index.js';
import { first, isTrue, type NamedStatements, run } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import type { INBOX_STATEMENTS } from './statements.generated.js';

export type InboxStatements = NamedStatements<keyof (typeof INBOX_STATEMENTS)[keyof typeof INBOX_STATEMENTS]>;

/** No class has an argument of this name. So displays redact the row, and no worker can run it as a job. */
const ARGUMENT = 'inbox row';

/** The statements have these numbers too. */
export const LARGE_ROW_VERSION = -1;
export const OVERSIZED_ROW_VERSION = 0;

/** These end the message of a large row and of an oversized one. */
export const NOT_SHOWN =
  ' Its args are too large to be shown, but a retry keeps them. They are in the column body of the table of failed jobs.';
export const NOT_RETRIABLE =
  ' The row is too large for a retry to help. Its args are in the column body of the table of failed jobs.';

export function bodyOfFailedRow(id: string, columns: InboxColumns, job: RowFailure['job']): string {
  const body: JobBody = {
    id: job.id,
    pushedAt: new Date().toISOString(),
    class: job.class,
    args: { [ARGUMENT]: { ...columns } },
    maxAttempts: null,
    metadata: {},
    chain: [],
  };
  // `isFailedInboxRow` in parts.sql relies on this field coming first.
  return JSON.stringify({ inboxRow: id, ...body });
}

/** See `InboxTable.rowOfFailedJob()`. */
export function rowOfFailedJob({ header, body, queue, failure, failedAt }: StoredFailedJob): InboxRow | null {
  const times = { now: Date.now(), insertedAt: failedAt.getTime(), graceFrom: null };
  if (header?.v === OVERSIZED_ROW_VERSION && failure.cause !== 'undecodable') {
    const [, id = '', name = ''] =
      /.*This was row (\S+) of the inbox, for (.*)\. The row/s.exec(failure.message) ?? [];
    const lost = { args: null, runAt: null, priority: null, uniqueKey: null, onDuplicate: null };
    // The metadata is lost too. An empty text is not JSON, so it does not pass for none.
    return { id, bytes: Infinity, ...times, columns: { name, queue, ...lost, metadata: '' } };
  }
  if (typeof body !== 'string' || !body.startsWith('{"inboxRow"') || failure.cause === 'undecodable')
    return null;
  const { id, columns } = parseFailedRow(body);
  const bytes = failure.message.endsWith(NOT_SHOWN) ? Infinity : Buffer.byteLength(columns.args ?? '');
  return { id, bytes, ...times, columns: { ...columns, queue } };
}

function parseFailedRow(body: string): Pick<InboxRow, 'id' | 'columns'> {
  const { inboxRow, args } = JSON.parse(body) as { inboxRow: string; args: { [ARGUMENT]: InboxColumns } };
  // A row that version 0.5.0 has failed lacks `onDuplicate`.
  return { id: inboxRow, columns: { ...args[ARGUMENT], onDuplicate: args[ARGUMENT].onDuplicate ?? null } };
}

export function isInboxRow(failed: SqlRow): boolean {
  return isTrue(failed['is_inbox_row']);
}

/** Lets a display decode a large row, of which the statements return only the envelope. */
export function withRowVersion(failed: SqlRow): SqlRow {
  const isLargeRow = Number(failed['v']) === LARGE_ROW_VERSION && failed['cause'] !== 'undecodable';
  return isLargeRow ? { ...failed, v: ENVELOPE_VERSION } : failed;
}

/**
 * Copies locked failed rows to the inbox, and returns those that it copied. An oversized row would only fail again, so it stays as
 * it is.
 */
export async function returnToInbox(
  session: SqlSession,
  sql: InboxStatements,
  failed: readonly SqlRow[],
): Promise<SqlRow[]> {
  const copied: SqlRow[] = [];
  for (const row of failed) {
    const found = await first(session, sql.readFailedRow, { seq: Number(row['seq']) });
    if (found === null) continue;
    const { columns } = parseFailedRow(String(found['body']));
    await run(session, sql.insertRow, { ...columns, seq: Number(row['seq']) });
    copied.push(row);
  }
  return copied;
}

/** If the row were back in the inbox and still failed, each further retry would give another job. */
export function failedRowNotDeleted(): Error {
  return new QueueConfigurationException(
    'The database did not delete a failed row of the inbox, so nothing was retried. Check that the row-level security and ' +
      'the triggers of the table of failed jobs let this user delete.',
  );
}
