// Without `freeDeferral`, as on SQS, a backend counts every delivery as an attempt. A job that has not started can still go
// back for free, if a new message replaces it. A crash between the send and the delete leaves both.
import {
  type Capabilities,
  encodeEnvelope,
  type NewJob,
  type QueueBackend,
  type QueuedJob,
} from '../../contract/index.js';
import type { HeldDelivery } from '../../queue/index.js';

/** Whether the job is on its first attempt, and this delivery has not reached its handler. */
export function hasNeverStarted({ job, instance }: HeldDelivery): boolean {
  return instance === null && job.attempts === 1;
}

/** A new message starts at its first attempt, so only a job on its first attempt can be replaced. */
export function canResend(
  delivery: HeldDelivery,
  { freeDeferral, maxPushDelaySeconds }: Capabilities,
  delaySeconds = 0,
): boolean {
  if (freeDeferral || delaySeconds > maxPushDelaySeconds) return false;
  const { job, lease } = delivery;
  const isHeld = lease === null || performance.now() < lease.endsAt;
  return hasNeverStarted(delivery) && isHeld && job.header.uniqueKey === null;
}

export function copyOf(job: QueuedJob, delaySeconds: number, body = job.body): NewJob {
  return {
    id: job.id,
    queue: job.queue,
    ...encodeEnvelope(body, job.header),
    delaySeconds,
    group: body.group,
  };
}

/** Returns whether the copy is certainly stored. Never rejects. */
export async function sendCopy(
  backend: QueueBackend,
  job: QueuedJob,
  delaySeconds: number,
): Promise<boolean> {
  try {
    const [outcome] = await backend.store([copyOf(job, delaySeconds)]);
    return outcome?.status === 'applied';
  } catch {
    return false;
  }
}
