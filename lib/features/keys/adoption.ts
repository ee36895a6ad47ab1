// Moves committed intents into the record of their key. Any number of processes may do that at once, and repeat it.
import type { QueuedJob } from '../../contract/index.js';
import { clashes, type QueueConnection } from '../../queue/index.js';
import type { Records, Report } from '../../state/index.js';
import { cancelUnlessRunning, isFinished, type JobRecord, type Tracker } from '../tracking/index.js';
import type { Holders } from './holders.js';
import type { Intent, PendingPush } from './intent-record.js';
import {
  adopted,
  compareOrders,
  hasIdleWorker,
  hasNext,
  keepingSent,
  keyPlacesOf,
  type KeyView,
  knowsJob,
  overtakerOf,
  type Replacement,
  UNUSED_KEY,
} from './key-record.js';
import type { NextJobs } from './next-jobs.js';
import {
  type Clash,
  clashAmong,
  type Contenders,
  type Holder,
  isAboutToStart,
  ownerOf,
} from './ownership.js';

export interface AdoptionParts {
  readonly connection: QueueConnection;
  readonly tracker: Tracker;
  readonly holders: Holders;
  readonly nextJobs: NextJobs;
  readonly intentRecords: Records<Intent>;
}

interface Occasion {
  /** The job that this worker has claimed, and has not passed to its handler yet. */
  readonly delivered: QueuedJob | undefined;
  readonly report: Report | undefined;
}

/**
 * - `adopt`: the job enters the record, which keeps the jobs `sent`.
 * - `done`: another call has dealt with it, or its job has run.
 * - `cancel`: another job runs in its place.
 * - `wait`: its caller has its id, so it cannot join the job that came first. It gets its turn later.
 * - `displace`: an earlier push, which was late too, must be cancelled first.
 * - `fail`: a job of another class has the key.
 */
type Fate =
  | { readonly action: 'adopt'; readonly sent: readonly Holder[] }
  | { readonly action: 'done' | 'cancel' | 'wait' }
  | { readonly action: 'displace'; readonly id: string }
  | { readonly action: 'fail'; readonly clash: Clash };

/** Applies the intents of one key. They go oldest first, so only one whose transaction committed late can be overtaken. */
export async function adoptInOrder(
  parts: AdoptionParts,
  pushes: readonly PendingPush[],
  occasion: Occasion,
): Promise<void> {
  const count = (await placeOfSpared(parts, pushes, occasion)) + 1;
  for (const part of [pushes.slice(0, count), pushes.slice(count)]) await adoptLatest(parts, part, occasion);
}

/** A placed job that may run before its replacements must enter the record before them. Returns -1 if there is none. */
async function placeOfSpared(
  { nextJobs, holders }: AdoptionParts,
  pushes: readonly PendingPush[],
  { delivered }: Occasion,
): Promise<number> {
  const [first, second] = pushes;
  const fetched = pushes.findIndex(({ id }) => id === delivered?.id);
  if (fetched >= 0 || !first?.isPlaced || second === undefined) return fetched;
  const { value, now } = await nextJobs.records.read(first.key);
  if (value === null || !hasIdleWorker(value, now)) return -1;
  const waiting = await Promise.all(pushes.map(({ template }) => holders.waiting({ template, dueAt: 0 })));
  return waiting.findIndex(isAboutToStart);
}

async function adoptLatest(
  parts: AdoptionParts,
  pushes: readonly PendingPush[],
  occasion: Occasion,
): Promise<void> {
  const replaced = await replacedAmong(parts, pushes);
  await Promise.all(replaced.map((push) => cancel(parts, push)));
  for (const push of pushes.slice(replaced.length)) await adopt(parts, push, occasion);
}

/** Returns the pushes before the last replacement. If the record knows that job, it may have started before they committed. */
async function replacedAmong(
  { nextJobs }: AdoptionParts,
  pushes: readonly PendingPush[],
): Promise<PendingPush[]> {
  const place = pushes.findLastIndex(({ onDuplicate }) => onDuplicate === 'replace');
  const last = pushes[place];
  if (last === undefined || place === 0) return [];
  if (pushes.slice(0, place).some(({ template }) => clashes(last.template.body, template.body))) return [];
  const { value } = await nextJobs.records.read(last.key);
  return knowsJob(value ?? UNUSED_KEY, last.id) ? [] : pushes.slice(0, place);
}

async function adopt(parts: AdoptionParts, push: PendingPush, occasion: Occasion): Promise<void> {
  const { tracker, nextJobs, intentRecords } = parts;
  const { facts: fate, view } = await nextJobs.records.decide(
    push.key,
    (seen) => fateOf(parts, push, seen, occasion),
    (found, { value, now }) =>
      found.action === 'adopt'
        ? adopted(keepingSent(value ?? UNUSED_KEY, found.sent), push, nextJobs.expiryOf(push), now)
        : undefined,
  );
  if (fate.action === 'wait') return;
  if (fate.action === 'cancel') return cancel(parts, push);
  // A placed job is in its queue already. The record will not list it, so its worker looks for the clash and fails it.
  if (fate.action === 'fail' && !push.isPlaced)
    await nextJobs.failForClash(push.template, fate.clash, occasion.report);
  if (fate.action === 'displace') {
    await cancelUnlessRunning(tracker, fate.id);
    return adopt(parts, push, occasion);
  }
  await intentRecords.deleteIf(push.name, push.version);
  if (hasNext(view.value, push.id)) await nextJobs.advance(push.key, view, { report: occasion.report });
}

/**
 * A placed job can end before its intent is applied, and may even have left the history since. An operator can cancel or
 * remove it. Such an intent must not take the key from a later job.
 */
async function endOfPlaced(
  { holders }: AdoptionParts,
  { id, state, template }: PendingPush,
): Promise<'ran' | 'cancelled' | null> {
  if (state !== 'placed') return null;
  const { value } = await holders.readStatus(id);
  if (value === null) return (await holders.backend?.findJob(template.queue, id)) ? null : 'ran';
  if (value.state === 'cancelled') return 'cancelled';
  return isFinished(value.state) ? 'ran' : null;
}

/** A worker may have claimed a placed job. That worker reads the status once the intent is gone, so the status goes first. */
async function cancel({ holders, nextJobs, intentRecords }: AdoptionParts, push: PendingPush): Promise<void> {
  if (push.isPlaced) await holders.evict(await holders.waiting({ template: push.template, dueAt: 0 }));
  else await nextJobs.cancel(push);
  await intentRecords.deleteIf(push.name, push.version);
}

async function fateOf(
  parts: AdoptionParts,
  push: PendingPush,
  { value, now }: KeyView,
  occasion: Occasion,
): Promise<Fate> {
  const { holders, intentRecords } = parts;
  const state = value ?? UNUSED_KEY;
  if (knowsJob(state, push.id) || (await endOfPlaced(parts, push)) === 'ran') return { action: 'done' };
  const found = await holders.contenders(push.key, state);
  // Since this call listed the intent, another may have applied it, and the job may have run and left the record.
  if ((await intentRecords.read(push.name)).value === null) return { action: 'done' };
  const clash = clashAmong(push.template.body, found);
  if (clash) return { action: 'fail', clash };
  const overtaker = overtakerOf(state, push.order, now);
  const fate = overtaker && (await fateIfOvertaken(parts, push, overtaker, occasion));
  if (fate !== null) return fate;
  if (push.onDuplicate !== 'replace') return fateOfDuplicate(parts, push, found);
  const { next, sent } = found;
  const waitsForNext = overtaker !== null && !push.isPlaced && ownerOf({ next }, 'join') !== null;
  return waitsForNext ? { action: 'wait' } : { action: 'adopt', sent };
}

/** The latest push wins while its job has not started. Returns null if that job may have missed this push's data. */
async function fateIfOvertaken(
  { holders }: AdoptionParts,
  push: PendingPush,
  overtaker: Replacement,
  { delivered }: Occasion,
): Promise<Fate | null> {
  const [{ value: own }, { value: other }] = await Promise.all([
    holders.readStatus(push.id),
    holders.readStatus(overtaker.id),
  ]);
  if (own !== null && (isFinished(own.state) || own.isReplaced)) return { action: 'cancel' };
  if (compareOrders(push.order, overtaker.order) > 0)
    return push.onDuplicate === 'replace' && isUnstarted(other)
      ? { action: 'displace', id: overtaker.id }
      : null;
  const startsNow = delivered?.id === overtaker.id && isFirstRun(delivered, other);
  return startsNow || isUnstarted(other) ? { action: 'cancel' } : null;
}

async function fateOfDuplicate(
  parts: AdoptionParts,
  push: PendingPush,
  found: Required<Contenders>,
): Promise<Fate> {
  if ((await endOfPlaced(parts, push)) !== null) return { action: 'done' };
  if (found.queued?.id === push.id) return { action: 'done' };
  if (ownerOf(found, 'join') !== null) return { action: push.onDuplicate === 'drop' ? 'cancel' : 'wait' };
  if (push.isPlaced) await parts.holders.evictCancelled(found);
  return { action: 'adopt', sent: found.sent.filter(({ hasExpired }) => !hasExpired) };
}

function isUnstarted(status: JobRecord | null): boolean {
  return status?.state === 'waiting' && status.startedAt === undefined;
}

function isFirstRun(job: QueuedJob, status: JobRecord | null): boolean {
  const { header, body } = job;
  const mayBeWakeUp = body.steps !== undefined && !keyPlacesOf(job).isInBackend;
  return status?.state === 'running' && status.attempts <= 1 && header.serial <= 1 && !mayBeWakeUp;
}
