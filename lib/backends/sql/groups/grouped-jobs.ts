import type {
  JobList,
  JobState,
  NewJob,
  ReturnSettlement,
  Settlement,
  Slice,
  StoredJob,
} from '../../../contract/index.js';
import type { FencedSettlement, SqlDialect } from '../dialects/sql-dialect.js';
import { all, first, run, seqList } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { decodeStoredBody, foundJobOf, JOB_STATES, standingOf } from '../job-row.js';
import { decodeGroup, numberOrNull, textOrNull } from './group-row.js';

// The operations on the jobs of a queue that may have grouped jobs. Each uses the columns of groups only after it has found
// such a job, so that plain jobs need no permission for those columns.

export async function hasGroupedJobs(
  session: SqlSession,
  dialect: SqlDialect,
  queue: string,
): Promise<boolean> {
  return (await first(session, dialect.groupSql.hasJobs, { queue })) !== null;
}

export async function countJobs(session: SqlSession, dialect: SqlDialect, queue: string) {
  if (!(await hasGroupedJobs(session, dialect, queue))) {
    const plain = (await first(session, dialect.sql.count, { queue })) ?? {};
    // The first grouped job may have arrived between the two statements.
    if (Number(plain['grouped_jobs']) === 0) return plain;
  }
  return (await first(session, dialect.groupSql.count, { queue })) ?? {};
}

/** How many positions per job of a page are read by the primary key. */
const NEARBY = 20;

/**
 * Returns the jobs after `seq`. No index has a queue's jobs in that order, so a page can cost as much as a count. The next
 * page of a long queue is usually close to the previous one, where it is cheap to find.
 */
export async function listJobs(
  session: SqlSession,
  dialect: SqlDialect,
  page: { queue: string; state: JobState; seq: number; limit: number },
): Promise<readonly SqlRow[]> {
  const values = { ...page, state: JOB_STATES.indexOf(page.state) };
  if (page.seq > 0) {
    const rows = await all(session, dialect.groupSql.browseNearby, {
      ...values,
      last: page.seq + NEARBY * page.limit,
    });
    if (rows.length === page.limit) return rows;
  }
  const plain = page.state === 'ready' ? dialect.sql.browseReady : dialect.sql.browseWaiting;
  const statement = (await hasGroupedJobs(session, dialect, page.queue)) ? dialect.groupSql.browse : plain;
  return all(session, statement, values);
}

/** The statement `slice` numbers the lists in this order. */
const LISTS: readonly JobList[] = ['ready', 'low', 'delayed', 'reserved'];

export async function sliceJobs(
  session: SqlSession,
  dialect: SqlDialect,
  { lists, isReversed, ...part }: Slice & { queue: string; lists: readonly JobList[] },
): Promise<StoredJob[][] | null> {
  if (await hasGroupedJobs(session, dialect, part.queue)) return null;
  const wanted = Object.fromEntries(LISTS.map((list) => [list, Number(lists.includes(list))]));
  const values = { ...part, ...wanted, reach: part.offset + part.limit };
  const rows = await all(session, dialect.sql[isReversed ? 'sliceReversed' : 'slice'], values);
  return lists.map((list) => rows.filter((row) => LISTS[Number(row['list'])] === list).map(foundJobOf));
}

/** Removes or promotes a job. The group of a removed job is woken, because the job may have held it. */
export async function changeJob(
  session: SqlSession,
  dialect: SqlDialect,
  change: 'remove' | 'promote',
  { queue, id }: { readonly queue: string; readonly id: string },
): Promise<boolean> {
  if ((await run(session, dialect.sql[`${change}Job`], { queue, id })) > 0) return true;
  const row = await first(session, dialect.sql.findJob, { queue, id });
  if (row === null || !standingOf(row).isGrouped) return false;
  const job = { seq: Number(row['seq']), id };
  if (change === 'promote') return (await run(session, dialect.groupSql.promoteJob, job)) > 0;
  return session.atomically(async () => {
    const found = await first(session, dialect.groupSql.groupOfJob, job);
    if (found === null || (await run(session, dialect.groupSql.removeJob, job)) === 0) return false;
    await dialect.announce(session, [{ queue, group: decodeGroup(found['group_name']) }]);
    return true;
  });
}

/** Deletes up to `limit` grouped jobs that are delayed or ready, and returns their number. `group` is a stored name, or null for all. */
export async function clearGroupedJobs(
  session: SqlSession,
  { groupSql }: SqlDialect,
  queue: string,
  limit: number,
  group: string | null,
): Promise<number> {
  const clear = group === null ? groupSql.clear : groupSql.clearOfGroup;
  // Delayed jobs go first, because a reserve may make them ready in between.
  const delayed = await run(session, clear, { queue, group, state: 1, limit });
  if (delayed >= limit) return delayed;
  return delayed + (await run(session, clear, { queue, group, state: 0, limit: limit - delayed }));
}

/** Whether the dialect's own statements are not enough for a settlement. */
export function returnsToGroup({ settlement, receipt }: FencedSettlement): boolean {
  return isReturn(settlement) && (receipt.isGrouped || settlement.group !== undefined);
}

/**
 * Call inside a transaction. A plain job that joins a group is acked and stored again, which puts it at the end of the
 * group. `settle` applies settlements with their follow-ups.
 */
export async function settleWithGroups(
  session: SqlSession,
  { groupSql }: SqlDialect,
  entries: readonly FencedSettlement[],
  settle: (entries: readonly FencedSettlement[]) => Promise<readonly boolean[]>,
): Promise<readonly boolean[]> {
  const joining = new Set(entries.filter((entry) => returnsToGroup(entry) && !entry.receipt.isGrouped));
  const rows = joining.size === 0 ? [] : await all(session, groupSql.readJobs, seqListOf([...joining]));
  const bySeq = new Map(rows.map((row) => [Number(row['seq']), row]));
  const applied = await settle(
    entries.map((entry) => {
      const { settlement, receipt } = entry;
      const row = bySeq.get(receipt.seq);
      if (row === undefined || !joining.has(entry) || !isReturn(settlement)) return entry;
      return { receipt, settlement: { operation: 'ack', receipt, followUps: [regrouped(row, settlement)] } };
    }),
  );
  const returned = entries.filter(
    (entry, index) => applied[index] === true && entry.receipt.isGrouped && returnsToGroup(entry),
  );
  if (returned.length > 0) await run(session, groupSql.markDelayed, seqListOf(returned));
  return applied;
}

function isReturn(settlement: Settlement): settlement is ReturnSettlement {
  return settlement.operation === 'release' || settlement.operation === 'defer';
}

function seqListOf(entries: readonly FencedSettlement[]) {
  return seqList(entries.map(({ receipt }) => receipt.seq));
}

/** A worker regroups only a job that it has decoded, so the columns are valid. */
function regrouped(row: SqlRow, { changes, delaySeconds, group }: ReturnSettlement): NewJob {
  const header = {
    v: Number(row['v']),
    serial: Number(row['serial']) + 1,
    attempts: changes.attempts ?? Number(row['attempts']),
    deferrals: changes.deferrals ?? Number(row['deferrals']),
    graceRounds: changes.graceRounds ?? Number(row['grace_rounds']),
    leaseSeconds: numberOrNull(row['lease_seconds']),
    priority: Number(row['priority']),
    rank: changes.rank ?? Number(row['priority']),
    uniqueKey: textOrNull(row['unique_key']),
  };
  const body = String(decodeStoredBody(row['body']));
  return { id: String(row['id']), queue: String(row['queue']), header, body, delaySeconds, group };
}
