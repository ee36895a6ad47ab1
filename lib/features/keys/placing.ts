// A job that waits for its key usually reaches its queue when the old job is gone. In an ordered group, later jobs would overtake
// it by then. So there its push places it: the job is stored at once without the backend's key, and gets the key in the record.
import { encodeEnvelope, type JobBody, limitsOf, type NewJob, type QueuedJob } from '../../contract/index.js';
import { keepsKeysInStateStore, type QueueConnection } from '../../queue/index.js';
import { keyPlacesOf } from './key-record.js';

/** A job with a delay has no order. */
export function needsPlace(
  connection: QueueConnection,
  { queue, header, group, delaySeconds }: NewJob,
): boolean {
  if (header.uniqueKey === null) return false;
  if (group === undefined || delaySeconds > 0 || keepsKeysInStateStore(connection.backend)) return false;
  return limitsOf(connection.settings.limits, queue)?.perGroup?.ordered === true;
}

/** Moves the key of a job from its header to its body. */
export function placedMessageOf(job: NewJob): NewJob {
  const body = { ...(JSON.parse(job.body) as JobBody), key: job.header.uniqueKey ?? undefined };
  return { ...job, ...encodeEnvelope(body, { ...job.header, uniqueKey: null }) };
}

/** Whether the message of a keyed job was placed. */
export function isPlacedMessage({ backend }: QueueConnection, job: QueuedJob): boolean {
  return !keyPlacesOf(job).isInBackend && job.body.steps === undefined && !keepsKeysInStateStore(backend);
}
