import { Job as JobClass } from './job.js';
import type { JobProgress } from './queue-binding.js';
import type { Untyped } from './untyped.js';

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
> extends Omit<
  JobClass<Data, Result, Name, Progress>,
  'debounceId' | 'discard' | 'getFailedChildrenValues' | 'setActivity' | 'storeProgress'
> {
  /** BullMQ 5's name for `deduplicationId`. */
  readonly debounceId?: string | undefined;
  /**
   * Call `discard()` in the processor, and a failure of that attempt is not retried. The jobs of BullMQ 6 lack it but must fit
   * this type, so it is optional. It is untyped, so that a call needs no check.
   */
  discard?: Untyped;
  /** The earlier name of `getIgnoredChildrenFailures()`. It is optional, so that a mock of a job need not have it. */
  getFailedChildrenValues?: Untyped;
}

/** The class of every job. */
export const Job = JobClass;
