export type { ConnectionOptions, QueueBaseOptions, RedisOptions } from './bullmq/connection.js';
export { DelayedError, RateLimitError, UnrecoverableError, WaitingError } from './bullmq/errors.js';
export * from './bullmq/constants.js';
export * from './bullmq/helpers.js';
export type * from './bullmq/telemetry-types.js';
export type * from './bullmq/type-names.js';
export type { RetryOptions } from './bullmq/retry-jobs.js';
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
} from './bullmq/job-options.js';
export { Job, type Job as MinimalJob, type Job as SandboxedJob } from './bullmq/public-job.js';
export { NativeHandlers } from './bullmq/native-handlers.js';
export { useKinetisQueue } from './bullmq/nest.js';
export { Queue, type QueueListener, type QueueOptions } from './bullmq/queue.js';
export { type IoredisListener, QueueBase } from './bullmq/queue-base.js';
export { RedisConnection } from './bullmq/redis-connection.js';
export { QueueEvents, type QueueEventsListener, type QueueEventsOptions } from './bullmq/queue-events.js';
export type { AdvancedRepeatOptions, RepeatableJob } from './bullmq/queue-schedulers.js';
export type { JobSchedulerJson } from './bullmq/schedulers.js';
export type { FinishedStatus, JobProgress, JobState, JobType } from './bullmq/queue-binding.js';
export { FlowProducer } from './bullmq/flow-producer.js';
export type {
  FlowJob,
  FlowJob as FlowChildJob,
  FlowJob as FlowJobNode,
  FlowOpts,
  FlowProducerListener,
  FlowProducerOptions,
  JobNode,
  NodeOpts,
} from './bullmq/flow-producer.js';
export { Worker, type WorkerListener } from './bullmq/worker.js';
export type { BackoffStrategy, Processor, WorkerOptions } from './bullmq/worker-options.js';
export type { RateLimiterOptions } from './bullmq/rate-window.js';
