import { type BrowsedJob, ClearableQueue, type FailedJob, type Queue, QueueAdmin } from '../api/index.js';
import {
  canBrowse,
  hasGroups,
  keepsFailedJobs,
  limitsOf,
  type QueueBackend,
  type QueueCounts,
} from '../contract/index.js';
import { Limits } from '../features/limits/index.js';
import { hasOrderedGroups } from '../queue/index.js';
import { BoardError, type BoardGuard, readRange } from './board-guard.js';

/** How many jobs a bulk action lists at a time. */
const BULK_SIZE = 100;
const GONE = 'The job no longer exists. It has run, or someone else has retried or removed it.';

export type StoredJob = BrowsedJob | (FailedJob & { readonly state: 'failed' });

/**
 * Reads and changes one queue for Bull Board. Actions throw `BoardError`. `counts()` and `list()` set the guard's `readError`
 * instead of throwing, because one unavailable backend would otherwise hide the queues of all the others.
 */
export class BoardQueue {
  readonly #facade: Queue;
  #counting: Promise<QueueCounts | null> | null = null;

  constructor(
    readonly name: string,
    facade: Queue,
    readonly guard: BoardGuard,
  ) {
    this.#facade = facade;
  }

  get connection(): string {
    return this.#facade.name;
  }

  get backend(): QueueBackend {
    return this.#facade.connection.backend;
  }

  /** Concurrent calls share one request. */
  counts(): Promise<QueueCounts | null> {
    this.#counting ??= this.guard
      .refresh(() => this.#facade.counts(this.name))
      .finally(() => (this.#counting = null));
    return this.#counting;
  }

  /** The limit that the workers apply, or this application's during an outage. A broker has it in its state store. */
  async concurrency(storeGuard = this.guard): Promise<number | null> {
    const { connection } = this.#facade;
    const guard = hasGroups(this.backend) ? this.guard : storeGuard;
    const status = await guard.read(() => connection.feature(Limits).status(this.name, 1));
    return (
      (status === null ? limitsOf(connection.settings.limits, this.name) : status.limits)?.concurrency ?? null
    );
  }

  /** Returns the jobs from position `start` up to `until`, or none if the backend cannot list them. */
  async list(state: StoredJob['state'], start: number, until: number): Promise<StoredJob[]> {
    if (!(state === 'failed' ? keepsFailedJobs : canBrowse)(this.backend)) return [];
    const jobs = await this.guard.read(() =>
      readRange<BrowsedJob | FailedJob>(start, until, (page) => {
        const query = { ...page, queue: this.name };
        return state === 'failed'
          ? this.#admin.failed.list(query)
          : this.#admin.browse.list({ ...query, state });
      }),
    );
    return jobs?.map(withState) ?? [];
  }

  find(id: string): Promise<StoredJob | null> {
    return this.guard.act(async () => {
      const job = canBrowse(this.backend) ? await this.#admin.browse.find(this.name, id) : null;
      if (job !== null || !keepsFailedJobs(this.backend)) return job;
      const failed = await this.#admin.failed.find(id, { queue: this.name });
      return failed?.queue === this.name ? withState(failed) : null;
    });
  }

  /** Retries all failed jobs if the queue has ordered groups, and returns whether it has. */
  retryAllIfOrdered(): Promise<boolean> {
    return this.guard.act(async () => {
      if (!(await hasOrderedGroups(this.backend, this.name))) return false;
      await this.#admin.failed.retryAll({ queue: this.name });
      return true;
    });
  }

  async retry(id: string): Promise<void> {
    const outcome = await this.guard.act(() => this.#admin.failed.retry(id, { queue: this.name }));
    if (outcome === 'missing') throw new BoardError(GONE, 409);
    if (outcome !== 'retried')
      throw new BoardError(
        'Another job has the same unique key. Retry this job after that one has ended.',
        409,
      );
  }

  remove({ state, id }: StoredJob): Promise<void> {
    return this.guard.act(async () => {
      if (state === 'failed') {
        if (await this.#admin.failed.forget(id, { queue: this.name })) return;
        throw new BoardError(GONE, 409);
      }
      if (await this.#admin.browse.remove(this.name, id)) return;
      if ((await this.#admin.browse.find(this.name, id)) === null) throw new BoardError(GONE, 409);
      throw new BoardError('A worker is running the job. Remove it when it is waiting or has failed.', 409);
    });
  }

  async promote(id: string): Promise<void> {
    const isPromoted = await this.guard.act(() => this.#admin.browse.promote(this.name, id));
    if (!isPromoted) throw new BoardError('The job is no longer delayed.', 409);
  }

  /** Promotes or removes as many jobs as the state has now, so that it ends even while new jobs arrive. */
  applyToAll(action: 'promote' | 'remove', state: 'ready' | 'delayed'): Promise<void> {
    return this.guard.act(async () => {
      const { browse } = this.#admin;
      let left = (await this.#facade.counts(this.name))[state] ?? 0;
      while (left > 0) {
        // No cursor is needed, because the action takes each job out of the list.
        const { jobs } = await browse.list({ queue: this.name, state, limit: Math.min(BULK_SIZE, left) });
        let done = 0;
        for (const { id } of jobs) if (await browse[action](this.name, id)) done += 1;
        if (done === 0) return;
        left -= done;
      }
    });
  }

  async flushFailed(): Promise<void> {
    await this.guard.act(() => this.#admin.failed.flush({ queue: this.name }));
  }

  setPaused(isPaused: boolean): Promise<void> {
    return this.guard.act(() => (isPaused ? this.#admin.pause(this.name) : this.#admin.resume(this.name)));
  }

  async clear(): Promise<void> {
    await this.guard.act(() => new ClearableQueue(this.#facade).clear(this.name));
  }

  /** Created on use, because the constructor throws for a backend that supports no administration. */
  get #admin(): QueueAdmin {
    return new QueueAdmin(this.#facade);
  }
}

function withState(job: BrowsedJob | FailedJob): StoredJob {
  return 'failure' in job ? { ...job, state: 'failed' } : job;
}
