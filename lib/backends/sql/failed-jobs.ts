import { RetentionWarnings } from '../../contract/failed-jobs-retention.js';
import {
  type FailedJobsPage,
  type FailedJobsQuery,
  type FailedJobsRetention,
  pageOf,
  placeOfCursor,
  type RetryAllResult,
  type RetryOutcome,
  type StoredFailedJob,
} from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { isStorableId, storedFailedJobOf } from './job-row.js';
import { StatementFailed, translateError } from './server-errors.js';
import type { SqlBackendParts, Work } from './sql-client.js';

/** Rows that one step moves or removes at most: SQLite has one writer, and its steps stop this process. */
const STEP_SIZE = 100;

/** The failed store, seen from above: pages, and long operations in bounded steps. */
export class SqlFailedJobs {
  constructor(
    private readonly parts: SqlBackendParts,
    private readonly retried: (queue: string) => void,
  ) {}

  async list({ queue, limit, cursor }: FailedJobsQuery): Promise<FailedJobsPage> {
    const seq = placeOfCursor(cursor, Number.MAX_SAFE_INTEGER);
    const rows = await this.step((session, { failed }) =>
      failed.list(session, queue ?? null, seq, limit + 1),
    );
    return pageOf(rows, limit, storedFailedJobOf, (row) => row['seq']);
  }

  async find(id: string): Promise<StoredFailedJob | null> {
    if (!isStorableId(id)) return null;
    const row = await this.step((session, { failed }) => failed.find(session, id));
    return row === null ? null : storedFailedJobOf(row);
  }

  async retry(id: string): Promise<RetryOutcome> {
    if (!isStorableId(id)) return 'missing';
    const batch = await this.step(async (session, { failed }) => {
      const row = await failed.find(session, id);
      return row === null ? null : failed.retry(session, [Number(row['seq'])]);
    });
    const [queue] = batch?.queues ?? [];
    if (queue === undefined) return batch?.duplicates === 1 ? 'duplicate' : 'missing';
    this.retried(queue);
    return 'retried';
  }

  /** Oldest first. It stops at the job that was newest at the start, so a job that fails again is not retried twice. */
  async retryAll(queue: string | undefined): Promise<RetryAllResult> {
    const counts = { retried: 0, duplicates: 0 };
    const last = await this.step((session, { failed }) => failed.last(session));
    for (let after = 0; after < last;) {
      const range = { queue: queue ?? null, after, last, limit: STEP_SIZE };
      const seqs = await this.step((session, { failed }) => failed.oldest(session, range));
      if (seqs.length === 0) break;
      const { queues, duplicates } = await this.step((session, { failed }) => failed.retry(session, seqs));
      for (const name of new Set(queues)) this.retried(name);
      counts.retried += queues.length;
      counts.duplicates += duplicates;
      after = Math.max(...seqs);
    }
    return counts;
  }

  async forget(id: string): Promise<boolean> {
    if (!isStorableId(id)) return false;
    return this.step((session, { failed }) => failed.forget(session, id));
  }

  async flush(queue: string | undefined): Promise<number> {
    let deleted = 0;
    for (;;) {
      const step = await this.step((session, { failed }) => failed.flush(session, queue ?? null, STEP_SIZE));
      deleted += step;
      if (step < STEP_SIZE) return deleted;
    }
  }

  private async step<T>(work: Work<T>): Promise<T> {
    try {
      return await this.parts.gate.session(work);
    } catch (error) {
      throw translateError(error, 'failed jobs');
    }
  }
}


/** How long settlements wait for a run of the pruner. A longer run continues in the background. */
const LONGEST_WAIT_MS = 1_000;

/**
 * Deletes the failed jobs that retention no longer covers. It runs after a failure was committed and outside the
 * settlement's batch, so nothing that happens here can change an outcome.
 */
export class FailedJobsPruner {
  private readonly warnings: RetentionWarnings;
  /** The queues that have had a failure since they were last pruned. */
  private readonly due = new Set<string>();
  private running: Promise<unknown> | undefined;
  private hasWarned = false;
  private closed = false;

  constructor(
    private readonly parts: SqlBackendParts,
    private readonly retention: FailedJobsRetention,
  ) {
    this.warnings = new RetentionWarnings(parts.warn);
  }

  /** Call after jobs of these queues failed. Never rejects. */
  async prune(queues: Iterable<string>): Promise<void> {
    for (const queue of queues) this.due.add(queue);
    if (this.due.size > 0 && !this.closed) await (this.running ??= endsWithin(LONGEST_WAIT_MS, this.run()));
  }

  async close(): Promise<void> {
    await this.running;
    this.closed = true;
    this.warnings.close();
  }

  private async run(): Promise<void> {
    try {
      while (this.due.size > 0 && !this.closed) await this.pruneDueQueues();
      this.hasWarned = false;
    } catch (error) {
      this.warnOnce(error);
    } finally {
      this.running = undefined;
    }
  }

  /** Takes one step for each queue. A queue that may have more to delete stays due. */
  private async pruneDueQueues(): Promise<void> {
    const { maxAgeSeconds, maxCount } = this.retention;
    const queues = [...this.due];
    this.due.clear();
    const maxAgeMs = Math.ceil(maxAgeSeconds * 1_000);
    const hasMoreOld = await this.step((session, { prune }) => prune.olderThan(session, maxAgeMs, STEP_SIZE));
    for (const queue of queues) {
      // Without a limit, the statement would count all of the queue's failed jobs for nothing.
      const hasMore =
        maxCount < Number.MAX_SAFE_INTEGER &&
        (await this.step((session, { prune }) => prune.beyond(session, queue, maxCount, STEP_SIZE)));
      if (hasMore || hasMoreOld) this.due.add(queue);
    }
  }

  /** Returns whether the step was full. */
  private async step(work: Work<readonly string[]>): Promise<boolean> {
    const deleted = await this.parts.gate.session(work);
    for (const queue of new Set(deleted)) {
      this.warnings.deleted(queue, deleted.filter((name) => name === queue).length);
    }
    return deleted.length === STEP_SIZE;
  }

  private warnOnce(error: unknown): void {
    if (this.hasWarned || this.closed) return;
    this.hasWarned = true;
    const cause = error instanceof StatementFailed ? error.cause : error;
    this.parts.warn(
      `sql(): could not delete old failed jobs (${String(cause)}). The jobs that just failed were recorded, and the ` +
        'next failure tries again. If old failed jobs pile up, run `npx kinetis-queue doctor`.',
    );
  }
}
