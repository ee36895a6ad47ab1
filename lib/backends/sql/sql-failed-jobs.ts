import {
  type FailedJobsPage,
  type FailedJobsQuery,
  pageOf,
  placeOfCursor,
  type RetryAllResult,
  type RetryOutcome,
  type StoredFailedJob,
} from '../../contract/index.js';
import { Batcher, deleteInBatches } from '../../internal/batcher.js';
import type { CommonName } from './dialects/sql-dialect.js';
import { all, run, textList, type Values } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { FAILED_BATCH_SIZE, removeOldestFailed } from './failed-jobs-pruner.js';
import { isStorableId, seqsOf, storedFailedJobOf } from './job-row.js';
import type { Notifications } from './notifications.js';
import { lookupsBy } from './row-lookups.js';
import { translated } from './server-errors.js';
import type { SqlClient, Work } from './sql-client.js';

/** The methods of `FailedJobsBackend`. */
export class SqlFailedJobs {
  readonly #client: SqlClient;
  readonly #notifications: Notifications;
  readonly #byId = new Batcher(lookupsBy('id', (ids) => this.#read('findFailed', textList(ids))));

  constructor(client: SqlClient, notifications: Notifications) {
    this.#client = client;
    this.#notifications = notifications;
  }

  async list({ queue, limit, cursor }: FailedJobsQuery): Promise<FailedJobsPage> {
    const seq = placeOfCursor(cursor, Number.MAX_SAFE_INTEGER);
    const rows = await this.#read(...ofQueue('listFailed', queue, { seq, limit: limit + 1 }));
    return pageOf(rows, limit, storedFailedJobOf, (row) => row['seq']);
  }

  async find(id: string): Promise<StoredFailedJob | null> {
    if (!isStorableId(id)) return null;
    const row = await this.#byId.add(id);
    return row && storedFailedJobOf(row);
  }

  async retry(id: string, serial?: number): Promise<RetryOutcome> {
    if (!isStorableId(id)) return 'missing';
    const batch = await this.#run((session, dialect) => dialect.retryOneFailed(session, id, serial));
    const [queue] = batch.queues;
    if (queue === undefined) return batch.duplicates === 1 ? 'duplicate' : 'missing';
    this.#notifications.notify(queue);
    return 'retried';
  }

  /** Oldest first. It stops at the job that was newest at the start, so a job that fails again is not retried twice. */
  async retryAll(queue?: string, onRetried?: (id: string) => void): Promise<RetryAllResult> {
    const counts = { retried: 0, duplicates: 0 };
    const last = Number((await this.#read('lastFailed'))[0]?.['seq'] ?? 0);
    for (let after = 0; after < last;) {
      const range = { after, last, limit: FAILED_BATCH_SIZE };
      const seqs = seqsOf(await this.#read(...ofQueue('oldestFailed', queue, range)));
      if (seqs.length === 0) break;
      const batch = await this.#run((session, dialect) => dialect.retryFailed(session, seqs));
      for (const name of new Set(batch.queues)) this.#notifications.notify(name);
      for (const id of batch.ids) onRetried?.(id);
      counts.retried += batch.ids.length;
      counts.duplicates += batch.duplicates;
      after = Math.max(...seqs);
    }
    return counts;
  }

  async forget(id: string): Promise<boolean> {
    return isStorableId(id) && (await this.#write('forgetFailed', { id })) > 0;
  }

  flush(queue?: string): Promise<number> {
    return deleteInBatches(FAILED_BATCH_SIZE, (limit) =>
      this.#write(...ofQueue('flushFailed', queue, { limit })),
    );
  }

  async flushBefore(time: Date, queue?: string): Promise<number> {
    const last = Number((await this.#read('lastFailed'))[0]?.['seq'] ?? 0);
    let flushed = 0;
    for (let after = 0; after < last;) {
      const range = { queue, after, last };
      const batch = await this.#run((session, dialect) =>
        removeOldestFailed(session, dialect, range, (failedAt) => failedAt < time.getTime()),
      );
      flushed += batch.removed;
      after = batch.lastRead ?? last;
    }
    return flushed;
  }

  #run<T>(work: Work<T>): Promise<T> {
    return translated('failed jobs', this.#client.session(work));
  }

  #read(statement: CommonName, values?: Values): Promise<readonly SqlRow[]> {
    return this.#run((session, { sql }) => all(session, sql[statement], values));
  }

  #write(statement: CommonName, values: Values): Promise<number> {
    return this.#run((session, { sql }) => run(session, sql[statement], values));
  }
}

/** Picks the statement for the failed jobs of one queue or of all, and adds the queue to its values. */
function ofQueue(name: `${'list' | 'oldest' | 'flush'}Failed`, queue: string | null = null, values: Values) {
  return [queue === null ? name : (`${name}OfQueue` as const), { ...values, queue }] as const;
}
