import {
  type GuardedReschedule,
  isExpectedBody,
  type JobReschedule,
  type StoredJob,
} from '../contract/index.js';
import type { WaitingJobs } from './pusher.js';

/**
 * Gives a job the delay and the body that `change` makes of it. If another process rewrites the job first, it starts again from
 * that body. Returns false if the job is no longer waiting.
 */
export async function rewriteWaiting(
  place: WaitingJobs,
  { queue, id }: Pick<StoredJob, 'queue' | 'id'>,
  stored: StoredJob,
  change: (stored: StoredJob) => JobReschedule,
): Promise<boolean> {
  const guarded: GuardedReschedule = { ...change(stored), ifBody: stored.body };
  if (await place.rescheduleJob?.(queue, id, guarded)) return true;
  const current = await place.findJob(queue, id);
  if (current === null || current.state === 'reserved' || isExpectedBody(guarded, current.body)) return false;
  return rewriteWaiting(place, { queue, id }, current, change);
}
