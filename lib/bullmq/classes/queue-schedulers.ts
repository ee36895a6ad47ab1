import { createHash, getFips } from 'node:crypto';
import { InvalidQueueArgumentException } from '../../contract/index.js';
import { type Scope, SOME_JOBS } from '../connection/calls.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import type { JobSchedulerTemplateOptions, JobsOptions, RepeatOptions } from '../jobs/job-options.js';
import { rangeOf } from '../jobs/list-jobs.js';
import { scheduleNameOf } from '../jobs/stored-job.js';
import { checkJobOptionNames, checkRepeatOptionNames } from '../names/option-names.js';
import type { Untyped } from '../names/untyped.js';
import {
  findScheduler,
  type JobSchedulerJson,
  listSchedulers,
  removeScheduler,
  type Upsert,
  upsertScheduler,
} from '../schedulers/schedulers.js';
import { recordsOf } from '../schedulers/stored-scheduler.js';
import { QueueMonitoring } from './queue-monitoring.js';

/** The `settings` of a `Queue`. */
export interface AdvancedRepeatOptions {
  /** The hash in the keys of repeatable jobs. Defaults to `md5`. */
  repeatKeyHashAlgorithm?: string;
}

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

/**
 * Returns the key that BullMQ 5 gives a repeatable job, which is the id of its scheduler. The keys that it may have already
 * follow: version 0.4.0 always used MD5, and an imported key may not be hashed.
 */
function repeatKeysOf(name: string, repeat: RepeatOptions, algorithm = 'md5'): [string, ...string[]] {
  const { key, jobId, endDate, tz, pattern, every } = repeat;
  if (key) return [key];
  const plain = [name, jobId, endDate ? new Date(endDate).getTime() : '', tz, pattern || every].join(':');
  const hashOf = (kind: string): string => createHash(kind).update(plain).digest('hex');
  const mayHaveUsedMd5 = algorithm !== 'md5' && !getFips();
  return [hashOf(algorithm), ...(mayHaveUsedMd5 ? [hashOf('md5')] : []), plain];
}

async function firstStored(binding: QueueBinding, ids: readonly string[]): Promise<string | undefined> {
  const views = await Promise.all(
    ids.map((id) => recordsOf(binding).read(scheduleNameOf(binding.queue, id))),
  );
  return ids.find((_, index) => views[index]?.value);
}

/** Earlier versions of BullMQ did not hash a key. An imported repeatable job can still have such a key. */
function jobIdInKey({ key, name, endDate, tz, pattern, every }: JobSchedulerJson): string | undefined {
  const before = `${name}:`;
  const after = ['', endDate, tz, pattern || every].join(':');
  return key.startsWith(before) && key.endsWith(after) ? key.slice(before.length, -after.length) : undefined;
}

function repeatableOf(scheduler: JobSchedulerJson): RepeatableJob {
  const { key, name, endDate = null, tz = null, pattern = null, every, next } = scheduler;
  const id = scheduler.jobId ?? jobIdInKey(scheduler);
  return {
    key,
    name,
    ...(id && { id }),
    endDate,
    tz,
    pattern,
    every: every ? String(every) : null,
    ...(next && { next }),
  };
}

/** Only `getRepeatableJobs()` shows that id. */
function withoutJobId({ jobId: _jobId, ...scheduler }: JobSchedulerJson): JobSchedulerJson {
  return scheduler;
}

const scopeOf = (...ids: string[]): Scope => [
  ...SOME_JOBS,
  ...ids.map((id): Scope[number] => [`scheduler:${id}`, 'alone']),
  ['lookup', 'scheduler'],
];

/** The methods of `Queue` for job schedulers, and for the repeatable jobs of BullMQ 5. */
export abstract class QueueSchedulers<
  JobOfQueue,
  Events extends Record<keyof Events, Untyped>,
  Data,
  Name extends string,
> extends QueueMonitoring<JobOfQueue, Events> {
  abstract opts: { settings?: AdvancedRepeatOptions };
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

  async getJobScheduler(id: string): Promise<JobSchedulerJson<Data> | undefined> {
    const found = await this.readBinding((binding) => findScheduler(this, binding, id));
    return found && withoutJobId(found);
  }

  async getJobSchedulers(start = 0, end = -1, asc = false): Promise<JobSchedulerJson<Data>[]> {
    const all = await this.readBinding((binding) => listSchedulers(this, binding));
    return rangeOf(asc ? all : all.toReversed(), start, end).map(withoutJobId);
  }

  getJobSchedulersCount(): Promise<number> {
    return this.getJobCountByTypes('repeat');
  }

  removeJobScheduler(id: string): Promise<boolean> {
    return this.withStore((binding) => removeScheduler(binding, id), scopeOf(id));
  }

  /** `id` is the `jobId` with which a job was added. */
  async getRepeatableJobs(start = 0, end = -1, asc = false): Promise<RepeatableJob[]> {
    const all = await this.readBinding((binding) => listSchedulers(this, binding));
    return rangeOf(asc ? all : all.toReversed(), start, end).map(repeatableOf);
  }

  /** It takes the options of `add()`, or the fields that `getRepeatableJobs()` returns. */
  removeRepeatable(name: Name, given: RepeatOptions, jobId?: string): Promise<boolean> {
    const repeat = { ...given, ...(jobId && { jobId }) };
    const algorithm = this.opts.settings?.repeatKeyHashAlgorithm;
    const keys = repeatKeysOf(name, repeat, algorithm);
    // The list shows the option `utc` as a zone, but the key has no zone.
    const utcKeys =
      repeat.tz === 'UTC' && !repeat.key ? repeatKeysOf(name, { ...repeat, tz: '' }, algorithm) : [];
    return this.withStore(
      async (binding) => {
        for (const key of utcKeys)
          if ((await findScheduler(this, binding, key))?.tz === 'UTC') return removeScheduler(binding, key);
        return removeScheduler(binding, (await firstStored(binding, keys)) ?? keys[0]);
      },
      scopeOf(...keys, ...utcKeys),
    );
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
    const [id, ...formerIds] = repeatKeysOf(name, repeat, this.opts.settings?.repeatKeyHashAlgorithm);
    return this.storeScheduler(
      { id, repeat, template: { name, data, opts }, telemetry, isRepeatable: true },
      formerIds,
    );
  }

  /** @internal A scheduler that exists under one of `formerIds` keeps that id. */
  protected async storeScheduler(given: Omit<Upsert, 'calledAt'>, formerIds: string[] = []) {
    const { id, repeat, template, isRepeatable = false } = given;
    const opts = { ...this.jobsOpts, ...template?.opts };
    const call = isRepeatable ? 'add()' : 'upsertJobScheduler()';
    checkRepeatOptionNames(call, repeat);
    checkJobOptionNames(call, template?.opts);
    const problem =
      isRepeatable && opts.transaction
        ? 'add(): repeat cannot be part of a transaction. Add the job after the commit.'
        : problemOf(repeat, isRepeatable);
    if (problem) throw new InvalidQueueArgumentException(problem);
    const source = { ...given, template: { ...template, opts }, calledAt: Date.now() };
    return this.withStore(
      async (binding) => {
        const storedId = formerIds.length > 0 ? await firstStored(binding, [id, ...formerIds]) : undefined;
        return upsertScheduler(this, binding, { ...source, id: storedId ?? id });
      },
      scopeOf(id, ...formerIds),
    ) as Promise<JobOfQueue>;
  }
}
