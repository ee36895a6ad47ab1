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
  type JobBody,
  QueueConfigurationException,
  type RowFailure,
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
    const { args } = JSON.parse(String(found['body'])) as { args: { [ARGUMENT]: InboxColumns } };
    // A row that version 0.5.0 has failed lacks `onDuplicate`.
    const { onDuplicate = null, ...columns } = args[ARGUMENT];
    await run(session, sql.insertRow, { ...columns, onDuplicate, seq: Number(row['seq']) });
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
