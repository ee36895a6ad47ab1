import type { Untyped } from './connection.js';
import type { Job } from './public-job.js';
import type { WorkerOptions } from './worker-options.js';

export type { RedisOptions as ClusterOptions } from './connection.js';
export type { QueueMeta } from './queue-monitoring.js';
export type { Metrics } from './worker-report.js';
/** The `settings` of a `Worker`. */
export type AdvancedOptions = NonNullable<WorkerOptions['settings']>;
/** The `metrics` of a `Worker`. */
export type MetricsOptions = NonNullable<WorkerOptions['metrics']>;
/** The result of `job.asJSON()`. */
export type JobJson = ReturnType<Job['asJSON']>;
/** An ioredis client. It is untyped, because ioredis need not be installed. */
export type RedisClient = Untyped;
