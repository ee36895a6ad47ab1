import * as v from 'valibot';
import {
  canBrowse,
  InvalidQueueArgumentException,
  parseArgument,
  type QueuedJob,
  type SignalOptions,
  type StepTimeline,
  UNIQUE_KEY,
  UnknownJobException,
} from '../../contract/index.js';
import { type EntriesOf, strictOptions } from '../../internal/options.js';
import { randomText } from '../../internal/random.js';
import { type ClearScope, type Feature, hashUniqueKey, type JobEnd } from '../../queue/index.js';
import { Records, timerKind } from '../../state/index.js';
import type { Batches } from '../batches/index.js';
import {
  cancelled,
  cancelledByPurge,
  claimLeftMs,
  hasBegunSteps,
  isFinished,
  isIdleSince,
  isSameEnd,
  isUndoing,
  type JobRecord,
  noteCancellation,
  type NotedCancellation,
  repairCancellations,
  type StatusView,
  type StepHooks,
  type Tracker,
  undone,
  undoneWithoutWorker,
} from '../tracking/index.js';
import { Children } from './children.js';
import type { Journal } from './journal.js';
import { type LastDelivery, Parking } from './parking.js';
import { groupOf, type Run, runIn, runRecordType, type RunView, woken, wokenIfDue } from './run-record.js';
import { StoppedJobs } from './stopped-jobs.js';
import { smallValue, STEP_NAME } from './stored-step.js';
import { keptTimeline, timelineOf } from './timeline.js';

const MAX_SIGNALS = 100;
const MAX_SIGNAL_BYTES = 4_096;
/** More than the steps of one job can take. */
const MAX_KEYS = 2_000;
/** How long a purge may have gone on after its caller last noted the time. A second message is safer than none. */
const PURGE_MS = 2_000;
/** Longer than a retry takes. */
const PURGE_KEPT_MS = 3_600_000;

const SIGNAL_OPTIONS = strictOptions({ key: v.optional(UNIQUE_KEY) } satisfies EntriesOf<SignalOptions>);

function isCleared(
  run: Run | null,
  view: StatusView,
  { state, pushedBefore, group }: ClearScope,
  at = view.now,
): boolean {
  const { value: record } = view;
  if (record === null || isFinished(record.state) || claimLeftMs(view) > 0) return false;
  if (group !== undefined && group !== (run?.job?.body ?? record).group) return false;
  // Parking resets the attempts, so a job that has some waits for a retry.
  const retryAt =
    record.attempts > 0 ? (view.record?.updatedAt ?? 0) + (record.delaySeconds ?? 0) * 1_000 : 0;
  const own = run?.state === 'parked' || retryAt > at ? 'delayed' : 'ready';
  return (state ?? own) === own && record.pushedAt < (pushedBefore?.getTime() ?? Infinity);
}

/** The durable steps of one connection (ADR 0070). */
export class Steps implements Feature, StepHooks {
  readonly tracker: Tracker;
  readonly parking: Parking;
  readonly children: Children;
  readonly stopped: StoppedJobs;
  /** The other connections with the same state store. A status from version 0.3.0 does not name its connection. */
  neighbours: readonly string[] = [];
  readonly #batches: Batches;
  /** The last purge of each queue of a broker. */
  readonly #purges: Records<object>;

  constructor(tracker: Tracker, batches: Batches) {
    this.tracker = tracker;
    this.parking = new Parking(tracker, (id) => this.children.outcomeOf(id));
    this.children = new Children(tracker, this.parking);
    this.stopped = new StoppedJobs(this);
    this.#batches = batches;
    this.#purges = new Records<object>(() => tracker.records.client, {
      kind: 'steps-purge',
      prefix: `${tracker.connection.name}:`,
      schema: v.object({}),
      storage: () => ({ expires: { inMs: PURGE_KEPT_MS } }),
    });
    repairCancellations(tracker, (id, noted) => this.#finishCancellation(id, noted));
  }

  async signal(id: string, name: string, given: unknown, options: SignalOptions): Promise<boolean> {
    parseArgument('signal(): name', STEP_NAME, name);
    const { key } = parseArgument('signal()', SIGNAL_OPTIONS, options);
    const data = smallValue(given, MAX_SIGNAL_BYTES);
    if (data === null) {
      throw new InvalidQueueArgumentException(
        `signal(): data must be at most ${MAX_SIGNAL_BYTES} bytes of JSON data, dates, bigints and buffers. Store ` +
          'anything else elsewhere and send a reference.',
      );
    }
    const [{ value: status }, view] = await Promise.all([
      this.tracker.records.find(id),
      this.parking.records.find(id),
    ]);
    if (status === null)
      throw new UnknownJobException(
        'signal(): no job has this id. Check the connection, and that the push has committed.',
      );
    const { stepsSeconds, delaySeconds = 0 } = status;
    if (stepsSeconds === undefined)
      throw new InvalidQueueArgumentException(
        `signal(): job ${status.name} has no steps. Add \`steps: true\` to its options.`,
      );
    if (isFinished(status.state)) return false;
    const keys = key === undefined ? [] : [hashUniqueKey(key).slice(0, 20)];
    const elsewhere = await this.#elsewhere(id, status);
    const add = (_: unknown, seen: RunView): Run | undefined => {
      const { now } = seen;
      const run = runIn(seen, now + Math.ceil((delaySeconds + stepsSeconds) * 1_000));
      if (run.state === 'ended' || keys.some((each) => run.keys.includes(each))) return undefined;
      if (run.signals.length >= MAX_SIGNALS) {
        throw new InvalidQueueArgumentException(
          `signal(): job ${status.name} (${id}) already has ${MAX_SIGNALS} signals that no wait has taken. Check the ` +
            "signal's name, or send it later.",
        );
      }
      const signals = [...run.signals, { id: randomText(9, 'base64url'), name, at: now, data }];
      const added = { ...run, signals, keys: [...run.keys, ...keys].slice(-MAX_KEYS) };
      // Only a worker of the job's own connection can push it.
      return elsewhere && run.state === 'parked' ? { ...added, checkAt: now } : wokenIfDue(added, now);
    };
    const adding = elsewhere
      ? this.#runsOf(elsewhere).update(id, add)
      : this.parking.change(id, (run, _, seen) => add(run, seen), view);
    return (await adding).value?.state !== 'ended';
  }

  /** The status is read last, because it gets the timeline before the journal is deleted. */
  async timeline(id: string): Promise<StepTimeline | null> {
    const { records } = this.tracker;
    const { value: known } = await records.find(id);
    const { value: run } = await this.#runsOf(known ? await this.#elsewhere(id, known) : undefined).find(id);
    if (known?.stepsSeconds === undefined && run?.state !== 'failed') return null;
    const journal = await this.parking.readJournal(id);
    return timelineOf(await records.read(id), journal, run);
  }

  async beforeCancel(id: string, record: JobRecord): Promise<void> {
    if (!hasBegunSteps(record) && record.parent === undefined) return;
    await noteCancellation(this.tracker, id, { parent: record.parent }, await this.#elsewhere(id, record));
  }

  afterCancel(id: string): Promise<void> {
    return this.parking.check(id).catch(() => undefined);
  }

  onCancelled(id: string, { parent }: JobRecord): Promise<void> {
    return this.#tellParent(id, parent);
  }

  onBatchCancelled(id: string): Promise<void> {
    return this.parking.wakeMembers(id);
  }

  async afterPurge(id: string): Promise<void> {
    if ((await this.parking.records.read(id)).value?.state !== 'failed') return;
    await this.stopped.retireChildren(await this.parking.readJournal(id), { isCancelled: true });
    await this.stopped.release(id);
  }

  async notePurge(queue: string, { state }: ClearScope): Promise<void> {
    // A retried job is ready.
    if (state !== 'delayed') await this.#purges.update(queue, () => ({}));
  }

  /** A member is left to its batch, whose update may be the caller. */
  async afterRetry(id: string, status: StatusView, since: number): Promise<void> {
    const { value: job } = status;
    if (job?.state !== 'waiting' || job.run !== undefined || job.batch !== undefined) return;
    if ((job.parent ?? job.stepsSeconds) === undefined || canBrowse(this.tracker.connection.backend)) return;
    const { record } = await this.#purges.read(job.queue);
    if (record && record.updatedAt > since) await this.#cancelPurged(id, status, {}, status.now);
  }

  beforeChildRetry(id: string): Promise<unknown> {
    return this.children.outcomes.update(id, (stored) => stored && { ...stored, retried: stored.finishedAt });
  }

  async afterDelete(job: QueuedJob, keepsDebts: boolean): Promise<void> {
    const { id, parent } = job.body;
    await this.stopped.adopt(job);
    const { value: stopped } = await this.stopped.unlist(id);
    const owes = stopped?.job !== undefined;
    if (owes && keepsDebts) return;
    // A debt is given up, unless it holds up a parent.
    if (!(await this.stopped.isNeeded(parent?.id, owes ? undefined : stopped?.batch)))
      await this.stopped.forget(id);
  }

  async recordEnd(job: QueuedJob, { state }: JobEnd): Promise<void> {
    if (this.tracker.connection.hasStateStore) await this.end(job, state);
  }

  /** Cleans up after the status has its outcome, and tells the parent. */
  async end(job: QueuedJob, state: JobEnd['state'], last: LastDelivery = {}): Promise<void> {
    const { id, parent, steps } = job.body;
    const outcome = parent && (await this.children.keepOutcome(id, parent, last.status));
    const journal = steps && (last.journal ?? (await this.parking.readJournal(id)));
    if (journal && (state === 'succeeded' || !(await this.#keep(job, state, journal, last))))
      await Promise.all([
        this.children.forget(journal.relatives, outcome?.leftovers?.failed),
        journal.delete(last.ack),
        this.parking.end(job.body, last),
      ]);
    if (parent) await this.parking.childEnded(parent.id, id);
  }

  /** Cancels the jobs that have started. A parked one counts as delayed. */
  async beforeClear(queue: string, scope: ClearScope): Promise<number> {
    let count = 0;
    await this.#forEachRun(queue, async (id, run) => {
      const status = await this.tracker.records.read(id);
      if (!status.value || !isCleared(run, status, scope)) return;
      await this.beforeCancel(id, status.value);
      const { written } = await this.tracker.records.tryUpdate(id, (record, view) =>
        record && isCleared(run, view, scope) ? cancelled(record, view, Date.now()) : undefined,
      );
      if (written && run.state === 'parked') count += 1;
    });
    return count;
  }

  /** Starts the undos. A broker has deleted their messages, and those of the jobs that have woken meanwhile. */
  async afterClear(queue: string, scope: ClearScope, purgedAt: number): Promise<void> {
    const { records, connection } = this.tracker;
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
      if (state === 'parked' || !isBroker) return this.parking.check(id);
      await this.parking.change(id, (run, now) =>
        run?.job && run.wake === wake ? woken(mustUndo ? { ...run, isUndoing: true } : run, now) : undefined,
      );
    });
  }

  /** Ends a job without success. Returns whether its journal stays: for a retry of it or of its parent, or for an owed undo. */
  async #keep(
    job: QueuedJob,
    state: 'failed' | 'cancelled',
    journal: Journal,
    last: LastDelivery,
  ): Promise<boolean> {
    const { records } = this.tracker;
    const { value: status } = await records.readKept(job.id);
    // A slow call may come after a retry.
    if ((status?.state ?? 'cancelled') !== state || (last.journal && status?.run !== last.status?.run))
      return true;
    const isCurrent = async (): Promise<boolean> => isSameEnd((await records.readKept(job.id)).value, status);
    const isSuspended = state === 'failed' || status?.isSuspended;
    if (!last.journal) await this.children.stop(journal, { isSuspended, isCurrent });
    const hasDebtsBelow = !isSuspended && (await this.stopped.retireChildren(journal, { isCancelled: true }));
    const lasting = [...journal.steps.values()].filter(({ leftovers }) => leftovers?.hadUndos);
    if (lasting.length > 0)
      this.tracker.connection.reporter.warn(
        `Job ${job.class} (${job.id}) has stopped, but ${lasting.length} of its children, such as ${lasting[0]?.child}, have ` +
          'succeeded and are not undone. Put work that must be undone with a job in one of its own steps.',
      );
    // Only this journal leads the parent to the debts below it, which come before its next round.
    const isKept =
      isSuspended ?? (journal.owed.length > 0 || (hasDebtsBelow && job.body.parent !== undefined));
    if (isKept) await this.stopped.note(job, journal, state, isCurrent);
    else await this.stopped.records.update(job.id, () => null);
    if (state === 'cancelled') {
      const { value: after } = await records.update(job.id, (record, view) =>
        isSameEnd(record, status) ? undone(record, view, keptTimeline(journal)) : undefined,
      );
      // A worker has claimed the job meanwhile, and needs its records to end it.
      if (isUndoing(after) && !last.journal) return true;
    }
    if (isKept) await this.parking.keepForRetry(job.body, journal);
    return isKept;
  }

  /** Only its status knows of a child, or of a job with steps, whose message was its only copy. */
  async #cancelPurged(id: string, status: StatusView, scope: ClearScope, purgedAt: number): Promise<void> {
    const { value: seen } = status;
    if (!seen || (seen.parent ?? seen.stepsSeconds) === undefined || !isIdleSince(status, purgedAt)) return;
    const { value: run } = await this.parking.records.read(id);
    // Any other job that has never started may be waiting outside its queue.
    const wasQueued = seen.parent !== undefined || hasBegunSteps(seen) || run?.state === 'failed';
    if (run?.job || !wasQueued || !isCleared(run, status, scope, purgedAt)) return;
    await this.beforeCancel(id, seen);
    const { value } = await this.tracker.records.update(
      id,
      (record, view) =>
        isIdleSince(view, purgedAt) ? cancelledByPurge(record, view, Date.now()) : undefined,
      status,
    );
    if (value?.state !== 'cancelled') return;
    await this.afterPurge(id);
    await this.#batches.recordPurge(seen.batch);
    await this.tracker.notifyCancelled(id, value);
  }

  /** Returns false if the cancellation has not been written. */
  async #finishCancellation(id: string, { isBatch, parent }: NotedCancellation): Promise<boolean> {
    if (!isBatch && !canBrowse(this.tracker.connection.backend)) await this.#outlastPurge(id, parent);
    const { value } = await (isBatch ? this.#batches : this.tracker).records.read(id);
    if (value?.state === 'cancelled') await (isBatch ? this.parking.wakeMembers(id) : this.parking.check(id));
    await this.#tellParent(id, parent);
    return value === null || value.state === 'cancelled';
  }

  /** Ends a cancelled job that has no copy and nothing new to undo, because a purge would strand it. It looks again after a claim. */
  async #outlastPurge(id: string, parent: string | undefined): Promise<void> {
    const finalTimeline = async (seen: StatusView) => {
      if (!isUndoing(seen.value) || claimLeftMs(seen) > 0) return undefined;
      if ((await this.stopped.records.read(id)).value?.isRetrying) return undefined;
      const { value: run } = await this.parking.records.read(id);
      if (run?.job) return undefined;
      const journal = await this.parking.readJournal(id);
      if (run?.state !== 'failed' && journal.undos.length + journal.dependents.length > 0) return undefined;
      // The job's delivery would have passed its retry on to the debts below it.
      for (const each of await this.children.treesOf(journal.dependents))
        await this.stopped.retryUndos(each.id);
      return keptTimeline(journal);
    };
    const { view } = await this.tracker.records.decide(
      id,
      finalTimeline,
      (timeline, seen) => timeline && undoneWithoutWorker(seen, timeline),
    );
    const isAwaited = isUndoing(view.value) || (view.value?.state === 'cancelled' && parent !== undefined);
    if (claimLeftMs(view) > 0 && isAwaited) await noteCancellation(this.tracker, id, { parent });
  }

  async #tellParent(id: string, parent: string | undefined): Promise<void> {
    if (parent && (await this.children.outcomeOf(id))) await this.parking.childEnded(parent, id);
  }

  /** Returns the connection of a job, unless it is this one. */
  async #elsewhere(id: string, { connection }: JobRecord): Promise<string | undefined> {
    if (connection !== undefined) return connection === this.tracker.connection.name ? undefined : connection;
    for (const name of this.neighbours) {
      const { value: run } = await this.#runsOf(name).read(id);
      if (run?.job || run?.state === 'failed') return name;
    }
    return undefined;
  }

  #runsOf(connection: string | undefined): Records<Run> {
    const { records } = this.parking;
    return connection === undefined
      ? records
      : new Records(() => records.client, runRecordType(timerKind(connection)));
  }

  /** In this order, it cannot miss a job that is waking. */
  async #forEachRun(queue: string, visit: (id: string, run: Run) => Promise<void>): Promise<void> {
    for (const state of this.tracker.connection.hasStateStore ? (['parked', 'queued'] as const) : [])
      await this.parking.records.forEach(groupOf(queue, state), (id, { value }) => value && visit(id, value));
  }
}
