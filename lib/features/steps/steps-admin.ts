import { JOB_ID, NAME, parseArgument, type StepStatus } from '../../contract/index.js';
import { formatJobs } from '../../internal/format.js';
import { type EntriesOf, strictOptions } from '../../internal/options.js';
import type { QueueConnection } from '../../queue/index.js';
import { PAGE } from '../../state/index.js';
import { groupOf } from './run-record.js';
import { Steps } from './steps.js';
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
    const page = await this.#steps.parking.records.list(groupOf(queue, 'parked'), limit, cursor);
    const jobs = page.views.flatMap(({ id, value: run }) => {
      if (!run?.job || !run.waits) return [];
      const waitingFor = run.waits.steps.map((step) => stepStatusOf(step));
      const [since, deadline] = [new Date(run.parkedAt ?? 0), new Date(run.deadlineAt)];
      return { id, name: run.job.body.class, queue, since, deadline, waitingFor };
    });
    return { jobs, cursor: page.cursor };
  }

  /** Returns the number of waiting jobs. `queue.counts()` does not include them. */
  async count(queue: string): Promise<number> {
    const { client, kind } = this.#steps.parking.records;
    return client.store.count(kind, groupOf(parseArgument('steps.count(): queue', NAME, queue), 'parked'));
  }

  /** Deletes the steps and signals of a failed job, so that a retry starts afresh. Returns false for any other job. */
  async forget(id: string): Promise<boolean> {
    return this.#steps.forget(parseArgument('steps.forget(): id', JOB_ID, id));
  }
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
  return total === 0 ? '' : `, and ${isFiltered ? 'up to ' : ''}${formatJobs(total)} waiting between steps`;
}
