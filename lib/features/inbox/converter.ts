import {
  type InboxPage,
  type InboxTable,
  type ListedRow,
  QueueConfigurationException,
} from '../../contract/index.js';
import { InFlight } from '../../internal/in-flight.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { inParts, MAX_REQUEST_LENGTH } from '../../queue/index.js';
import { errorFields, type WorkerContext } from '../../worker/index.js';
import { type Conversion, type ConversionRules, shownNameOf } from './conversion.js';
import { RowBatches } from './row-batches.js';

/** A page starts small, because its rows may be large, or another worker may take them. */
const PAGE_SIZE = { first: 50, largest: 1_000 };
/** How often a worker checks for postponed rows and unknown names. */
const DUE_INTERVAL_MS = 900;
/** How often it checks whether row-level security hides rows from it. */
const SECURITY_INTERVAL_MS = 10_000;
/** The pauses of a worker that keeps losing the rows to another. */
const CONTENTION_BACKOFF = { firstMs: 20, longestMs: 2_000, jitter: true };
const OUTAGE_BACKOFF = { firstMs: 100, longestMs: 5_000, jitter: true };
/** Each kind of problem is logged at most this often. */
const LOG_INTERVAL_MS = 60_000;

/** `contended` means that another worker has taken or locked some of the rows. */
type Progress = 'idle' | 'more' | 'contended';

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
  /** The calls of listeners, which no row waits for. */
  readonly #reports = new InFlight();
  #pageSize = PAGE_SIZE.first;
  #nextDueCheckAt = 0;
  #nextSecurityCheckAt = 0;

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
        const waitForRows = this.#table.beforePoll(this.#names);
        const progress = await this.#convertNext();
        if (this.#loggedAt.delete('outage')) this.#worker.log.worker('log', 'inbox.restored');
        failures = 0;
        conflicts = progress === 'contended' ? conflicts + 1 : 0;
        if (progress === 'contended') await sleep(backoffMs(conflicts, CONTENTION_BACKOFF), stop);
        else if (progress === 'idle') await waitForRows(stop);
      } catch (error) {
        if (this.#mayLog('outage')) this.#worker.log.worker('error', 'inbox.failing', errorFields(error));
        await sleep(backoffMs((failures += 1), OUTAGE_BACKOFF), stop);
      }
    }
    await this.#reports.ended();
  }

  /** Converts the rows that are waiting now. */
  async drain(): Promise<void> {
    do this.#nextDueCheckAt = 0;
    while ((await this.#convertNext()) === 'more');
  }

  /** `connectQueue()` can register jobs while its workers run. */
  get #names(): readonly string[] {
    return this.#rules.registry.names() ?? [];
  }

  async #convertNext(): Promise<Progress> {
    const { graceMs } = this.#rules;
    const names = this.#names;
    if (names.length === 0) return 'idle';
    await this.#checkRowSecurity();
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

  /** A row that a policy hides looks like no row, and one that it does not let a worker lock looks like that of another worker. */
  async #checkRowSecurity(): Promise<void> {
    if (performance.now() < this.#nextSecurityCheckAt) return;
    const finding = await this.#table.checkRowSecurity();
    if (finding !== null && finding.level !== 'ok') {
      const text = `The ${finding.message}. To fix it, ${finding.mend}.`;
      if (finding.level === 'problem') throw new QueueConfigurationException(text);
      this.#rules.warnOnce(
        `Rows may stay in the inbox, and one that a worker can see but not update holds up all later rows. ${text}`,
      );
    }
    this.#nextSecurityCheckAt = performance.now() + SECURITY_INTERVAL_MS;
  }

  async #convertPage({ rows, hasMore }: InboxPage): Promise<Progress> {
    if (rows.length === 0) return 'idle';
    const nextSize = hasMore ? Math.min(4 * this.#pageSize, PAGE_SIZE.largest) : PAGE_SIZE.first;
    this.#pageSize = PAGE_SIZE.first;
    const batches = new RowBatches(this.#table, this.#rules, {
      committed: (conversions) => this.#report(conversions),
      blocked: (row, job, error) => {
        this.#nextSecurityCheckAt = 0;
        this.#logPostponed(row, job, error);
      },
    });
    const parts = inParts(rows, { maxSize: MAX_REQUEST_LENGTH, sizeOf: ({ bytes }) => bytes });
    for (const part of parts) {
      if (this.#worker.stopping.aborted) return 'more';
      if (!(await batches.commit(part))) return 'contended';
    }
    if (parts.length === 1) this.#pageSize = nextSize;
    return hasMore ? 'more' : 'idle';
  }

  #report(conversions: readonly Conversion[]): void {
    for (const each of conversions) {
      if (each.action === 'postpone') this.#logPostponed(each.row, shownNameOf(each.row), each.error);
      if (each.action !== 'fail') continue;
      const job = { ...each.job, connection: this.#rules.holder };
      void this.#reports.track(this.#worker.reporter.failedUndelivered(job, each.error, each.failure.cause));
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
