/**
 * How failed jobs can be read: through an index, or only by scanning from the oldest. With `elsewhere` they are kept where the
 * backend cannot read them, such as in a dead-letter queue. With `no` they are deleted.
 */
export type FailedJobsSupport = 'yes' | 'scan' | 'elsewhere' | 'no';

/**
 * How finely a backend orders jobs by priority: every value from −100 to 100, a few levels, or not at all. With levels,
 * −100, 0 and 100 are always distinct, and values between them may share a level. A deferred job ranks above every level.
 */
export type PrioritySupport = 'full' | 'levels' | 'none';

/**
 * What a backend supports. The queue rejects an unsupported option before any I/O, the conformance suite selects its cases
 * by these values, and the table in docs/backends/choosing.md is generated from them.
 *
 * @publicApi
 */
export interface Capabilities {
  /** Stored jobs survive the process. */
  readonly durable: boolean;
  /** Delivers jobs to workers. It is false only when a push runs the job itself, as with `sync()`. */
  readonly delivers: boolean;
  /**
   * Settling a delivery that has ended always returns `stale` and changes nothing. When false, it may return `applied` and
   * may even affect a later delivery of the job. It still returns `stale` when the backend knows, as after a closed
   * channel.
   */
  readonly fencedSettlement: boolean;
  readonly priorityLevels: PrioritySupport;
  /**
   * A job is not stored while its unique key is held. A key is held from the push until the job is acked, failed, cleared
   * or removed, including while the job is delayed or reserved.
   */
  readonly unique: boolean;
  /** The longest delay of a push in seconds, or `Infinity`. */
  readonly maxPushDelaySeconds: number;
  /** The longest delay of a release or deferral in seconds. A longer one is shortened, with a warning. */
  readonly maxReleaseDelaySeconds: number;
  /** Delays are rounded up to a multiple of this many seconds. */
  readonly delayGranularitySeconds: number;
  /** Every count is known and exact. When false, a count may be null, or an estimate that lags behind. */
  readonly exactCounts: boolean;
  readonly clear: boolean;
  readonly failedJobs: FailedJobsSupport;
  readonly browse: boolean;
  /**
   * A reservation is a lease that can be extended. When false, a reservation lasts as long as its channel, and
   * `ReservedItem.lost` reports its loss.
   */
  readonly extend: boolean;
  readonly pause: boolean;
  readonly transactionalPush: boolean;
  readonly listQueues: boolean;
  /** A worker's crash raises `attempts`, and a free requeue does not. Attempts beyond the maximum are therefore crashes. */
  readonly countsCrashes: boolean;
  /**
   * A job can be requeued with header changes and without spending an attempt. When false, the server counts every delivery
   * as an attempt, and `deferrals`, `graceRounds` and `rank` are not kept.
   */
  readonly freeDeferral: boolean;
  /**
   * Jobs of equal priority without a delay are delivered oldest first. When false, the order is approximate, and a reserve
   * may miss jobs that are ready.
   */
  readonly keepsOrder: boolean;
  /** Jobs released without a delay keep their order, and go ahead of every job that has not been delivered yet. */
  readonly keepsPlace: boolean;
  /** A follow-up, such as a chain's next job, is stored atomically with the ack: on any queue, or only on the same one. */
  readonly atomicFollowUps: boolean | 'same-queue';
  /**
   * `store()` stores all jobs or none. If one is rejected, every outcome is `refused`. A duplicate does not count as
   * rejected, and the other jobs are still stored. With `same-queue`, this holds for each queue separately.
   */
  readonly atomicPushMany: boolean | 'same-queue';
  /** The server can send jobs to a worker that watches one queue, up to a limit of unsettled jobs. */
  readonly pushDelivery: boolean;
  /** The server can be the state store of this connection and of others. Defaults to false. */
  readonly stateStore?: boolean;
  /** Jobs can have a group, and `reserve()` applies the connection's limits. Defaults to false. */
  readonly groups?: boolean;
}

/** What the memory, SQL and Redis backends have in common. */
export const DATABASE_CAPABILITIES: Capabilities = {
  durable: true,
  delivers: true,
  fencedSettlement: true,
  priorityLevels: 'full',
  unique: true,
  maxPushDelaySeconds: Infinity,
  maxReleaseDelaySeconds: Infinity,
  delayGranularitySeconds: 0.001,
  exactCounts: true,
  clear: true,
  failedJobs: 'yes',
  browse: true,
  extend: true,
  pause: true,
  transactionalPush: false,
  listQueues: true,
  countsCrashes: true,
  freeDeferral: true,
  keepsOrder: true,
  keepsPlace: true,
  atomicFollowUps: true,
  atomicPushMany: true,
  pushDelivery: false,
  stateStore: true,
  groups: true,
};

/** A backend that stores and delivers jobs, and has no optional feature. */
export const BASIC_CAPABILITIES: Capabilities = {
  durable: true,
  delivers: true,
  fencedSettlement: false,
  priorityLevels: 'none',
  unique: false,
  maxPushDelaySeconds: Infinity,
  maxReleaseDelaySeconds: Infinity,
  delayGranularitySeconds: 0,
  exactCounts: false,
  clear: false,
  failedJobs: 'no',
  browse: false,
  extend: false,
  pause: false,
  transactionalPush: false,
  listQueues: false,
  countsCrashes: false,
  freeDeferral: false,
  keepsOrder: false,
  keepsPlace: false,
  atomicFollowUps: false,
  atomicPushMany: false,
  pushDelivery: false,
};
