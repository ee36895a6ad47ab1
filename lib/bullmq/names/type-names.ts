import type { FlowJob, FlowOpts } from '../classes/flow-producer.js';
import type { Job } from '../classes/job.js';
import type { Queue } from '../classes/queue.js';
import type { WorkerOptions } from '../classes/worker-options.js';
import type { JobsOptions } from '../jobs/job-options.js';
import type { JobSchedulerJson } from '../schedulers/schedulers.js';
import type { Untyped } from './untyped.js';

export type { RedisOptions as ClusterOptions } from '../connection/connection.js';
export type { QueueBase as MinimalQueue } from '../classes/queue-base.js';
export type { QueueMeta } from '../classes/queue-monitoring.js';
export type { Metrics } from '../running/worker-report.js';
/** The `settings` of a `Worker`. */
export type AdvancedOptions = NonNullable<WorkerOptions['settings']>;
/** The `metrics` of a `Worker`. */
export type MetricsOptions = NonNullable<WorkerOptions['metrics']>;
/** The result of `job.asJSON()`. */
export type JobJson = ReturnType<Job['asJSON']>;
/** An ioredis client. It is untyped, because ioredis need not be installed. */
export type RedisClient = Untyped;
/** Another name of `RedisClient`. */
export type IRedisClient = RedisClient;
/** The options of `queue.obliterate()`. */
export type ObliterateOpts = NonNullable<Parameters<Queue['obliterate']>[0]>;
/** The options of `job.getDependencies()`. */
export type DependenciesOpts = NonNullable<Parameters<Job['getDependencies']>[0]>;
/** The option `parent` of a job in a flow. */
export type ParentOptions = NonNullable<JobsOptions['parent']>;
/** The type of `job.parent`. */
export type ParentKeys = NonNullable<Job['parent']>;
/** A `FlowJob` with a custom type of options. */
export type FlowJobBase<Options> = Omit<FlowJob, 'opts'> & { opts?: Options };
/** The `queuesOptions` of a flow. */
export type FlowQueuesOpts = FlowOpts['queuesOptions'];
/** The `template` of a job scheduler. */
export type JobSchedulerTemplateJson<Data = Untyped> = NonNullable<JobSchedulerJson<Data>['template']>;
