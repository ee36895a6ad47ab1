import {
  type FailedJobsRetention,
  retentionOf,
  RetentionWarnings,
  type WatchingWorker,
} from '../../contract/index.js';
import { endsWithin, LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { EveryNth } from '../../internal/every-nth.js';
import type { PrunedJobs } from './dialects/sql-dialect.js';
import { queuesOf } from './job-row.js';
import { StatementFailed } from './server-errors.js';
import type { SqlClient } from './sql-client.js';

/** The most failed jobs that one statement moves or deletes. SQLite has one writer, and its statements block this process. */
export const FAILED_BATCH_SIZE = 100;

/** How long settlements wait for a run of the pruner. A longer run continues in the background. */
const LONGEST_WAIT_MS = 1_000;

/** The longest time between two searches for old jobs in the watched queues that have no new failure. */
const SWEEP_INTERVAL_MS = 60_000;

/** A count reads all the failed jobs that a queue keeps, so it waits for this share of them in new failures. */
const SLACK = 0.01;

/** A count also follows the last failure after this long for each kept job. */
const QUIET_MS_PER_JOB = 1;

const NONE: FailedJobsRetention = { maxAgeSeconds: 0, maxCount: 0 };

/**
 * Deletes the failed jobs that retention no longer covers. It runs after a failure was committed and outside the
 * settlement's batch, so nothing that happens here can change an outcome.
 *
 * It prunes only the queues of those failures, and the queues that a worker of this backend watches. Any other queue may
 * belong to an application with other limits.
 */
export class FailedJobsPruner {
  readonly #client: SqlClient;
  readonly #retention: FailedJobsRetention;
  readonly #workers: ReadonlySet<WatchingWorker>;
  #nextSweepAt = 0;
  readonly #warn: (message: string) => void;
  readonly #warnings: RetentionWarnings;
  /** The queues to prune, with their failures since they were last pruned. */
  readonly #due = new Map<string, number>();
  readonly #paces = new Map<string, EveryNth>();
  /** The queues that may exceed `maxCount`, with their last position when a count was skipped. */
  readonly #uncounted = new Map<string, { readonly lastSeq: number; readonly timer: NodeJS.Timeout }>();
  #running: Promise<unknown> | undefined;
  #hasWarned = false;
  #closed = false;

  constructor(
    client: SqlClient,
    retention: FailedJobsRetention,
    workers: ReadonlySet<WatchingWorker>,
    warn: (message: string) => void,
  ) {
    this.#client = client;
    this.#retention = retention;
    this.#workers = workers;
    this.#warn = warn;
    this.#warnings = new RetentionWarnings(warn);
  }

  /** Call after jobs failed, with the queue of each. Never rejects. */
  prune(queues: Iterable<string>): Promise<void> {
    return this.#start(queues, 1);
  }

  async close(): Promise<void> {
    await this.#running;
    await this.#start(this.#uncounted.keys(), 0);
    for (const { timer } of this.#uncounted.values()) clearTimeout(timer);
    this.#closed = true;
    this.#warnings.close();
  }

  async #start(queues: Iterable<string>, failures: number): Promise<void> {
    for (const queue of queues) this.#makeDue(queue, failures);
    if (this.#due.size > 0 && !this.#closed)
      await (this.#running ??= endsWithin(LONGEST_WAIT_MS, this.#run()));
  }

  #makeDue(queue: string, failures = 0): void {
    this.#due.set(queue, (this.#due.get(queue) ?? 0) + failures);
  }

  async #run(): Promise<void> {
    try {
      // The loop also visits the queues that become due meanwhile.
      for (const [queue, failures] of this.#due) {
        this.#due.delete(queue);
        if (!this.#closed) await this.#pruneQueue(queue, failures);
      }
      this.#hasWarned = false;
    } catch (error) {
      this.#warnOnce(error);
    } finally {
      this.#running = undefined;
    }
  }

  #limitsOf(queue: string): FailedJobsRetention {
    return retentionOf(this.#retention, queue) ?? NONE;
  }

  /** Makes the other watched queues due, if they may have old jobs. `oldestMs` is the age of the oldest job of any queue. */
  async #sweep(prunedQueue: string, oldestMs: number): Promise<void> {
    if (performance.now() < this.#nextSweepAt) return;
    const watched = [...this.#workers].flatMap(({ queues }) => queues);
    const suspects = new Set(
      watched.filter(
        (queue) => queue !== prunedQueue && oldestMs > this.#limitsOf(queue).maxAgeSeconds * 1_000,
      ),
    );
    if (suspects.size === 0) return;
    this.#nextSweepAt =
      performance.now() + Math.min(SWEEP_INTERVAL_MS, this.#retention.maxAgeSeconds * 1_000);
    const rows = await this.#client.read('failedQueues');
    for (const queue of queuesOf(rows)) if (suspects.has(queue)) this.#makeDue(queue);
  }

  async #pruneQueue(queue: string, failures: number): Promise<void> {
    const { maxAgeSeconds, maxCount } = this.#limitsOf(queue);
    const [ends] = await this.#client.read('failedEnds', { queue });
    const oldestMs = Number(ends?.['oldest_ms']);
    if (failures > 0) await this.#sweep(queue, oldestMs);
    const maxAgeMs = Math.ceil(maxAgeSeconds * 1_000);
    if (maxCount > 0 && oldestMs > maxAgeMs) await this.#deleteAll({ queue, maxAgeMs });
    const lastSeq = Number(ends?.['last_seq']);
    const mayExceed = lastSeq - Number(ends?.['first_seq']) >= maxCount;
    if (!mayExceed) this.#takeUncounted(queue);
    else if (this.#takesCount(queue, failures, lastSeq, maxCount)) await this.#pruneExcess(queue, maxCount);
  }

  /** Returns whether to count now. A count that is skipped is owed by the worker that has seen the queue's newest failure. */
  #takesCount(queue: string, failures: number, lastSeq: number, maxCount: number): boolean {
    const skippedSeq = this.#takeUncounted(queue);
    const pace = this.#paces.getOrInsert(queue, new EveryNth());
    if (pace.selects(failures, maxCount * SLACK)) return true;
    if (failures === 0) return skippedSeq !== undefined && lastSeq <= skippedSeq;
    const quietMs = Math.min(maxCount * QUIET_MS_PER_JOB, LONGEST_TIMER_MS);
    const timer = setTimeout(() => void this.#start([queue], 0), quietMs).unref();
    this.#uncounted.set(queue, { lastSeq, timer });
    return false;
  }

  /** Forgets a skipped count, and returns its position. */
  #takeUncounted(queue: string): number | undefined {
    const skipped = this.#uncounted.get(queue);
    clearTimeout(skipped?.timer);
    this.#uncounted.delete(queue);
    return skipped?.lastSeq;
  }

  async #pruneExcess(queue: string, maxCount: number): Promise<void> {
    const [newest] = await this.#client.read('newestExcess', { queue, offset: maxCount });
    if (newest === undefined) return;
    await this.#deleteAll({ queue, seq: Number(newest['seq']), countedAt: Number(newest['now']) });
  }

  /** Repeats a deletion until its batch is not full. */
  async #deleteAll(jobs: PrunedJobs): Promise<void> {
    const batch = { ...jobs, limit: FAILED_BATCH_SIZE };
    while (!this.#closed) {
      const deleted = await this.#client.session((session, dialect) => dialect.prune(session, batch));
      this.#warnings.deleted(jobs.queue, deleted);
      if (deleted < FAILED_BATCH_SIZE) return;
    }
  }

  #warnOnce(error: unknown): void {
    if (this.#hasWarned || this.#closed) return;
    this.#hasWarned = true;
    const cause = error instanceof StatementFailed ? error.cause : error;
    this.#warn(
      `sql(): could not delete old failed jobs (${String(cause)}). The jobs that just failed were recorded, and the ` +
        'next failure tries again. If old failed jobs pile up, run `npx kinetis-queue doctor`.',
    );
  }
}
