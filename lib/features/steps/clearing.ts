// What `clear()` does to jobs with steps and to children. A broker purges its queue without saying which messages it has deleted,
// so the records must show which jobs may be gone. Such a job is sent again if its run has a copy, and is otherwise cancelled.
import * as v from 'valibot';
import { canBrowse, type ClearScope } from '../../contract/index.js';
import type { Feature } from '../../queue/index.js';
import { Records } from '../../state/index.js';
import type { Batches } from '../batches/index.js';
import {
  cancelStatus,
  claimLeftMs,
  hasBegunSteps,
  isFinished,
  isIdleSince,
  isUndoing,
  type JobRecord,
  noteCancellation,
  type PurgeHooks,
  type StatusView,
  type Tracker,
  undoneWithoutWorker,
} from '../tracking/index.js';
import { hasStopped, resent, type Run, runGroupOf, stageOfRun } from './run-record.js';
import type { StepsParts } from './stopped-jobs.js';
import { keptTimeline } from './timeline.js';

/** How long a purge may have gone on after its caller last noted the time. A second message is safer than none. */
const PURGE_MS = 2_000;
/** Longer than a retry takes. */
const PURGE_KEPT_MS = 3_600_000;

/** Whether a job was waiting at that time, and within the scope. */
function isCleared(
  run: Run | null,
  view: StatusView,
  { state, pushedBefore, group }: ClearScope,
  at = view.now,
): boolean {
  const { value: status } = view;
  if (status === null || isFinished(status.state) || claimLeftMs(view) > 0) return false;
  if (group !== undefined && group !== (run?.job?.body ?? status).group) return false;
  if (pushedBefore !== undefined && status.pushedAt >= pushedBefore.getTime()) return false;
  return state === undefined || state === waitingStateOf(run, view, at);
}

function waitingStateOf(
  run: Run | null,
  { value: status, record }: StatusView,
  at: number,
): 'ready' | 'delayed' {
  if (stageOfRun(run) === 'parked') return 'delayed';
  // Parking resets the attempts, so only a job that has some waits for a retry.
  if (status === null || record === null || status.attempts === 0) return 'ready';
  return record.updatedAt + (status.delaySeconds ?? 0) * 1_000 > at ? 'delayed' : 'ready';
}

function isChildOrHasSteps({ parent, stepsSeconds }: JobRecord): boolean {
  return parent !== undefined || stepsSeconds !== undefined;
}

export class StepsClearing implements Feature, PurgeHooks {
  readonly #steps: StepsParts;
  readonly #tracker: Tracker;
  readonly #batches: Batches;
  /** The last purge of each queue of a broker. */
  readonly #purges: Records<object>;

  constructor(steps: StepsParts, batches: Batches) {
    const { tracker } = steps;
    this.#steps = steps;
    this.#tracker = tracker;
    this.#batches = batches;
    this.#purges = new Records<object>(() => tracker.records.client, {
      kind: 'steps-purge',
      prefix: `${tracker.connection.storedName}:`,
      schema: v.object({}),
      storage: () => ({ expires: { inMs: PURGE_KEPT_MS } }),
    });
  }

  /** Cancels the jobs that have started. A parked one counts as delayed. */
  async beforeClear(queue: string, scope: ClearScope): Promise<number> {
    let count = 0;
    await this.#forEachRun(queue, async (id, run) => {
      const status = await this.#tracker.records.read(id);
      if (!status.value || !isCleared(run, status, scope)) return;
      await this.#tracker.steps.beforeCancel(id, status.value);
      const { isWritten } = await cancelStatus(this.#tracker.records, id, {
        select: (view) => ({ status: isCleared(run, view, scope) ? view.value : null }),
      });
      if (isWritten && run.state === 'parked') count += 1;
    });
    return count;
  }

  /** Starts the undos. A broker has deleted their messages, and those of the jobs that have woken meanwhile. */
  async afterClear(queue: string, scope: ClearScope, purgedAt: number): Promise<void> {
    const { records, connection } = this.#tracker;
    const isBroker = connection.hasStateStore && !canBrowse(connection.backend);
    for (const state of isBroker ? (['waiting', 'running'] as const) : [])
      await records.forEach(records.groupOf(queue, state), (id, status) =>
        this.#cancelPurged(id, status, scope, purgedAt),
      );
    const handled = new Set<string>();
    await this.#forEachRun(queue, async (id, seen) => {
      if (handled.has(id)) return;
      const { state, wake } = seen;
      const status = await records.read(id);
      // The message of a crashed worker may have been ready or delayed. That of an undo has no backoff to skip.
      const within = status.value?.state === 'running' ? {} : scope;
      const mustUndo = isUndoing(status.value) && (isBroker || claimLeftMs(status) === 0);
      const mayBeGone = isIdleSince(status, purgedAt + PURGE_MS) && isCleared(seen, status, within, purgedAt);
      if (!mustUndo && (state === 'parked' || !mayBeGone)) return;
      handled.add(id);
      if (state === 'parked' || !isBroker) return this.#steps.parking.check(id);
      const reason = mustUndo ? { isUndoing: true } : {};
      await this.#steps.parking.change(id, ({ value, now }) => resent(value, wake, reason, now));
    });
  }

  async afterPurge(id: string): Promise<void> {
    if (!hasStopped((await this.#steps.parking.records.read(id)).value)) return;
    await this.#steps.stopped.retireChildren(await this.#steps.parking.readJournal(id), {
      isCancelled: true,
    });
    await this.#steps.stopped.release(id);
  }

  async notePurge(queue: string, { state }: ClearScope): Promise<void> {
    // A retried job is ready.
    if (state !== 'delayed') await this.#purges.update(queue, () => ({}));
  }

  /** A member is left to its batch, whose update may be the caller. */
  async afterRetry(id: string, status: StatusView, since: number): Promise<void> {
    const { value: job } = status;
    if (job?.state !== 'waiting' || job.run !== undefined || job.batch !== undefined) return;
    if (!isChildOrHasSteps(job) || canBrowse(this.#tracker.connection.backend)) return;
    const { record } = await this.#purges.read(job.queue);
    if (record && record.updatedAt > since) await this.#cancelPurged(id, status, {}, status.now);
  }

  /** Ends a cancelled job that has no copy and nothing new to undo, because a purge would strand it. It looks again after a claim. */
  async outlastPurge(id: string, parent: string | undefined): Promise<void> {
    const finalTimeline = async (seen: StatusView) => {
      if (!isUndoing(seen.value) || claimLeftMs(seen) > 0) return undefined;
      if ((await this.#steps.stopped.records.read(id)).value?.isRetrying) return undefined;
      const { value: run } = await this.#steps.parking.records.read(id);
      if (run?.job) return undefined;
      const journal = await this.#steps.parking.readJournal(id);
      if (!hasStopped(run) && journal.undos.length + journal.dependents.length > 0) return undefined;
      // The job's delivery would have passed its retry on to the debts below it.
      await this.#steps.stopped.retryUndosBelow(journal);
      return keptTimeline(journal);
    };
    const { view } = await this.#tracker.records.decide(
      id,
      finalTimeline,
      (timeline, seen) => timeline && undoneWithoutWorker(seen, timeline),
    );
    const isAwaited = isUndoing(view.value) || (view.value?.state === 'cancelled' && parent !== undefined);
    if (claimLeftMs(view) > 0 && isAwaited) await noteCancellation(this.#tracker, id, { parent });
  }

  /** Only its status knows of a child, or of a job with steps, whose message was its only copy. */
  async #cancelPurged(id: string, status: StatusView, scope: ClearScope, purgedAt: number): Promise<void> {
    const { value: seen } = status;
    if (!seen || !isChildOrHasSteps(seen) || !isIdleSince(status, purgedAt)) return;
    const { value: run } = await this.#steps.parking.records.read(id);
    // Any other job that has never started may be waiting outside its queue.
    const wasQueued = seen.parent !== undefined || hasBegunSteps(seen) || hasStopped(run);
    if (run?.job || !wasQueued || !isCleared(run, status, scope, purgedAt)) return;
    await this.#tracker.steps.beforeCancel(id, seen);
    const { view: after } = await cancelStatus(this.#tracker.records, id, {
      select: (view) => ({ status: isIdleSince(view, purgedAt) ? view.value : null }),
      cause: { type: 'purged' },
      known: status,
    });
    const { value } = after;
    if (value?.state !== 'cancelled') return;
    await this.afterPurge(id);
    await this.#batches.recordPurge(seen.batch);
    await this.#tracker.notifyCancelled(id, value);
  }

  /** In this order, it cannot miss a job that is waking. */
  async #forEachRun(queue: string, visit: (id: string, run: Run) => Promise<void>): Promise<void> {
    for (const state of this.#tracker.connection.hasStateStore ? (['parked', 'queued'] as const) : [])
      await this.#steps.parking.records.forEach(
        runGroupOf(queue, state),
        (id, { value }) => value && visit(id, value),
      );
  }
}
