import {
  CLAIMABLE_FEATURES,
  type Commit,
  type CommitOutcome,
  type Mark,
  type NewJob,
  type ReserveClaim,
} from '../../../contract/index.js';
import {
  type AckAndReserve,
  type FencedSettlement,
  type ReserveRequest,
  SHORT_LOCK_WAIT_MS,
} from '../dialects/sql-dialect.js';
import { all, listsOf, type Values } from '../dialects/statement.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { changeJob } from '../groups/grouped-jobs.js';
import { columnsOf } from '../job-row.js';
import { markJobs } from '../mark-jobs.js';
import { removeTogether } from '../remove-jobs.js';
import { PostgresqlState, recordValues } from './postgresql-state.js';
import { type Attempt, inLockOrder, type WriteColumns } from './state-dialect.js';

/** A commit, with its checks among the writes. */
export interface SqlCommit extends Pick<Commit, 'remove' | 'marks'> {
  readonly writes: readonly WriteColumns[];
  readonly store: readonly NewJob[];
  readonly ack: FencedSettlement | undefined;
  /** Whether it stores or removes a grouped job. Such a removal is `unsupported` on PostgreSQL without this. */
  readonly isGrouped?: boolean;
}

/** A reserve that goes with changes. `committing` is called as for `AckAndReserve`. */
export interface SharedReserve {
  readonly request: ReserveRequest;
  readonly claim?: ReserveClaim | undefined;
  readonly committing: () => void;
}

export type Reserved = Pick<Awaited<ReturnType<AckAndReserve>>, 'rows' | 'areQueuesEmpty'>;

type Applied = Reserved & { readonly outcomes: readonly CommitOutcome[] };

export const CONFLICT = { status: 'conflict' } as const;
const NO_RESERVE: SharedReserve = {
  request: { queues: [], limit: 0, token: '', leaseSeconds: 0 },
  committing() {},
};
const ROLL_BACK = new Error('A part of a change has failed.');
/** A status must outlast its claim by this much, or the worker writes it with a new expiry. */
const KEPT_AFTER_CLAIM_MS = 86_400_000;
/** Matches the end of a body. */
const CLAIMABLE = `"requires":\\[(?:"(?:${CLAIMABLE_FEATURES.join('|')})",?)+]}$`;

/** Applies each change wholly or not at all. They must not overlap, and either all or none of them have an ack. */
export function applyChanges(
  attempt: Attempt,
  changes: readonly SqlCommit[],
  reserve?: SharedReserve,
): Promise<Applied> {
  const { session, state } = attempt;
  if (!(state instanceof PostgresqlState) || !fitOneStatement(changes))
    return inTransaction(attempt, changes, reserve);
  const { writes, owners } = inLockOrder(changes.map((change) => change.writes));
  const ids = owners.map((owner) => changes[owner]?.ack?.receipt.seq ?? owner);
  const records = recordValues(writes, ids, attempt.wasBlocked ? 1 : SHORT_LOCK_WAIT_MS);
  if (reserve || changes[0]?.ack) return inNextStatement(session, state, changes, records, reserve);
  return inCommitStatement(session, state, changes, records);
}

/** The statement `commit` can check marks, but not while it changes jobs. */
function fitOneStatement(changes: readonly SqlCommit[]): boolean {
  if (changes.some(({ isGrouped }) => isGrouped)) return false;
  const marks = changes.flatMap((change) => change.marks ?? []);
  const changesJobs = changes.some(({ store, remove }) => store.length > 0 || remove !== undefined);
  return marks.length === 0 || (!changesJobs && marks.every(({ isOwn }) => isOwn));
}

async function inNextStatement(
  session: SqlSession,
  { queue }: PostgresqlState,
  changes: readonly SqlCommit[],
  records: Values,
  { request, claim, committing } = NO_RESERVE,
): Promise<Applied> {
  Object.assign(records, {
    createsOrDeletes: Number(
      changes.some(({ writes }) => writes.some((each) => !each.ifVersion || !each.version)),
    ),
    requires: CLAIMABLE,
    fields: JSON.stringify({ attempts: 1, ...claim }).slice(1, -1),
    run: claim?.run ?? null,
    claimKeptMs: Math.ceil(claim?.claimMs ?? 0) + KEPT_AFTER_CLAIM_MS,
  });
  if (changes.length === 0)
    return { outcomes: [], rows: await queue.reserve(session, { records, ...request }) };
  const acks = changes.map(({ ack }) => ack as FencedSettlement);
  const { rows, removed, now, areQueuesEmpty } = await queue.ackAndReserve(
    session,
    { records, ...request },
    acks,
    committing,
  );
  const applied = { status: 'applied', now: Number(now) } as const;
  return { rows, areQueuesEmpty, outcomes: removed.map((isRemoved) => (isRemoved ? applied : CONFLICT)) };
}

async function inCommitStatement(
  session: SqlSession,
  { sql, queue }: PostgresqlState,
  changes: readonly SqlCommit[],
  records: Values,
): Promise<Applied> {
  const jobs = changes.flatMap(({ store }) => store);
  const removals = changes.flatMap(({ remove }, removeOwner) =>
    remove
      ? { removeOwner, removeQueue: remove.queue, removeId: remove.id, removeSerial: remove.serial ?? null }
      : [],
  );
  const checks = changes.flatMap(({ marks = [] }, markOwner) =>
    marks.map(({ id, serial }) => ({ markOwner, markId: id, markSerial: serial })),
  );
  const variant = `${jobs.length > 0 ? 'Storing' : ''}${removals.length > 0 ? 'Removing' : ''}` as const;
  const statement = sql[`commit${checks.length > 0 ? 'Checking' : variant}`];
  Object.assign(records, listsOf(checks), listsOf(removals), listsOf(jobs.map((job) => columnsOf(job, ''))), {
    sentAt: Date.now(),
    jobOwner: changes.flatMap(({ store }, owner) => store.map(() => owner)),
    body: queue.bodiesOf(jobs),
  });
  const rows = await all(session, statement, records);
  const outcomes = changes.map((_, index): CommitOutcome => {
    const failures = rows.filter(({ owner }) => owner === `${index}`);
    if (failures.length === 0) return { status: 'applied', now: Number(rows.at(-1)?.['now']) };
    const status = failures.find(({ id }) => id === null)?.['status'] as
      | 'conflict'
      | 'unsupported'
      | undefined;
    return status ? { status } : { ...CONFLICT, duplicates: failures.map(({ id }) => String(id)) };
  });
  return { outcomes, rows: [] };
}

/** A mark checks the serial of a lazy job that is to be removed, and keeps its row locked. */
function marksOf({ marks = [], remove }: SqlCommit): readonly Mark[] {
  return remove?.serial === undefined ? marks : [...marks, { ...remove, serial: remove.serial }];
}

/** Runs the statements of the separate calls. If a change fails halfway, the transaction is repeated without it. */
async function inTransaction(attempt: Attempt, changes: readonly SqlCommit[], reserve?: SharedReserve) {
  const { session, state } = attempt;
  const { queue } = state;
  const failed = new Map<SqlCommit | undefined, CommitOutcome>();
  const left = (): SqlCommit[] => changes.filter((change) => !failed.has(change));
  const apply = async (): Promise<Applied> => {
    const tried = left();
    const { writes, owners } = inLockOrder(tried.map((change) => change.writes));
    // A reserve must not wait for a record.
    const wasBlocked = attempt.wasBlocked || reserve !== undefined;
    const times = writes.length === 0 ? [] : await state.write({ ...attempt, wasBlocked }, writes);
    for (const [index, owner] of owners.entries())
      if (times[index] === null) failed.set(tried[owner], CONFLICT);
    const begun = [...left(), ...owners.flatMap((owner, index) => (times[index] ? tried[owner] : []))];
    const marked = await markJobs(session, queue, left().flatMap(marksOf));
    for (const change of left())
      if (marksOf(change).some(({ id }) => !marked.has(id))) failed.set(change, CONFLICT);
    const acks = left().flatMap(({ ack }) => ack ?? []);
    const acked = acks.length === 0 ? [] : await queue.settle(session, acks);
    for (const [index, change] of left().entries()) if (acked[index] === false) failed.set(change, CONFLICT);
    const removals = left().flatMap(({ remove }) => remove ?? []);
    const removed = await removeTogether(session, queue, removals);
    for (const change of left()) {
      if (!change.remove || removed.has(change.remove.id)) continue;
      if (!(await changeJob(session, queue, 'remove', change.remove))) failed.set(change, CONFLICT);
    }
    const jobs = left().flatMap(({ store }) => store);
    const stored = (jobs.length === 0 ? [] : await queue.insert(session, jobs)).values();
    for (const change of left()) {
      const duplicates = change.store.filter(() => !stored.next().value).map(({ id }) => id);
      if (duplicates.length > 0) failed.set(change, { ...CONFLICT, duplicates });
    }
    if (begun.some((change) => failed.has(change))) throw ROLL_BACK;
    const now = times.find((time) => time !== null) ?? (await state.now(session));
    const next = reserve && (await queue.ackAndReserve?.(session, reserve.request, [], reserve.committing));
    return {
      rows: next?.rows ?? [],
      outcomes: changes.map((change) => failed.get(change) ?? { status: 'applied', now }),
    };
  };
  while (failed.size < changes.length) {
    try {
      return await session.atomically(apply);
    } catch (error) {
      if (error !== ROLL_BACK) throw error;
    }
  }
  return { rows: [], outcomes: changes.map((change) => failed.get(change) ?? CONFLICT) };
}
