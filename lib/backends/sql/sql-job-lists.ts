import {
  type BrowsePage,
  type BrowseQuery,
  type JobState,
  type MergeableLists,
  pageOf,
  type Placed,
  placedPage,
  type PlacedPage,
  type PlacedQuery,
  placeOfCursor,
  type QueueCounts,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import type { CommonName } from './dialects/sql-dialect.js';
import { textList, type Values } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { listJobs } from './groups/grouped-jobs.js';
import { countsOf, foundJobOf, JOB_STATES, storedFailedJobOf, storedJobOf } from './job-row.js';
import { translated } from './server-errors.js';
import type { SqlClient } from './sql-client.js';

/** Lists jobs for an operator. The place of a job is its `seq`, which all queues share. */
export class SqlJobLists implements MergeableLists {
  readonly #client: SqlClient;
  readonly #keepsFailed: boolean;

  constructor(client: SqlClient, keepsFailed: boolean) {
    this.#client = client;
    this.#keepsFailed = keepsFailed;
  }

  async oldestJobs({ queue, state, limit, cursor }: BrowseQuery): Promise<BrowsePage> {
    const position = { queue, state, seq: placeOfCursor(cursor, 0), limit: limit + 1 };
    const reading = this.#client.reading((session, dialect) => listJobs(session, dialect, position));
    return pageOf(await translated('browse()', reading), limit, storedJobOf, (row) => row['seq']);
  }

  async newestJobs(queue: string, state: JobState, query: PlacedQuery): Promise<PlacedPage<StoredJob>> {
    const values = { queue, state: JOB_STATES.indexOf(state), ...valuesOf(query) };
    const rows = await this.#read('browse()', state === 'ready' ? 'newestReady' : 'newestWaiting', values);
    const jobs = rows.map((row) => {
      // The statement `preventCompletion` replaces the time with a negative mark.
      const storedAt = Number(row['stored_at']);
      return { ...placed(row, foundJobOf), at: storedAt > 0 ? storedAt : undefined };
    });
    return placedPage(jobs, query.limit);
  }

  async newestFailed(queue: string, query: PlacedQuery): Promise<PlacedPage<StoredFailedJob>> {
    const rows = await this.#read('failed jobs', 'newestFailed', { queue, ...valuesOf(query) });
    const jobs = rows.map((row) => placed(row, storedFailedJobOf));
    return placedPage(jobs, query.limit);
  }

  async countQueues(queues: readonly string[], limit: number): Promise<QueueCounts> {
    const [row = {}] = await this.#read('count()', 'countQueues', { ...textList(queues), limit });
    return countsOf(row, this.#keepsFailed);
  }

  #read(action: string, statement: CommonName, values: Values): Promise<readonly SqlRow[]> {
    return translated(action, this.#client.read(statement, values));
  }
}

function valuesOf({ after, limit }: PlacedQuery): Values {
  return { seq: after?.[0] ?? Number.MAX_SAFE_INTEGER, limit };
}

function placed<Job>(row: SqlRow, jobOf: (row: SqlRow) => Job): Placed<Job> {
  return { item: jobOf(row), place: [Number(row['seq']), ''] };
}
