// Without `freeDeferral`, as on SQS, a backend counts every delivery as an attempt. A job that has not started can still go
// back for free, if a new message replaces it. A crash between the send and the delete leaves both.
import {
  type Capabilities,
  encodeEnvelope,
  type NewJob,
  type QueueBackend,
  type QueuedJob,
} from '../contract/index.js';
import type { HeldDelivery } from './feature.js';

/** Whether the job is on its first attempt, and this delivery has not reached its handler. */
export function hasNeverStarted({ job, instance }: HeldDelivery): boolean {
  return instance === null && job.attempts === 1;
}

/** Whether a new message can take the place of this one. A backend with unique keys would reject it as a duplicate. */
export function canReplace(
  { job, lease }: Pick<HeldDelivery, 'job' | 'lease'>,
  { freeDeferral, maxPushDelaySeconds }: Capabilities,
  delaySeconds: number,
): boolean {
  if (freeDeferral || delaySeconds > maxPushDelaySeconds) return false;
  return job.header.uniqueKey === null && (lease === null || performance.now() < lease.endsAt);
}

/** A custom backend or an older worker starts a new message at its first attempt, so routine requeues replace no later one. */
export function canResend(delivery: HeldDelivery, capabilities: Capabilities, delaySeconds = 0): boolean {
  return hasNeverStarted(delivery) && canReplace(delivery, capabilities, delaySeconds);
}

export function copyOf(job: QueuedJob, delaySeconds: number, body = job.body): NewJob {
  const envelope = encodeEnvelope(body, job.header);
  return {
    id: job.id,
    queue: job.queue,
    header: { ...envelope.header, attempts: job.header.attempts },
    body: envelope.body,
    keepsAttempts: true,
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
