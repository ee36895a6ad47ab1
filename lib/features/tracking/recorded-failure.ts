// A permanent failure is recorded before it is settled. If the worker dies in between, the job is redelivered, although
// everyone else already treats it as over. Only an operator's retry may run such a job again.
import {
  type Capabilities,
  type FailureCause,
  type JobHeader,
  type QueuedJob,
  WAKE_MARK,
} from '../../contract/index.js';
import type { Verdict } from '../../queue/index.js';

/** How long after its lease a recorded failure may still be settled. */
const SETTLING_SECONDS = 60;

/** Identifies the delivery in which a job failed permanently. */
export interface FailedDelivery extends Pick<JobHeader, 'serial' | 'attempts'> {
  readonly cause: FailureCause;
  /** The copy from a batch's `retry()` has another time. */
  readonly pushedAt: string;
  /** Which message of a job with steps it was. */
  readonly wake?: string | undefined;
  /** Set until the job is known to be among the failed jobs. It cannot have been retried before that. */
  readonly isUnsettled?: true | undefined;
  /** Set before the retry of a job without a status. Once a delivery is lost, its attempts no longer show that retry. */
  readonly isRetried?: true;
}

interface RecordedFailure {
  readonly finishedAt?: number | undefined;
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
 * Returns the verdict for a job with a recorded failure, or undefined if the job was retried since. A retry resets the attempts
 * and raises the serial. On a backend that counts deliveries, such as SQS, it resets both.
 */
export function repeatedFailure(
  { header: { serial, attempts, graceRounds }, body, leaseSeconds }: QueuedJob,
  recorded: RecordedFailure,
  { freeDeferral }: Pick<Capabilities, 'freeDeferral'>,
): Verdict | undefined {
  const { failedDelivery: failed, finishedAt = 0 } = recorded;
  if (failed === undefined || body.completed !== undefined) return undefined;
  if (graceRounds >= WAKE_MARK) return failAgain(recorded);
  // In version 0.2.0, a batch's `retry()` pushes a later copy and leaves the status alone.
  if (body.batch?.index !== undefined && body.pushedAt > failed.pushedAt && !failed.isUnsettled)
    return undefined;
  // A frozen worker may hold an earlier delivery, whose fewer attempts would look like a retry.
  if (failed.wake !== body.steps?.wake || (freeDeferral && serial <= failed.serial))
    return failAgain(recorded);
  if (failed.isRetried) return undefined;
  if (attempts > failed.attempts || (failed.isUnsettled && attempts === failed.attempts))
    return failAgain(recorded);
  // Only the failed jobs tell a second message from a retry, so it waits for the settlement. A crash can hide that for good.
  const isRecent = Math.abs(Date.now() - finishedAt) < ((leaseSeconds ?? 0) + SETTLING_SECONDS) * 1_000;
  if (!freeDeferral || !failed.isUnsettled || !isRecent) return undefined;
  return { action: 'requeue', error: new Error('Its failure is still being settled.'), delaySeconds: 5 };
}

export function failAgain({ failedDelivery, error }: RecordedFailure): Verdict {
  const thrown = Object.assign(new Error(error?.message), { name: error?.name });
  return { action: 'fail', cause: failedDelivery?.cause ?? 'fatal', error: thrown, isRepeated: true };
}
