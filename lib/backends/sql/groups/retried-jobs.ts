import { decodeItem, type NewBody, type NewJob, parseLimits } from '../../../contract/index.js';
import { first, run, type Statement } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { decodeStoredBody, rawHeaderOf } from '../job-row.js';
import { encodeGroup, groupRowOf, LONGEST_IDLE_MS, queueRowsOf } from './group-row.js';

/** What a retry needs of the dialect that calls it. */
interface Dialect {
  readonly groupSql: Readonly<Record<'snapshot' | 'findGroup' | 'lock' | 'forgetHolder', Statement>>;
  insert(session: SqlSession, jobs: readonly NewJob[]): Promise<readonly boolean[]>;
}

type GroupedJob = NewJob & { readonly group: string };

/**
 * Copies locked failed jobs to their queues, and returns those whose unique key was free. Call inside a transaction. A grouped
 * job goes straight to the end of its group. A job with a `replacement` is inserted likewise, and `requeue` gets the others.
 */
export async function retryWithGroups(
  session: SqlSession,
  dialect: Dialect,
  failed: readonly SqlRow[],
  requeue: (plain: readonly SqlRow[]) => Promise<readonly SqlRow[]>,
  replacement?: NewBody,
): Promise<readonly SqlRow[]> {
  const jobs = failed.map((row) => {
    const job = retriedJobOf({ ...row, ...replacement });
    if (replacement && job === null)
      throw new TypeError('Internal error: the new body of a job is malformed.');
    return replacement || isGrouped(job) ? job : null;
  });
  const inserted = jobs.filter((job) => job !== null);
  if (inserted.length === 0) return requeue(failed);
  const plain = failed.filter((_, index) => jobs[index] === null);
  const requeued = plain.length === 0 ? [] : await requeue(plain);
  const stored = await dialect.insert(session, inserted);
  const byQueue = Map.groupBy(
    inserted.filter((_, index) => stored[index]).filter(isGrouped),
    ({ queue }) => queue,
  );
  // Two retries take the locks of queues in the same order.
  for (const queue of [...byQueue.keys()].sort())
    await forgetHolders(session, dialect, queue, byQueue.get(queue) ?? []);
  return [
    ...requeued,
    ...failed.filter((_, index) => jobs[index] !== null).filter((_, index) => stored[index]),
  ];
}

function isGrouped(job: NewJob | null): job is GroupedJob {
  return job?.group !== undefined;
}

/** Returns null if the row was read without its body, or if this version cannot decode it. A worker then deals with it. */
function retriedJobOf(row: SqlRow): NewJob | null {
  if (row['body'] === null) return null;
  const [id, queue, body] = [String(row['id']), String(row['queue']), decodeStoredBody(row['body'])];
  const reset = { ...row, serial: Number(row['serial']) + 1, attempts: 0, deferrals: 0, grace_rounds: 0 };
  const decoded = decodeItem({ queue, receipt: null, header: rawHeaderOf(reset), body, leaseSeconds: null });
  if (decoded.kind !== 'job' || typeof body !== 'string') return null;
  const {
    header,
    body: { group },
  } = decoded.job;
  return { id, queue, header, body, delaySeconds: 0, group };
}

/**
 * The row of an ordered group still names the last job that started, even if that job has failed. Once the job is back, a
 * reserve would take it for the holder, and start it before the jobs ahead of it.
 */
async function forgetHolders(
  session: SqlSession,
  { groupSql }: Dialect,
  queue: string,
  jobs: readonly GroupedJob[],
): Promise<void> {
  const { stored } = queueRowsOf((await first(session, groupSql.snapshot, { queue, counts: 0 })) ?? {});
  if (parseLimits(stored.limits)?.perGroup?.ordered !== true) return;
  for (const [group, members] of Map.groupBy(jobs, (job) => encodeGroup(job.group))) {
    const { heldBy } = groupRowOf(group, await first(session, groupSql.findGroup, { queue, group }));
    if (!members.some(({ id }) => id === heldBy)) continue;
    // Without the lock, a reserve or a pause that has read the row would write the id back.
    await run(session, groupSql.lock, { queue, idleMs: String(LONGEST_IDLE_MS) });
    await run(session, groupSql.forgetHolder, { queue, group, id: heldBy });
  }
}
