import { Logger } from '@nestjs/common';
import {
  canBrowse,
  InvalidQueueArgumentException,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  type QueueBackend,
  type QueueCounts,
  QueueNotAdministrableException,
  QueueNotClearableException,
} from '../contract/index.js';
import { within } from '../internal/deadline.js';
import {
  type BrowsedJob,
  ClearableQueue,
  errorText,
  type FailedJob,
  type Queue,
  QueueAdmin,
  type SafeError,
  safeError,
} from '../queue/index.js';

/** The dashboard polls every few seconds, so a repeated error is logged at most this often. */
const LOG_INTERVAL_MS = 60_000;
/** How many jobs a bulk action lists at a time. */
const BULK_SIZE = 100;
const MAX_PAGE_SIZE = 200;
/** Lists are read with cursors, so a page costs as much as all pages before it. Later jobs are not shown. */
const MAX_POSITION = 5_000;
const GONE = 'The job no longer exists. It has run, or someone else has retried or removed it.';
/** The messages of these errors never contain a host or a password, so the dashboard may show them. */
const SAFE_ERRORS = [
  QueueNotAdministrableException,
  QueueNotClearableException,
  InvalidQueueArgumentException,
];

export type StoredJob = BrowsedJob | (FailedJob & { readonly state: 'failed' });

/** An error for the user of the dashboard. Bull Board sends its `statusCode` and `message` to the browser. */
export class BoardError extends Error {
  override readonly name = 'BoardError';
  readonly code = 'QUEUE_BOARD_REFUSED';

  constructor(
    message: string,
    readonly statusCode = 400,
  ) {
    super(message);
  }
}

/**
 * Reads and changes one queue for the dashboard. Actions throw `BoardError`. `counts()` and `list()` set `readError`
 * instead of throwing, because one unavailable backend would otherwise hide the queues of all the others.
 */
export class BoardQueue {
  /** Why the backend could not be read. Every refresh starts with `counts()`, which resets it. */
  readError: SafeError | null = null;
  readonly #facade: Queue;
  readonly #timeoutMs: number;
  readonly #logger = new Logger('KinetisQueue');
  #counting: Promise<QueueCounts | null> | null = null;
  #lastLogged = { error: '', atMs: -Infinity };

  constructor(
    readonly name: string,
    facade: Queue,
    timeoutMs: number,
  ) {
    this.#facade = facade;
    this.#timeoutMs = timeoutMs;
  }

  get connection(): string {
    return this.#facade.name;
  }

  get backend(): QueueBackend {
    return this.#facade.connection.backend;
  }

  /** Concurrent calls share one request. */
  counts(): Promise<QueueCounts | null> {
    this.#counting ??= this.#read(async () => {
      const counts = await this.#facade.counts(this.name);
      this.readError = null;
      return counts;
    }).finally(() => (this.#counting = null));
    return this.#counting;
  }

  /** Returns the jobs from position `start` to `end`, inclusive, or none if the backend cannot list them. */
  async list(state: StoredJob['state'], start: number, end: number): Promise<StoredJob[]> {
    if (!(state === 'failed' ? keepsFailedJobs : canBrowse)(this.backend)) return [];
    const until = Math.min(end + 1, start + MAX_PAGE_SIZE, MAX_POSITION);
    const jobs = await this.#read(async () => {
      const found: StoredJob[] = [];
      let from: { cursor?: string } = {};
      for (let position = 0; position < until;) {
        const query = { queue: this.name, limit: Math.min(MAX_FAILED_SCAN, until - position), ...from };
        const page = await (state === 'failed'
          ? this.#admin.failed.list(query)
          : this.#admin.browse.list({ ...query, state }));
        found.push(...page.jobs.slice(Math.max(start - position, 0)).map(withState));
        position += page.jobs.length;
        if (page.cursor === null) break;
        from = { cursor: page.cursor };
      }
      return found;
    });
    return jobs ?? [];
  }

  find(id: string): Promise<StoredJob | null> {
    return this.#act(async () => {
      const job = canBrowse(this.backend) ? await this.#admin.browse.find(this.name, id) : null;
      if (job !== null || !keepsFailedJobs(this.backend)) return job;
      const failed = await this.#admin.failed.find(id, { queue: this.name });
      return failed?.queue === this.name ? withState(failed) : null;
    });
  }

  async retry(id: string): Promise<void> {
    const outcome = await this.#act(() => this.#admin.failed.retry(id, { queue: this.name }));
    if (outcome === 'missing') throw new BoardError(GONE, 409);
    if (outcome !== 'retried')
      throw new BoardError(
        'Another job has the same unique key. Retry this job after that one has ended.',
        409,
      );
  }

  remove({ state, id }: StoredJob): Promise<void> {
    return this.#act(async () => {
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
    const isPromoted = await this.#act(() => this.#admin.browse.promote(this.name, id));
    if (!isPromoted) throw new BoardError('The job is no longer delayed.', 409);
  }

  /** Promotes or removes as many jobs as the state has now, so that it ends even while new jobs arrive. */
  applyToAll(action: 'promote' | 'remove', state: 'ready' | 'delayed'): Promise<void> {
    return this.#act(async () => {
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
    await this.#act(() => this.#admin.failed.flush({ queue: this.name }));
  }

  setPaused(isPaused: boolean): Promise<void> {
    return this.#act(() => (isPaused ? this.#admin.pause(this.name) : this.#admin.resume(this.name)));
  }

  async clear(): Promise<void> {
    await this.#act(() => new ClearableQueue(this.#facade).clear(this.name));
  }

  /** Created on use, because the constructor throws for a backend that supports no administration. */
  get #admin(): QueueAdmin {
    return new QueueAdmin(this.#facade);
  }

  async #read<T>(read: () => Promise<T>): Promise<T | null> {
    try {
      return await within(this.#timeoutMs, read());
    } catch (error) {
      this.readError = safeError(error);
      const atMs = performance.now();
      if (
        this.readError.error !== this.#lastLogged.error ||
        atMs - this.#lastLogged.atMs >= LOG_INTERVAL_MS
      ) {
        this.#lastLogged = { error: this.readError.error, atMs };
        this.#log('read', error);
      }
      return null;
    }
  }

  async #act<T>(action: () => Promise<T>): Promise<T> {
    try {
      return await action();
    } catch (error) {
      if (error instanceof BoardError) throw error;
      if (SAFE_ERRORS.some((type) => error instanceof type)) throw new BoardError((error as Error).message);
      this.#log('complete an action on', error);
      throw new BoardError(safeError(error).message, 503);
    }
  }

  #log(verb: string, error: unknown): void {
    const { message, stack = message } = errorText(error);
    this.#logger.error(
      `Bull Board could not ${verb} queue "${this.name}" of connection "${this.connection}".`,
      stack,
    );
  }
}

function withState(job: BrowsedJob | FailedJob): StoredJob {
  return 'failure' in job ? { ...job, state: 'failed' } : job;
}
