import { type ClearFilter, wasPushedBefore } from '../../contract/index.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, first, run, seqList } from './dialects/statement.js';
import type { SqlRow, SqlSession } from './executor/sql-executor.js';
import { decodeStoredBody, JOB_STATES, seqsOf, standingOf } from './job-row.js';
import type { SqlClient } from './sql-client.js';

/** The most rows that one batch reads, and the most bodies that it has in memory. */
const BATCH_SIZE = 1_000;
const MAX_BODIES = 100;

/**
 * Deletes the matching jobs that were there at the start, and returns their number. No index has a queue's jobs in a stable
 * order, so it walks the table from the queue's first job to its last.
 */
export async function clearMatching(client: SqlClient, queue: string, filter: ClearFilter): Promise<number> {
  const range = await client.session((session, { sql }) => first(session, sql.seqRange, { queue }));
  const last = Number(range?.['last_seq'] ?? 0);
  let cleared = 0;
  for (let after = Number(range?.['first_seq'] ?? 1) - 1; after < last;) {
    const batch = { queue, after, last };
    // SQLite could otherwise give the position of a job that has just finished to a new one.
    const result = await client.session((session, dialect) =>
      session.atomically(() => clearBatch(session, dialect, batch, filter)),
    );
    cleared += result.cleared;
    after = result.after;
  }
  return cleared;
}

async function clearBatch(
  session: SqlSession,
  { sql }: SqlDialect,
  { queue, after, last }: { readonly queue: string; readonly after: number; readonly last: number },
  { state, pushedBefore }: ClearFilter,
): Promise<{ cleared: number; after: number }> {
  function matches(row: SqlRow): boolean {
    const standing = standingOf(row);
    return (
      String(row['queue']) === queue && standing.isWaiting && standing.state === (state ?? standing.state)
    );
  }
  const rows = await all(session, sql.scan, { after, limit: BATCH_SIZE });
  let seqs = seqsOf(rows.filter(matches)).filter((seq) => seq <= last);
  if (pushedBefore !== undefined) {
    const unread = seqs;
    for (seqs = []; unread.length > 0;) {
      const bodies = await all(session, sql.bodies, seqList(unread.splice(0, MAX_BODIES)));
      seqs.push(
        ...seqsOf(bodies.filter((row) => wasPushedBefore(decodeStoredBody(row['body']), pushedBefore))),
      );
    }
  }
  const values = { ...seqList(seqs), state: state === undefined ? -1 : JOB_STATES.indexOf(state) };
  return {
    cleared: seqs.length === 0 ? 0 : await run(session, sql.clearGiven, values),
    after: seqsOf(rows).at(-1) ?? last,
  };
}
