import * as v from 'valibot';
import {
  canBrowse,
  canPause,
  type ClearFilter,
  type ClearingBackend,
  type GroupName,
  type GroupStatus,
  hasDeadLetters,
  isClearing,
  JOB_ID,
  keepsFailedJobs,
  LIMIT,
  type LimitsOverride,
  type LimitStatus,
  NAME,
  ONE_GROUP,
  parseArgument,
  type PausingBackend,
  QUEUE_OPTION,
  QueueNotAdministrableException,
  QueueNotClearableException,
} from '../contract/index.js';
import { BatchList } from '../features/batches/index.js';
import { type Demand, DemandMeter, type DemandOptions } from '../features/demand/index.js';
import { Keys } from '../features/keys/index.js';
import { Limits } from '../features/limits/index.js';
import {
  type MetricsOptions,
  Monitoring,
  type QueueMetrics,
  type WorkerInfo,
} from '../features/monitoring/index.js';
import { retriesWithUndos, Steps, StepsAdmin } from '../features/steps/index.js';
import {
  type BeforeRemoval,
  clearQueue,
  delayOf,
  jobEvents,
  type JobEventsOptions,
  JobHistory,
  type JobOutcomeEvent,
  type RescheduleOptions,
  rescheduleStored,
  type OnRetried,
  TrackedJob,
  Tracker,
  trackingFailedJobs,
  trackingRemovals,
} from '../features/tracking/index.js';
import { oneOf, strictOptions } from '../internal/options.js';
import { deletionOptions, type QueueConnection, timeAgo } from '../queue/index.js';
import { asFailedJobs } from './dead-letters.js';
import { erase, type EraseResult } from './erase/index.js';
import { checkedBacklogs, checkedExplanation, findingsOf, type HealthFinding } from './findings/index.js';
import {
  type BulkOptions,
  diagnose,
  type DiagnoseOptions,
  explain,
  type JobExplanation,
  type JobFilter,
  type JobQuery,
  type JobSearchOptions,
  type JobSearchPage,
  type JobSummary,
  knownQueues,
  locate,
  type QueueFinding,
  search,
  searchAll,
  type SearchAllOptions,
} from './inspect/index.js';
import { QueueSchedules } from './queue-schedules.js';
import type { Queue } from './queue.js';
import { rerun, type RerunOptions } from './rerun/index.js';
import { FailedJobs, JobBrowser } from './stored-jobs.js';

const LIMITS_OPTIONS = strictOptions({ groups: v.optional(LIMIT, 10) });

/**
 * Manages failed jobs, browses stored and finished jobs, and pauses and resumes queues. An operation that the backend does
 * not support throws `QueueNotAdministrableException`. So does injecting this class, if the backend stores no jobs.
 *
 * @publicApi
 */
export class QueueAdmin {
  readonly #connection: QueueConnection;

  /** @internal */
  constructor(queue: Queue) {
    this.#connection = queue.connection;
    const { backend, hasStateStore } = this.#connection;
    const canManage = keepsFailedJobs(backend) || canBrowse(backend) || canPause(backend) || hasStateStore;
    if (!canManage && !backend.capabilities.delivers) {
      const operations = 'keep failed jobs, browse jobs or pause queues';
      throw this.#unsupported('QueueAdmin', operations, backend.whyNot?.failedJobs);
    }
  }

  /** Returns the sorted names of the queues that have jobs, failed jobs, registered job classes or monitored workers. */
  queues(): Promise<string[]> {
    return knownQueues(this.#connection);
  }

  /** Finds a job by its id or unique key, tracked or not, and says why it is not running. */
  async explain(job: string | JobQuery): Promise<JobExplanation> {
    return checkedExplanation(this.#connection, await explain(this.#connection, job));
  }

  /** Returns a page of the jobs that match, in any state. It never matches the value of a sensitive argument. */
  search(options: JobSearchOptions = {}): Promise<JobSearchPage> {
    return search(this.#connection, options);
  }

  /**
   * Deletes the jobs that match, in any state and with all their data. The filter needs one of `metadata`, `group`, `key`, `name` or
   * `text`, and compares exact values. Call it again until `remaining` is empty. RabbitMQ and SQS cannot erase jobs.
   */
  erase(filter: JobFilter, options: BulkOptions = {}): Promise<EraseResult> {
    return erase(this.#connection, filter, options);
  }

  /**
   * Yields every job that matches, and holds one page at a time. The loop may retry or delete the jobs that it gets. It throws
   * `QueueNotAdministrableException` if some jobs cannot be searched, unless `onIncomplete` is set.
   */
  searchAll(
    filter: JobFilter = {},
    options: SearchAllOptions = {},
  ): AsyncGenerator<JobSummary, void, undefined> {
    return searchAll(this.#connection, filter, options);
  }

  /** Returns all that needs attention, as `doctor` and the dashboard list it. A check that fails becomes a finding too. */
  findings(options: DiagnoseOptions = {}): Promise<HealthFinding[]> {
    return findingsOf(this.#connection, options);
  }

  /** Returns only the queues that are paused, have no worker or have a backlog. `findings()` checks much more. */
  async diagnose(options: DiagnoseOptions = {}): Promise<QueueFinding[]> {
    return checkedBacklogs(this.#connection, await diagnose(this.#connection, options));
  }

  /** Cancels a tracked job, or removes any other that is waiting. Returns false if it could not. `queue` shortens the search. */
  async cancel(id: string, options: Pick<JobQuery, 'queue'> = {}): Promise<boolean> {
    const job = await this.#find('cancel()', id, options);
    if (job instanceof TrackedJob) return job.cancel();
    if (job === null) return false;
    if (await this.#connection.staging?.removeJob(job.queue, id)) return true;
    return canBrowse(this.#connection.backend) && this.browse.remove(job.queue, id);
  }

  /** Gives a waiting job a new due time, tracked or not. Returns false if there is no such job. */
  async reschedule(
    id: string,
    time: RescheduleOptions,
    options: Pick<JobQuery, 'queue'> = {},
  ): Promise<boolean> {
    const delaySeconds = delayOf(time);
    const job = await this.#find('reschedule()', id, options);
    if (job instanceof TrackedJob) return job.reschedule(time);
    return (job && (await rescheduleStored(this.#connection, job, delaySeconds))) ?? false;
  }

  /**
   * Runs a finished job again, and returns the id that will run. A failed job is retried under its id. For a job that has succeeded
   * or was cancelled, it pushes a copy, which needs `track: { args: true }`.
   *
   * @throws UnknownJobException if there is no such job
   * @throws RerunRejectedException if the job has not finished, its unique key is taken, or its arguments were not kept
   */
  rerun(id: string, options: RerunOptions = {}): Promise<string> {
    return rerun(this.#connection, id, options);
  }

  async #find(call: string, id: string, options: Pick<JobQuery, 'queue'>) {
    parseArgument(`${call}: id`, JOB_ID, id);
    const { queue } = parseArgument(call, QUEUE_OPTION, options);
    if (this.#connection.hasStateStore && (await this.#tracker.status(id)))
      return new TrackedJob(this.#tracker, id);
    return (await locate(this.#connection, { id, queue, scanAll: true })).stored;
  }

  /** Lists the workers that have `monitoring`, oldest first. Throws `QueueConfigurationException` if it is off. */
  workers(): Promise<WorkerInfo[]> {
    return this.#connection.feature(Monitoring).workers();
  }

  /** Returns the throughput, failures, waits and run times of a queue. Throws `QueueConfigurationException` without `monitoring`. */
  metrics(queue: string, options: MetricsOptions = {}): Promise<QueueMetrics> {
    return this.#connection.feature(Monitoring).metrics(queue, options);
  }

  /** Deletes what `metrics()` returns for a queue. */
  clearMetrics(queue: string): Promise<void> {
    return this.#connection.feature(Monitoring).clear(queue);
  }

  /**
   * Streams the outcomes of tracked jobs, at least once and in no particular order. It continues after an outage of the state
   * store, and ends when the signal aborts or the connection closes.
   */
  events(options: JobEventsOptions): AsyncGenerator<JobOutcomeEvent, void, undefined> {
    this.#connection.state('events()');
    return jobEvents(this.#tracker.records, options);
  }

  /** The jobs that failed permanently. On SQS, it supports only `retryAll()`. */
  get failed(): FailedJobs {
    const connection = this.#connection;
    const { backend, hasStateStore } = connection;
    const steps = hasStateStore ? connection.feature(Steps) : undefined;
    if (!keepsFailedJobs(backend) && hasDeadLetters(backend)) {
      const unsupported = () =>
        this.#unsupported('failed', 'list or select failed jobs', backend.whyNot?.failedJobs);
      const failed = (onRetried?: OnRetried) => asFailedJobs(backend, connection, unsupported, onRetried);
      return new FailedJobs(
        failed(),
        steps && { steps, changesWith: (onRetried) => retriesWithUndos(steps, failed(onRetried)) },
      );
    }
    if (!keepsFailedJobs(backend))
      throw this.#unsupported('failed', 'keep failed jobs', backend.whyNot?.failedJobs);
    if (steps === undefined) return new FailedJobs(backend, undefined, connection);
    const changesWith = (onRetried?: OnRetried) =>
      retriesWithUndos(
        steps,
        connection.feature(Keys).withKeys(backend, trackingFailedJobs(backend, this.#tracker, onRetried)),
      );
    return new FailedJobs(backend, { steps, changesWith }, connection);
  }

  /** The jobs that are ready, delayed or reserved. */
  get browse(): JobBrowser {
    const { backend, hasStateStore, keyring } = this.#connection;
    if (!canBrowse(backend)) throw this.#unsupported('browse', 'browse jobs');
    return new JobBrowser(
      backend,
      hasStateStore ? trackingRemovals(backend, this.#tracker) : backend,
      keyring,
    );
  }

  /** The tracked jobs that have finished. Throws `QueueConfigurationException` if the connection has no state store. */
  get history(): JobHistory {
    this.#connection.state('history');
    return new JobHistory(this.#tracker.records, this.#tracker.outputs);
  }

  /** The batches and flows. Throws `QueueConfigurationException` if the connection has no state store. */
  get batches(): BatchList {
    this.#connection.state('batches');
    return new BatchList(this.#connection);
  }

  /** The schedules. Throws `QueueConfigurationException` if the connection has no state store. */
  get schedules(): QueueSchedules {
    return new QueueSchedules({ connection: this.#connection } as Queue);
  }

  /**
   * Returns the work that could start now plus the running jobs, for an autoscaler. It needs no worker. It rejects if a
   * server cannot be read, so an outage never looks like an empty queue.
   */
  demand(options: DemandOptions = {}): Promise<Demand> {
    return this.#connection.feature(DemandMeter).read(options);
  }

  /** The jobs that have durable steps. Throws `QueueConfigurationException` if the connection has no state store. */
  get steps(): StepsAdmin {
    this.#connection.state('steps');
    return new StepsAdmin(this.#connection.feature(Steps));
  }

  /** Stops all workers from fetching jobs of the queue. Pushes still work, and running jobs finish. */
  async pause(queue: string): Promise<void> {
    parseArgument('pause(): queue', NAME, queue);
    await this.#pausing('pause()').pauseQueue(queue);
  }

  /** Lets workers fetch jobs of a paused queue again. */
  async resume(queue: string): Promise<void> {
    parseArgument('resume(): queue', NAME, queue);
    await this.#pausing('resume()').resumeQueue(queue);
  }

  /** Returns the limits of a queue, the one that holds it back, and its largest groups. `groups` defaults to 10. */
  async limits(queue: string, options: { readonly groups?: number } = {}): Promise<LimitStatus> {
    parseArgument('limits(): queue', NAME, queue);
    const { groups } = parseArgument('limits()', LIMITS_OPTIONS, options);
    return this.#connection.feature(Limits).report(queue, groups);
  }

  /**
   * Overrides limits of a queue for all workers, until `resetLimits()`. The fields are merged into an earlier override.
   * Omitted limits follow the configuration, and null lifts a limit. Running jobs finish.
   */
  async setLimits(queue: string, override: LimitsOverride): Promise<void> {
    parseArgument('setLimits(): queue', NAME, queue);
    await this.#connection.feature(Limits).set(queue, override);
  }

  /** Removes the override, so that the configured limits apply again. Paused groups stay paused. */
  async resetLimits(queue: string): Promise<void> {
    parseArgument('resetLimits(): queue', NAME, queue);
    await this.#connection.feature(Limits).reset(queue);
  }

  /** Returns the counts of one group, and its own limit or pause that holds it back. */
  async group(queue: string, group: NonNullable<GroupName>): Promise<GroupStatus> {
    const { controls, name } = this.#group('group()', queue, group);
    return controls.groupStatus(queue, name);
  }

  /** Stops all workers from fetching jobs of the group, until `resumeGroup()`. Pushes still work, and running jobs finish. */
  async pauseGroup(queue: string, group: NonNullable<GroupName>): Promise<void> {
    const { controls, name } = this.#group('pauseGroup()', queue, group);
    await controls.pauseGroup(queue, name);
  }

  /** Ends the pause of a group, also a timed one. */
  async resumeGroup(queue: string, group: NonNullable<GroupName>): Promise<void> {
    const { controls, name } = this.#group('resumeGroup()', queue, group);
    await controls.resumeGroup(queue, name);
  }

  /** Deletes the ready and delayed jobs of one group, and returns how many. A paused group stays paused. */
  async clearGroup(queue: string, group: NonNullable<GroupName>): Promise<number> {
    const { controls, name } = this.#group('clearGroup()', queue, group);
    return clearQueue(this.#connection.feature(Tracker), queue, { group: name }, () =>
      controls.clearGroup(queue, name),
    );
  }

  #group(call: string, queue: string, group: GroupName) {
    parseArgument(`${call}: queue`, NAME, queue);
    const name = parseArgument(`${call}: group`, ONE_GROUP, group);
    return { name, controls: this.#connection.feature(Limits).controls(call) };
  }

  get #tracker(): Tracker {
    return this.#connection.feature(Tracker);
  }

  #pausing(call: string): PausingBackend {
    const { backend } = this.#connection;
    if (canPause(backend)) return backend;
    throw this.#unsupported(call, 'pause queues');
  }

  #unsupported(call: string, operation: string, reason?: string): Error {
    return new QueueNotAdministrableException(cannot(call, this.#connection, operation, reason));
  }
}

/** The options of `ClearableQueue.clear()`. A job must match all that are set. */
export interface ClearOptions {
  /** Defaults to both states. A job that waits for its retry is delayed. */
  readonly state?: 'ready' | 'delayed' | undefined;
  /** Selects the jobs that were pushed more than this many seconds ago. */
  readonly olderThanSeconds?: number | undefined;
}

const CLEAR_OPTIONS = deletionOptions({ state: v.optional(oneOf('ready', 'delayed')) });

/**
 * Clears queues. Injecting it throws `QueueNotClearableException` if the backend cannot. It is separate from `Queue`, so
 * that only code that clears gets this error.
 *
 * @publicApi
 */
export class ClearableQueue {
  readonly #connection: QueueConnection;

  /** @internal */
  constructor({ connection }: Queue) {
    const { backend } = connection;
    if (!isClearing(backend)) {
      const message = cannot('ClearableQueue', connection, 'clear queues', backend.whyNot?.clear);
      throw new QueueNotClearableException(message);
    }
    this.#connection = connection;
  }

  /**
   * Deletes the ready, delayed and parked jobs, or those that match the options, and returns how many. Tracked jobs become
   * cancelled, except on a broker.
   */
  async clear(queue: string, options: ClearOptions = {}): Promise<number> {
    parseArgument('clear(): queue', NAME, queue);
    return clearWithOptions(this.#connection, queue, parseArgument('clear()', CLEAR_OPTIONS, options));
  }
}

/** The connection's backend must be able to clear. */
export function clearWithOptions(
  connection: QueueConnection,
  queue: string,
  given: ClearOptions,
  beforeRemoval?: BeforeRemoval,
): Promise<number> {
  assertCanFilter(connection, given);
  const filter: ClearFilter = {
    ...(given.state !== undefined && { state: given.state }),
    ...(given.olderThanSeconds !== undefined && { pushedBefore: timeAgo(given.olderThanSeconds) }),
  };
  const backend = connection.backend as ClearingBackend;
  const isFiltered = Object.keys(filter).length > 0;
  const purge = async () =>
    isFiltered ? ((await backend.clearMatching?.(queue, filter)) ?? 0) : backend.clear(queue);
  return clearQueue(connection.feature(Tracker), queue, filter, purge, beforeRemoval);
}

/** Throws `QueueNotClearableException` if the backend cannot apply the options. */
export function assertCanFilter(
  connection: QueueConnection,
  { state, olderThanSeconds }: ClearOptions,
): void {
  const { backend } = connection;
  if (state === undefined && olderThanSeconds === undefined) return;
  if (!isClearing(backend) || backend.clearMatching === undefined)
    throw new QueueNotClearableException(cannot('clear()', connection, 'clear jobs by state or age'));
  if (olderThanSeconds === undefined || canBrowse(backend)) return;
  const reason = 'It cannot read jobs while they wait, so it can select them only by state.';
  throw new QueueNotClearableException(cannot('clear()', connection, 'clear jobs by age', reason));
}

function cannot(call: string, connection: QueueConnection, operation: string, reason?: string): string {
  return (
    `${call}: ${connection.description} cannot ${operation}. ${reason === undefined ? '' : `${reason} `}` +
    "Use a backend that can (see docs/backends/choosing.md), or the server's own tools."
  );
}
