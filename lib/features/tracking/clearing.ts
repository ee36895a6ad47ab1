import * as v from 'valibot';
import {
  type BrowsingBackend,
  canBrowse,
  type ClearScope,
  isBuiltIn,
  isClearing,
  mayHaveRecords,
  QueueServerException,
  wasPushedBefore,
} from '../../contract/index.js';
import { uniqueText } from '../../internal/random.js';
import { errorText, jobIn } from '../../queue/index.js';
import { TIMER_LEASE_MS, timerPrefix } from '../../state/index.js';
import { claimLeftMs, type StatusView } from './job-record.js';
import { retrying } from './outages.js';
import { repairTimers } from './removals.js';
import { trackingRemovals } from './tracked-admin.js';
import type { Tracker } from './tracker.js';

const AT_ONCE = 100;
const RETRY_MS = 5_000;

/** A broker may have deleted jobs whose records do not say so yet. `at` is never ahead, so a repair spares later jobs. */
interface Purge {
  readonly queue: string;
  readonly scope: Pick<ClearScope, 'state' | 'group'>;
  readonly at: number;
  readonly dueAt?: number;
}

const PURGE = {
  prefix: timerPrefix('purge'),
  schema: v.object({ queue: v.string(), scope: v.object({}), at: v.number() }),
  dueAtOf: ({ dueAt }: Purge) => dueAt,
};

/** Whether a job has neither run nor changed since a purge. Otherwise its message was not among the deleted ones. */
export function isIdleSince(view: StatusView, purgedAt: number): boolean {
  return (view.record?.updatedAt ?? 0) <= purgedAt && claimLeftMs(view) === 0;
}

/**
 * A broker requeues the message of a crashed worker at once, so only the renewal of a claim shows that a purge has spared it.
 * Returns when to look again, or null if no claim from before the purge lasts.
 */
async function nextLook({ records }: Tracker, purge: Purge): Promise<Purge | null> {
  let endsAt = Infinity;
  await records.forEach(records.groupOf(purge.queue, 'running'), (_, view) => {
    if ((view.record?.updatedAt ?? 0) <= purge.at && claimLeftMs(view) > 0)
      endsAt = Math.min(endsAt, view.now + claimLeftMs(view));
  });
  return endsAt === Infinity ? null : { ...purge, dueAt: Math.ceil(endsAt) + TIMER_LEASE_MS };
}

/** Deletes the jobs of a scope, in the queue and in the features. Returns how many. */
export async function clearQueue(
  tracker: Tracker,
  queue: string,
  scope: ClearScope,
  purge: () => Promise<number>,
): Promise<number> {
  const { features, backend, hasStateStore } = tracker.connection;
  const id = uniqueText();
  const purges = hasStateStore && !canBrowse(backend) ? repairTimers<Purge>(tracker, PURGE) : null;
  let storeAheadMs = 0;
  const note = async (): Promise<number> => {
    const purgeAt = (now: number): Purge => ((storeAheadMs = now - Date.now()), { queue, scope, at: now });
    const view = await purges?.update(id, (_, { now }) => purgeAt(now)).catch(() => undefined);
    return view?.value?.at ?? Date.now() + storeAheadMs;
  };
  const before = await Promise.allSettled(features.map((each) => each.beforeClear?.(queue, scope)));
  await note();
  const [purged] = await Promise.allSettled([clearJobs(tracker, queue, scope, purge)]);
  if (purges) await tracker.steps.notePurge(queue, scope).catch(() => undefined);
  const at = await note();
  const next = purges && (await nextLook(tracker, { queue, scope, at }).catch(() => undefined));
  const after = await Promise.allSettled(features.map((each) => each.afterClear?.(queue, scope, at)));
  const failed = [...before, ...after].find((hook) => hook.status === 'rejected');
  if (failed?.reason instanceof QueueServerException) warnOfOutage(tracker, queue, failed.reason);
  else if (purged.status === 'fulfilled') await purges?.update(id, () => next).catch(() => undefined);
  if (purged.status === 'rejected') throw purged.reason;
  return before.reduce((sum, hook) => sum + ((hook.status === 'fulfilled' && hook.value) || 0), purged.value);
}

export function repairPurges(tracker: Tracker): void {
  const [purges, { connection }] = [repairTimers<Purge>(tracker, PURGE), tracker];
  connection.timers.on(PURGE.prefix, async (id, view) => {
    const seen = purges.viewOf(view);
    const { value } = seen;
    const next = value && (await nextLook(tracker, value));
    if (value)
      await Promise.all(
        connection.features.map((each) => each.afterClear?.(value.queue, value.scope, value.at)),
      );
    if (seen.record) await purges.client.write(purges.replacementOf(id, seen, next));
  });
}

/**
 * Deletes the jobs of a scope, and returns how many. Jobs with records are removed one by one, which cancels them. All are
 * selected first, because a cancellation can push jobs that must stay, such as the callbacks of a batch.
 */
async function clearJobs(tracker: Tracker, queue: string, scope: ClearScope, purge: () => Promise<number>) {
  const { backend, hasStateStore } = tracker.connection;
  if (!hasStateStore || !canBrowse(backend)) return purge();
  const ids = new Set<string>();
  if (isBuiltIn(backend) && isClearing(backend) && backend.clearMatching) {
    const plain = await backend.clearMatching(queue, { ...scope, spare: (id) => ids.add(id) } as ClearScope);
    return plain + (await removeEach(tracker, backend, queue, [...ids]));
  }
  let hasRecords = false;
  for (const state of scope.state ? [scope.state] : (['delayed', 'ready'] as const)) {
    for (let cursor: string | null | undefined; cursor !== null;) {
      const page = await backend.listJobs({ queue, state, limit: AT_ONCE, ...(cursor && { cursor }) });
      for (const job of page.jobs) {
        if (scope.pushedBefore && !wasPushedBefore(job.body, scope.pushedBefore)) continue;
        if (scope.group !== undefined && jobIn(job)?.body.group !== scope.group) continue;
        ids.add(job.id);
        hasRecords ||= mayHaveRecords(job.header?.v, job.body);
      }
      cursor = page.cursor;
    }
  }
  return hasRecords ? removeEach(tracker, backend, queue, [...ids]) : purge();
}

async function removeEach(tracker: Tracker, backend: BrowsingBackend, queue: string, ids: string[]) {
  const removal = trackingRemovals(backend, tracker);
  const errors: unknown[] = [];
  const remove = async (id: string): Promise<boolean> => {
    try {
      if (errors.length < AT_ONCE)
        return await retrying(RETRY_MS, () => removal.removeJob(queue, id), tracker.records.client.closed);
    } catch (error) {
      if (errors.push(error) === 1) warnOfOutage(tracker, queue, error);
    }
    return backend.removeJob(queue, id);
  };
  let count = 0;
  for (let at = 0; at < ids.length; at += AT_ONCE)
    count += (await Promise.all(ids.slice(at, at + AT_ONCE).map(remove))).filter(Boolean).length;
  return count;
}

/** An outage of the state store must not keep an operator from clearing a queue. */
function warnOfOutage({ connection }: Tracker, queue: string, error: unknown): void {
  connection.reporter.warn(
    `clear(): some jobs of the queue "${queue}" could not be cancelled, so their statuses, batches and parents may keep ` +
      `waiting. Cancel them when the state store is available. The error was: ${errorText(error).message}`,
  );
}
