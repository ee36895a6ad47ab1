// The first half of an erasure: no selected job may start, and none may stay in a queue. Their data is not touched yet.
import {
  type BrowsingBackend,
  canBrowse,
  isBuiltIn,
  type JobBody,
  type JobReschedule,
  type StoredJob,
} from '../../contract/index.js';
import { Batches, dropUnpushed } from '../../features/batches/index.js';
import {
  cancelTracked,
  hasBegunSteps,
  isFinished,
  removeReserved,
  stageOfStatus,
  Tracker,
  trackingRemovals,
} from '../../features/tracking/index.js';
import {
  inParts,
  jobIn,
  type QueueConnection,
  rewriteWaiting,
  secondsUntil,
  type WaitingJobs,
} from '../../queue/index.js';
import type { Selection, Target } from './selection.js';

/** Concurrent calls share their requests. */
export const AT_ONCE = 200;

/** Afterwards, a target has a `message` or `carriers` only if those could not be removed. */
export async function stopJobs(
  selection: Selection,
  targets: readonly Target[],
  signal?: AbortSignal,
): Promise<void> {
  const { connection } = selection;
  const isSelected = (id: string): boolean => selection.targets.has(id);
  // The end of a member would release these jobs.
  for (const [batch, members] of byBatch(targets)) {
    const indexes = members.flatMap(({ links }) => links.batch?.index ?? []);
    await dropUnpushed(connection.feature(Batches), batch, indexes, isSelected);
  }
  await removeUntracked(connection, targets);
  // The removal of a chain cancels its later jobs, which would otherwise be searched for in their queues.
  const { first = [], later = [] } = Object.groupBy(targets, ({ carriers }) =>
    carriers ? 'later' : 'first',
  );
  for (const part of inParts(first, { maxCount: AT_ONCE })) {
    if (signal?.aborted) return;
    await Promise.all(part.map((target) => stop(connection, target)));
  }
  for (const part of inParts(later, { maxCount: AT_ONCE })) {
    if (signal?.aborted) return;
    await Promise.all(part.map((target) => cutOut(selection, target).then(() => stop(connection, target))));
  }
  const repeated = targets.filter(({ repeats = 0, message }) => repeats > 0 && message === undefined);
  for (const target of repeated) [target.message, target.repeats] = ['waiting', (target.repeats ?? 1) - 1];
  if (repeated.length > 0) await stopJobs(selection, repeated, signal);
}

export function byBatch(targets: Iterable<Target>): Map<string, Target[]> {
  const members = [...targets].filter(({ links }) => links.batch !== undefined);
  return Map.groupBy(members, ({ links }) => links.batch?.id as string);
}

/** On Redis, each of them would otherwise take a search of its queue. */
async function removeUntracked({ backend }: QueueConnection, targets: readonly Target[]): Promise<void> {
  const waiting = targets.filter(({ message, links }) => message === 'waiting' && !links.isTracked);
  for (const [queue, jobs] of Map.groupBy(waiting, (target) => target.queue)) {
    const ids = jobs.map(({ id }) => id);
    const removed = new Set(isBuiltIn(backend) ? await backend.removeJobs(queue, ids) : []);
    for (const target of jobs) if (removed.has(target.id)) target.message = undefined;
  }
}

async function stop(connection: QueueConnection, target: Target): Promise<void> {
  const { id, links, message, timers = [] } = target;
  const isDequeued = links.isTracked ? await cancel(connection.feature(Tracker), target) : undefined;
  const fireTimers = () => Promise.all(timers.map((name) => fireTimer(connection, name)));
  // A timer may push the job, and another may wait for its removal.
  await fireTimers();
  target.message = undefined;
  if (isDequeued ?? (message === undefined && timers.length === 0)) return;
  // It may have failed since it was seen.
  target.failedIn ??= { queue: target.queue };
  // `removeUntracked()` has searched the whole queue, and the next read finds a job that has moved since.
  const search = message && links.isTracked ? 'all' : 'newest';
  for (const place of connection.waitingPlaces) {
    const stored = await place.findJob(target.queue, id, search);
    if (stored && !(await remove(connection, place, stored, target)))
      target.message = stored.state === 'reserved' ? 'reserved' : 'waiting';
  }
  await fireTimers();
}

/** Returns whether the job's message is gone, or undefined if its status cannot tell. */
async function cancel(tracker: Tracker, { id, message }: Target): Promise<boolean | undefined> {
  const { value: status } = await tracker.records.find(id);
  // The caller that cancelled it may have crashed before this.
  if (status?.isQueued) await tracker.notifyCancelled(id, status);
  if (status === null || isFinished(status.state)) return status?.isQueued ? false : undefined;
  await cancelTracked(tracker, id);
  const { value: ended } = await tracker.records.find(id);
  if (stageOfStatus(ended) !== 'cancelled') return false;
  // A worker parks a job and then acks its message. If it crashes in between, the cancellation ends the job without that message.
  return message === undefined || ended === null || !hasBegunSteps(ended);
}

/** Does now what a worker would do with a record that still has a cancelled job. Any process may do that at any time. */
async function fireTimer(connection: QueueConnection, name: string): Promise<void> {
  const { timers } = connection;
  await timers.fire(name, await connection.state('erase()').read(timers.kind, name), () => undefined);
}

async function remove(
  connection: QueueConnection,
  place: WaitingJobs,
  stored: StoredJob,
  target: Target,
): Promise<boolean> {
  if (stored.state === 'reserved') return stopChain(connection, stored, target);
  const [{ id, header }, { queue, links }] = [stored, target];
  const tracker = connection.feature(Tracker);
  // The job of a crashed worker counts as ready, but only an ack can remove it.
  const expired = header?.serial
    ? await (place as Partial<BrowsingBackend>).findReservation?.(queue, id)
    : null;
  if (expired) return expired.job.state !== 'reserved' && removeReserved(tracker, expired);
  if (!(await (connection.hasStateStore ? trackingRemovals(place, tracker) : place).removeJob(queue, id)))
    return false;
  // A worker that has just reserved a cancelled job drops it.
  return !links.isTracked || !(await tracker.records.find(id)).value?.isQueued;
}

/** No status can cancel a running untracked job, or the next job of its chain. So it deletes the message, and the worker's ack fails. */
async function stopChain(connection: QueueConnection, stored: StoredJob, target: Target): Promise<boolean> {
  const { backend } = connection;
  const next = target.links.isTracked ? undefined : jobIn(stored)?.body.chain[0];
  if (next === undefined || next.track !== undefined || !canBrowse(backend)) return false;
  const reservation = await backend.findReservation?.(stored.queue, stored.id);
  if (!reservation || !(await removeReserved(connection.feature(Tracker), reservation))) return false;
  target.links = { ...target.links, runsUntil: reservation.job.dueAt?.getTime() };
  return true;
}

/** Ends a chain before this job, if an earlier job that is not selected waits in its queue. */
async function cutOut({ connection, targets }: Selection, target: Target): Promise<void> {
  const left: Target['carriers'] = [];
  for (const carrier of target.carriers ?? []) {
    const { id, queue } = carrier;
    if (targets.has(id) || queue === undefined || !(await cutChain(connection, { id, queue }, targets)))
      left.push(carrier);
  }
  target.carriers = left;
}

/** Returns false if the job is no longer waiting. */
async function cutChain(
  connection: QueueConnection,
  { id, queue }: Pick<StoredJob, 'id' | 'queue'>,
  targets: Selection['targets'],
): Promise<boolean> {
  for (const place of connection.waitingPlaces) {
    const stored = await place.findJob(queue, id);
    const job = stored && jobIn(stored);
    // A job with steps has a second copy of its chain in the state store.
    if (!stored || !job || stored.state === 'reserved' || job.body.steps) continue;
    const end = job.body.chain.findIndex((link) => targets.has(link.id));
    if (end < 0) return true;
    if (!(await rewriteWaiting(place, { queue, id }, stored, (current) => cutAt(end, current)))) return false;
    if (connection.hasStateStore)
      await connection
        .feature(Tracker)
        .records.cancelLaterLinks({ ...job.body, chain: job.body.chain.slice(end) });
    return true;
  }
  return false;
}

function cutAt(end: number, { body, dueAt }: StoredJob): JobReschedule {
  const fields = JSON.parse(Buffer.from(body).toString()) as JobBody;
  return {
    delaySeconds: dueAt ? secondsUntil(dueAt) : 0,
    body: JSON.stringify({ ...fields, chain: fields.chain.slice(0, end) }),
  };
}
