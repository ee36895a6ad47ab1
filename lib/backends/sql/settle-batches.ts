import {
  type NewJob,
  type SettleOutcome,
  type Settlement,
  UnserializableJobException,
} from '../../contract/index.js';
import { failedSettlement } from '../../contract/failed-outcomes.js';
import { InFlightBatch, type Taken, withoutWaiting } from './sql-batcher.js';
import type { FencedSettlement, SqlDialect } from './dialects/sql-dialect.js';
import { type SqlSession, waitedInVain } from './executor/sql-executor.js';
import { isDefect, refusedForWant, translateError } from './server-errors.js';
import { asSqlReceipt } from './job-row.js';
import type { SqlBackendParts } from './sql-client.js';
import { longestWaitMs } from './sql.options.js';

/** Settlements that one step takes at most. */
const MAX_SETTLE_BATCH = 500;

/** A reserve that takes longer holds no settlement back: its connection may be in trouble, and others not. */
const LONGEST_HOLD_MS = 20;

/** How long a settlement waits for a row that another transaction has locked, before it is refused. */
const LONGEST_LOCK_WAIT_MS = 5_000;

export type TakenAcks = Taken<FencedSettlement, SettleOutcome>;

export interface SettleBatches {
  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]>;
  /**
   * Acks that wait and end a delivery and nothing else, for a reserve that carries them out by the way; null where none
   * wait. Whatever may give something back to a queue has ended by then, unless it waits for a lock.
   */
  takeAcks(): Promise<TakenAcks | null>;
  /** A reserve is under way: those who get what it brings are about to reserve again. Call what it answers at its end. */
  reserving(): () => void;
  close(): void;
}

/** Settlements that come while another is in flight become one transaction, never two of one delivery. */
export function settleBatches({ gate, settings }: SqlBackendParts): SettleBatches {
  /** Settlements other than bare acks and renewals that are waiting or in flight. */
  const others = new Pending();
  const batch = new InFlightBatch<FencedSettlement, SettleOutcome>({
    maxSize: MAX_SETTLE_BATCH,
    acquireTimeoutMs: settings.acquireTimeoutMs,
    keysOf: ({ receipt }) => [receipt.key],
    sizeOf: () => 1,
    mayBeTaken: isBareAck,
    neverRan: waitedInVain,
    mayBeOnesFault: isDefect,
    longestLockWaitMs: () => Math.min(LONGEST_LOCK_WAIT_MS, longestWaitMs(gate.lease.seconds)),
    onBlocked: (entry) => others.delete(entry),
    async run(entries, acquireTimeoutMs) {
      const applied = await withoutWaiting(
        gate,
        (session, dialect) => settleWithFollowUps(session, dialect, entries),
        acquireTimeoutMs,
      );
      return applied.map(outcomeOf);
    },
  });
  return {
    reserving: () => batch.hold(LONGEST_HOLD_MS),
    close: () => batch.close(),
    async takeAcks() {
      while (others.size > 0) await others.emptied();
      return batch.take();
    },
    settle(settlements) {
      const entries = settlements.map((settlement) => ({
        settlement,
        receipt: asSqlReceipt(settlement.receipt),
      }));
      const outcomes = batch.add(entries);
      return Promise.all(
        entries.map((entry, index) => {
          const { operation } = entry.settlement;
          const outcome = (outcomes[index] as Promise<SettleOutcome>).catch((error: unknown) =>
            notSettled(error, `${operation}()`),
          );
          if (isBareAck(entry) || operation === 'extend') return outcome;
          others.add(entry);
          return outcome.finally(() => others.delete(entry));
        }),
      );
    },
  };
}

/** A set of settlements that can be awaited until it is empty. */
class Pending {
  private readonly entries = new Set<FencedSettlement>();
  private readonly waiters: (() => void)[] = [];

  get size(): number {
    return this.entries.size;
  }

  add(entry: FencedSettlement): void {
    this.entries.add(entry);
  }

  delete(entry: FencedSettlement): void {
    this.entries.delete(entry);
    if (this.entries.size === 0) for (const wake of this.waiters.splice(0)) wake();
  }

  emptied(): Promise<void> {
    return new Promise((resolve) => this.waiters.push(resolve));
  }
}

function notSettled(error: unknown, action: string): SettleOutcome {
  if (error instanceof UnserializableJobException) return refused(error);
  if (waitedInVain(error)) return refused(refusedForWant(error, action));
  return failedSettlement(translateError(error, action));
}

function isBareAck({ settlement }: FencedSettlement): boolean {
  return settlement.operation === 'ack' && settlement.followUps.length === 0;
}

/** Settles, and stores the follow-ups of an ack that was applied, in the same step. */
async function settleWithFollowUps(
  session: SqlSession,
  dialect: SqlDialect,
  entries: readonly FencedSettlement[],
): Promise<readonly boolean[]> {
  if (entries.every(({ settlement }) => followUpsOf(settlement).length === 0)) {
    return dialect.settle(session, entries);
  }
  return session.atomically(async () => {
    const applied = await dialect.settle(session, entries);
    const due = entries.flatMap(({ settlement }, index) =>
      applied[index] === true ? followUpsOf(settlement) : [],
    );
    if (due.length > 0) await dialect.insert(session, due);
    return applied;
  });
}

function followUpsOf(settlement: Settlement): readonly NewJob[] {
  return settlement.operation === 'ack' ? settlement.followUps : [];
}

export function outcomeOf(applied: boolean): SettleOutcome {
  return { status: applied ? 'applied' : 'stale' };
}

function refused(error: Error): SettleOutcome {
  return { status: 'refused', error };
}
