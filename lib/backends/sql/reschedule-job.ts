import {
  delayMsOf,
  type GuardedReschedule,
  hasCompletionMark,
  isExpectedBody,
} from '../../contract/index.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, run } from './dialects/statement.js';
import type { SqlSession, SqlValue } from './executor/sql-executor.js';
import { timedMs } from './groups/group-row.js';
import { decodeStoredBody, encodeStoredBody, standingOf } from './job-row.js';

/** See `BrowsingBackend.rescheduleJob()`. A row that changes between the read and the update is read again. */
export async function rescheduleJob(
  session: SqlSession,
  dialect: SqlDialect,
  { queue, id }: { readonly queue: string; readonly id: string },
  { delaySeconds, body, ...guard }: GuardedReschedule,
): Promise<boolean> {
  const delayMs = delayMsOf(delaySeconds);
  const change = {
    id,
    state: delayMs > 0 ? 1 : 0,
    body: body === undefined ? null : encodeStoredBody(body, dialect),
  };
  // An invalid serial never rises, and a trigger or a policy can hide a row from updates. Neither may cause a loop.
  const tried = new Set<string>();
  for (let isChanged = false; ;) {
    const rows = await all(session, dialect.sql.findJob, { queue, id });
    const bodies = rows.map((row) => decodeStoredBody(row['body']));
    if (bodies.some(hasCompletionMark) || !bodies.some((stored) => isExpectedBody(guard, stored)))
      return false;
    const before = tried.size;
    // A push that is repeated after a crash can store a job twice.
    for (const row of rows) {
      const { isWaiting, isGrouped } = standingOf(row);
      const values = { ...change, seq: Number(row['seq']), serial: row['serial'] as SqlValue };
      const version = `${values.seq}:${String(values.serial)}`;
      if (!isWaiting || tried.has(version)) continue;
      tried.add(version);
      const changed = isGrouped
        ? await run(session, dialect.groupSql.rescheduleJob, { ...values, delayMs: timedMs(delayMs) })
        : await run(session, dialect.sql.rescheduleJob, { ...values, delayMs });
      isChanged ||= changed > 0;
    }
    if (isChanged || tried.size === before) return isChanged;
  }
}
