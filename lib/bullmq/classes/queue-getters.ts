import { isQueuePaused, parseArgument } from '../../contract/index.js';
import { oneOf } from '../../internal/options.js';
import { deduplicationScope, oneJob } from '../connection/calls.js';
import type { JobState, JobType, QueueBinding } from '../connection/queue-binding.js';
import { holderOf } from '../jobs/deduplication.js';
import { type JobEntry, findJob, pagesOf } from '../jobs/find-jobs.js';
import { countJobs, firstJobs, jobsInStates, rangeOf } from '../jobs/list-jobs.js';
import { digestOf } from '../jobs/stored-job.js';
import type { Untyped } from '../names/untyped.js';
import { listSchedulers } from '../schedulers/schedulers.js';
import { Job, loadJob } from './job.js';
import { QueueBase } from './queue-base.js';

const STATES = [
  'active',
  'completed',
  'delayed',
  'failed',
  'prioritized',
  'waiting',
  'waiting-children',
] as const;
const TYPE = oneOf(...STATES, 'wait', 'paused', 'repeat');

/** As in BullMQ 6, the jobs of a paused queue are `waiting`. So `paused` has no state, like `repeat`. */
export function stateOf(type: JobType): JobState | null {
  parseArgument('The type of jobs', TYPE, type);
  if (type === 'paused' || type === 'repeat') return null;
  return type === 'wait' ? 'waiting' : type;
}

async function entriesOf(
  binding: QueueBinding,
  types: readonly JobType[],
  start: number,
  end: number,
  asc: boolean,
): Promise<JobEntry[]> {
  const states = new Set(types.length === 0 ? STATES : types.flatMap((type) => stateOf(type) ?? []));
  return jobsInStates(binding, [...states], {
    start: Number(start),
    end: Number(end),
    isAscending: Boolean(asc),
  });
}

/** The methods of `Queue` that change nothing. */
export abstract class QueueGetters<
  JobOfQueue,
  Events extends Record<keyof Events, Untyped>,
> extends QueueBase<Events> {
  getJob(jobId: string): Promise<JobOfQueue | undefined> {
    return Job.fromId(this, jobId) as Promise<JobOfQueue | undefined>;
  }

  getJobState(jobId: string): Promise<JobState | 'unknown'> {
    return this.withStore(
      async (binding) => (await findJob(binding, jobId))?.state ?? 'unknown',
      oneJob(jobId, 'read'),
    );
  }

  /** The range includes `end`, and applies to each type. */
  getJobs(types?: JobType[] | JobType, start = 0, end = -1, asc = false): Promise<JobOfQueue[]> {
    return this.readBinding(async (binding, place) => {
      place.yieldToAdds();
      const entries = await entriesOf(binding, [types ?? []].flat(), start, end, asc);
      return Promise.all(entries.map((entry) => loadJob(this, binding, entry))) as Promise<JobOfQueue[]>;
    });
  }

  getRanges(types: JobType[], start = 0, end = 1, asc = false): Promise<string[]> {
    return this.readBinding(async (binding) =>
      (await entriesOf(binding, types, start, end, asc)).map(({ id }) => id),
    );
  }

  getJobCounts(...given: JobType[]): Promise<Record<string, number>> {
    return this.readBinding(async (binding) => {
      const types: readonly JobType[] = given.length === 0 ? STATES : given.flat();
      const counts = await countJobs(binding, types.map(stateOf));
      if (types.includes('repeat'))
        counts[types.indexOf('repeat')] = (await listSchedulers(this, binding)).length;
      return Object.fromEntries(types.map((type, index) => [type, counts[index] ?? 0]));
    });
  }

  async getJobCountByTypes(...types: JobType[]): Promise<number> {
    return Object.values(await this.getJobCounts(...types)).reduce((sum, count) => sum + count, 0);
  }

  /** Counts the jobs that are yet to start. */
  count(): Promise<number> {
    return this.getJobCountByTypes('waiting', 'prioritized', 'delayed', 'waiting-children');
  }

  /** It reads all waiting jobs. */
  getCountsPerPriority(priorities: number[]): Promise<Record<string, number>> {
    return this.readBinding(async (binding) => {
      const counts = new Map([[0, (await countJobs(binding, ['waiting']))[0]]]);
      for await (const page of pagesOf(binding, 'prioritized')) {
        for (const priority of page.map(({ label }) => label.opts.priority ?? 0))
          counts.set(priority, (counts.get(priority) ?? 0) + 1);
      }
      return Object.fromEntries(priorities.map((priority) => [priority, counts.get(priority) ?? 0]));
    });
  }

  getDelayed(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('delayed', start, end, true);
  }

  /** With a `timestamp`, it counts the jobs that are due before then. */
  getDelayedCount(timestamp?: number): Promise<number> {
    if (timestamp === undefined) return this.getJobCountByTypes('delayed');
    return this.readBinding(
      async (binding) =>
        (await firstJobs(binding, 'delayed', Infinity, true, ({ at = 0 }) => at < timestamp)).length,
    );
  }

  getWaiting(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('waiting', start, end, true);
  }

  getWaitingCount(): Promise<number> {
    return this.getJobCountByTypes('waiting');
  }

  getPrioritized(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('prioritized', start, end, true);
  }

  getPrioritizedCount(): Promise<number> {
    return this.getJobCountByTypes('prioritized');
  }

  getActive(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('active', start, end, true);
  }

  getActiveCount(): Promise<number> {
    return this.getJobCountByTypes('active');
  }

  getCompleted(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('completed', start, end);
  }

  getCompletedCount(): Promise<number> {
    return this.getJobCountByTypes('completed');
  }

  getFailed(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('failed', start, end);
  }

  getFailedCount(): Promise<number> {
    return this.getJobCountByTypes('failed');
  }

  getWaitingChildren(start = 0, end = -1): Promise<JobOfQueue[]> {
    return this.getJobs('waiting-children', start, end, true);
  }

  getWaitingChildrenCount(): Promise<number> {
    return this.getJobCountByTypes('waiting-children');
  }

  getJobLogs(jobId: string, start = 0, end = -1, asc = true): Promise<{ logs: string[]; count: number }> {
    return this.withStore(
      async (binding) => {
        const entry = await findJob(binding, jobId);
        const logs = (entry && (await binding.notes.read(entry.nativeId)).value?.logs) ?? [];
        return { logs: rangeOf(asc ? logs : logs.toReversed(), start, end), count: logs.length };
      },
      oneJob(jobId, 'read'),
    );
  }

  getDeduplicationJobId(id: string): Promise<string | null> {
    return this.withStore(
      async (binding) => holderOf(binding, await binding.originals.read(digestOf(String(id)))),
      deduplicationScope(id),
    );
  }

  isPaused(): Promise<boolean> {
    return this.readBinding(({ connection, queue }) => isQueuePaused(connection.backend, queue));
  }

  isMaxed(): Promise<boolean> {
    return Promise.all([this.getActiveCount(), this.getGlobalConcurrency()]).then(
      ([active, most]) => active >= (most ?? Infinity),
    );
  }

  getGlobalConcurrency(): Promise<number | null> {
    return this.readBinding(
      async ({ client, queue }) => (await client.admin.limits(queue)).override?.concurrency ?? null,
    );
  }

  getGlobalRateLimit(): Promise<{ max: number; duration: number } | null> {
    return this.readBinding(({ rate }) => rate.readGlobal());
  }

  /** Returns the milliseconds that are left of the window of the global rate limit or the workers' `limiter`. */
  getRateLimitTtl(maxJobs?: number): Promise<number> {
    return this.readBinding(async ({ rate }) => {
      await rate.counting;
      return rate.leftMs(maxJobs || (await rate.readGlobal())?.max);
    });
  }
}
