// The rules of `expiresInSeconds` in a worker (ADR 0062). They do no I/O. If a job may have started, it does not expire.
import {
  type Capabilities,
  JobExpiredException,
  type QueuedJob,
  type ReturnSettlement,
  type Settlement,
  UNSTARTED_MARK,
  WAKE_MARK,
} from '../../contract/index.js';
import type { HeldDelivery, Verdict } from '../../queue/index.js';
import { describeJob } from '../report/log.js';
import { canResend, copyOf, hasNeverStarted } from './resend.js';
import { fail } from './verdict.js';

const MOST_MARKS = WAKE_MARK / UNSTARTED_MARK - 1;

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
  // Without `freeDeferral`, the backend does not store the mark.
  if (freeDeferral && header.graceRounds < UNSTARTED_MARK) return null;
  const extraSeconds = freeDeferral ? Math.floor(header.graceRounds / UNSTARTED_MARK) - 1 : 0;
  // Version 0.2.0 fired a stored schedule without renewing the due time.
  return Math.max(dueAt, body.schedule?.at ?? 0) + (expiresInSeconds + extraSeconds) * 1_000;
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
    const marks = Math.min(
      Math.floor(header.graceRounds / UNSTARTED_MARK) + Math.ceil(fillMs / 1_000),
      MOST_MARKS,
    );
    const rounds = (changes.graceRounds ?? header.graceRounds) % UNSTARTED_MARK;
    const graceRounds = rounds + (hasNeverStarted(delivery) ? marks * UNSTARTED_MARK : 0);
    return { ...release, changes: { graceRounds } };
  }
  if (!canResend(delivery, capabilities, delaySeconds)) return release;
  const copy = copyOf(job, delaySeconds, { ...body, dueAt: (body.dueAt ?? 0) + fillMs });
  return { operation: 'ack', receipt, followUps: [copy] };
}
