import { BaseAdapter } from '@bull-board/api/dist/queueAdapters/base.js';
import type { JobCleanStatus, JobCounts, JobStatus, QueueJob, Status } from '@bull-board/api/dist/types.js';
import {
  canBrowse,
  canPause,
  isClearing,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  type QueueBackend,
} from '../contract/index.js';
import type { JobStatus as TrackedStatus } from '../features/tracking/index.js';
import { DEFAULT_CONNECTION } from '../queue/index.js';
import { BoardError } from './board-guard.js';
import type { BoardQueue, StoredJob } from './board-queue.js';
import type { BoardState } from './board-state.js';
import type { JobPresenter } from './job-presenter.js';

/** The largest page that Bull Board's settings offer. A lower limit would hide the last jobs of every such page. */
const MAX_PAGE_SIZE = 300;
/** Lists are read with cursors, so a page costs as much as all pages before it. A later page shows a notice. */
const MAX_POSITION = 10_000;

const TABS = ['active', 'waiting', 'completed', 'failed', 'delayed'] as const;
/** The states of stored and of tracked jobs, and Bull Board's names for them. */
const STATES = ['reserved', 'ready', 'failed', 'delayed'] as const;
const STATUS_OF = { reserved: 'active', ready: 'waiting', failed: 'failed', delayed: 'delayed' } as const;
const STATUS_OF_TRACKED = {
  waiting: 'waiting',
  running: 'active',
  succeeded: 'completed',
  cancelled: 'completed',
  failed: 'failed',
} as const;

const ACTIONS = {
  'list waiting or running jobs': canBrowse,
  'list failed jobs': keepsFailedJobs,
  pause: canPause,
  'be emptied': isClearing,
};

/** Presents one queue to Bull Board. */
export class QueueBoardAdapter extends BaseAdapter {
  readonly #queue: BoardQueue;
  /** Null if the connection has no state store. */
  readonly #state: BoardState | null;
  readonly #presenter: JobPresenter;
  #lastRetry: Promise<void> = Promise.resolve();
  #orderedRetry: Promise<boolean> | null = null;

  constructor(queue: BoardQueue, state: BoardState | null, presenter: JobPresenter, readOnly: boolean) {
    // For the type "bull", Bull Board offers fewer features and does not look for flows.
    // There is no `search` provider: it would scan the queue, and a match could reveal a redacted argument.
    super('bull', {
      readOnlyMode: readOnly || (state === null && !Object.values(ACTIONS).some((can) => can(queue.backend))),
      allowRetries: keepsFailedJobs(queue.backend),
      allowCompletedRetries: false,
      delimiter: '.',
    });
    this.#queue = queue;
    this.#state = state;
    this.#presenter = presenter;
  }

  /** Unique across connections, because queue and connection names cannot contain a dot. */
  override getName(): string {
    const { connection, name } = this.#queue;
    return connection === DEFAULT_CONNECTION ? name : `${connection}.${name}`;
  }

  override getDisplayName(): string {
    return this.#queue.guard.readError === null ? '' : `${this.getName()} (unavailable)`;
  }

  override getDescription(): string {
    const {
      connection,
      backend,
      guard: { readError },
    } = this.#queue;
    const storeNotes = this.#state?.guard.readError
      ? ['The state store is unavailable, so completed jobs, progress and schedules are not shown.']
      : [];
    const notes =
      readError === null ? limitsOf(backend) : [readError.message, 'Jobs and counts are not shown.'];
    return [`Connection "${connection}" (${backend.driver}).`, ...storeNotes, ...notes].join(' ');
  }

  override getStatuses(): Status[] {
    return ['latest', ...this.getJobStatuses()];
  }

  override getJobStatuses(): JobStatus[] {
    if (this.#state !== null) return [...TABS];
    return TABS.filter(
      (tab) => tab !== 'completed' && (tab !== 'failed' || keepsFailedJobs(this.#queue.backend)),
    );
  }

  override async getJobCounts(): Promise<JobCounts> {
    const [counts, finished] = await Promise.all([this.#queue.counts(), this.#state?.counts()]);
    const stored = Object.fromEntries(STATES.map((state) => [STATUS_OF[state], counts?.[state] ?? 0]));
    if (finished === undefined) return stored as JobCounts;
    const { succeeded = 0, cancelled = 0, failed = 0 } = finished ?? {};
    const completed = succeeded + cancelled;
    return { ...stored, completed, ...(!keepsFailedJobs(this.#queue.backend) && { failed }) } as JobCounts;
  }

  override async isPaused(): Promise<boolean> {
    return (await this.#queue.counts())?.paused ?? false;
  }

  override async getJob(id: string): Promise<QueueJob | null> {
    const job = await this.#queue.find(id);
    if (job !== null) return (await this.#boardJobs([job], (each) => this.#queue.retry(each)))[0] ?? null;
    const status = await this.#state?.find(id);
    return status ? this.#statusJob(status) : null;
  }

  /** Returns the same range of each status. `end` is inclusive. */
  override async getJobs(statuses: JobStatus[], start = 0, end = Infinity): Promise<QueueJob[]> {
    const until = Math.min(end + 1, start + MAX_PAGE_SIZE, MAX_POSITION);
    const tabs = TABS.filter((tab) => statuses.includes(tab));
    if (start >= MAX_POSITION) {
      const counts = await this.getJobCounts();
      return tabs.filter((tab) => (counts[tab] ?? 0) > start).map(noticeOf);
    }
    return (await Promise.all(tabs.map((tab) => this.#jobsOf(tab, start, until)))).flat();
  }

  override async clean(status: JobCleanStatus): Promise<void> {
    if (status === 'failed') return this.#queue.flushFailed();
    if (status === 'wait') return this.#queue.applyToAll('remove', 'ready');
    if (status === 'delayed') return this.#queue.applyToAll('remove', 'delayed');
    throw new BoardError(
      `Cannot remove ${status} jobs. Only waiting, delayed and failed jobs can be removed.`,
    );
  }

  override promoteAll = () => this.#queue.applyToAll('promote', 'delayed');
  override pause = () => this.#queue.setPaused(true);
  override resume = () => this.#queue.setPaused(false);
  override empty = () => this.#queue.clear();
  override getGlobalConcurrency = () => this.#queue.concurrency(this.#state?.guard);

  override getJobSchedulers = async () =>
    ((await this.#state?.schedules()) ?? []).map((each) => this.#presenter.presentSchedule(each));
  override getJobSchedulersCount = async () => (await this.#state?.scheduleCount()) ?? 0;
  override removeJobScheduler = async (name: string) => (await this.#state?.removeSchedule(name)) ?? false;

  // Bull Board requires these methods, but the queue has no such features.
  override addJob = rejectWith('Bull Board cannot add jobs. Push the job in code, or retry a failed job.');
  override obliterate = rejectWith('Bull Board cannot delete a queue. Empty it, and clean its failed jobs.');
  override getMetrics = rejectWith(
    'Bull Board has no metrics for this queue. Use @kinetis/nestjs-queue/opentelemetry.',
  );
  override setGlobalConcurrency = rejectWith('Bull Board cannot change limits. See docs/guides/limits.md.');
  override createJobScheduler = rejectWith(
    'Bull Board cannot add schedules. Use provideSchedules() or QueueSchedules.upsert().',
  );
  override getRedisInfo = async () => null;
  override getJobLogs = async () => [];
  override updateJobScheduler = async () => 'not-found' as const;
  override runJobSchedulerNow = async () => 'not-found' as const;

  /** If the backend keeps no failed jobs, the history still has the tracked ones. */
  async #jobsOf(tab: (typeof TABS)[number], start: number, until: number): Promise<QueueJob[]> {
    const state = STATES.find((each) => STATUS_OF[each] === tab);
    if (state !== undefined && (state !== 'failed' || keepsFailedJobs(this.#queue.backend)))
      return this.#boardJobs(await this.#queue.list(state, start, until), (id) => this.#retryInBulk(id));
    const finished = await this.#state?.list(
      state === 'failed' ? [state] : ['succeeded', 'cancelled'],
      start,
      until,
    );
    return finished?.map((status) => this.#statusJob(status)) ?? [];
  }

  async #boardJobs(jobs: readonly StoredJob[], retry: (id: string) => Promise<void>): Promise<QueueJob[]> {
    const statuses = await this.#state?.statuses(jobs.map(({ id }) => id));
    return jobs.map((job) => {
      const json = this.#presenter.present(job, statuses?.get(job.id));
      return {
        id: job.id,
        opts: json.delay === undefined ? {} : { delay: json.delay },
        toJSON: () => json,
        getState: async () => STATUS_OF[job.state],
        retry: () => retry(job.id),
        remove: () => this.#queue.remove(job),
        promote: () => this.#queue.promote(job.id),
        // Without this method, Bull Board would report success. It also holds only redacted and truncated arguments.
        updateData: rejectWith(
          'Bull Board cannot change the arguments of a job. Remove the job and push a new one.',
        ),
      };
    });
  }

  #statusJob(status: TrackedStatus): QueueJob & { readonly id: string } {
    const json = this.#presenter.presentStatus(status);
    const reject = rejectWith('Only the status of this job is available. Push a new job instead.');
    return {
      id: status.id,
      opts: {},
      toJSON: () => json,
      getState: async () => STATUS_OF_TRACKED[status.state],
      retry: reject,
      remove: async () => this.#state?.cancel(status.id),
      promote: reject,
      updateData: reject,
    };
  }

  /**
   * "Retry all" starts every retry at once, but a backend that scans its failed jobs can handle only one at a time. A job
   * that is gone, or whose unique key is taken, is skipped, because an error would stop the remaining retries.
   * Bull Board begins with the newest page, which would reverse an ordered group, so such a queue is retried in one call.
   */
  async #retryInBulk(id: string): Promise<void> {
    this.#orderedRetry ??= this.#queue.retryAllIfOrdered().finally(() => (this.#orderedRetry = null));
    if (await this.#orderedRetry) return;
    const retry = this.#lastRetry
      .then(() => this.#queue.retry(id))
      .catch((error: unknown) => {
        if (!(error instanceof BoardError) || error.statusCode !== 409) throw error;
      });
    this.#lastRetry = retry.catch(() => undefined);
    return retry;
  }
}

/** For an empty page, Bull Board would say that there are no jobs. It has no other way to show a message there. */
function noticeOf(tab: (typeof TABS)[number]): QueueJob {
  const reject = rejectWith('This is a notice, and not a job.');
  return {
    opts: {},
    toJSON: () => ({
      id: 'notice',
      name: `Only the first ${MAX_POSITION} ${tab} jobs are listed`,
      data: 'This page has jobs, but reading it would be slow. Go to an earlier page, or use the CLI.',
      timestamp: Date.now(),
      attemptsMade: 0,
      progress: 0,
      opts: {},
      returnvalue: null,
      failedReason: '',
      stacktrace: [],
    }),
    getState: async () => tab,
    // "Retry all" pages past the jobs that it skipped, so it can reach this notice.
    retry: rejectWith(
      `Bull Board retries only the first ${MAX_POSITION} ${tab} jobs. Use the CLI for the others.`,
    ),
    remove: reject,
    promote: reject,
  };
}

function rejectWith(message: string): () => Promise<never> {
  return () => Promise.reject(new BoardError(message));
}

/** Bull Board shows only one line of the description, so the missing actions come first. */
function limitsOf(backend: QueueBackend): string[] {
  const { delivers, exactCounts, failedJobs } = backend.capabilities;
  if (!delivers) return ['Jobs run when they are pushed, so none are stored.'];
  const missing = Object.entries(ACTIONS).flatMap(([action, can]) => (can(backend) ? [] : action));
  return [
    ...(missing.length === 0 ? [] : [`It cannot ${missing.join(', ')}.`]),
    ...(exactCounts ? [] : ['Counts are estimates, and unknown counts are shown as 0.']),
    ...(failedJobs === 'scan' ? [`Only the oldest ${MAX_FAILED_SCAN} failed jobs are shown.`] : []),
  ];
}
