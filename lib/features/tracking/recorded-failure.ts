// A permanent failure is recorded before it is settled. If the worker dies in between, the job is redelivered, although
// everyone else already treats it as over. Only an operator's retry may run such a job again.
import type { Capabilities, FailureCause, JobHeader, QueuedJob } from '../../contract/index.js';
import type { Verdict } from '../../queue/index.js';

/** Identifies the delivery in which a job failed permanently. */
export interface FailedDelivery extends Pick<JobHeader, 'serial' | 'attempts'> {
  readonly cause: FailureCause;
  /** The copy from a batch's `retry()` has another time. */
  readonly pushedAt: string;
  /** Which message of a job with steps it was. */
  readonly wake?: string | undefined;
  /** Set until the job is known to be among the failed jobs. It cannot have been retried before that. */
  readonly isUnsettled?: true | undefined;
}

interface RecordedFailure {
  readonly failedDelivery?: FailedDelivery | undefined;
  readonly error?: { readonly name: string; readonly message: string } | null | undefined;
}

export function failedDeliveryOf({ header, body }: QueuedJob, cause: FailureCause): FailedDelivery {
  return {
    serial: header.serial,
    attempts: header.attempts,
    cause,
    pushedAt: body.pushedAt,
    wake: body.steps?.wake,
  };
}

/**
 * Returns the verdict that settles a recorded failure, or undefined if the job was retried since. A retry resets the attempts
 * and raises the serial. On a backend that counts deliveries, such as SQS, it resets both.
 */
export function repeatedFailure(
  { header: { serial, attempts }, body }: QueuedJob,
  recorded: RecordedFailure,
  { freeDeferral }: Capabilities,
): Verdict | undefined {
  const { failedDelivery: failed } = recorded;
  if (failed?.pushedAt !== body.pushedAt || body.completed !== undefined) return undefined;
  // A frozen worker may hold an earlier delivery, whose fewer attempts would look like a retry.
  if (failed.wake !== body.steps?.wake || (freeDeferral && serial <= failed.serial))
    return failAgain(recorded);
  if (attempts < failed.attempts) return undefined;
  if (!failed.isUnsettled && attempts === failed.attempts) return undefined;
  return failAgain(recorded);
}

export function failAgain({ failedDelivery, error }: RecordedFailure): Verdict {
  const thrown = Object.assign(new Error(error?.message), { name: error?.name });
  return { action: 'fail', cause: failedDelivery?.cause ?? 'fatal', error: thrown, isRepeated: true };
}
