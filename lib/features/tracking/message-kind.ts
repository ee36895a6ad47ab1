// A job can have several messages, and none of them says why it was sent. `kindOfMessage()` infers that from the message's
// counters and from what is recorded about the job. Nothing here does I/O or reads a clock.
import {
  type FailureCause,
  type JobBody,
  type JobHeader,
  marksOf,
  type QueuedJob,
} from '../../contract/index.js';
import { parseTime } from '../../internal/time.js';
import type { Verdict } from '../../queue/index.js';
import type { FailedDelivery, JobRecord } from './job-record.js';

/** How long after its lease a recorded failure may still be settled. */
const SETTLING_SECONDS = 60;

export type MessageKind =
  /** A push, a further attempt or a redelivery. */
  | 'ordinary'
  /** It continues a job that has parked between its steps. */
  | 'wakeUp'
  /** An operator or a batch has retried the job after its failure. */
  | 'retry'
  /** The job's parent has pushed it again since this message. */
  | 'outdated'
  /** A deploy has given the job steps since this message. Its handler would repeat those that have finished. */
  | 'lacksSteps'
  /** The job has failed, and nobody has retried it. Its worker crashed before the settlement, or this is a second message. */
  | 'stillFailed'
  /** A retry or a second message. The failed jobs will show which, once the failure is settled. */
  | 'undecided';

type Message = Pick<QueuedJob, 'header' | 'body' | 'leaseSeconds'>;

/** What is known about the permanent failure of a job. */
export type KnownFailure =
  /** Nobody has retried the job. */
  | 'stands'
  /** Nothing keeps the job from running again. */
  | 'lifted'
  /** The record of the failure is gone. */
  | 'unrecorded'
  /** A tool may have retried the job without the state store, which only the counters would show. */
  | RecordedFailure;

interface RecordedFailure {
  readonly delivery: FailedDelivery;
  readonly ageMs: number;
  /** Whether a retry raises the serial. On a backend that counts deliveries, such as SQS, it resets the serial. */
  readonly isSerialOrdered: boolean;
}

export interface KnownOfJob extends Pick<JobRecord, 'resumedAt' | 'stepsSeconds'> {
  readonly failure?: KnownFailure | undefined;
}

export function kindOfMessage(message: Message, known: KnownOfJob): MessageKind {
  const { header, body } = message;
  const { resumedAt = 0, stepsSeconds, failure } = known;
  // The commit of `complete()` decides, whatever has happened since.
  if (body.completed !== undefined) return 'ordinary';
  if (body.parent !== undefined && parseTime(body.pushedAt) < resumedAt) return 'outdated';
  if (stepsSeconds !== undefined && body.steps === undefined) return 'lacksSteps';
  if (failure === undefined) return marksOf(header).isWakeUp ? 'wakeUp' : 'ordinary';
  return kindAfterFailure(message, failure);
}

function kindAfterFailure(message: Message, failure: KnownFailure): MessageKind {
  const { header } = message;
  const { isWakeUp } = marksOf(header);
  if (failure === 'lifted') return isWakeUp ? 'wakeUp' : 'retry';
  if (failure === 'stands' || isWakeUp) return 'stillFailed';
  if (failure === 'unrecorded') return looksRetried(header) ? 'retry' : 'stillFailed';
  if (isLaterCopyOfMember(message.body, failure.delivery)) return 'retry';
  return isOtherMessage(message.body, failure.delivery) ? 'stillFailed' : kindByCounters(message, failure);
}

/** A retry resets the attempts, and a redelivery does not. */
function kindByCounters(
  { header: { serial, attempts }, leaseSeconds }: Message,
  { delivery: failed, ageMs, isSerialOrdered }: RecordedFailure,
): MessageKind {
  // A frozen worker may hold an earlier delivery, whose fewer attempts would look like a retry.
  if (isSerialOrdered && serial <= failed.serial) return 'stillFailed';
  if (failed.isRetried) return 'retry';
  if (attempts > failed.attempts) return 'stillFailed';
  if (!failed.isUnsettled) return 'retry';
  if (attempts === failed.attempts) return 'stillFailed';
  // If the worker has crashed right after the settlement, the failure reads as unsettled for good.
  const isRecent = ageMs < ((leaseSeconds ?? 0) + SETTLING_SECONDS) * 1_000;
  return isSerialOrdered && isRecent ? 'undecided' : 'retry';
}

/** A queue may still hold a copy from a batch's `retry()` in version 0.2.0, which left the status alone. */
function isLaterCopyOfMember({ batch, pushedAt }: JobBody, failed: FailedDelivery): boolean {
  return batch?.index !== undefined && pushedAt > failed.pushedAt && !failed.isUnsettled;
}

/** Whether a job with steps has failed, and in another of its messages than this one. */
export function isOtherMessage({ steps }: JobBody, failed: FailedDelivery | undefined): boolean {
  return failed !== undefined && failed.wake !== steps?.wake;
}

/** Whether a delivered message was requeued, rescheduled or retried before. On RabbitMQ it can miss the first time. */
export function hasMovedBefore({ serial }: JobHeader): boolean {
  return serial > 1;
}

/** Every retry looks like this, and so does a message that was requeued without an attempt. */
export function looksRetried(header: JobHeader): boolean {
  return hasMovedBefore(header) && header.attempts === 0;
}

export function mayStart(kind: MessageKind): boolean {
  return kind === 'ordinary' || kind === 'wakeUp' || kind === 'retry';
}

/** What a status says about the messages of its job. */
export function knownFromStatus(
  status: JobRecord | null,
  backend: { readonly isAmongFailedJobs: boolean; readonly freeDeferral: boolean },
  now: number,
): KnownOfJob {
  if (status === null) return {};
  const { state, resumedAt, stepsSeconds, failedDelivery: delivery, finishedAt = 0 } = status;
  const known = { resumedAt, stepsSeconds };
  if (state !== 'failed') return known;
  if (backend.isAmongFailedJobs) return { ...known, failure: 'stands' };
  if (delivery === undefined) return { ...known, failure: 'lifted' };
  const ageMs = Math.abs(now - finishedAt);
  return { ...known, failure: { delivery, ageMs, isSerialOrdered: backend.freeDeferral } };
}

/** Whether a message retries a job whose steps have stopped in another message. The counters of the two cannot be compared. */
export function retriesStoppedSteps(message: Message, status: JobRecord | null): boolean {
  if (status === null) return kindAfterFailure(message, 'unrecorded') === 'retry';
  // A retry removes both: the delivery of a failed job, and the timeline of a job whose steps have ended.
  const stands = status.failedDelivery !== undefined || status.timeline !== undefined;
  return kindAfterFailure(message, stands ? 'stands' : 'lifted') === 'retry';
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

/** The verdict for a message of the kind `stillFailed`. */
export function failAgain({ failedDelivery, error }: Pick<JobRecord, 'failedDelivery' | 'error'>): Verdict {
  const thrown = Object.assign(new Error(error?.message), { name: error?.name });
  return { action: 'fail', cause: failedDelivery?.cause ?? 'fatal', error: thrown, isRepeated: true };
}
