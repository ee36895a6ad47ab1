// A broker's `clear()` purges a queue without saying which jobs it has deleted. This file records when that happened, and
// guesses from a status whether its job was among them. The features act on the guess in their `afterClear` hooks.
import * as v from 'valibot';
import type { ClearScope } from '../../contract/index.js';
import { uniqueText } from '../../internal/random.js';
import { type Records, TIMER_LEASE_MS, timerPrefix } from '../../state/index.js';
import { claimLeftMs, hasBegunSteps, type StatusView } from './job-record.js';
import { isActive } from './job-status.js';
import { repairTimers } from './removals.js';
import type { Tracker } from './tracker.js';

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

/** Whether a purge has probably deleted the message of a job that was sent to its queue. */
export function looksPurged(view: StatusView, { queue, scope, at }: Purge): boolean {
  const { value: job, record, now } = view;
  if (job?.queue !== queue || record === null || !isActive(view) || !isIdleSince(view, at)) return false;
  // Only its steps know whether such a job is in its queue.
  if (hasBegunSteps(job)) return false;
  const isDelayed = record.updatedAt + (job.delaySeconds ?? 0) * 1_000 > Math.min(now, at);
  return scope.state !== (isDelayed ? 'ready' : 'delayed');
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

/** Makes a worker call the `afterClear` hooks if the caller of one purge crashes. An outage makes no method reject. */
export class PurgeTimer {
  readonly #id = uniqueText();
  readonly #tracker: Tracker;
  readonly #timers: Records<Purge>;
  readonly #target: Pick<Purge, 'queue' | 'scope'>;
  #storeAheadMs = 0;
  /** It is undefined if the claims could not be read, and the timer then stays as it is. */
  #nextLook: Purge | null | undefined;

  constructor(tracker: Tracker, queue: string, scope: ClearScope) {
    this.#tracker = tracker;
    this.#timers = repairTimers<Purge>(tracker, PURGE);
    this.#target = { queue, scope };
  }

  async beforePurge(): Promise<void> {
    await this.#noteTime();
  }

  /** Returns the time of the purge, on the store's clock. */
  async afterPurge(): Promise<number> {
    const { queue, scope } = this.#target;
    await this.#tracker.steps.clearing.notePurge(queue, scope).catch(() => undefined);
    const at = await this.#noteTime();
    this.#nextLook = await nextLook(this.#tracker, { queue, scope, at }).catch(() => undefined);
    return at;
  }

  /** Deletes the timer, unless a claim from before the purge must be looked at again. */
  async afterHooks(): Promise<void> {
    await this.#timers.update(this.#id, () => this.#nextLook).catch(() => undefined);
  }

  async #noteTime(): Promise<number> {
    try {
      const seen = await this.#timers.read(this.#id);
      this.#storeAheadMs = seen.now - Date.now();
      const { value } = await this.#timers.update(
        this.#id,
        (_, { now }) => ({ ...this.#target, at: now }),
        seen,
      );
      return (value as Purge).at;
    } catch {
      return Date.now() + this.#storeAheadMs;
    }
  }
}

export function repairPurges(tracker: Tracker): void {
  const [purges, { connection }] = [repairTimers<Purge>(tracker, PURGE), tracker];
  connection.timers.on(PURGE.prefix, purges, async (id, view) => {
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
