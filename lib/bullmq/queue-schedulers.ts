import { createHash } from 'node:crypto';
import { InvalidQueueArgumentException } from '../contract/index.js';
import { type Scope, SOME_JOBS } from './calls.js';
import type { Untyped } from './connection.js';
import { rangeOf } from './find-jobs.js';
import type { JobSchedulerTemplateOptions, JobsOptions, RepeatOptions } from './job-options.js';
import { QueueMonitoring } from './queue-monitoring.js';
import {
  findScheduler,
  type JobSchedulerJson,
  listSchedulers,
  removeScheduler,
  type Upsert,
  upsertScheduler,
} from './schedulers.js';

/** A job scheduler, as BullMQ 5 lists its repeatable jobs. */
export interface RepeatableJob extends Pick<JobSchedulerJson, 'key' | 'name' | 'id' | 'next'> {
  endDate: number | null;
  tz: string | null;
  pattern: string | null;
  every?: string | null;
}

/** Programs test these messages, so they are the same as in BullMQ. */
function problemOf(
  { pattern, every, immediately, startDate, endDate }: RepeatOptions,
  isRepeatable: boolean,
) {
  if (endDate && new Date(endDate).getTime() < Date.now())
    return 'End date must be greater than current timestamp';
  if (pattern && every) return 'Both .pattern and .every options are defined for this repeatable job';
  if (immediately && startDate && !isRepeatable)
    return 'Both .immediately and .startDate options are defined for this repeatable job';
  return pattern || every
    ? null
    : 'Either .pattern or .every options must be defined for this repeatable job';
}

/** The key that BullMQ 5 gives a repeatable job. It is the id of its scheduler, also after an import. */
function repeatKeyOf(name: string, { key, jobId, endDate, tz, pattern, every }: RepeatOptions): string {
  const parts = [name, jobId, endDate ? new Date(endDate).getTime() : '', tz, pattern || every];
  return key ?? createHash('md5').update(parts.join(':')).digest('hex');
}

const scopeOf = (id: string): Scope => [...SOME_JOBS, [`scheduler:${id}`, 'alone'], ['lookup', 'scheduler']];

/** The methods of `Queue` for job schedulers, and for the repeatable jobs of BullMQ 5. */
export abstract class QueueSchedulers<
  JobOfQueue,
  Events extends Record<keyof Events, Untyped>,
  Data,
  Name extends string,
> extends QueueMonitoring<JobOfQueue, Events> {
  abstract jobsOpts: JobsOptions;

  upsertJobScheduler(
    id: Name,
    repeat: RepeatOptions,
    template?: { name?: Name; data?: Data; opts?: JobSchedulerTemplateOptions },
  ): Promise<JobOfQueue> {
    if (!this.tracing) return this.storeScheduler({ id, repeat, template });
    const opts = { ...this.jobsOpts, ...template?.opts };
    return this.tracing.upsertScheduler(id, template?.name ?? id, opts, (telemetry) =>
      this.storeScheduler({ id, repeat, template, telemetry }),
    );
  }

  getJobScheduler(id: string): Promise<JobSchedulerJson<Data> | undefined> {
    return this.readBinding((binding) => findScheduler(this, binding, id));
  }

  async getJobSchedulers(start = 0, end = -1, asc = false): Promise<JobSchedulerJson<Data>[]> {
    const all = await this.readBinding((binding) => listSchedulers(this, binding));
    return rangeOf(asc ? all : all.toReversed(), start, end);
  }

  getJobSchedulersCount(): Promise<number> {
    return this.getJobCountByTypes('repeat');
  }

  removeJobScheduler(id: string): Promise<boolean> {
    return this.withStore((binding) => removeScheduler(binding, id), scopeOf(id));
  }

  async getRepeatableJobs(start?: number, end?: number, asc?: boolean): Promise<RepeatableJob[]> {
    const schedulers = await this.getJobSchedulers(start, end, asc);
    return schedulers.map(({ key, name, endDate = null, tz = null, pattern = null, every, next }) => {
      return { key, name, endDate, tz, pattern, every: every ? String(every) : null, ...(next && { next }) };
    });
  }

  removeRepeatable(name: Name, repeat: RepeatOptions, jobId?: string): Promise<boolean> {
    return this.removeJobScheduler(repeatKeyOf(name, { ...repeat, ...(jobId && { jobId }) }));
  }

  removeRepeatableByKey(key: string): Promise<boolean> {
    return this.removeJobScheduler(key);
  }

  /** @internal */
  protected addRepeatable(
    name: Name,
    data: Data,
    { jobId, telemetry, ...opts }: JobsOptions,
  ): Promise<JobOfQueue> {
    const repeat = { ...opts.repeat, ...(jobId && { jobId }) };
    return this.storeScheduler({
      id: repeatKeyOf(name, repeat),
      repeat,
      template: { name, data, opts },
      telemetry,
      isRepeatable: true,
    });
  }

  /** @internal */
  protected async storeScheduler(given: Omit<Upsert, 'calledAt'>) {
    const { id, repeat, template, isRepeatable = false } = given;
    const opts = { ...this.jobsOpts, ...template?.opts };
    const problem =
      isRepeatable && opts.transaction
        ? 'add(): repeat cannot be part of a transaction. Add the job after the commit.'
        : problemOf(repeat, isRepeatable);
    if (problem) throw new InvalidQueueArgumentException(problem);
    const source = { ...given, template: { ...template, opts }, calledAt: Date.now() };
    return this.withStore(
      (binding) => upsertScheduler(this, binding, source),
      scopeOf(id),
    ) as Promise<JobOfQueue>;
  }
}
