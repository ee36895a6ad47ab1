import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument } from '../../contract/index.js';
import { finite, positive } from '../../internal/options.js';
import { isBackend, type QueueBaseOptions } from '../connection/connection.js';
import type { JobProgress } from '../connection/queue-binding.js';
import type { KeepJobs } from '../jobs/job-options.js';
import { warnOfUnused } from '../names/unsupported.js';
import type { Untyped } from '../names/untyped.js';
import type { RateLimiterOptions } from '../running/rate-window.js';
import type { Job } from './public-job.js';
import { BASE_OPTIONS } from './queue-base.js';

/** Runs a job. It gets a `signal` only if it declares that parameter. */
export type Processor<
  Data = Untyped,
  Result = Untyped,
  Name extends string = string,
  Progress extends JobProgress = JobProgress,
> = (job: Job<Data, Result, Name, Progress>, token?: string, signal?: AbortSignal) => Promise<Result>;

/** Returns the milliseconds until the next attempt, or -1 to fail the job. */
export type BackoffStrategy = (
  attemptsMade: number,
  type?: string,
  error?: Error,
  job?: Untyped,
) => Promise<number> | number;

/** The options of `Worker`. */
export interface WorkerOptions extends QueueBaseOptions {
  name?: string;
  autorun?: boolean;
  concurrency?: number;
  limiter?: RateLimiterOptions;
  settings?: { backoffStrategy?: BackoffStrategy; repeatKeyHashAlgorithm?: string };
  /** These two apply to the jobs that do not set their own. */
  removeOnComplete?: KeepJobs;
  removeOnFail?: KeepJobs;
  /** Defaults to 30 seconds. If `connection` is a backend, set its `leaseSeconds` instead. */
  lockDuration?: number;
  skipLockRenewal?: boolean;
  maxStalledCount?: number;
  maxStartedAttempts?: number;
  metrics?: { maxDataPoints?: number };
  maximumRateLimitDelay?: number;
  /** The remaining options have no effect. */
  stalledInterval?: number;
  skipStalledCheck?: boolean;
  lockRenewTime?: number;
  drainDelay?: number;
  runRetryDelay?: number;
  useWorkerThreads?: boolean;
  workerForkOptions?: Untyped;
  workerThreadsOptions?: Untyped;
}

const CHECKED = v.object({
  metrics: v.optional(v.unknown()),
  maximumRateLimitDelay: v.optional(v.unknown()),
  limiter: v.nullish(
    v.object({ max: finite('a number of 1 or more', 1), duration: positive('milliseconds') }),
  ),
  maxStalledCount: v.optional(v.number()),
  maxStartedAttempts: v.optional(v.number()),
});
const USED = 'name autorun concurrency settings removeOnComplete removeOnFail skipLockRenewal'.split(' ');

export function checkWorkerOptions(opts: WorkerOptions | undefined): asserts opts is WorkerOptions {
  if (!opts?.connection) throw new InvalidQueueArgumentException('Worker requires a connection');
  parseArgument('Worker', CHECKED, opts);
  for (const name of ['maxStalledCount', 'maxStartedAttempts'] as const)
    if ((opts[name] ?? 0) < 0)
      throw new InvalidQueueArgumentException(`${name} must be greater or equal than 0`);
  checkConcurrency(opts.concurrency ?? 1);
  const lock = isBackend(opts.connection) ? [] : ['lockDuration'];
  warnOfUnused('Worker', opts, [...BASE_OPTIONS, ...USED, ...Object.keys(CHECKED.entries), ...lock]);
}

export function checkConcurrency(concurrency: number): void {
  if (Number.isFinite(concurrency) && concurrency >= 1) return;
  throw new InvalidQueueArgumentException('concurrency must be a finite number greater than 0');
}
