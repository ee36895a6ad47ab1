import * as v from 'valibot';
import {
  canBrowse,
  InvalidQueueArgumentException,
  type JobBody,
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
import { Records, TIMER_LEASE_MS } from '../../state/index.js';
import type { Batches } from '../batches/index.js';
import {
  cancelled,
  claimLeftMs,
  isFinished,
  isIdleSince,
  isUndoing,
  type StatusView,
  type StepHooks,
  type Tracker,
  undone,
} from '../tracking/index.js';
import { Children } from './children.js';
import { Journal, type Page, PAGES } from './journal.js';
import { type LastDelivery, Parking } from './parking.js';
import { groupOf, newRun, type Run, woken, wokenIfDue } from './run-record.js';
import { smallValue, STEP_NAME } from './stored-step.js';
import { keptTimeline, timelineOf } from './timeline.js';

const MAX_SIGNALS = 100;
const MAX_SIGNAL_BYTES = 4_096;
/** More than the steps of one job can take. */
const MAX_KEYS = 2_000;
/** How long a purge may have gone on after its caller last noted the time. A second message is safer than none. */
const PURGE_MS = 2_000;

const SIGNAL_OPTIONS = strictOptions({ key: v.optional(UNIQUE_KEY) } satisfies EntriesOf<SignalOptions>);

function isCleared(
  run: Run,
  view: StatusView,
  { state, pushedBefore, group }: ClearScope,
  at = view.now,
): boolean {
  const { value: record } = view;
  if (record === null || isFinished(record.state) || claimLeftMs(view) > 0) return false;
  if (group !== undefined && group !== run.job?.body.group) return false;
  // Parking resets the attempts, so a job that has some waits for a retry.
  const retryAt =
    record.attempts > 0 ? (view.record?.updatedAt ?? 0) + (record.delaySeconds ?? 0) * 1_000 : 0;
  const own = run.state === 'parked' || retryAt > at ? 'delayed' : 'ready';
  return (state ?? own) === own && record.pushedAt < (pushedBefore?.getTime() ?? Infinity);
}

/** The durable steps of one connection (ADR 0070). */
export class Steps implements Feature, StepHooks {
  readonly tracker: Tracker;
  readonly parking: Parking;
  readonly children: Children;
  readonly #pages: Records<Page>;

  constructor(tracker: Tracker, batches: Batches) {
    this.tracker = tracker;
    this.children = new Children(tracker);
    this.parking = new Parking(tracker, this.children);
    this.#pages = new Records(() => tracker.records.client, PAGES);
    tracker.steps = this;
    // If one of these fails, the timer of the parked job makes up for it.
    tracker.onCancel.push(async (id, { parent }) => {
      if (parent !== undefined) await this.parking.childEnded(parent, id).catch(() => undefined);
    });
    batches.records.onCancel = (id) => this.parking.wakeMembers(id).catch(() => undefined);
  }

  readJournal(id: string): Promise<Journal> {
    return Journal.read(this.#pages, id);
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
    const add = (stored: Run | null, now: number): Run | undefined => {
      const run = stored ?? newRun(now + Math.ceil((delaySeconds + stepsSeconds) * 1_000));
      if (run.state === 'ended' || keys.some((each) => run.keys.includes(each))) return undefined;
      if (run.signals.length >= MAX_SIGNALS) {
        throw new InvalidQueueArgumentException(
          `signal(): job ${status.name} (${id}) already has ${MAX_SIGNALS} signals that no wait has taken. Check the ` +
            "signal's name, or send it later.",
        );
      }
      const signals = [...run.signals, { id: randomText(9, 'base64url'), name, at: now, data }];
      return wokenIfDue({ ...run, signals, keys: [...run.keys, ...keys].slice(-MAX_KEYS) }, now);
    };
    return (await this.parking.change(id, add, view)).value?.state !== 'ended';
  }

  /** The status is read last, because it gets the timeline before the journal is deleted. */
  async timeline(id: string): Promise<StepTimeline | null> {
    const { records } = this.tracker;
    const [{ value: known }, { value: run }] = await Promise.all([
      records.find(id),
      this.parking.records.find(id),
    ]);
    if (known?.stepsSeconds === undefined && run?.state !== 'failed') return null;
    const journal = await this.readJournal(id);
    return timelineOf(await records.read(id), journal, run);
  }

  async beforeCancel(id: string): Promise<void> {
    await this.parking.change(id, (run, now) =>
      run?.state === 'parked' ? { ...run, checkAt: Math.min(run.checkAt, now + TIMER_LEASE_MS) } : undefined,
    );
  }

  afterCancel(id: string): Promise<void> {
    return this.parking.check(id).catch(() => undefined);
  }

  async forget(id: string): Promise<boolean> {
    const view = await this.parking.records.find(id);
    if (view.value?.state !== 'failed') return false;
    if (((await this.tracker.records.read(id)).value?.state ?? 'failed') !== 'failed') return false;
    const journal = await this.readJournal(id);
    await this.children.forget(journal);
    await journal.delete();
    await this.parking.records.update(id, (run) => (run?.state === 'failed' ? null : undefined), view);
    return true;
  }

  async recordEnd({ id, body }: QueuedJob, { state }: JobEnd): Promise<void> {
    if (!this.tracker.connection.hasStateStore) return;
    if (body.parent !== undefined) {
      await this.children.keepOutcome(id, body.parent);
      await this.parking.childEnded(body.parent.id, id);
    }
    if (body.steps !== undefined) await this.end(body, state, await this.readJournal(id));
  }

  /** Cleans up after the status has its outcome. A failed job keeps its journal and its signals for a retry. */
  async end(body: JobBody, state: JobEnd['state'], journal: Journal, last: LastDelivery = {}): Promise<void> {
    if (state !== 'succeeded') await this.children.cancel(journal);
    if (state === 'failed') return this.#keepForRetry(body, journal);
    if (state === 'cancelled') {
      await this.tracker.records.update(body.id, (record, view) =>
        undone(record, view, keptTimeline(journal)),
      );
    }
    await Promise.all([
      this.children.forget(journal),
      journal.delete(last.ack),
      this.parking.end(body, last),
    ]);
  }

  /** Cancels the jobs that have started. A parked one counts as delayed. */
  async beforeClear(queue: string, scope: ClearScope): Promise<number> {
    let count = 0;
    await this.#forEachRun(queue, async (id, run) => {
      if (!isCleared(run, await this.tracker.records.read(id), scope)) return;
      await this.beforeCancel(id);
      let matches = false;
      await this.tracker.records.update(id, (record, view) => {
        matches = isCleared(run, { ...view, value: record }, scope);
        return record && matches ? cancelled(record, view) : undefined;
      });
      if (matches && run.state === 'parked') count += 1;
    });
    return count;
  }

  /** Starts the undos. A broker has deleted their messages, and those of the jobs that have woken meanwhile. */
  async afterClear(queue: string, scope: ClearScope, purgedAt: number): Promise<void> {
    await this.#forEachRun(queue, async (id, seen) => {
      const { state, wake } = seen;
      const status = await this.tracker.records.read(id);
      const mustUndo = isUndoing(status.value) && claimLeftMs(status) === 0;
      const mayBeGone = isIdleSince(status, purgedAt + PURGE_MS) && isCleared(seen, status, scope, purgedAt);
      if (!mustUndo && (state === 'parked' || !mayBeGone)) return;
      if (state === 'parked' || canBrowse(this.tracker.connection.backend)) return this.parking.check(id);
      await this.parking.change(id, (run, now) =>
        run?.job && run.wake === wake ? woken(mustUndo ? { ...run, isUndoing: true } : run, now) : undefined,
      );
    });
  }

  async #keepForRetry({ id, steps }: JobBody, journal: Journal): Promise<void> {
    await this.parking.records.update(id, async (run, { now }): Promise<Run | undefined> => {
      // A slow call may come after the retry.
      if (run?.state === 'failed' || (await this.tracker.records.readKept(id)).value?.state !== 'failed')
        return undefined;
      return {
        ...newRun(Math.max(journal.deadlineAt ?? 0, now), steps?.wake),
        ...(run && !journal.hasUndone && { keys: run.keys, cursors: run.cursors ?? {} }),
        signals: run?.signals.filter((signal) => !journal.takenSignals.has(signal.id)) ?? [],
        state: 'failed',
      };
    });
  }

  async #forEachRun(queue: string, visit: (id: string, run: Run) => Promise<void>): Promise<void> {
    for (const state of this.tracker.connection.hasStateStore ? (['queued', 'parked'] as const) : [])
      await this.parking.records.forEach(groupOf(queue, state), (id, { value }) => value && visit(id, value));
  }
}
