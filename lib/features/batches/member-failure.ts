import { isDeepStrictEqual } from 'node:util';
import type { JobBody, QueuedJob } from '../../contract/index.js';
import { NO_MARKS, Secrets } from '../../jobs/index.js';
import { dueAtTime, encodeTemplate, type JobTemplate } from '../../state/index.js';
import { DELETED_ERROR, type FailedDelivery, isDeletedError, kindOfMessage } from '../tracking/index.js';

/**
 * A member that failed permanently. It has a copy of the job, because not every backend keeps failed jobs. Once an operator has
 * deleted the job, it only identifies that job, so that a redelivery does not run.
 */
export interface MemberFailure extends JobTemplate {
  readonly attempts: number;
  readonly error: { readonly name: string; readonly message: string };
  readonly failedAt: number;
  /** Set if a worker failed the job. */
  readonly failedDelivery?: FailedDelivery | undefined;
  /** Set before the member is retried, so that a repair does not apply this failure a second time. */
  readonly isRetried?: true | undefined;
  /** A worker has received the job again, so another outcome follows. */
  readonly isResumed?: true;
  /** The jobs with this id that were pushed until this time have been replaced by a copy. */
  readonly replacedUntil?: number | undefined;
}

/** A job with steps that has parked since is ahead of any copy, and has outdated it. */
function isSameStage(one: JobBody, other: JobBody): boolean {
  return one.id === other.id && one.steps?.wake === other.steps?.wake;
}

/** Whether the member has moved on from this job: a copy has replaced the job, or a later link of its chain has failed. */
export function isReplaced(job: JobBody, { body, replacedUntil = -Infinity }: MemberFailure): boolean {
  const { pushedAt, chain } = job;
  return isSameStage(job, body)
    ? Date.parse(pushedAt) <= replacedUntil
    : chain.some(({ id }) => id === body.id);
}

/** Returns undefined if the member was retried after the reported failure. */
export function withFailure(stored: MemberFailure | null, failure: MemberFailure): MemberFailure | undefined {
  if (stored === null) return failure;
  if (isReplaced(failure.body, stored) || (stored.isRetried && stored.failedAt === failure.failedAt))
    return undefined;
  // A slow worker reports the failure of a deleted job once more, and so does a redelivery.
  if (isDeletedMember(stored) && (failure.failedAt <= stored.failedAt || isDeletedMember(failure)))
    return stored;
  if (!isSameStage(stored.body, failure.body)) return failure;
  // A repair reports a failure again. Since the first report, `rerun()` may have given the copy new arguments.
  const latest = stored.failedAt === failure.failedAt ? withArgumentsOf(stored, failure) : failure;
  return { ...latest, replacedUntil: stored.replacedUntil };
}

/** The envelope version and the required features follow from the arguments. */
export function withArgumentsOf<Job extends JobTemplate>(source: JobTemplate, job: Job): Job {
  if (!isSameStage(source.body, job.body) || isDeepStrictEqual(source.body.args, job.body.args)) return job;
  const { args, undefinedArgs } = source.body;
  const { header, body } = encodeTemplate(job.queue, { ...job.body, args, undefinedArgs }, job.header);
  return { ...job, header, body };
}

export function isDeletedMember(failure: MemberFailure | null): boolean {
  return isDeletedError(failure?.error);
}

/** An operator deletes the job. Returns undefined if that is done, or if the failure is that of another job. */
export function withoutJob(job: JobBody, stored: MemberFailure | null): MemberFailure | undefined {
  if (stored?.body.id !== job.id || isDeletedMember(stored)) return undefined;
  const body = { ...stored.body, args: {}, undefinedArgs: undefined, chain: [], completed: undefined };
  return { ...stored, body, error: DELETED_ERROR };
}

/** Like `withoutJob()`, but it also loses what a filter compares. Its empty name shows that. */
export function erasedFailure(jobId: string, stored: MemberFailure | null): MemberFailure | undefined {
  if (stored?.body.id !== jobId || isErasedMember(stored)) return undefined;
  const { id, pushedAt, batch, steps, track } = stored.body;
  const body = {
    id,
    pushedAt,
    batch,
    steps,
    track,
    class: '',
    args: {},
    maxAttempts: null,
    metadata: {},
    chain: [],
  };
  return { ...stored, header: { ...stored.header, uniqueKey: null }, body, error: DELETED_ERROR };
}

export function isErasedMember({ body }: JobTemplate): boolean {
  return body.class === '';
}

export function withRetry(job: JobBody, stored: MemberFailure | null): MemberFailure | undefined {
  const delivery = job.track ? undefined : stored?.failedDelivery;
  if (stored?.body.id !== job.id || delivery?.pushedAt !== job.pushedAt || delivery.isRetried)
    return undefined;
  return { ...stored, failedDelivery: { ...delivery, isRetried: true } };
}

/** Returns undefined if the copy has replaced the job already, or if the member has moved on. */
export function replacedBy(
  { body }: Pick<JobTemplate, 'body'>,
  stored: MemberFailure | null,
): MemberFailure | undefined {
  const replacedUntil = Date.parse(body.pushedAt) - 1;
  const isNeeded = stored && isSameStage(stored.body, body) && (stored.replacedUntil ?? 0) < replacedUntil;
  return isNeeded && !stored.isResumed ? { ...stored, replacedUntil } : undefined;
}

/** Whether this is the copy of an untracked job, and does not replace that job yet. Of the two, the first to arrive runs. */
export function isRival(job: JobBody, failure: MemberFailure): boolean {
  const { body, isRetried = false } = failure;
  return (
    isRetried &&
    !job.track &&
    isSameStage(job, body) &&
    job.pushedAt > body.pushedAt &&
    !isReplaced(body, failure)
  );
}

/** Whether a worker must drop this job, because another one runs for its member. */
export function isDropped(job: JobBody, failure: MemberFailure | null): boolean {
  return (
    failure !== null && (isReplaced(job, failure) || (failure.isResumed === true && isRival(job, failure)))
  );
}

/** Whether an untracked job is delivered again without a retry. The status of a tracked job makes the same decision. */
export function isStillFailed(
  job: QueuedJob,
  { failedDelivery: delivery }: MemberFailure,
  isSerialOrdered: boolean,
): boolean {
  if (job.body.track !== undefined || delivery?.pushedAt !== job.body.pushedAt) return false;
  // A batch does not record the settlement, so a message never waits for it.
  return kindOfMessage(job, { failure: { delivery, ageMs: Infinity, isSerialOrdered } }) === 'stillFailed';
}

/** Without `failedDelivery`, the job's further attempts do not look like redeliveries. */
export function resumed(
  job: JobBody,
  seen: MemberFailure,
  stored: MemberFailure | null,
): MemberFailure | undefined {
  if (stored?.failedAt !== seen.failedAt || isReplaced(job, stored)) return undefined;
  if (job.pushedAt !== stored.body.pushedAt) return replacedBy({ body: job }, stored);
  return { ...stored, failedDelivery: undefined, isResumed: true };
}

/** A copy is newer than the job and its earlier copies. As after an operator's retry, it does not expire. */
export function copyOf(failure: MemberFailure, now: number): JobTemplate {
  const { body, replacedUntil = 0 } = failure;
  return pushedAtTime(
    dueAtTime(failure, null),
    Math.max(now, Date.parse(body.pushedAt) + 1, replacedUntil + 2),
  );
}

export function pushedAtTime({ queue, header, body, delaySeconds }: JobTemplate, time: number): JobTemplate {
  return { queue, header, body: { ...body, pushedAt: new Date(time).toISOString() }, delaySeconds };
}

/** The worker has redacted the error, but has left the arguments with the usual names of secrets. */
export function shownErrorOf({ error, body }: MemberFailure): MemberFailure['error'] {
  return { ...error, message: Secrets.of(NO_MARKS, body.args).forDisplay(error.message) };
}
