import { type FailedJobsRetention, retentionOf, RetentionWarnings } from '../../contract/index.js';
import { endsWithin, LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { EveryNth } from '../../internal/every-nth.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, first, run, seqList } from './dialects/statement.js';
import type { SqlSession } from './executor/sql-executor.js';
import { seqsOf } from './job-row.js';
import { StatementFailed } from './server-errors.js';
import type { SqlClient, Work } from './sql-client.js';

/** The most failed jobs that one statement moves or deletes. SQLite has one writer, and its statements block this process. */
export const FAILED_BATCH_SIZE = 100;

/** How long settlements wait for a run of the pruner. A longer run continues in the background. */
const LONGEST_WAIT_MS = 1_000;

/** How often the queues without a new failure are pruned, if each one needs its own statements. */
const SWEEP_INTERVAL_MS = 60_000;

/** A count reads all the failed jobs that a queue keeps, so it waits for this share of them in new failures. */
const SLACK = 0.01;

/** A count also follows the last failure after this long for each kept job. */
const QUIET_MS_PER_JOB = 1;

const NONE: FailedJobsRetention = { maxAgeSeconds: 0, maxCount: 0 };

/** Reads the next batch of failed jobs in a range of positions, and deletes those that are old. */
export function removeOldestFailed(
  session: SqlSession,
  { sql }: SqlDialect,
  { queue, ...range }: { readonly queue: string | undefined; readonly after: number; readonly last: number },
  isOld: (failedAt: number, now: number) => boolean,
): Promise<{ removed: number; lastRead: number | undefined }> {
  const statement = queue === undefined ? sql.oldestFailed : sql.oldestFailedOfQueue;
  // SQLite could otherwise give the position of a job that has just been retried to a new failure.
  return session.atomically(async () => {
    const rows = await all(session, statement, { ...range, queue: queue ?? null, limit: FAILED_BATCH_SIZE });
    const seqs = seqsOf(rows.filter((row) => isOld(Number(row['failed_at']), Number(row['now']))));
    const removed = seqs.length === 0 ? 0 : await run(session, sql.removeFailed, seqList(seqs));
    return { removed, lastRead: seqsOf(rows).at(-1) };
  });
}

/**
 * Deletes the failed jobs that retention no longer covers. It runs after a failure was committed and outside the
 * settlement's batch, so nothing that happens here can change an outcome.
 */
export class FailedJobsPruner {
  readonly #client: SqlClient;
  readonly #retention: FailedJobsRetention;
  /** One statement deletes the jobs of all queues above this age. A shorter age takes statements for each queue. */
  readonly #longestAgeSeconds: number;
  #nextSweepAt: number;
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

  constructor(client: SqlClient, retention: FailedJobsRetention, warn: (message: string) => void) {
    this.#client = client;
    this.#retention = retention;
    const ages = [retention, ...Object.values(retention.queues ?? {})].map(
      (each) => (each ?? NONE).maxAgeSeconds,
    );
    this.#longestAgeSeconds = Math.max(...ages);
    this.#nextSweepAt = Math.min(...ages) < this.#longestAgeSeconds ? 0 : Infinity;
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
      if (performance.now() >= this.#nextSweepAt) await this.#makeAllDue();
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

  async #makeAllDue(): Promise<void> {
    this.#nextSweepAt = performance.now() + SWEEP_INTERVAL_MS;
    for (let queue = ''; !this.#closed;) {
      const values = { queue };
      const next = await this.#client.session((session, { sql }) =>
        first(session, sql.nextFailedQueue, values),
      );
      if (next === null) return;
      this.#makeDue((queue = String(next['queue'])));
    }
  }

  async #pruneQueue(queue: string, failures: number): Promise<void> {
    const { maxAgeSeconds, maxCount } = retentionOf(this.#retention, queue) ?? NONE;
    const ends = await this.#client.session((session, { sql }) => first(session, sql.failedEnds, { queue }));
    const oldestMs = Number(ends?.['oldest_ms']);
    const longestMs = Math.ceil(this.#longestAgeSeconds * 1_000);
    if (oldestMs > longestMs)
      await this.#deleteAll((session, dialect) => dialect.pruneOlder(session, longestMs, FAILED_BATCH_SIZE));
    const hasOwnAge = maxCount > 0 && maxAgeSeconds < this.#longestAgeSeconds;
    if (hasOwnAge && oldestMs > maxAgeSeconds * 1_000) await this.#pruneOlder(queue, maxAgeSeconds * 1_000);
    const lastSeq = Number(ends?.['last_seq']);
    const mayExceed = lastSeq - Number(ends?.['first_seq']) >= maxCount;
    if (!mayExceed) this.#takeUncounted(queue);
    else if (this.#takesCount(queue, failures, lastSeq, maxCount)) await this.#pruneExcess(queue, maxCount);
  }

  /** Returns whether to count now. A count that is skipped is owed by the worker that has seen the queue's newest failure. */
  #takesCount(queue: string, failures: number, lastSeq: number, maxCount: number): boolean {
    const skippedSeq = this.#takeUncounted(queue);
    const pace = this.#paces.get(queue) ?? new EveryNth();
    this.#paces.set(queue, pace);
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

  #pruneOlder(queue: string, maxAgeMs: number): Promise<void> {
    const range = { queue, after: 0, last: Number.MAX_SAFE_INTEGER };
    const isOld = (failedAt: number, now: number): boolean => now - failedAt > maxAgeMs;
    return this.#deleteAll(async (session, dialect) => {
      const { removed } = await removeOldestFailed(session, dialect, range, isOld);
      return Array.from({ length: removed }, () => queue);
    });
  }

  async #pruneExcess(queue: string, maxCount: number): Promise<void> {
    const values = { queue, offset: maxCount };
    const newest = await this.#client.session((session, { sql }) => first(session, sql.newestExcess, values));
    if (newest === null) return;
    const batch = {
      queue,
      seq: Number(newest['seq']),
      countedAt: Number(newest['now']),
      limit: FAILED_BATCH_SIZE,
    };
    await this.#deleteAll((session, dialect) => dialect.pruneExcess(session, batch));
  }

  /** Repeats a deletion until its batch is not full. */
  async #deleteAll(work: Work<readonly string[]>): Promise<void> {
    while (!this.#closed) {
      const deleted = await this.#client.session(work);
      for (const queue of new Set(deleted)) {
        this.#warnings.deleted(queue, deleted.filter((name) => name === queue).length);
      }
      if (deleted.length < FAILED_BATCH_SIZE) return;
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
