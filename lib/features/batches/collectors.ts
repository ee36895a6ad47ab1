// Many successes cost no more to apply than one, but processes that apply them at the same time conflict. So the processes of a
// busy batch take turns as its collector. The turn is a record, and only saves work: a journal that nobody collects becomes due.
//
// | Turn   | Batch | A process that has written a journal of successes                      |
// | ------ | ----- | ---------------------------------------------------------------------- |
// | Exists | Any   | Leaves the journal to the collector                                    |
// | Absent | Busy  | Creates the turn, waits, deletes the turn, and applies such journals   |
// | Absent | Other | Applies its own journal                                                |
import * as v from 'valibot';
import { NEW_VERSION, Records, timerPrefix } from '../../state/index.js';
import { batchIn, type BatchView, countsOf, deadlineOf } from './batch-record.js';
import type { BatchRecords, MemberReport } from './batch-records.js';
import { MEMBER } from './member-states.js';

const COLLECT = { fromPending: 20, msPerPending: 0.5, longestMs: 100, beforeDeadlineMs: 60_000 };
/** On a slow store, a turn lasts as long as this many requests, so that the previous collector can finish. */
const SLOW_TURN = { requests: 8, longestMs: 1_000 };
/** A batch is busy if it has changed within the time of this many turns. */
const BUSY_TURNS = 3;
/** The turn of a crashed collector ends before the journals become due. */
const EXPIRY_MS = 2_000;

export interface Turn {
  readonly action: 'collect';
  readonly waitMs: number;
  /** The members that are not counted yet. */
  readonly pending: number;
}

export type Role =
  | Turn
  | { readonly action: 'leave' }
  | { readonly action: 'apply'; readonly view?: BatchView };

interface ListedBatchJournal {
  readonly id: string;
  readonly version: string;
  readonly reports: readonly MemberReport[];
}

/** Outside a flow, a success pushes no member and replaces any other outcome. So any process can apply it, in any order. */
export function areSuccesses(reports: readonly MemberReport[]): boolean {
  return reports.every(({ state }) => state === MEMBER.succeeded);
}

export class Collectors {
  readonly #batches: BatchRecords;
  readonly #turns: Records<true>;

  constructor(batches: BatchRecords) {
    this.#batches = batches;
    this.#turns = new Records(() => batches.client, {
      // A turn is never due. With this kind, any store reads it together with its batch.
      kind: batches.kind,
      prefix: timerPrefix('collector'),
      schema: v.literal(true),
      storage: () => ({ expires: { inMs: EXPIRY_MS } }),
    });
  }

  /** Decides who applies the successes that this process has written so far. Never rejects. */
  async roleIn(id: string): Promise<Role> {
    try {
      const startedAt = performance.now();
      const [view, taken] = await Promise.all([this.#batches.read(id), this.#turns.read(id)]);
      if (taken.value !== null) return { action: 'leave' };
      const turn = turnIn(view, performance.now() - startedAt);
      if (turn === null) return { action: 'apply', view };
      const { status } = await this.#turns.client.write(this.#turns.creationOf(id, true));
      // A write that failed may have been applied, and others would then rely on this process.
      return status === 'conflict' ? { action: 'leave' } : turn;
    } catch {
      return { action: 'apply' };
    }
  }

  /** Returns the journals of successes. They are listed last, so they include that of each process that saw the turn. */
  async endTurn(id: string): Promise<ListedBatchJournal[]> {
    await this.#turns.deleteIf(id, NEW_VERSION);
    const found: ListedBatchJournal[] = [];
    const listing = this.#batches.journals.forEach(`journals:${id}`, (journalId, { record, value }) => {
      if (record && value && areSuccesses(value))
        found.push({ id: journalId, version: record.version, reports: value });
    });
    // The repair of the other journals reports the error if it persists.
    await listing.catch(() => undefined);
    return found;
  }
}

/** Returns null if waiting would gain nothing, or could delay the batch. The jobs of a flow wait for each other. */
function turnIn(view: BatchView, requestMs: number): Turn | null {
  const batch = batchIn(view);
  if (view.record === null || batch?.state !== 'running' || batch.kind === 'flow') return null;
  const { pending } = countsOf(batch);
  if (pending < COLLECT.fromPending || deadlineOf(batch) - view.now < COLLECT.beforeDeadlineMs) return null;
  const waitMs = Math.max(
    Math.min(pending * COLLECT.msPerPending, COLLECT.longestMs),
    Math.min(requestMs * SLOW_TURN.requests, SLOW_TURN.longestMs),
  );
  const isBusy = view.now - view.record.updatedAt < BUSY_TURNS * waitMs;
  return isBusy ? { action: 'collect', waitMs, pending } : null;
}
