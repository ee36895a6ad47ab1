import { hasGroups, keepsFailedJobs, type QueueBackend } from '../contract/index.js';
import { jobIn } from './transfer.js';

export interface InGroup {
  readonly queue: string;
  readonly group?: string | null | undefined;
}

/** Lets a bulk operation change jobs concurrently, but those of one ordered group one after the other. */
export class GroupOrder {
  readonly #backend: QueueBackend;
  readonly #isOrdered = new Map<string, Promise<boolean>>();

  constructor(backend: QueueBackend) {
    this.#backend = backend;
  }

  /** Like `Promise.all()` of `jobs.map(change)`. After an error, it leaves the later jobs of that ordered group unchanged. */
  map<Job extends InGroup, Result>(
    jobs: readonly Job[],
    change: (job: Job) => Promise<Result>,
  ): Promise<Result[]> {
    const lastOfGroup = new Map<string, Promise<Result>>();
    const changeAfter = async (earlier: Promise<Result>, job: Job): Promise<Result> => {
      const ask = (queue: string): Promise<boolean> => hasOrderedGroups(this.#backend, queue);
      if (await this.#isOrdered.getOrInsertComputed(job.queue, ask)) await earlier;
      return change(job);
    };
    return Promise.all(
      jobs.map((job) => {
        if (typeof job.group !== 'string') return change(job);
        const key = `${job.queue}\n${job.group}`;
        const earlier = lastOfGroup.get(key);
        const result = earlier === undefined ? change(job) : changeAfter(earlier, job);
        lastOfGroup.set(key, result);
        return result;
      }),
    );
  }
}

/** It asks the backend, because the CLI does not know the application's limits. */
export async function hasOrderedGroups(backend: QueueBackend, queue: string): Promise<boolean> {
  return hasGroups(backend) && (await backend.limitStatus(queue, 0)).limits?.perGroup?.ordered === true;
}

/** Sorts the failed jobs with a group in a selection, so that a retry keeps their order. The other jobs stay where they are. */
export async function inOrderOfFailure<
  Job extends { readonly id: string; readonly queue?: string | undefined },
>(backend: QueueBackend, jobs: readonly Job[]): Promise<readonly Job[]> {
  if (jobs.length < 2 || !hasGroups(backend) || !keepsFailedJobs(backend)) return jobs;
  const places = new Map<Job, number>();
  for (const job of jobs) {
    const failed = await backend.findFailed(job.id, job.queue);
    if (failed && jobIn(failed)?.body.group !== undefined)
      places.set(job, failed.place ?? failed.failedAt.getTime());
  }
  const sorted = [...places].sort(([, a], [, b]) => a - b).map(([job]) => job);
  return jobs.map((job) => (places.has(job) ? (sorted.shift() as Job) : job));
}
