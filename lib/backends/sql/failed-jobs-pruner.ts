import { type FailedJobsRetention, RetentionWarnings } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { StatementFailed } from './server-errors.js';
import type { SqlClient, Work } from './sql-client.js';

/** The most failed jobs that one statement moves or deletes. SQLite has one writer, and its statements block this process. */
export const FAILED_BATCH_SIZE = 100;

/** How long settlements wait for a run of the pruner. A longer run continues in the background. */
const LONGEST_WAIT_MS = 1_000;

/**
 * Deletes the failed jobs that retention no longer covers. It runs after a failure was committed and outside the
 * settlement's batch, so nothing that happens here can change an outcome.
 */
export class FailedJobsPruner {
  readonly #client: SqlClient;
  readonly #retention: FailedJobsRetention;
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
      while (this.#due.size > 0 && !this.#closed) await this.#pruneDueQueues();
      this.#hasWarned = false;
    } catch (error) {
      this.#warnOnce(error);
    } finally {
      this.#running = undefined;
    }
  }

  /** Deletes one batch for each queue. A queue that may have more to delete stays due. */
  async #pruneDueQueues(): Promise<void> {
    const { maxAgeSeconds, maxCount } = this.#retention;
    const queues = [...this.#due];
    this.#due.clear();
    const maxAgeMs = Math.ceil(maxAgeSeconds * 1_000);
    const hasMoreOld = await this.#delete((session, dialect) =>
      dialect.pruneOlder(session, maxAgeMs, FAILED_BATCH_SIZE),
    );
    for (const queue of queues) {
      // Without a limit, the statement would count all of the queue's failed jobs for nothing.
      const hasMore =
        maxCount < Number.MAX_SAFE_INTEGER &&
        (await this.#delete((session, dialect) =>
          dialect.pruneExcess(session, queue, maxCount, FAILED_BATCH_SIZE),
        ));
      if (hasMore || hasMoreOld) this.#due.add(queue);
    }
  }

  /** Returns whether the batch was full. */
  async #delete(work: Work<readonly string[]>): Promise<boolean> {
    const deleted = await this.#client.session(work);
    for (const queue of new Set(deleted)) {
      this.#warnings.deleted(queue, deleted.filter((name) => name === queue).length);
    }
    return deleted.length === FAILED_BATCH_SIZE;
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
