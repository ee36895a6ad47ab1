import { nowOn, QueueNotAdministrableException } from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import { staysPending, TIMER_LEASE_MS } from '../../state/index.js';
import {
  hasBegunSteps,
  type JobRecord,
  redeliveryTime,
  stateIn,
  type StatusView,
  waitForWorker,
} from '../tracking/index.js';
import type { KeyParts } from './key-entries.js';
import {
  delayedInBackend,
  hasNext,
  keyRecordId,
  nextRescheduled,
  postponed,
  type SentJob,
  sentJobOf,
  withSentAs,
} from './key-record.js';

const POLL_MS = 50;

/** Reschedules a job that its key's record knows, and returns null for any other. */
export async function rescheduleInRecord(
  parts: KeyParts,
  id: string,
  record: JobRecord,
  delaySeconds: number,
): Promise<boolean | null> {
  if (record.uniqueKey === undefined) return null;
  const { nextJobs, intents, tracker } = parts;
  const key = keyRecordId(record.queue, record.uniqueKey);
  await intents.applyAll(key);
  for (;;) {
    const { written: moved, view } = await nextJobs.records.tryUpdate(key, (state, { now }) =>
      nextRescheduled(state, id, delaySeconds, now, nowOn(parts.connection.backend)),
    );
    if (moved !== undefined) {
      await tracker.records.keepThrough(id, delaySeconds);
      await nextJobs.advance(key, view);
      return true;
    }
    const sent = sentJobOf(view.value, id);
    if (sent !== undefined && parts.holders.wasPlaced(record)) {
      const dueAt = view.now + Math.ceil(delaySeconds * 1_000);
      if (record.state === 'waiting')
        await nextJobs.records.update(key, (state) => state && delayedInBackend(state, sent, dueAt), view);
      return null;
    }
    if (sent !== undefined) return postpone(parts, key, sent, delaySeconds);
    if (!hasNext(view.value, id)) return null;
    // The job is on its way to the queue, where it can be rescheduled.
    const outcome = await nextJobs.advance(key, view);
    if (outcome && 'error' in outcome && staysPending(outcome)) throw outcome.error;
    await sleep(POLL_MS);
  }
}

/** A broker's message cannot be changed. The record gets the later time, and a worker requeues the job until then. */
async function postpone(parts: KeyParts, key: string, sent: SentJob, delaySeconds: number): Promise<boolean> {
  const { connection, holders, nextJobs } = parts;
  const status = await holders.readStatus(sent.id);
  if (stateIn(status) !== 'waiting') return false;
  const dueAt = status.now + Math.ceil(delaySeconds * 1_000);
  const { maxReleaseDelaySeconds } = connection.backend.capabilities;
  const problems = [
    [dueAt < redeliveryTime(status), 'cannot shorten the delay of a job'],
    [delaySeconds > maxReleaseDelaySeconds, `can delay it by at most ${maxReleaseDelaySeconds} seconds`],
    [delaySeconds > 0 && sent.expires, 'cannot move its expiry'],
  ] as const;
  const [, problem] = problems.find(([applies]) => applies) ?? [];
  if (problem !== undefined) {
    throw new QueueNotAdministrableException(
      `reschedule(): the job was already sent to ${connection.description}, which ${problem}. Push it again with ` +
        "onDuplicate: 'replace'.",
    );
  }
  await nextJobs.records.update(key, (state) => state && postponed(state, sent, dueAt));
  // A delivery that began in the meantime may have read the record before this write. If it read it later, it requeues the job.
  const hasNewRun = ({ value }: StatusView) => value?.state === 'running' && value.run !== status.value?.run;
  const mayRequeue = (seen: StatusView) => hasNewRun(seen) && delaySeconds !== 0;
  const read = () => holders.readStatus(sent.id);
  // A delivery that has not requeued the job by the end of this wait is running it.
  const after = (await waitForWorker(read, mayRequeue)) ?? (await read());
  // Without a delay, it has started on time either way.
  if (hasNewRun(after) && delaySeconds === 0) return true;
  // A worker has put the job off to its old time in the meantime.
  if (redeliveryTime(after) > dueAt + TIMER_LEASE_MS) return postpone(parts, key, sent, delaySeconds);
  if (waitsInQueue(after)) return true;
  await nextJobs.records.update(key, (state) => state && withSentAs(state, sent));
  return false;
}

/** A parked job shows as waiting too, but has no delay. */
function waitsInQueue(status: StatusView): boolean {
  const { value } = status;
  const isParked = value?.state === 'waiting' && hasBegunSteps(value) && value.delaySeconds === undefined;
  return stateIn(status) === 'waiting' && !isParked;
}
