// A permanent failure is recorded before it is settled. If the worker dies in between, the job is redelivered, although
// everyone else already treats it as over. Only an operator's retry may run such a job again.
import type { Capabilities, FailureCause, JobHeader } from '../../contract/index.js';
import type { Verdict } from '../../queue/index.js';

/** Identifies the delivery in which a job failed permanently. */
export interface FailedDelivery extends Pick<JobHeader, 'serial' | 'attempts'> {
  readonly cause: FailureCause;
}

interface RecordedFailure {
  readonly failedDelivery?: FailedDelivery | undefined;
  readonly error?: { readonly name: string; readonly message: string } | null | undefined;
}

export function failedDeliveryOf({ serial, attempts }: JobHeader, cause: FailureCause): FailedDelivery {
  return { serial, attempts, cause };
}

/**
 * Returns the verdict that settles a recorded failure, or undefined if the job was retried since. A retry resets the attempts
 * and raises the serial. On a backend that counts deliveries, such as SQS, it resets both.
 */
export function repeatedFailure(
  { serial, attempts }: JobHeader,
  { failedDelivery: failed, error }: RecordedFailure,
  { freeDeferral }: Capabilities,
): Verdict | undefined {
  if (failed === undefined || (attempts <= failed.attempts && (serial > failed.serial || !freeDeferral)))
    return undefined;
  return {
    action: 'fail',
    cause: failed.cause,
    isRepeated: true,
    error: Object.assign(new Error(error?.message), { name: error?.name }),
  };
}
