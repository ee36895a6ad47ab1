import {
  type InboxPage,
  type InboxRow,
  type InboxTable,
  type ListedRow,
  QueueException,
  QueueServerException,
  SchemaOutdatedException,
  UnserializableJobException,
} from '../../contract/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { inParts, MAX_REQUEST_LENGTH } from '../../queue/index.js';
import { errorFields, type WorkerContext } from '../../worker/index.js';
import {
  type Conversion,
  type ConversionRules,
  convertRow,
  failedRow,
  type RowPush,
  shownNameOf,
} from './conversion.js';

/** A page starts small, because its rows may be large, or another worker may take them. */
const PAGE_SIZE = { first: 50, largest: 1_000 };
/** How often a worker checks for postponed rows and unknown names. */
const DUE_INTERVAL_MS = 900;
/** The pauses of a worker that keeps losing the rows to another. */
const CONTENTION_BACKOFF = { firstMs: 20, longestMs: 2_000, jitter: true };
const OUTAGE_BACKOFF = { firstMs: 100, longestMs: 5_000, jitter: true };
/** How long a row is postponed if it cannot be stored now, as when an open transaction holds its key. */
const BLOCKED_MS = 5_000;
/** A postponed row loses its place in its group. So it is first tried again after these pauses, in case the lock is brief. */
const GROUPED_RETRY_MS = [20, 100, 500];
/** Each kind of problem is logged at most this often. */
const LOG_INTERVAL_MS = 60_000;

/** `contended` means that another worker has taken or locked some of the rows. */
type Progress = 'idle' | 'emptied' | 'more' | 'contended';

/** What a converter needs of its worker. */
export interface ConvertingWorker extends Pick<WorkerContext, 'registry' | 'log' | 'reporter' | 'stopping'> {
  readonly options: Pick<WorkerContext['options'], 'queues' | 'schemaGraceSeconds'>;
}

/** Turns the rows of an inbox into jobs, for one worker (ADR 0080). */
export class Converter {
  readonly #table: InboxTable;
  readonly #rules: ConversionRules;
  readonly #worker: ConvertingWorker;
  readonly #loggedAt = new Map<string, number>();
  #pageSize = PAGE_SIZE.first;
  #nextDueCheckAt = 0;

  constructor(table: InboxTable, rules: ConversionRules, worker: ConvertingWorker) {
    this.#table = table;
    this.#rules = rules;
    this.#worker = worker;
  }

  /** Converts until the signal aborts, and then finishes the transaction in flight. It never rejects. */
  async run(stop: AbortSignal): Promise<void> {
    let [conflicts, failures] = [0, 0];
    while (!stop.aborted) {
      try {
        const progress = await this.#convertNext();
        if (this.#loggedAt.delete('outage')) this.#worker.log.worker('log', 'inbox.restored');
        failures = 0;
        conflicts = progress === 'contended' ? conflicts + 1 : 0;
        if (progress === 'contended') await sleep(backoffMs(conflicts, CONTENTION_BACKOFF), stop);
        else if (progress !== 'more') await this.#table.waitForRows(progress === 'emptied', stop);
      } catch (error) {
        if (this.#mayLog('outage')) this.#worker.log.worker('error', 'inbox.failing', errorFields(error));
        await sleep(backoffMs((failures += 1), OUTAGE_BACKOFF), stop);
      }
    }
  }

  /** Converts the rows that are waiting now. */
  async drain(): Promise<void> {
    do this.#nextDueCheckAt = 0;
    while ((await this.#convertNext()) === 'more');
  }

  async #convertNext(): Promise<Progress> {
    const { registry, graceMs } = this.#rules;
    const names = registry.names() ?? [];
    if (names.length === 0) return 'idle';
    const progress = await this.#convertPage(await this.#table.listNew(names, this.#pageSize));
    if (progress === 'contended' || performance.now() < this.#nextDueCheckAt) return progress;
    // The search for unknown names would read a backlog of known ones.
    const queues = progress === 'more' ? [] : this.#worker.options.queues;
    const due = await this.#convertPage(
      await this.#table.listDue({ names, queues, graceMs, limit: this.#pageSize }),
    );
    if (due === 'more') return due;
    this.#nextDueCheckAt = performance.now() + DUE_INTERVAL_MS;
    return progress;
  }

  async #convertPage({ rows, hasMore }: InboxPage): Promise<Progress> {
    if (rows.length === 0) return 'idle';
    const nextSize = hasMore ? Math.min(4 * this.#pageSize, PAGE_SIZE.largest) : PAGE_SIZE.first;
    this.#pageSize = PAGE_SIZE.first;
    const batches = inParts(rows, { maxSize: MAX_REQUEST_LENGTH, sizeOf: ({ bytes }) => bytes });
    for (const batch of batches) if (!(await this.#convert(batch))) return 'contended';
    if (batches.length === 1) this.#pageSize = nextSize;
    return hasMore ? 'more' : 'emptied';
  }

  /**
   * Returns whether it got all of the rows. If not, the later ones must wait too. After an error that one row may have caused,
   * it tries each half.
   */
  async #convert(listed: readonly ListedRow[], retries = 0): Promise<boolean> {
    if (this.#worker.stopping.aborted) return false;
    let pushes: RowPush[] = [];
    let countPushes: (() => void) | undefined;
    try {
      const outcomes = await this.#table.take(listed, async (rows, transaction) => {
        const conversions = rows.map((row) => convertRow(row, transaction, this.#rules));
        pushes = conversions.filter((each) => each.action === 'push');
        countPushes = await store(pushes);
        return conversions;
      });
      countPushes?.();
      await this.#report(outcomes);
      return outcomes.length === listed.length;
    } catch (error) {
      if (isOutage(error, pushes)) throw error;
      if (listed.length === 1) return this.#setAside(listed[0] as ListedRow, pushes[0], error, retries);
      const middle = Math.ceil(listed.length / 2);
      return (await this.#convert(listed.slice(0, middle))) && this.#convert(listed.slice(middle));
    }
  }

  /** Fails a row whose push was rejected, and postpones one that has met any other error. */
  async #setAside(
    row: ListedRow,
    attempt: RowPush | undefined,
    error: unknown,
    retries: number,
  ): Promise<boolean> {
    if (
      attempt !== undefined &&
      error instanceof QueueException &&
      !(error instanceof QueueServerException)
    ) {
      const fail = (locked: InboxRow): Conversion => failedRow(locked, attempt.push.definition, error);
      const outcomes = await this.#table.take([row], async (rows) => rows.map(fail));
      await this.#report(outcomes);
      return outcomes.length === 1;
    }
    const pauseMs = attempt?.job.group === undefined ? undefined : GROUPED_RETRY_MS[retries];
    if (pauseMs !== undefined)
      return (await sleep(pauseMs, this.#worker.stopping)) && this.#convert([row], retries + 1);
    await this.#table.postpone(row, BLOCKED_MS);
    this.#logPostponed(row, attempt?.push.definition.name ?? null, error);
    return true;
  }

  async #report(outcomes: readonly Conversion[]): Promise<void> {
    for (const outcome of outcomes) {
      if (outcome.action === 'postpone')
        this.#logPostponed(outcome.row, shownNameOf(outcome.row), outcome.error);
      if (outcome.action === 'fail')
        await this.#worker.reporter.failedUndelivered(outcome.job, outcome.error, outcome.failure.cause);
    }
  }

  /** Unknown names count as one kind of problem, because there can be any number of them. */
  #logPostponed({ id }: ListedRow, job: string | null, error: unknown): void {
    if (!this.#mayLog(`job ${this.#rules.registry.find(job ?? '')?.name}`)) return;
    this.#worker.log.worker('warn', 'inbox.postponed', { row: id, job, error: errorFields(error).error });
  }

  #mayLog(kind: string): boolean {
    if (performance.now() - (this.#loggedAt.get(kind) ?? -Infinity) < LOG_INTERVAL_MS) return false;
    this.#loggedAt.set(kind, performance.now());
    return true;
  }
}

/** Stores the jobs in their transaction. Call the returned function after the commit, to report them to telemetry. */
async function store(all: readonly RowPush[]): Promise<() => void> {
  const reports: (() => void)[] = [];
  for (const connection of new Set(all.map((each) => each.connection))) {
    const own = all.filter((each) => each.connection === connection);
    const pushes = own.map(({ push }) => push);
    const outcomes = await connection.pusher.storeEncoded(
      pushes,
      own.map(({ job }) => job),
      null,
    );
    for (const outcome of outcomes) {
      if (!('error' in outcome)) continue;
      // A custom backend may reject a job with any error.
      const { error } = outcome;
      throw error instanceof QueueException ? error : new UnserializableJobException(error.message);
    }
    reports.push(() => connection.telemetry.startPushMany(pushes).end(undefined, outcomes));
  }
  return () => reports.forEach((report) => report());
}

/** Whether every row would meet the error. Only a job with a key depends on other transactions, or on a separate state store. */
function isOutage(error: unknown, pushes: readonly RowPush[]): boolean {
  if (error instanceof SchemaOutdatedException) return true;
  return error instanceof QueueServerException && pushes.every(({ push }) => push.uniqueKey === null);
}
