// A feature that must push a job exactly when a record changes does three things. It writes the job into a record that is
// due after a lease, it calls `pushPending()`, and it clears the job. After a crash in between, the timer pushes it again.
import * as v from 'valibot';
import {
  encodeEnvelope,
  isRejection,
  type JobBody,
  type JobHeader,
  NAME,
  type NewJob,
  type StoreOutcome,
} from '../contract/index.js';
import { TIMER_LEASE_MS } from './timers.js';

/** The limit of a job inside a record. A record can hold a few of them. */
export const MAX_TEMPLATE_BYTES = 256 * 1_024;

/** A job as it is stored inside a record, until it is pushed. */
export interface JobTemplate {
  readonly queue: string;
  readonly header: JobHeader;
  readonly body: JobBody;
  readonly delaySeconds?: number | undefined;
}

export const TEMPLATE = v.object({
  queue: NAME,
  header: v.object({ v: v.number() }),
  body: v.object({ id: v.string(), class: v.string(), pushedAt: v.string() }),
});

/** Where pending jobs go. */
export interface PushTarget {
  /** Stores jobs. It is repeated after a crash or an unknown outcome. */
  push(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]>;
  /** Records that a job will never be in its queue. */
  reject(job: NewJob, error: Error): Promise<void>;
}

/** Returns a job as a new message would have it: with fresh counters, and with the features that its body requires. */
export function encodeTemplate(queue: string, body: JobBody, header: JobHeader): JobTemplate {
  const encoded = encodeEnvelope(body, header);
  return { queue, header: encoded.header, body: JSON.parse(encoded.body) as JobBody };
}

export function newJobOf({ queue, header, body, delaySeconds = 0 }: JobTemplate): NewJob {
  return { id: body.id, queue, header, body: JSON.stringify(body), delaySeconds, group: body.group };
}

/** Returns a job with the due time from which its wait and its expiry count, or without one. */
export function dueAtTime(template: JobTemplate, at: number | null): JobTemplate {
  const readyAt = at === null ? undefined : Math.ceil(at);
  const dueAt = template.body.expiresInSeconds === undefined ? undefined : readyAt;
  return { ...template, body: { ...template.body, dueAt, readyAt } };
}

/** Whether the push must be repeated. Any other job was stored, was a duplicate, or has ended as failed. */
export function staysPending(outcome: StoreOutcome): boolean {
  return 'error' in outcome && !isRejection(outcome);
}

/**
 * Pushes the jobs of a record, and fails those that the backend rejects for good. `renew` must make the record due a lease
 * later. It never rejects, because errors are outcomes.
 */
export async function pushPending(
  target: PushTarget,
  templates: readonly JobTemplate[],
  renew?: () => Promise<unknown>,
): Promise<readonly StoreOutcome[]> {
  const release = renew && holdLease(renew);
  const unknown = (error: unknown): StoreOutcome => ({ status: 'unknown', error: error as Error });
  const jobs = templates.map(newJobOf);
  const outcomes = await target.push(jobs).catch((error: unknown) => jobs.map(() => unknown(error)));
  return Promise.all(
    outcomes.map((outcome, index) =>
      isRejection(outcome)
        ? target.reject(jobs[index] as NewJob, outcome.error).then(() => outcome, unknown)
        : outcome,
    ),
  ).finally(release);
}

/** Calls `renew` several times per lease, until the returned function is called. After errors, another worker takes over. */
export function holdLease(renew: () => Promise<unknown>): () => void {
  let isHeld = true;
  let timer: NodeJS.Timeout | undefined;
  const renewLater = (): void => {
    if (isHeld)
      timer = setTimeout(() => void renew().then(renewLater, renewLater), TIMER_LEASE_MS / 4).unref();
  };
  renewLater();
  return () => {
    isHeld = false;
    clearTimeout(timer);
  };
}
