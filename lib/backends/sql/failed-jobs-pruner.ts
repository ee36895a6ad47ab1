import { type FailedJobsRetention, retentionOf, RetentionWarnings } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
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
  /** The queues that have had a failure since they were last pruned. */
  readonly #due = new Set<string>();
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

  /** Call after jobs of these queues failed. Never rejects. */
  async prune(queues: Iterable<string>): Promise<void> {
    for (const queue of queues) this.#due.add(queue);
    if (this.#due.size > 0 && !this.#closed)
      await (this.#running ??= endsWithin(LONGEST_WAIT_MS, this.#run()));
  }

  async close(): Promise<void> {
    await this.#running;
    this.#closed = true;
    this.#warnings.close();
  }

  async #run(): Promise<void> {
    try {
      if (performance.now() >= this.#nextSweepAt) await this.#makeAllDue();
      while (this.#due.size > 0 && !this.#closed) await this.#pruneDueQueues();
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
      this.#due.add((queue = String(next['queue'])));
    }
  }

  /** Deletes one batch for each queue. A queue that may have more to delete stays due. */
  async #pruneDueQueues(): Promise<void> {
    const queues = [...this.#due];
    this.#due.clear();
    const maxAgeMs = Math.ceil(this.#longestAgeSeconds * 1_000);
    const atOnce = this.#inOneStatement(queues, maxAgeMs);
    if (atOnce !== undefined) {
      if (await this.#delete(atOnce)) for (const queue of queues) this.#due.add(queue);
      return;
    }
    const hasMoreOld = await this.#delete((session, dialect) =>
      dialect.pruneOlder(session, maxAgeMs, FAILED_BATCH_SIZE),
    );
    for (const queue of queues) {
      if ((await this.#pruneQueue(queue)) || hasMoreOld) this.#due.add(queue);
    }
  }

  /** Usually one queue is due, and it has no age of its own. */
  #inOneStatement([queue, ...others]: readonly string[], maxAgeMs: number): Work<string[]> | undefined {
    const dialect = this.#client.opened?.dialect;
    const prune = dialect?.pruneOlderAndExcess?.bind(dialect);
    if (prune === undefined || queue === undefined || others.length > 0) return undefined;
    const { maxAgeSeconds, maxCount } = retentionOf(this.#retention, queue) ?? NONE;
    if (maxAgeSeconds < this.#longestAgeSeconds || maxCount >= Number.MAX_SAFE_INTEGER) return undefined;
    return (session) => prune(session, { maxAgeMs, queue, maxCount, limit: FAILED_BATCH_SIZE });
  }

  /** Returns whether a batch was full. */
  async #pruneQueue(queue: string): Promise<boolean> {
    const { maxAgeSeconds, maxCount } = retentionOf(this.#retention, queue) ?? NONE;
    const pruneOlder: Work<string[]> = async (session, dialect) => {
      const range = { queue, after: 0, last: Number.MAX_SAFE_INTEGER };
      const isOld = (failedAt: number, now: number): boolean => now - failedAt > maxAgeSeconds * 1_000;
      const { removed } = await removeOldestFailed(session, dialect, range, isOld);
      return Array.from({ length: removed }, () => queue);
    };
    if (maxCount > 0 && maxAgeSeconds < this.#longestAgeSeconds && (await this.#delete(pruneOlder)))
      return true;
    // Without a limit, the statement would count all of the queue's failed jobs for nothing.
    return (
      maxCount < Number.MAX_SAFE_INTEGER &&
      this.#delete((session, dialect) => dialect.pruneExcess(session, queue, maxCount, FAILED_BATCH_SIZE))
    );
  }

  /** Returns whether the batch was full. */
  async #delete(work: Work<readonly string[]>): Promise<boolean> {
    const deleted = await this.#client.session(work);
    for (const queue of new Set(deleted)) {
      this.#warnings.deleted(queue, deleted.filter((name) => name === queue).length);
    }
    return deleted.length >= FAILED_BATCH_SIZE;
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
