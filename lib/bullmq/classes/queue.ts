import { randomUUID } from 'node:crypto';
import { InvalidQueueArgumentException, parseArgument } from '../../contract/index.js';
import { allowProxies } from '../../internal/bind-members.js';
import { finite } from '../../internal/options.js';
import type { Records } from '../../state/index.js';
import { deduplicationScope, JOBS_IN_TURN, removingJob } from '../connection/calls.js';
import type { QueueBaseOptions } from '../connection/connection.js';
import type { FinishedStatus, JobProgress, JobType } from '../connection/queue-binding.js';
import { addJobs, assertAddable } from '../jobs/add-jobs.js';
import { delayJob, removeById } from '../jobs/change-job.js';
import { type JobEntry, hasEnded } from '../jobs/find-jobs.js';
import { type DefaultJobOptions, type JobsOptions, withDeduplication } from '../jobs/job-options.js';
import { firstJobs } from '../jobs/list-jobs.js';
import { obliterate } from '../jobs/obliterate.js';
import { drain, applyToEach, removeJob, removeParentsOf } from '../jobs/remove-jobs.js';
import { retryingJobs } from '../jobs/retry-jobs.js';
import { digestOf, type SourceJob, storedJobOf } from '../jobs/stored-job.js';
import { checkJobOptionNames } from '../names/option-names.js';
import { rejectMembers, USE_MONITORING, warnOfUnused } from '../names/unsupported.js';
import type { Untyped } from '../names/untyped.js';
import { restoreNextJob } from '../schedulers/schedulers.js';
import type { JobsAddedMetricAttributes } from '../telemetry/telemetry-types.js';
import { QUEUE_CALLS, traceCalls } from '../telemetry/tracing.js';
import { loadJob } from './job.js';
import { Job } from './public-job.js';
import { BASE_OPTIONS, type IoredisListener } from './queue-base.js';
import { stateOf } from './queue-getters.js';
import { type AdvancedRepeatOptions, QueueSchedulers } from './queue-schedulers.js';

/** The options of `Queue`. */
export interface QueueOptions extends QueueBaseOptions {
  defaultJobOptions?: DefaultJobOptions;
  jobsAddedMetricAttributes?: JobsAddedMetricAttributes;
  settings?: AdvancedRepeatOptions;
  skipMetasUpdate?: boolean;
  /** It has no effect. */
  streams?: { events: { maxLen: number } };
}

/** The events of a `Queue`. They report the calls of that object only. */
export interface QueueListener<JobOfQueue = Job> extends IoredisListener {
  waiting: (job: JobOfQueue) => void;
  removed: (jobId: string) => void;
  progress: (jobId: string, progress: JobProgress) => void;
  cleaned: (jobs: string[], type: string) => void;
  paused: () => void;
  resumed: () => void;
  error: (error: Error) => void;
}

/** The first type argument of `Queue` is the data, or a `Job` that has all three types. */
type FieldOf<Given, Field extends keyof Job, Otherwise> = 0 extends 1 & Given
  ? Otherwise
  : [Given] extends [Job]
    ? Given[Field]
    : Otherwise;

/** `@nestjs/bullmq` passes its own options on. */
const NEST_OPTIONS = ['name', 'configKey', 'processors', 'forceDisconnectOnShutdown', 'extraOptions'];
const OWN_OPTIONS = ['defaultJobOptions', 'jobsAddedMetricAttributes', 'settings', 'skipMetasUpdate'];
const TIME = finite('a number of milliseconds', -Infinity);

/**
 * BullMQ's `Queue`, on any backend.
 *
 * @publicApi
 */
export class Queue<
  DataOrJob = Untyped,
  DefaultResult = Untyped,
  DefaultName extends string = string,
  Data = FieldOf<DataOrJob, 'data', DataOrJob>,
  Result = FieldOf<DataOrJob, 'returnvalue', DefaultResult>,
  Name extends string = FieldOf<DataOrJob, 'name', DefaultName>,
> extends QueueSchedulers<
  Job<Data, Result, Name>,
  Required<QueueListener<Job<Data, Result, Name>>>,
  Data,
  Name
> {
  readonly token: string = randomUUID();
  opts: QueueOptions;
  jobsOpts: JobsOptions;

  constructor(name: string, opts: QueueOptions = { connection: {} }) {
    super(name, opts);
    this.opts = { prefix: 'bull', ...opts };
    this.jobsOpts = opts.defaultJobOptions ?? {};
    warnOfUnused('Queue', opts, [...BASE_OPTIONS, ...NEST_OPTIONS, ...OWN_OPTIONS]);
  }

  get defaultJobOptions(): JobsOptions {
    return { ...this.jobsOpts };
  }

  /** For a duplicate, it stores nothing and returns a job with the id of the original. */
  add(name: Name, data: Data, opts?: JobsOptions): Promise<Job<Data, Result, Name>> {
    if (this.tracing) return this.tracing.add(name, opts, (traced) => this.#addOne(name, data, traced));
    return this.#addOne(name, data, opts);
  }

  async #addOne(name: Name, data: Data, opts?: JobsOptions): Promise<Job<Data, Result, Name>> {
    if (opts?.repeat) return this.addRepeatable(name, data, opts);
    const [job] = await this.#add('add()', [{ name, data, opts }]);
    this.emit('waiting', job);
    return job as Job<Data, Result, Name>;
  }

  addBulk(jobs: { name: Name; data: Data; opts?: JobsOptions }[]): Promise<Job<Data, Result, Name>[]> {
    if (this.tracing) return this.tracing.addBulk(jobs, (traced) => this.#add('addBulk()', traced));
    return this.#add('addBulk()', jobs);
  }

  async #add(call: string, jobs: readonly SourceJob[]): Promise<Job<Data, Result, Name>[]> {
    const given = jobs[0]?.opts?.transaction;
    // Of the default options, only null counts. A transaction there would outlive its commit.
    const transaction = given === undefined && this.jobsOpts.transaction === null ? null : given;
    // The time is stored, so that every copy of the job shows the same one.
    const timestamp = Date.now();
    const forms = jobs.map(({ name, data, opts: own }) => {
      if (own) checkJobOptionNames(call, own);
      const opts = withDeduplication(own ? Object.assign({}, this.jobsOpts, own) : this.jobsOpts);
      if (opts.transaction !== transaction)
        throw new InvalidQueueArgumentException(
          `${call}: give every job the same transaction in its own options, or none.`,
        );
      const form = storedJobOf(this.nativeName, { name, data, opts, timestamp }, true, call);
      assertAddable(opts);
      return form;
    });
    const ids = await this.useBinding((binding) => addJobs(binding, forms, transaction));
    const added = forms.map(({ label }, index) => {
      const { name, data } = jobs[index] as SourceJob;
      const job = new Job<Data, Result, Name>(this, name as Name, data as Data, label.opts, ids[index]);
      job.timestamp = label.opts.timestamp || (label.timestamp as number);
      return job;
    });
    this.jobMeter?.countAdded(added, this.opts.jobsAddedMetricAttributes);
    return added;
  }

  /** Returns 0 if the job is active, and otherwise 1. */
  async remove(jobId: string, options?: { removeChildren?: boolean }): Promise<number> {
    const isGone = await this.withStore(
      (binding) => removeById(binding, jobId, options?.removeChildren),
      removingJob(jobId),
    );
    if (isGone) this.emit('removed', jobId);
    return Number(isGone);
  }

  updateJobProgress(jobId: string, progress: JobProgress): Promise<void> {
    return new Job(this, '', null, {}, jobId)
      .storeProgress(progress)
      .then(() => void this.emit('progress', jobId, progress));
  }

  addJobLog(jobId: string, line: string, keepLogs = 0): Promise<number> {
    return Job.addJobLog(this, jobId, line, keepLogs);
  }

  async pause(): Promise<void> {
    await this.withStore(({ client, queue, events }) =>
      client.admin.pause(queue).then(() => events.publish('paused', null)),
    );
    this.emit('paused');
  }

  async resume(): Promise<void> {
    await this.withStore(async ({ client, queue, events }) => {
      const order = events.nextOrder();
      await client.admin.resume(queue);
      events.publish('resumed', null, undefined, order);
    });
    this.emit('resumed');
  }

  /** Removes the waiting and prioritized jobs, and optionally the delayed ones. */
  drain(delayed = false): Promise<void> {
    return this.withStore(async (binding) => {
      await applyToEach(await drain(binding, delayed), (entry) => restoreNextJob(this, binding, entry));
    });
  }

  /** Removes up to `limit` jobs that are at least `grace` milliseconds old, and returns their ids. 0 means no limit. */
  async clean(
    grace: number,
    limit: number,
    type: Exclude<JobType, 'repeat' | 'waiting-children'> = 'completed',
  ): Promise<string[]> {
    const before = grace === 0 ? Infinity : Date.now() - parseArgument('clean(): grace', TIME, grace);
    const isOld = ({ state, at = 0, label, pushedAt }: JobEntry): boolean =>
      (hasEnded(state) ? at : label.opts.timestamp || pushedAt) <= before;
    let old: JobEntry[] | undefined;
    const ids: string[] = [];
    await this.withStore(async (binding, place) => {
      const state = stateOf(type);
      old ??= state ? await firstJobs(binding, state, limit > 0 ? limit : Infinity, true, isOld) : [];
      if (state !== 'active')
        await removeParentsOf(
          binding,
          old.map(({ nativeId }) => nativeId),
        );
      while (old.length > 0) {
        const removed = await applyToEach(old.slice(0, JOBS_IN_TURN), (entry) => removeJob(binding, entry));
        ids.push(...removed.map(({ id }) => id));
        old.splice(0, JOBS_IN_TURN);
        if (ids.length >= 10 * JOBS_IN_TURN) place.leave();
      }
      binding.events.publish('cleaned', null, { count: String(ids.length) });
    });
    this.emit('cleaned', ids, type === 'waiting' ? 'wait' : type);
    return ids;
  }

  /** Deletes the queue's jobs, schedulers and limits. Without `force`, an active job leaves the queue paused instead. */
  obliterate({ force = false }: { force?: boolean; count?: number } = {}): Promise<void> {
    return this.withStore((binding) => obliterate(this, binding, force));
  }

  /** Retries the jobs that had finished by `timestamp`, oldest first. */
  retryJobs({
    state = 'failed',
    timestamp,
  }: { count?: number; state?: FinishedStatus; timestamp?: number } = {}): Promise<void> {
    return this.withStore(retryingJobs(loadJob.bind(null, this), state, timestamp));
  }

  promoteJobs(_options?: { count?: number }): Promise<void> {
    return this.withStore(async (binding, place) => {
      const delayed = await firstJobs(binding, 'delayed', Infinity, true);
      place.yieldToAdds();
      for (const [index, entry] of delayed.entries()) {
        if (index === JOBS_IN_TURN) place.leave();
        await binding.calls.outlast(() => delayJob(binding, entry, 0));
      }
    });
  }

  setGlobalConcurrency(concurrency: number): Promise<number> {
    return this.#setLimit('concurrency', concurrency);
  }

  removeGlobalConcurrency(): Promise<number> {
    return this.#setLimit('concurrency', null);
  }

  /** The starts are spread evenly over `duration` milliseconds. */
  async setGlobalRateLimit(max: number, duration: number): Promise<number> {
    return 2 * (await this.#setLimit('rate', { max, perSeconds: duration / 1_000 }));
  }

  async removeGlobalRateLimit(): Promise<number> {
    return 2 * (await this.#setLimit('rate', null));
  }

  /** Returns 1 if the limit was added or removed. */
  #setLimit(name: 'concurrency' | 'rate', value: unknown): Promise<number> {
    return this.withStore(async ({ client, queue, rate }) => {
      const before = (await client.admin.limits(queue)).override?.[name] ?? null;
      if (before !== null || value !== null) await client.admin.setLimits(queue, { [name]: value });
      await rate.readGlobal();
      return Number((before === null) !== (value === null));
    });
  }

  /** Starts no job for this long. It needs a global rate limit, or a worker's `limiter`. */
  rateLimit(expireTimeMs: number): Promise<void> {
    return this.withStore((binding) => binding.rate.block(expireTimeMs));
  }

  removeRateLimitKey(): Promise<number> {
    return this.withStore((binding) => deleteRecord(binding.rate.records, ''));
  }

  removeDeduplicationKey(id: string): Promise<number> {
    return this.withStore(
      (binding) => deleteRecord(binding.originals, digestOf(String(id))),
      deduplicationScope(id),
    );
  }

  /** BullMQ 5's name for `removeDeduplicationKey()`. */
  removeDebounceKey(id: string): Promise<number> {
    return this.removeDeduplicationKey(id);
  }

  /** BullMQ 5's name for `getDeduplicationJobId()`. */
  getDebounceJobId(id: string): Promise<string | null> {
    return this.getDeduplicationJobId(id);
  }
}

async function deleteRecord<Value>(records: Records<Value>, id: string): Promise<number> {
  const view = await records.read(id);
  await records.update(id, () => null, view);
  return Number(view.record !== null);
}

traceCalls(Queue, QUEUE_CALLS);
allowProxies(Queue);
rejectMembers(Queue, {
  'getQueueEvents()': USE_MONITORING,
  'trimEvents() removeDeprecatedPriorityKey() removeOrphanedJobs()':
    'There is no such data, so remove the call.',
  'getDependencies()': 'Use job.getDependencies().',
});
