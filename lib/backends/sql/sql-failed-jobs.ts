import {
  type FailedJobsPage,
  type FailedJobsQuery,
  type NewBody,
  pageOf,
  placeOfCursor,
  type RetryAllResult,
  type RetryOutcome,
  type Slice,
  type StoredFailedJob,
} from '../../contract/index.js';
import { Batcher, deleteInBatches } from '../../internal/batcher.js';
import { type CommonName, isAmong } from './dialects/sql-dialect.js';
import { all, run, seqList, textList, type Values } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { FAILED_BATCH_SIZE } from './failed-jobs-pruner.js';
import { isStorableId, seqsOf, storedFailedJobOf } from './job-row.js';
import type { Notifications } from './notifications.js';
import { lookupsBy, MAX_LOOKUPS } from './row-lookups.js';
import { failedAs, translated } from './server-errors.js';
import type { SqlClient, Work } from './sql-client.js';

type FailedJobRef = { readonly id: string; readonly serial?: number | undefined };

/** The methods of `FailedJobsBackend`. */
export class SqlFailedJobs {
  readonly #client: SqlClient;
  readonly #notifications: Notifications;
  readonly #byId = new Batcher(lookupsBy('id', (ids) => this.#read('findFailed', textList(ids))));
  /** The calls of one tick share statements. A call that gets false must try its job alone. */
  readonly #retries = new Batcher<FailedJobRef, boolean>({
    maxCount: MAX_LOOKUPS,
    send: (jobs) => this.#together(jobs, (rows) => this.#retryRows(rows)),
  });
  readonly #deletions = new Batcher<FailedJobRef, boolean>({
    maxCount: MAX_LOOKUPS,
    send: (jobs) => this.#together(jobs, (rows) => this.#deleteRows(rows)),
  });

  constructor(client: SqlClient, notifications: Notifications) {
    this.#client = client;
    this.#notifications = notifications;
  }

  async list({ queue, limit, cursor }: FailedJobsQuery): Promise<FailedJobsPage> {
    const seq = placeOfCursor(cursor, Number.MAX_SAFE_INTEGER);
    const rows = await this.#read(...ofQueue('listFailed', queue, { seq, limit: limit + 1 }));
    return pageOf(rows, limit, storedFailedJobOf, (row) => row['seq']);
  }

  async slice(queue: string, { isReversed, ...part }: Slice): Promise<StoredFailedJob[]> {
    const statement = isReversed ? 'listFailedOfQueueSlicedReversed' : 'listFailedOfQueueSliced';
    const values = { queue, ...part, seq: Number.MAX_SAFE_INTEGER };
    return (await this.#read(statement, values)).map(storedFailedJobOf);
  }

  async find(id: string): Promise<StoredFailedJob | null> {
    if (!isStorableId(id)) return null;
    const row = await this.#byId.add(id);
    return row && storedFailedJobOf(row);
  }

  async retry(id: string, serial?: number): Promise<RetryOutcome> {
    if (!isStorableId(id)) return 'missing';
    if (await this.#retries.add({ id, serial })) return 'retried';
    return this.#retryOne((session, dialect) => dialect.retryOneFailed(session, id, serial));
  }

  retryWith(id: string, serial: number, replacement: NewBody): Promise<RetryOutcome> {
    return this.#retryOne((session, dialect) => dialect.retryOneFailed(session, id, serial, replacement));
  }

  async #retryOne(work: Work<{ queues: string[]; duplicates: number }>): Promise<RetryOutcome> {
    const batch = await this.#run(work, 'push');
    const [queue] = batch.queues;
    if (queue === undefined) return batch.duplicates === 1 ? 'duplicate' : 'missing';
    this.#notifications.notify(queue);
    return 'retried';
  }

  /** Oldest first. It stops at the job that was newest at the start, so a job that fails again is not retried twice. */
  async retryAll(queue?: string, onRetried?: (id: string) => void): Promise<RetryAllResult> {
    const counts = { retried: 0, duplicates: 0 };
    const last = await this.#lastPosition();
    for (let after = 0; after < last;) {
      const range = { after, last, limit: FAILED_BATCH_SIZE };
      const seqs = seqsOf(await this.#read(...ofQueue('oldestFailed', queue, range)));
      if (seqs.length === 0) break;
      const batch = await this.#run((session, dialect) => dialect.retryFailed(session, seqs), 'push');
      for (const name of new Set(batch.queues)) this.#notifications.notify(name);
      for (const id of batch.ids) onRetried?.(id);
      counts.retried += batch.ids.length;
      counts.duplicates += batch.duplicates;
      after = Math.max(...seqs);
    }
    return counts;
  }

  async forget(id: string): Promise<boolean> {
    if (!isStorableId(id)) return false;
    return (await this.#deletions.add({ id })) || (await this.#write('forgetFailed', { id })) > 0;
  }

  async flush(queue?: string): Promise<number> {
    const flushed = await deleteInBatches(FAILED_BATCH_SIZE, (limit) =>
      this.#write(...ofQueue('flushFailed', queue, { limit })),
    );
    if (flushed === 0) await this.#assertVisible();
    return flushed;
  }

  async flushBefore(time: Date, queue?: string): Promise<number> {
    const last = await this.#lastPosition();
    let flushed = 0;
    for (let after = 0; after < last;) {
      const [statement, range] = ofQueue('oldestFailed', queue, { after, last, limit: FAILED_BATCH_SIZE });
      const batch = await this.#run((session, { sql }) =>
        // SQLite could otherwise give the position of a job that has just been retried to a new failure.
        session.atomically(async () => {
          const rows = await all(session, sql[statement], range);
          const seqs = seqsOf(rows.filter((row) => Number(row['failed_at']) < time.getTime()));
          const removed = seqs.length === 0 ? 0 : await run(session, sql.removeFailed, seqList(seqs));
          return { removed, lastRead: seqsOf(rows).at(-1) };
        }),
      );
      flushed += batch.removed;
      after = batch.lastRead ?? last;
    }
    return flushed;
  }

  /** Returns 0 if there is no failed job. */
  async #lastPosition(): Promise<number> {
    const last = Number((await this.#read('lastFailed'))[0]?.['seq'] ?? 0);
    if (last === 0) await this.#assertVisible();
    return last;
  }

  #assertVisible(): Promise<void> {
    return this.#run((session, dialect) =>
      this.#client.guard.assertNotHidden(session, dialect, 'failed_jobs'),
    );
  }

  /** `change` returns the ids that it has changed. It gets no job that is stored twice or has another serial. */
  async #together(
    jobs: readonly FailedJobRef[],
    change: (rows: SqlRow[]) => Promise<string[]>,
  ): Promise<boolean[]> {
    if (jobs.length === 1) return [false];
    const found = await this.#read('findFailed', textList(jobs.map(({ id }) => id)));
    const rows = jobs.map(({ id, serial }) => {
      const [row, copy] = found.filter((each) => String(each['id']) === id);
      return copy === undefined && (serial === undefined || serial === Number(row?.['serial']))
        ? row
        : undefined;
    });
    const wanted = found.filter((row) => rows.includes(row));
    const changed = new Set(wanted.length === 0 ? [] : await change(wanted));
    // Of two calls for one job, only the first has changed it.
    return jobs.map(({ id }, index) => rows[index] !== undefined && changed.delete(id));
  }

  /** It leaves out keyed jobs, because a key that an open transaction holds would delay all the others. */
  async #retryRows(rows: readonly SqlRow[]): Promise<string[]> {
    const seqs = seqsOf(rows.filter((row) => row['unique_key'] === null));
    if (seqs.length === 0) return [];
    const batch = await this.#run(
      (session, dialect) => dialect.retryFailed(session, seqs, isAmong(rows)),
      'push',
    );
    for (const queue of new Set(batch.queues)) this.#notifications.notify(queue);
    return batch.ids;
  }

  #deleteRows(rows: readonly SqlRow[]): Promise<string[]> {
    const deleting = this.#client.session((session, { sql }) =>
      session.atomically(async () => {
        const locked = (await all(session, sql.lockFailed, seqList(seqsOf(rows)))).filter(isAmong(rows));
        await run(session, sql.removeFailed, seqList(seqsOf(locked)));
        return locked.map((row) => String(row['id']));
      }),
    );
    // On PostgreSQL, a lock needs the permission to update, but a single deletion does not.
    const noneIfForbidden = (error: unknown) => {
      if (failedAs(error, 'forbidden')) return [];
      throw error;
    };
    return translated('failed jobs', deleting.catch(noneIfForbidden));
  }

  #run<T>(work: Work<T>, purpose?: 'push'): Promise<T> {
    return translated('failed jobs', this.#client.session(work, { purpose }));
  }

  #read(statement: CommonName, values?: Values): Promise<readonly SqlRow[]> {
    return translated('failed jobs', this.#client.read(statement, values));
  }

  #write(statement: CommonName, values: Values): Promise<number> {
    return this.#run((session, { sql }) => run(session, sql[statement], values));
  }
}

/** Picks the statement for the failed jobs of one queue or of all, and adds the queue to its values. */
function ofQueue(name: `${'list' | 'oldest' | 'flush'}Failed`, queue: string | null = null, values: Values) {
  return [queue === null ? name : (`${name}OfQueue` as const), { ...values, queue }] as const;
}
