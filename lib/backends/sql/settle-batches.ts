import {
  failedSettlement,
  followUpsOf,
  type Settlement,
  type SettleOutcome,
  UnserializableJobException,
} from '../../contract/index.js';
import { type FencedSettlement, outcomeOf, type SqlDialect } from './dialects/sql-dialect.js';
import { type SqlSession, waitedInVain } from './executor/sql-executor.js';
import { holdGroups, holdsGroup } from './groups/group-holds.js';
import { returnsToGroup, settleWithGroups } from './groups/grouped-jobs.js';
import { asSqlReceipt, SqlReceipt } from './job-row.js';
import { lacksTable, noFreeConnection, translateError } from './server-errors.js';
import { SqlBatcher } from './sql-batcher.js';
import type { SqlClient } from './sql-client.js';
import type { SqlStateStore } from './state/sql-state-store.js';

/** The most settlements in one transaction. */
const MAX_BATCH = 500;

/** Batches settlements into transactions. A reserve may take the plain acks from `batcher` (ADR 0024). */
export class SettleBatches {
  readonly batcher: SqlBatcher<FencedSettlement, boolean>;
  /** Jobs wait for their claims to start, so those have their own line. */
  readonly #claims: SqlBatcher<FencedSettlement, boolean>;
  /** The unfinished settlements that may add a job to a queue, except those that wait for a lock. A reserve waits for them. */
  readonly #requeuing = new Set<FencedSettlement>();
  /** The waiting reserves, each with the settlements that it still waits for. */
  readonly #waitingReserves = new Map<() => void, Set<FencedSettlement>>();
  readonly #limitsConcurrency: (queue: string) => boolean;
  readonly #state: SqlStateStore;

  /** In a queue that limits its concurrency, a plain ack also lets a job start. */
  constructor(client: SqlClient, state: SqlStateStore, limitsConcurrency: (queue: string) => boolean) {
    this.#state = state;
    this.#limitsConcurrency = limitsConcurrency;
    const newBatcher = () =>
      new SqlBatcher<FencedSettlement, boolean>({
        schedule: client.scheduleBatch,
        maxCount: MAX_BATCH,
        acquireTimeoutMs: state.settings.acquireTimeoutMs,
        keyOf: ({ receipt }) => receipt.key,
        canBeTaken: isPlainAck,
        longestLockWaitMs: () => client.longestLockWaitMs,
        onBlocked: (entry) => this.stopWaitingFor(entry),
        // Other jobs must not wait for the table of outcomes, or fail with it.
        isSuspect: (entry) => outcomeOf(entry) !== undefined,
        isOfOneRequest: lacksTable,
        run: (entries, timeoutMs) => {
          if (entries.some(outcomeOf)) state.hasBacklog = false;
          const options = { acquireTimeoutMs: timeoutMs, isSettlement: true };
          return client.sessionUnlessBlocked(
            (session, dialect) => settle(session, dialect, entries),
            options,
          );
        },
      });
    this.batcher = newBatcher();
    this.#claims = newBatcher();
  }

  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    const entries = settlements.map((settlement) => ({
      settlement,
      receipt: asSqlReceipt(settlement.receipt),
    }));
    return Promise.all(entries.map((entry) => this.#add(entry)));
  }

  /** Returns null unless this is a single ack that lets no job start. That is how most jobs end, so it has a shorter path. */
  settlePlainAck(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> | null {
    const settlement = settlements[0];
    if (settlements.length !== 1 || !(settlement?.receipt instanceof SqlReceipt)) return null;
    const entry = { settlement, receipt: settlement.receipt };
    if (!isPlainAck(entry) || this.#limitsConcurrency(entry.receipt.queue)) return null;
    return this.batcher.add(entry).then((applied) => [this.#resultOf(entry, applied)], failureOfAck);
  }

  get isRequeuing(): boolean {
    return this.#requeuing.size > 0;
  }

  /** Resolves when the earlier settlements that may let a job start have been applied. A busy worker always has later ones. */
  async applied(): Promise<void> {
    if (this.#requeuing.size === 0) return;
    await new Promise<void>((wake) => this.#waitingReserves.set(wake, new Set(this.#requeuing)));
  }

  close(): void {
    this.batcher.close();
    this.#claims.close();
  }

  #add(entry: FencedSettlement): Promise<SettleOutcome> {
    const { operation } = entry.settlement;
    const batcher = 'claim' in entry.settlement ? this.#claims : this.batcher;
    const outcome = batcher.add(entry).then(
      (applied) => this.#resultOf(entry, applied),
      (error) => notSettled(error, `${operation}()`),
    );
    return operation === 'extend' ? outcome : this.beforeReserves(entry, outcome);
  }

  #resultOf(entry: FencedSettlement, applied: boolean): SettleOutcome {
    const outcome = outcomeOf(entry);
    if (applied && outcome) this.#state.announce([outcome.id]);
    return { status: applied ? 'applied' : 'stale' };
  }

  /** Makes later reserves wait for a settlement, if it may let a job start. */
  beforeReserves<T>(entry: FencedSettlement, outcome: Promise<T>): Promise<T> {
    if (isPlainAck(entry) && !this.#limitsConcurrency(entry.receipt.queue)) return outcome;
    this.#requeuing.add(entry);
    return outcome.finally(() => this.stopWaitingFor(entry));
  }

  stopWaitingFor(entry: FencedSettlement): void {
    this.#requeuing.delete(entry);
    for (const [wake, awaited] of this.#waitingReserves) {
      awaited.delete(entry);
      if (awaited.size > 0) continue;
      this.#waitingReserves.delete(wake);
      wake();
    }
  }
}

function settle(
  session: SqlSession,
  dialect: SqlDialect,
  entries: readonly FencedSettlement[],
): Promise<readonly boolean[]> {
  const plain = (given: readonly FencedSettlement[]) => settleWithFollowUps(session, dialect, given);
  if (!entries.some((entry) => returnsToGroup(entry) || holdsGroup(entry))) return plain(entries);
  return session.atomically(async () => {
    const applied = await settleWithGroups(session, dialect, entries, plain);
    await holdGroups(
      session,
      dialect,
      entries.filter((_, index) => applied[index]),
    );
    return applied;
  });
}

/** Settles, and stores the follow-ups of each applied ack in the same transaction. */
async function settleWithFollowUps(
  session: SqlSession,
  dialect: SqlDialect,
  entries: readonly FencedSettlement[],
): Promise<readonly boolean[]> {
  if (entries.every((entry) => followUpsOf(entry.settlement).length === 0))
    return dialect.settle(session, entries);
  return session.atomically(async () => {
    const applied = await dialect.settle(session, entries);
    const due = entries.flatMap((entry, index) =>
      applied[index] === true ? followUpsOf(entry.settlement) : [],
    );
    if (due.length > 0) await dialect.insert(session, due);
    return applied;
  });
}

function isPlainAck({ settlement }: FencedSettlement): boolean {
  return settlement.operation === 'ack' && settlement.followUps.length === 0;
}

const failureOfAck = (error: unknown): SettleOutcome[] => [notSettled(error, 'ack()')];

export function notSettled(error: unknown, action: string): ReturnType<typeof failedSettlement> {
  if (error instanceof UnserializableJobException) return { status: 'refused', error };
  if (waitedInVain(error)) return { status: 'refused', error: noFreeConnection(error, action) };
  return failedSettlement(translateError(error, action));
}
