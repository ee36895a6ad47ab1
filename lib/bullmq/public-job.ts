import type { Untyped } from './connection.js';
import { Job as JobClass } from './job.js';
import type { JobProgress } from './queue-binding.js';

/**
 * A job as BullMQ shows it. The type has no private members, so that it fits `WorkerHost.process()`, which is declared
 * with BullMQ's class.
 *
 * @publicApi
 */
export interface Job<
  Data = Untyped,
  Result = Untyped,
  Name extends string = string,
  Progress extends JobProgress = JobProgress,
> extends Omit<JobClass<Data, Result, Name, Progress>, 'discard' | 'setActivity' | 'storeProgress'> {}

/** The class of every job. */
export const Job = JobClass;
