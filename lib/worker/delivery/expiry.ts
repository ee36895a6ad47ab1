// The rules of `expiresInSeconds` in a worker (ADR 0062). They do no I/O. If a job may have started, it does not expire.
import {
  type Capabilities,
  graceRoundsOf,
  JobExpiredException,
  marksOf,
  type QueuedJob,
  type ReturnSettlement,
  type Settlement,
} from '../../contract/index.js';
import { canResend, copyOf, hasNeverStarted, type HeldDelivery, type Verdict } from '../../queue/index.js';
import { describeJob } from '../report/log.js';
import { fail } from './verdict.js';

export interface ExpiringDelivery extends HeldDelivery {
  /** The result of `expiryOf()` for the job as it arrived, plus the time that its chunk took to fill. */
  readonly expiresAt: number | null;
}

/** Returns when a job expires. It is null if the job has no expiry, has started before or was retried by an operator. */
export function expiryOf(
  { header, body }: Pick<QueuedJob, 'header' | 'body'>,
  { freeDeferral }: Capabilities,
): number | null {
  const { dueAt, expiresInSeconds } = body;
  if (dueAt === undefined || expiresInSeconds === undefined) return null;
  if (header.attempts > 0 || header.deferrals > 0) return null;
  const { isUnstarted, extraSeconds } = marksOf(header);
  // Without `freeDeferral`, the backend does not store the marks.
  if (freeDeferral && !isUnstarted) return null;
  return dueAt + (expiresInSeconds + extraSeconds) * 1_000;
}

/** Call it after the `beforeRun` hooks, which may wait, and which know of the attempts of a duplicate message. */
export function verdictOnExpiry({ job, expiresAt }: ExpiringDelivery, now: number): Verdict | undefined {
  if (expiresAt === null || now <= expiresAt || job.attempts > 1) return undefined;
  const error = new JobExpiredException(
    `${describeJob(job)} expired without running, because it did not start within ${job.body.expiresInSeconds} s of its ` +
      'due time. If that happens often, add workers or raise expiresInSeconds.',
  );
  return fail(error, 'fatal');
}

/** Returns the settlement for a release that spends no attempt. The next delivery can tell whether the job has started. */
export function keepingExpiry(
  release: ReturnSettlement,
  delivery: ExpiringDelivery,
  capabilities: Capabilities,
): Settlement {
  const { job, expiresAt } = delivery;
  const { receipt, changes, delaySeconds } = release;
  const { header, body } = job;
  const fillMs = Math.round((expiresAt ?? 0) - (expiryOf(job, capabilities) ?? expiresAt ?? 0));
  if (capabilities.freeDeferral) {
    const graceRounds = graceRoundsOf({
      postponedRounds: marksOf({ ...header, ...changes }).postponedRounds,
      isUnstarted: hasNeverStarted(delivery),
      extraSeconds: marksOf(header).extraSeconds + Math.ceil(fillMs / 1_000),
    });
    return { ...release, changes: { graceRounds } };
  }
  if (!canResend(delivery, capabilities, delaySeconds)) return release;
  const copy = copyOf(job, delaySeconds, { ...body, dueAt: (body.dueAt ?? 0) + fillMs });
  return { operation: 'ack', receipt, followUps: [copy] };
}
