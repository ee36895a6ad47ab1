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
import { DEFAULT_CONNECTION } from '../queue/index.js';
import { BoardError, type BoardQueue, type StoredJob } from './board-queue.js';
import type { JobPresenter } from './job-presenter.js';

/** Our job states in the order of the dashboard's tabs, and Bull Board's names for them. */
const STATES = ['reserved', 'ready', 'failed', 'delayed'] as const;
const STATUS_OF = { reserved: 'active', ready: 'waiting', failed: 'failed', delayed: 'delayed' } as const;

const ACTIONS = {
  'list waiting or running jobs': canBrowse,
  'list failed jobs': keepsFailedJobs,
  pause: canPause,
  'be emptied': isClearing,
};

/** Presents one queue to Bull Board. */
export class QueueBoardAdapter extends BaseAdapter {
  readonly #queue: BoardQueue;
  readonly #presenter: JobPresenter;
  #lastRetry: Promise<void> = Promise.resolve();

  constructor(queue: BoardQueue, presenter: JobPresenter, readOnly: boolean) {
    // For the type "bull", the dashboard offers fewer features and does not look for flows.
    super('bull', {
      readOnlyMode: readOnly || !Object.values(ACTIONS).some((can) => can(queue.backend)),
      allowRetries: keepsFailedJobs(queue.backend),
      allowCompletedRetries: false,
      delimiter: '.',
    });
    this.#queue = queue;
    this.#presenter = presenter;
  }

  /** Unique across connections, because queue and connection names cannot contain a dot. */
  override getName(): string {
    const { connection, name } = this.#queue;
    return connection === DEFAULT_CONNECTION ? name : `${connection}.${name}`;
  }

  override getDisplayName(): string {
    return this.#queue.readError === null ? '' : `${this.getName()} (unavailable)`;
  }

  override getDescription(): string {
    const { connection, backend, readError } = this.#queue;
    const notes =
      readError === null ? limitsOf(backend) : [readError.message, 'Jobs and counts are not shown.'];
    return [`Connection "${connection}" (${backend.driver}).`, ...notes].join(' ');
  }

  override getStatuses(): Status[] {
    return ['latest', ...this.getJobStatuses()];
  }

  override getJobStatuses(): JobStatus[] {
    return Object.values(STATUS_OF).filter(
      (status) => status !== 'failed' || keepsFailedJobs(this.#queue.backend),
    );
  }

  override async getJobCounts(): Promise<JobCounts> {
    const counts = await this.#queue.counts();
    return Object.fromEntries(STATES.map((state) => [STATUS_OF[state], counts?.[state] ?? 0])) as JobCounts;
  }

  override async isPaused(): Promise<boolean> {
    return (await this.#queue.counts())?.paused ?? false;
  }

  override async getJob(id: string): Promise<QueueJob | null> {
    const job = await this.#queue.find(id);
    return job === null ? null : this.#boardJob(job, () => this.#queue.retry(job.id));
  }

  /** Returns the same range of each status. `end` is inclusive. */
  override async getJobs(statuses: JobStatus[], start = 0, end = Infinity): Promise<QueueJob[]> {
    const states = STATES.filter((state) => statuses.includes(STATUS_OF[state]));
    const pages = await Promise.all(states.map((state) => this.#queue.list(state, start, end)));
    return pages.flat().map((job) => this.#boardJob(job, () => this.#retryInBulk(job.id)));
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

  // Bull Board requires these methods, but the queue has no such features.
  override addJob = rejectWith('The dashboard cannot add jobs. Push the job in code, or retry a failed job.');
  override obliterate = rejectWith(
    'The dashboard cannot delete a queue. Empty it, and clean its failed jobs.',
  );
  override getMetrics = rejectWith('The dashboard has no metrics. Use @kinetis/nestjs-queue/opentelemetry.');
  override setGlobalConcurrency = rejectWith('Concurrency is set for each worker. Use --concurrency.');
  override getGlobalConcurrency = async () => null;
  override getRedisInfo = async () => null;
  override getJobLogs = async () => [];
  override getJobSchedulers = async () => [];
  override getJobSchedulersCount = async () => 0;
  override removeJobScheduler = async () => false;
  override updateJobScheduler = async () => 'not-found' as const;
  override runJobSchedulerNow = async () => 'not-found' as const;

  #boardJob(job: StoredJob, retry: () => Promise<void>): QueueJob & { readonly id: string } {
    const json = this.#presenter.present(job);
    return {
      id: job.id,
      opts: json.delay === undefined ? {} : { delay: json.delay },
      toJSON: () => json,
      getState: async () => STATUS_OF[job.state],
      retry,
      remove: () => this.#queue.remove(job),
      promote: () => this.#queue.promote(job.id),
      // Without this method, Bull Board would report success. It also holds only redacted and truncated arguments.
      updateData: rejectWith(
        'The dashboard cannot change the arguments of a job. Remove the job and push a new one.',
      ),
    };
  }

  /**
   * "Retry all" starts every retry at once, but a backend that scans its failed jobs can handle only one at a time. A job
   * that is gone, or whose unique key is taken, is skipped, because an error would stop the remaining retries.
   */
  #retryInBulk(id: string): Promise<void> {
    const retry = this.#lastRetry
      .then(() => this.#queue.retry(id))
      .catch((error: unknown) => {
        if (!(error instanceof BoardError) || error.statusCode !== 409) throw error;
      });
    this.#lastRetry = retry.catch(() => undefined);
    return retry;
  }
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
