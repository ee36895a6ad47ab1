import { JOB_ID, NAME, parseArgument, type RetryOutcome, type StepStatus } from '../../contract/index.js';
import { formatJobs } from '../../internal/format.js';
import { type EntriesOf, strictOptions } from '../../internal/options.js';
import { isForbidden, type QueueConnection } from '../../queue/index.js';
import { PAGE, type RecordView } from '../../state/index.js';
import type { FailedJobChanges } from '../tracking/index.js';
import { expiryAfter } from './journal.js';
import { runGroupOf } from './run-record.js';
import { Steps } from './steps.js';
import { OWING, type StoppedJob } from './stopped-record.js';
import { stepStatusOf } from './timeline.js';

/** A job that waits between its steps, outside its queue. */
export interface WaitingJob {
  readonly id: string;
  /** The job's name. */
  readonly name: string;
  readonly queue: string;
  readonly since: Date;
  readonly deadline: Date;
  /** Up to ten of the steps that wait, with the earliest due time first. */
  readonly waitingFor: readonly StepStatus[];
  /** It is set if the wait is over, but the backend has rejected the job with this error. Workers keep trying. */
  readonly rejection?: string;
}

/** A job with undos that have failed, cannot be found, or lack the value of their step. */
export interface OwingJob extends Pick<WaitingJob, 'id' | 'name' | 'queue' | 'since'> {
  /** Up to ten of the undos, each with the reason as its error. */
  readonly undos: readonly StepStatus[];
  /** The undos can be retried at least until then. */
  readonly keptUntil: Date;
}

/** The options of `steps.waiting()`. */
export interface WaitingJobsOptions {
  readonly queue: string;
  /** The size of a page. Defaults to 50. */
  readonly limit?: number | undefined;
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined;
}

const OPTIONS = strictOptions({ queue: NAME, ...PAGE } satisfies EntriesOf<WaitingJobsOptions>);

/**
 * The jobs with steps of one connection.
 *
 * @publicApi
 */
export class StepsAdmin {
  readonly #steps: Steps;

  /** @internal */
  constructor(steps: Steps) {
    this.#steps = steps;
  }

  /** Returns a page of the waiting jobs, with the longest wait first. `cursor` is null on the last page. */
  async waiting(
    options: WaitingJobsOptions,
  ): Promise<{ readonly jobs: readonly WaitingJob[]; readonly cursor: string | null }> {
    const { queue, limit, cursor } = parseArgument('steps.waiting()', OPTIONS, options);
    const page = await this.#steps.parking.records.list(runGroupOf(queue, 'parked'), limit, cursor);
    const jobs = page.views.flatMap(({ id, value: run }) => {
      if (!run?.job || !run.waits) return [];
      const waitingFor = run.waits.steps.map((step) => stepStatusOf(step));
      const [since, deadline] = [new Date(run.parkedAt ?? 0), new Date(run.deadlineAt)];
      const { rejection } = run.waits;
      return {
        id,
        name: run.job.body.class,
        queue,
        since,
        deadline,
        waitingFor,
        ...(rejection && { rejection }),
      };
    });
    return { jobs, cursor: page.cursor };
  }

  /** Returns the number of waiting jobs, which `queue.counts()` has as `parked`. */
  async count(queue: string): Promise<number> {
    return this.#steps.parking.count(parseArgument('steps.count(): queue', NAME, queue));
  }

  /** Returns a page of the jobs of all queues that owe a stuck undo, oldest first. `cursor` is null on the last page. */
  async owing(
    options: Omit<WaitingJobsOptions, 'queue'> = {},
  ): Promise<{ readonly jobs: readonly OwingJob[]; readonly cursor: string | null }> {
    const { limit, cursor } = parseArgument('steps.owing()', strictOptions(PAGE), options);
    const page = await this.#steps.stopped.records.list(OWING, limit, cursor);
    const jobs = page.views.flatMap(({ id, value }) => {
      if (!value?.job) return [];
      const undos = value.undos.map((undo) => stepStatusOf(undo));
      const [since, keptUntil] = [new Date(value.since), new Date(expiryAfter(value.deadlineAt).at)];
      return { id, name: value.job.body.class, queue: value.queue, since, undos, keptUntil };
    });
    return { jobs, cursor: page.cursor };
  }

  /**
   * Runs only the owed undos of a job, which cancels it if it has failed. The outcome is `duplicate` if another job has its
   * unique key, and `missing` if no undo can be run now.
   */
  async retryUndos(id: string): Promise<RetryOutcome> {
    parseArgument('steps.retryUndos(): id', JOB_ID, id);
    const { stopped } = this.#steps;
    await stopped.waitForRecords(id);
    return stopped.retryUndos(id);
  }

  /** Deletes the steps, signals and owed undos of a job that has ended, so that a retry starts afresh. Returns false if it has none. */
  async forget(id: string): Promise<boolean> {
    parseArgument('steps.forget(): id', JOB_ID, id);
    const { stopped } = this.#steps;
    await stopped.waitForRecords(id);
    return stopped.forget(id);
  }
}

/** Makes a retry also run the owed undos of the jobs that are not among the failed jobs. */
export function retriesWithUndos({ stopped, tracker }: Steps, changes: FailedJobChanges): FailedJobChanges {
  const retry = async (id: string, { value }: RecordView<StoppedJob>, queue = value?.queue) =>
    value?.job && value.queue === queue && (await stopped.isUnlisted(id, value))
      ? stopped.retryUndos(id)
      : 'missing';
  // Plain jobs can be retried without the state store.
  const warn = (error: unknown): 'missing' => {
    if (!isForbidden(error))
      tracker.connection.reporter.warn('Unfinished undos could not be retried. Try again later.', error);
    return 'missing';
  };
  return {
    ...changes,
    async retryFailed(id, queue) {
      const outcome = await changes.retryFailed(id, queue);
      const view = outcome === 'missing' ? await stopped.records.find(id).catch(warn) : outcome;
      if (typeof view === 'string') return view;
      if (view.value?.state === 'cancelled') await stopped.waitForRecords(id);
      return retry(id, view, queue);
    },
    async retryAllFailed(queue) {
      const debtors: [string, RecordView<StoppedJob>][] = [];
      await stopped.records.forEach(OWING, (id, view) => debtors.push([id, view])).catch(warn);
      const outcomes: RetryOutcome[] = [];
      for (const [id, view] of debtors) outcomes.push(await retry(id, view, queue));
      const count = (outcome: RetryOutcome): number => outcomes.filter((each) => each === outcome).length;
      const { retried, duplicates } = await changes.retryAllFailed(queue);
      return { retried: retried + count('retried'), duplicates: duplicates + count('duplicate') };
    },
  };
}

/** Continues a sentence about what a clearing deletes. It is empty without parked jobs, and in an outage. */
export async function describeParked(
  connection: QueueConnection,
  queues: readonly string[],
  isFiltered: boolean,
): Promise<string> {
  const admin = new StepsAdmin(connection.feature(Steps));
  const counts = await Promise.all(queues.map((queue) => admin.count(queue).catch(() => 0)));
  const total = counts.reduce((sum, count) => sum + count, 0);
  return total === 0 ? '' : `, and ${isFiltered ? 'up to ' : ''}${formatJobs(total, 'parked')}`;
}
