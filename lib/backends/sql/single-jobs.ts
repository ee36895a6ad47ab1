import type { GuardedReschedule } from '../../contract/index.js';
import { Batchers } from '../../internal/batcher.js';
import { textList } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { changeJob } from './groups/grouped-jobs.js';
import { isStorableId } from './job-row.js';
import { MAX_REMOVALS, removeTogether } from './remove-jobs.js';
import { rescheduleJob } from './reschedule-job.js';
import { lookupsBy } from './row-lookups.js';
import { failedAs, translated } from './server-errors.js';
import type { SqlClient } from './sql-client.js';

/** Finds and changes single jobs. A bulk push does that for each of its jobs, so a queue's calls of one tick share statements. */
export class SingleJobs {
  readonly #byId = new Batchers((queue) =>
    lookupsBy('id', (ids) =>
      translated('browse()', this.#client.read('findJobs', { queue, ...textList(ids) })),
    ),
  );
  readonly byKey = new Batchers((queue) =>
    lookupsBy('unique_key', (keys) =>
      translated('find()', this.#client.read('findByKeys', { queue, ...textList(keys) })),
    ),
  );
  readonly #removals = new Batchers<string, boolean | null>((queue) => ({
    maxCount: MAX_REMOVALS,
    send: (ids) => this.#removeTogether(queue, ids),
  }));
  readonly #client: SqlClient;

  constructor(client: SqlClient) {
    this.#client = client;
  }

  async find<Found>(queue: string, id: string, decode: (row: SqlRow) => Found): Promise<Found | null> {
    const row = isStorableId(id) ? await this.#byId.of(queue).add(id) : null;
    return row && decode(row);
  }

  async reschedule(queue: string, id: string, change: GuardedReschedule): Promise<boolean> {
    if (!isStorableId(id)) return false;
    return this.#client.session((session, dialect) => rescheduleJob(session, dialect, { queue, id }, change));
  }

  async change(change: 'remove' | 'promote', queue: string, id: string): Promise<boolean> {
    if (!isStorableId(id)) return false;
    const isRemoved = change === 'remove' ? await this.#removals.of(queue).add(id) : null;
    if (isRemoved !== null) return isRemoved;
    return this.#client.session((session, dialect) => changeJob(session, dialect, change, { queue, id }));
  }

  /** Null means that a job must be tried alone. */
  async #removeTogether(queue: string, ids: readonly string[]): Promise<(boolean | null)[]> {
    const jobs = [...new Set(ids)].map((id) => ({ queue, id }));
    if (jobs.length === 1) return ids.map(() => null);
    try {
      const removed = await this.#client.session((session, dialect) =>
        removeTogether(session, dialect, jobs),
      );
      // Of two calls for one job, only the first has removed it.
      return ids.map((id, index) => (removed.has(id) ? ids.indexOf(id) === index : null));
    } catch (error) {
      // On PostgreSQL, a lock needs the permission to update, but a single removal does not.
      if (failedAs(error, 'forbidden')) return ids.map(() => null);
      throw error;
    }
  }
}
