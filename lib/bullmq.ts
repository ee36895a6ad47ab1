export type { ConnectionOptions, QueueBaseOptions, RedisOptions } from './bullmq/connection/connection.js';
export { DelayedError, RateLimitError, UnrecoverableError, WaitingError } from './bullmq/names/errors.js';
export * from './bullmq/names/constants.js';
export * from './bullmq/names/helpers.js';
export type * from './bullmq/telemetry/telemetry-types.js';
export type * from './bullmq/names/type-names.js';
export type { RetryOptions } from './bullmq/jobs/retry-jobs.js';
export {
  type BackoffOptions,
  type JobsOptions as BaseJobOptions,
  type JobsOptions as BulkJobOptions,
  type DeduplicationOptions,
  type DeduplicationOptions as DebounceOptions,
  type DefaultJobOptions,
  type JobSchedulerTemplateOptions,
  type JobsOptions,
  type KeepJobs,
  PRIORITY_LIMIT,
  type RepeatOptions,
  type RepeatOptions as JobSchedulerRepeatOptions,
} from './bullmq/jobs/job-options.js';
export { Job, type Job as MinimalJob, type Job as SandboxedJob } from './bullmq/classes/public-job.js';
export { NativeHandlers } from './bullmq/running/native-handlers.js';
export { useKinetisQueue } from './bullmq/nest.js';
export { Queue, type QueueListener, type QueueOptions } from './bullmq/classes/queue.js';
export { type IoredisListener, QueueBase } from './bullmq/classes/queue-base.js';
export { RedisConnection } from './bullmq/classes/redis-connection.js';
export {
  QueueEvents,
  type QueueEventsListener,
  type QueueEventsOptions,
} from './bullmq/classes/queue-events.js';
export type { AdvancedRepeatOptions, RepeatableJob } from './bullmq/classes/queue-schedulers.js';
export type { JobSchedulerJson } from './bullmq/schedulers/schedulers.js';
export type { FinishedStatus, JobProgress, JobState, JobType } from './bullmq/connection/queue-binding.js';
export { FlowProducer } from './bullmq/classes/flow-producer.js';
export type {
  FlowJob,
  FlowJob as FlowChildJob,
  FlowJob as FlowJobNode,
  FlowOpts,
  FlowProducerListener,
  FlowProducerOptions,
  JobNode,
  NodeOpts,
} from './bullmq/classes/flow-producer.js';
export { Worker, type WorkerListener } from './bullmq/classes/worker.js';
export type { BackoffStrategy, Processor, WorkerOptions } from './bullmq/classes/worker-options.js';
export type { RateLimiterOptions } from './bullmq/running/rate-window.js';
