import {
  type InboxRow,
  type InboxTable,
  type ListedRow,
  QueueException,
  QueueServerException,
  SchemaOutdatedException,
  UnserializableJobException,
} from '../../contract/index.js';
import { DeadlineExceeded, within } from '../../internal/deadline.js';
import { sleep } from '../../internal/time.js';
import { Keys } from '../keys/index.js';
import { type Conversion, type ConversionRules, convertRow, failedRow, type RowPush } from './conversion.js';
import { fitTogether } from './row-memory.js';

/** Both count from the first error of a page. A brief lock costs no row its place, and a long one delays the others only so long. */
const RETRY_FOR_MS = 300;
const SEARCH_FOR_MS = 2_000;
const RETRY_PAUSE_MS = 50;
/** A row that cannot be stored now is postponed by its age, within these limits. */
const POSTPONE_MS = { shortest: 1_000, longest: 30_000 };
/** How long a transaction waits for a state store on another connection. On SQLite, every writer waits with it. */
const SEPARATE_STORE_MS = 2_000;

export interface BatchObserver {
  committed(conversions: readonly Conversion[]): void;
  /** `job` is null if the row could not be read. */
  blocked(row: ListedRow, job: string | null, error: unknown): void;
}

/** Commits the batches of one page of rows. If a batch is rolled back, it finds the rows that are the cause, and commits the others. */
export class RowBatches {
  readonly #table: InboxTable;
  readonly #rules: ConversionRules;
  readonly #observer: BatchObserver;
  #firstErrorAt: number | undefined;

  constructor(table: InboxTable, rules: ConversionRules, observer: BatchObserver) {
    this.#table = table;
    this.#rules = rules;
    this.#observer = observer;
  }

  /** Returns whether it got all of the rows. If not, the later ones must wait too. It rejects during an outage. */
  async commit(listed: readonly ListedRow[]): Promise<boolean> {
    if (listed.length === 0) return true;
    let pushes: RowPush[] = [];
    let reports: (() => void)[] = [];
    try {
      const isWhole = await this.#take(listed, async (rows, transaction) => {
        // Like any rejection, this splits the batch.
        if (rows.length > 1 && !fitTogether(rows))
          throw new RangeError('The rows do not fit into the heap together.');
        const conversions = rows.map((row) => convertRow(row, transaction, this.#rules));
        pushes = conversions.filter((each) => each.action === 'push');
        reports = await store(pushes);
        return conversions;
      });
      for (const report of reports) report();
      return isWhole;
    } catch (error) {
      if (error instanceof SchemaOutdatedException) throw error;
      const isTransient = error instanceof QueueServerException || error instanceof DeadlineExceeded;
      return isTransient
        ? this.#afterTransientError(listed, pushes, error)
        : this.#afterRejection(listed, pushes, error);
    }
  }

  /**
   * Only a job that drops duplicates depends on other transactions, or on a separate state store. Without one, every row would meet
   * the error. A replacement keeps its place, because it would otherwise replace the job of a later row.
   */
  async #afterTransientError(
    listed: readonly ListedRow[],
    pushes: readonly RowPush[],
    error: Error,
  ): Promise<boolean> {
    const keyed = pushes.filter(({ push, onDuplicate }) => push.uniqueKey !== null && onDuplicate === 'drop');
    if (keyed[0] === undefined) throw error;
    this.#firstErrorAt ??= performance.now();
    const elapsedMs = performance.now() - this.#firstErrorAt;
    if (listed.length > 1 && elapsedMs < SEARCH_FOR_MS) return this.#commitHalves(listed);
    if (elapsedMs < RETRY_FOR_MS) return (await sleep(RETRY_PAUSE_MS)) && this.commit(listed);

    const { row, push } = keyed[0];
    const delayMs = Math.min(
      Math.max(row.now - row.insertedAt || 0, POSTPONE_MS.shortest),
      POSTPONE_MS.longest,
    );
    const blocked = new Set(keyed.map((each) => each.row.id));
    await this.#table.postpone(
      listed.filter(({ id }) => blocked.has(id)),
      delayMs,
    );
    this.#observer.blocked(row, push.definition.name, error);
    return this.commit(listed.filter(({ id }) => !blocked.has(id)));
  }

  /** Fails a row whose push was rejected, and postpones one that has met an unexpected error. */
  async #afterRejection(
    listed: readonly ListedRow[],
    [attempt]: readonly RowPush[],
    error: unknown,
  ): Promise<boolean> {
    if (listed.length > 1) return this.#commitHalves(listed);
    const definition = attempt?.push.definition;
    if (definition !== undefined && error instanceof QueueException)
      return this.#take(listed, async (rows) => rows.map((row) => failedRow(row, definition, error)));
    await this.#table.postpone(listed, POSTPONE_MS.longest);
    for (const row of listed) this.#observer.blocked(row, definition?.name ?? null, error);
    return true;
  }

  async #commitHalves(listed: readonly ListedRow[]): Promise<boolean> {
    const middle = Math.ceil(listed.length / 2);
    return (await this.commit(listed.slice(0, middle))) && this.commit(listed.slice(middle));
  }

  async #take(
    listed: readonly ListedRow[],
    decide: (rows: readonly InboxRow[], transaction: unknown) => Promise<Conversion[]>,
  ): Promise<boolean> {
    const conversions = await this.#table.take(listed, decide);
    this.#observer.committed(conversions);
    return conversions.length === listed.length;
  }
}

/** Stores the jobs in their transaction. Call the returned functions after the commit, to report them to telemetry. */
async function store(all: readonly RowPush[]): Promise<(() => void)[]> {
  const reports: (() => void)[] = [];
  for (const connection of new Set(all.map((each) => each.connection))) {
    const own = all.filter((each) => each.connection === connection);
    const [pushes, jobs] = [own.map(({ push }) => push), own.map(({ job }) => job)];
    const policies = own.map(({ onDuplicate }) => onDuplicate);
    const storeJobs = policies.includes('replace') ? connection.feature(Keys).storeWith(policies) : undefined;
    const storing = connection.pusher.storeEncoded(pushes, jobs, null, storeJobs);
    const hasSeparateStore = connection.hasStateStore && !connection.stateJoinsTransaction;
    const asksThatStore = hasSeparateStore && pushes.some(({ uniqueKey }) => uniqueKey !== null);
    const outcomes = await (asksThatStore ? within(SEPARATE_STORE_MS, storing) : storing);
    for (const outcome of outcomes) {
      if (!('error' in outcome)) continue;
      // A custom backend may reject a job with any error.
      const { error } = outcome;
      throw error instanceof QueueException ? error : new UnserializableJobException(error.message);
    }
    reports.push(() => connection.telemetry.startPushMany(pushes).end(undefined, outcomes));
  }
  return reports;
}
