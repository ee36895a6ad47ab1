import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, run, seqList, textList } from './dialects/statement.js';
import type { SqlSession } from './executor/sql-executor.js';
import { decodeGroup } from './groups/group-row.js';
import { seqsOf, standingOf } from './job-row.js';

type JobPlace = { readonly queue: string; readonly id: string };

/** This many ids fit into the smallest packet of MySQL. */
export const MAX_REMOVALS = 200;

/**
 * Removes waiting jobs with a few statements, and returns their ids. It skips locked rows, and a single job, which is cheaper
 * to remove alone. The caller must try the rest with `changeJob()`. No id may appear twice.
 */
export async function removeTogether(
  session: SqlSession,
  dialect: SqlDialect,
  jobs: readonly JobPlace[],
): Promise<ReadonlySet<string>> {
  const removed: string[] = [];
  for (const left = [...jobs]; left.length > 1;) {
    const part = left.splice(0, MAX_REMOVALS);
    removed.push(...(await session.atomically(() => removeUnlocked(session, dialect, part))));
  }
  return new Set(removed);
}

async function removeUnlocked(
  session: SqlSession,
  dialect: SqlDialect,
  jobs: readonly JobPlace[],
): Promise<string[]> {
  const { sql, groupSql } = dialect;
  const queues = new Map(jobs.map(({ id, queue }) => [id, queue]));
  const locked = await all(session, sql.lockJobs, textList([...queues.keys()]));
  const rows = locked.filter(
    (row) => standingOf(row).isWaiting && String(row['queue']) === queues.get(String(row['id'])),
  );
  if (rows.length === 0) return [];
  const grouped = seqsOf(rows.filter((row) => standingOf(row).isGrouped));
  const groups = grouped.length === 0 ? [] : await all(session, groupSql.groupsOfJobs, seqList(grouped));
  await run(session, sql.removeAll, seqList(seqsOf(rows)));
  // A removed job may have held its group.
  await dialect.announce(
    session,
    groups.map((row) => ({ queue: String(row['queue']), group: decodeGroup(row['group_name']) })),
  );
  return rows.map((row) => String(row['id']));
}
