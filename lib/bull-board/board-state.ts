import { type Queue, QueueAdmin, QueueSchedules, type Schedule } from '../api/index.js';
import { canBrowse, keepsFailedJobs, type QueueBackend } from '../contract/index.js';
import {
  type FinishedJobState,
  type JobHistory,
  type JobStatus,
  Tracker,
} from '../features/tracking/index.js';
import { BoardError, type BoardGuard, readRange } from './board-guard.js';

/** Bull Board lists schedules without pages, so later ones are not shown. */
const MAX_SCHEDULES = 1_000;
/** Bull Board asks for the number of schedules at every refresh, but that needs the whole list. */
const SCHEDULES_CACHE_MS = 30_000;

/** The schedules of one connection. All of its queues share one request. */
export class ScheduleList {
  readonly admin: QueueSchedules;
  #latest: { readonly atMs: number; readonly schedules: Promise<Schedule[]> } | null = null;
  #isReading = false;

  constructor(facade: Queue) {
    this.admin = new QueueSchedules(facade);
  }

  read(maxAgeMs: number): Promise<Schedule[]> {
    const atMs = performance.now();
    if (this.#latest === null || (!this.#isReading && atMs - this.#latest.atMs >= maxAgeMs))
      this.#latest = { atMs, schedules: this.#list() };
    return this.#latest.schedules;
  }

  async #list(): Promise<Schedule[]> {
    this.#isReading = true;
    try {
      return await readRange(0, MAX_SCHEDULES, async (query) => {
        const { schedules, cursor } = await this.admin.list(query);
        return { jobs: schedules, cursor };
      });
    } catch (error) {
      this.#latest = null;
      throw error;
    } finally {
      this.#isReading = false;
    }
  }
}

/**
 * Reads the statuses and schedules of one queue from its state store. It has its own guard, so the queue's jobs are still
 * shown while the store is unavailable.
 */
export class BoardState {
  readonly guard: BoardGuard;
  readonly #queue: string;
  readonly #facade: Queue;
  readonly #history: JobHistory;
  readonly #schedules: ScheduleList;

  constructor(queue: string, facade: Queue, guard: BoardGuard, schedules: ScheduleList) {
    this.guard = guard;
    this.#queue = queue;
    this.#facade = facade;
    this.#history = new QueueAdmin(facade).history;
    this.#schedules = schedules;
  }

  counts(): Promise<Readonly<Record<FinishedJobState, number>> | null> {
    return this.guard.refresh(() => this.#history.counts(this.#queue));
  }

  /** Returns the jobs from position `start` up to `until`, newest first. */
  async list(states: readonly FinishedJobState[], start: number, until: number): Promise<JobStatus[]> {
    const newest = (state: FinishedJobState) =>
      readRange(0, until, (query) => this.#history.list({ ...query, queue: this.#queue, state }));
    const lists = await this.#readIfAvailable(() => Promise.all(states.map(newest)));
    const jobs = (lists ?? []).flat().sort((a, b) => Number(b.finishedAt) - Number(a.finishedAt));
    return jobs.slice(start, until);
  }

  /** Returns the statuses that exist, by id. */
  async statuses(ids: readonly string[]): Promise<Map<string, JobStatus>> {
    const tracker = this.#facade.connection.feature(Tracker);
    const found = await this.#readIfAvailable(() => Promise.all(ids.map((id) => tracker.status(id))));
    return new Map((found ?? []).flatMap((status) => (status === null ? [] : [[status.id, status]])));
  }

  /** Finds a job that the backend does not have or cannot show. */
  async find(id: string): Promise<JobStatus | null> {
    const { connection } = this.#facade;
    const status = await this.guard.act(() => connection.feature(Tracker).status(id));
    return status?.queue === this.#queue && !isShownByBackend(status, connection.backend) ? status : null;
  }

  async cancel(id: string): Promise<void> {
    if (await this.guard.act(() => this.#facade.job(id).cancel())) return;
    throw new BoardError('The job has finished. Its status is deleted when its retention ends.', 409);
  }

  async scheduleCount(): Promise<number> {
    return (await this.schedules(SCHEDULES_CACHE_MS)).length;
  }

  async schedules(maxAgeMs = 0): Promise<Schedule[]> {
    const all = await this.guard.read(() => this.#schedules.read(maxAgeMs));
    return all?.filter(({ queue }) => queue === this.#queue) ?? [];
  }

  removeSchedule(name: string): Promise<boolean> {
    return this.guard.act(async () => {
      const { admin } = this.#schedules;
      const schedule = await admin.get(name);
      if (schedule?.queue !== this.#queue) return false;
      if (schedule.source === 'runtime') return admin.remove(name);
      throw new BoardError(
        'The schedule is declared in code, so a worker would store it again. Pause it with `kinetis-queue schedules pause`.',
      );
    });
  }

  /** A refresh has already waited for the store once. */
  async #readIfAvailable<T>(read: () => Promise<T>): Promise<T | null> {
    return this.guard.readError === null ? this.guard.read(read) : null;
  }
}

/** If the backend would show such a job but does not have it, an operator has deleted it. */
function isShownByBackend({ state }: JobStatus, backend: QueueBackend): boolean {
  if (state === 'failed') return keepsFailedJobs(backend);
  return (state === 'waiting' || state === 'running') && canBrowse(backend);
}
