import { type ClearScope, FEATURES_VERSION, mayHaveRecords, wasPushedBefore } from '../../contract/index.js';
import { deleteInBatches } from '../../internal/batcher.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, first, run, seqList } from './dialects/statement.js';
import type { SqlRow, SqlSession } from './executor/sql-executor.js';
import { decodeGroup, encodeGroup } from './groups/group-row.js';
import { decodeStoredBody, JOB_STATES, seqsOf, standingOf } from './job-row.js';
import type { SqlClient } from './sql-client.js';

/** The most rows that one statement of `clear()` deletes. SQLite has one writer, and its statements block this process. */
export const CLEAR_BATCH_SIZE = 1_000;

/** The most rows that one batch reads, and the most bodies that it has in memory. */
const BATCH_SIZE = 1_000;
const MAX_BODIES = 100;

/** Deletes the ready and delayed jobs that have no group, and returns their number. */
export function clearUngrouped(client: SqlClient, queue: string): Promise<number> {
  return deleteInBatches(CLEAR_BATCH_SIZE, (limit) =>
    client.session(async (session, { sql }) => {
      const ready = await run(session, sql.clearReady, { queue, limit });
      if (ready >= limit) return ready;
      return ready + (await run(session, sql.clearDelayed, { queue, limit: limit - ready }));
    }),
  );
}

/**
 * Deletes the matching jobs that were there at the start, and returns their number. No index has a queue's jobs in a stable
 * order, so it walks the table from the queue's first job to its last.
 */
export async function clearMatching(client: SqlClient, queue: string, filter: ClearScope): Promise<number> {
  const range = await client.session((session, { sql, groupSql }) =>
    filter.group === undefined
      ? first(session, sql.seqRange, { queue })
      : first(session, groupSql.seqRange, { queue, group: encodeGroup(filter.group) }),
  );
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
    // SQLite reuses positions, so a job that is pushed now could come before `last`.
    if (client.opened?.dialect.name !== 'sqlite') await filter.removeSpared?.();
  }
  return cleared;
}

async function clearBatch(
  session: SqlSession,
  { sql, groupSql }: SqlDialect,
  { queue, after, last }: { readonly queue: string; readonly after: number; readonly last: number },
  { state, pushedBefore, group, spare }: ClearScope,
): Promise<{ cleared: number; after: number }> {
  function matches(row: SqlRow): boolean {
    const standing = standingOf(row);
    return (
      String(row['queue']) === queue && standing.isWaiting && standing.state === (state ?? standing.state)
    );
  }
  const rows = await all(session, sql.scan, { after, limit: BATCH_SIZE });
  let seqs = seqsOf(rows.filter(matches)).filter((seq) => seq <= last);
  if (group !== undefined && seqs.length > 0) {
    const jobs = await all(session, groupSql.groupsOfJobs, seqList(seqs));
    seqs = seqsOf(jobs.filter(({ group_name: name }) => name !== null && decodeGroup(name) === group));
  }
  if (pushedBefore || (spare && rows.some((row) => Number(row['v']) === FEATURES_VERSION && matches(row)))) {
    const unread = seqs;
    for (seqs = []; unread.length > 0;) {
      for (const row of await all(session, sql.bodies, seqList(unread.splice(0, MAX_BODIES)))) {
        const body = decodeStoredBody(row['body']);
        if (pushedBefore && !wasPushedBefore(body, pushedBefore)) continue;
        if (spare && mayHaveRecords(row['v'], body)) spare(String(row['id']));
        else seqs.push(Number(row['seq']));
      }
    }
  }
  const values = { ...seqList(seqs), state: state === undefined ? -1 : JOB_STATES.indexOf(state) };
  return {
    cleared: seqs.length === 0 ? 0 : await run(session, sql.clearGiven, values),
    after: seqsOf(rows).at(-1) ?? last,
  };
}
