import * as v from 'valibot';
import { type JobBody, keepsFailedJobs, type RetryOutcome } from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';
import {
  type JobTemplate,
  newJobOf,
  Records,
  type RecordView,
  type Report,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { Batches, batchIn } from '../batches/index.js';
import {
  claimLeftMs,
  isActive,
  isDeleted,
  isUndoing,
  type JobRecord,
  restored,
  type StatusView,
  stepsExpired,
  type Tracker,
  undoingAgain,
} from '../tracking/index.js';
import { type Children, failedJobsOf, mayOwe } from './children.js';
import { expiryAfter, type Journal } from './journal.js';
import type { Parking } from './parking.js';
import { ENDED_MS, newRun, templateFrom, woken } from './run-record.js';
import type { ShownStep } from './stored-step.js';
import { keptTimeline, shownOf } from './timeline.js';

export const STOPPED_PREFIX = timerPrefix('steps-stopped');
/** The group of the jobs that owe undos. */
export const OWING = 'steps:owing';

const DAY_MS = 86_400_000;
const MAX_LISTED_UNDOS = 10;

/** A job whose journal is kept although it does not go on. Times are on the store's clock. */
export interface StoppedJob {
  /** A `waiting` job is still undoing its steps, but one of its undos is stuck. */
  readonly state: 'waiting' | 'failed' | 'cancelled';
  readonly queue: string;
  readonly parent: string | undefined;
  readonly batch: string | undefined;
  readonly since: number;
  readonly deadlineAt: number;
  readonly checkAt: number;
  /** The first of the owed undos. Only with them is the job stored too. */
  readonly undos: readonly ShownStep[];
  readonly job: JobTemplate | undefined;
  /** It has been deleted from the failed jobs. */
  readonly isUnlisted?: boolean;
  /** A retry of its undos was accepted. If the caller crashes, the timer starts it. */
  readonly isRetrying?: boolean | undefined;
}

interface Parts {
  readonly tracker: Tracker;
  readonly parking: Parking;
  readonly children: Children;
}

/** Keeps the journal of a job for as long as the job can be retried or owes an undo, and then deletes it. */
export class StoppedJobs {
  readonly records: Records<StoppedJob>;
  readonly #parts: Parts;

  constructor(parts: Parts) {
    const { connection, records } = parts.tracker;
    this.#parts = parts;
    this.records = new Records<StoppedJob>(() => records.client, {
      kind: connection.timers.kind,
      prefix: STOPPED_PREFIX,
      schema: v.object({ queue: v.string(), undos: v.array(v.object({})), job: v.optional(TEMPLATE) }),
      // A debt does not expire by itself, because a worker must log its end.
      storage: ({ job, since, checkAt, deadlineAt }) => ({
        due: { at: checkAt },
        ...(job ? { listed: { group: OWING, position: since } } : { expires: expiryAfter(deadlineAt) }),
      }),
    });
    const { onPruned } = connection.backend;
    // After an error, the records expire.
    if (onPruned instanceof Set) onPruned.add((body) => void this.#notePruned(body).catch(() => undefined));
    connection.timers.on(STOPPED_PREFIX, (id, view, report) =>
      this.#check(id, this.records.viewOf(view), report),
    );
  }

  /** `isCurrent` keeps a slow call from overwriting what a later delivery has noted. */
  async note(
    job: JobTemplate,
    journal: Journal,
    state: StoppedJob['state'],
    isCurrent: () => Promise<boolean>,
  ) {
    const { id, parent, batch } = job.body;
    const undos = (state === 'waiting' ? journal.stuck : journal.owed)
      .slice(0, MAX_LISTED_UNDOS)
      .map(shownOf);
    await this.records.update(id, async (stored, { now }) => {
      if (!(await isCurrent())) return undefined;
      if (state === 'waiting' && undos.length === 0) return null;
      if (state !== 'waiting' && now > (journal.deadlineAt ?? now)) await journal.keepThrough(now);
      return {
        state,
        queue: job.queue,
        parent: parent?.id,
        batch: batch?.index === undefined ? undefined : batch.id,
        since: stored?.since ?? now,
        deadlineAt: Math.max(journal.deadlineAt ?? 0, now),
        checkAt: now + TIMER_LEASE_MS,
        undos,
        job: undos.length > 0 ? templateFrom(job) : undefined,
        isRetrying: stored?.isRetrying,
      };
    });
  }

  /** Notes a failed job that version 0.3.0 has left. */
  async adopt(job: JobTemplate): Promise<void> {
    const { parking } = this.#parts;
    const { id } = job.body;
    const isCurrent = async () => (await parking.records.read(id)).value?.state === 'failed';
    if ((await this.records.read(id)).value === null)
      await this.note(job, await parking.readJournal(id), 'failed', isCurrent);
  }

  /** Stands for the status of a job that owes undos, which the history may have dropped. */
  statusOf({ job, state, since }: StoppedJob, isSuspended?: true): JobRecord | null {
    return job
      ? restored(this.#parts.tracker.recordOf(newJobOf(job)), { state, finishedAt: since, isSuspended })
      : null;
  }

  /** Whether only this record can still bring the job back. */
  async isUnlisted(id: string, { state, queue, isUnlisted }: StoppedJob): Promise<boolean> {
    return state !== 'failed' || isUnlisted === true || isDeleted(this.#parts.tracker, id, queue);
  }

  /** Whether the parent or the batch of a job can still retry it. */
  async isNeeded(parent: string | undefined, batch: string | undefined): Promise<boolean> {
    const { parking, tracker } = this.#parts;
    if (parent !== undefined) return parking.mayRun(parent);
    const record = batch && batchIn(await tracker.connection.feature(Batches).records.read(batch));
    return !!record && record.state !== 'cancelled';
  }

  /** Whether a job already shows as failed or as owing, while its worker still writes its other records. */
  async isStopping(id: string): Promise<boolean> {
    const { tracker, parking } = this.#parts;
    const [status, { value: stopped }, { value: run }] = await Promise.all([
      tracker.records.find(id),
      this.records.find(id),
      parking.records.find(id),
    ]);
    if (status.value?.failedDelivery?.isUnsettled) return true;
    if (stopped?.state !== 'cancelled' || claimLeftMs(status) > 0) return false;
    return run === null || (run.state === 'queued' && !run.isRetried);
  }

  /** Runs the owed undos of a job, and nothing else. A failed job becomes a cancelled one. */
  async retryUndos(id: string): Promise<RetryOutcome> {
    const { tracker, parking } = this.#parts;
    const { value: run } = await parking.records.find(id);
    const journal = run && !run.forgotten ? await parking.readJournal(id) : null;
    if (!journal?.debts.length) return 'missing';
    const { job, state } = (await this.records.read(id)).value ?? (await this.#findReleased(id)) ?? {};
    if (!job) return 'missing';
    if (state === 'waiting') {
      if (!journal.undos.some((step) => journal.undoOf(step)?.blockedAt)) return 'missing';
      await parking.wake(id);
      return 'retried';
    }
    if (isActive(await tracker.records.read(id)) && !(await this.#isHalfStarted(id))) return 'missing';
    if ((await tracker.connection.keys?.retake(newJobOf(job))) === false) return 'duplicate';
    const view = await this.records.update(
      id,
      (stored, { now }) => stored?.job && { ...stored, isRetrying: true, checkAt: now + TIMER_LEASE_MS },
    );
    await this.#startUndos(id, view);
    // A retry of the whole job may have come first.
    const status = await tracker.records.read(id);
    return view.value?.job && (isUndoing(status.value) || !isActive(status)) ? 'retried' : 'missing';
  }

  /**
   * Call it when a job has joined the failed jobs. A retry of its undos cancels the job and deletes it from them. If that retry
   * has overtaken a slow worker, it has found nothing to delete.
   */
  async dropIfCancelled(id: string, queue: string): Promise<void> {
    const { backend } = this.#parts.tracker.connection;
    if (keepsFailedJobs(backend) && (await this.#wasCancelled(id))) await backend.forgetFailed(id, queue);
  }

  /** Ends the round for the descendants. Only their owed undos are left, and it returns whether there may be any. */
  async retireChildren(parent: Journal, { isCancelled = false } = {}): Promise<boolean> {
    const isUnwanted = isCancelled || parent.isUndoable;
    const descendants = await this.#parts.children.treesOf(parent.dependents);
    await this.#parts.children.retireUnpushed(parent, isUnwanted);
    for (const { id, journal } of descendants) {
      if (journal) await this.#parts.children.retireUnpushed(journal, isUnwanted);
      await this.#parts.children.retire(id, parent.isUndoable);
      await this.release(id);
    }
    return descendants.some(mayOwe);
  }

  /** Deletes the journal of a job that has left the failed jobs, unless it owes an undo or leads its parent to one. */
  async release(id: string): Promise<void> {
    const { value: stopped } = await this.unlist(id);
    if (stopped?.job) return;
    const tree = stopped?.parent === undefined ? [] : await this.#parts.children.treesOf([id]);
    if (!tree.some(mayOwe)) await this.forget(id);
  }

  unlist(id: string): Promise<RecordView<StoppedJob>> {
    return this.records.update(
      id,
      (stored, { now }) => stored && { ...stored, isUnlisted: true, checkAt: now + TIMER_LEASE_MS },
    );
  }

  /** Deletes the journal of a job that has ended, and with it any debt. Returns false if it has none, or was retried. */
  async forget(id: string, isExpired = false): Promise<boolean> {
    const { tracker, parking, children } = this.#parts;
    const view = await parking.records.find(id);
    if (view.value?.state !== 'failed' || isActive(await tracker.records.read(id))) return false;
    const journal = await parking.readJournal(id);
    // This write decides a race with a retry.
    const forgotten = view.value.forgotten ?? journal.extent;
    const { value: run } = await parking.records.update(
      id,
      (stored, { record }) =>
        stored && record?.version === view.record?.version
          ? { ...stored, forgotten, cursors: {} }
          : undefined,
      view,
    );
    if (!run?.forgotten) return false;
    // The failed child of a job without undos is still worth a retry of its own.
    if (!isExpired || journal.isUndoable) await this.retireChildren(journal);
    if (isExpired) await tracker.records.update(id, (record) => stepsExpired(record, keptTimeline(journal)));
    for (const { name } of journal.owed)
      tracker.connection.reporter.warn(
        `Job ${id} was forgotten, so its step "${name}" will never be undone.`,
      );
    // If this call is slow, a retry may have started afresh and failed again. That failure must stay.
    const isStillForgotten = async () => (await parking.records.read(id)).value?.forgotten !== undefined;
    // A resumed child would begin with the idempotency keys of its first round.
    if ((journal.hasUndone || journal.round > 0) && (await children.outcomes.read(id)).value)
      await children.retire(id, false, isStillForgotten);
    await children.forget(journal.relatives);
    await journal.erase(forgotten);
    // Nobody can bring back a cancelled job whose journal has expired, so any message that is left is outdated.
    const isOver = isExpired && (await this.records.read(id)).value?.state === 'cancelled';
    await this.records.update(id, async () => ((await isStillForgotten()) ? null : undefined));
    const ended = { ...newRun(0, run.wake), state: 'ended', isGuarded: true } as const;
    if (isOver) await parking.records.update(id, (stored) => stored?.forgotten && ended);
    else await parking.records.leaveTombstone(id, (stored) => stored?.forgotten !== undefined, ENDED_MS);
    // Their journals may have stayed only for this job.
    for (const child of journal.children)
      await this.records.update(child, (stored, { now }) => stored && { ...stored, checkAt: now });
    return true;
  }

  async #wasCancelled(id: string): Promise<boolean> {
    const { tracker, parking } = this.#parts;
    const { value: status } = await tracker.records.read(id);
    if (status !== null) return status.state === 'cancelled';
    // The history has dropped the status. A job that has paid its undos has only its run left.
    const { value: stopped } = await this.records.read(id);
    if (stopped !== null) return stopped.state === 'cancelled';
    return (await parking.records.read(id)).value?.state === 'ended';
  }

  async #findReleased(id: string): Promise<StoppedJob | null> {
    const { connection, records } = this.#parts.tracker;
    const queue = (await records.read(id)).value?.queue;
    const stored = await failedJobsOf(connection.backend, queue)?.findFailed(id, queue);
    const job = stored && jobIn(stored);
    if (job) await this.adopt(job);
    return (await this.records.read(id)).value;
  }

  async #notePruned(body: Buffer): Promise<void> {
    if (!body.includes('"steps":{')) return;
    const { id, steps } = JSON.parse(body.toString()) as JobBody;
    if ((await this.#parts.parking.records.find(id)).value?.wake === steps?.wake) await this.unlist(id);
  }

  /** Whether the status says that the undos run, although nothing has woken the job. */
  async #isHalfStarted(id: string): Promise<boolean> {
    const { tracker, parking } = this.#parts;
    const { value: run } = await parking.records.read(id);
    return run?.state === 'failed' && isUndoing((await tracker.records.read(id)).value);
  }

  /** Returns the status of a job that owes undos, unless another retry has started or paid them. */
  async #owingStatus(id: string, status: StatusView): Promise<JobRecord | null> {
    if (isActive(status)) return null;
    const { value: stopped } = await this.records.read(id);
    if (!stopped?.job) return null;
    return status.value ?? this.statusOf(stopped, (await this.#parts.children.outcomeOf(id))?.isSuspended);
  }

  /** It is safe to repeat. */
  async #startUndos(id: string, view: RecordView<StoppedJob>): Promise<void> {
    const { tracker, parking } = this.#parts;
    const { backend } = tracker.connection;
    const { value: stopped } = view;
    if (!stopped?.job) return;
    const gather = async (seen: StatusView) => {
      const { value: run } = await parking.records.read(id);
      return { run, owing: run?.state === 'failed' ? await this.#owingStatus(id, seen) : null };
    };
    const { facts, view: status } = await tracker.records.decide(id, gather, ({ owing }) =>
      owing ? undoingAgain(owing, Date.now()) : undefined,
    );
    // The worker that ended the job had not finished with it, so the timer starts the undos. Do not read the run again here:
    // if that worker has finished since, the retry would count as done although nothing has started.
    if (!isActive(status) && facts.run?.job) return;
    if (isUndoing(status.value)) {
      if (stopped.state === 'failed' && keepsFailedJobs(backend))
        await backend.forgetFailed(id, stopped.queue);
      await tracker.records.unsettled.update(id, () => null);
      // A worker drops a message from before the child was resumed.
      const { resumedAt } = status.value ?? {};
      const pushedAt = resumedAt ? new Date(resumedAt).toISOString() : stopped.job.body.pushedAt;
      const job = { ...stopped.job, body: { ...stopped.job.body, pushedAt } };
      // If the steps were forgotten meanwhile, the job still needs a delivery to end.
      const undoing = { job, isRetried: true, isUndoing: true, hasUndos: true };
      await parking.change(id, async (run, now) =>
        (run?.state ?? 'failed') === 'failed' && isUndoing((await tracker.records.read(id)).value)
          ? woken({ ...(run ?? newRun(stopped.deadlineAt)), ...undoing }, now)
          : undefined,
      );
    }
    await this.records.update(id, (stored) => stored && { ...stored, isRetrying: false }, view);
  }

  /** Most backends do not say which failed jobs their retention deletes, so each job is looked up at doubling intervals. */
  async #check(id: string, view: RecordView<StoppedJob>, report: Report): Promise<void> {
    const { value: stopped, record, now } = view;
    if (stopped === null || now >= expiryAfter(stopped.deadlineAt).at) {
      const error = new Error('The undo is no longer kept. Undo the step by hand.');
      for (const { name } of stopped?.undos ?? [])
        report({ event: 'job.undo-failed', id, step: name, error });
      return this.records.deleteIf(id, record?.version ?? '');
    }
    const { tracker, parking } = this.#parts;
    const { backend } = tracker.connection;
    const { job, parent, batch, queue, since } = stopped;
    const isNeeded = await this.isNeeded(parent, batch);
    // The caller of `forget()` may have crashed.
    if ((await parking.records.read(id)).value?.forgotten && (await this.forget(id, !job && !isNeeded)))
      return;
    if (job && (stopped.isRetrying || (await this.#isHalfStarted(id)))) return this.#startUndos(id, view);
    if (!job && !isNeeded && (await this.isUnlisted(id, stopped)) && (await this.forget(id, true))) return;
    const isKeptLonger =
      now > stopped.deadlineAt + 15 * DAY_MS &&
      (isNeeded || (keepsFailedJobs(backend) && (await backend.findFailed(id, queue)) !== null));
    if (isKeptLonger) await this.#keepThrough(id, now);
    const checkAt = now + Math.min(Math.max(now - since, TIMER_LEASE_MS), DAY_MS);
    const next = { ...stopped, checkAt, ...(isKeptLonger && { deadlineAt: now }) };
    await this.records.client.write(this.records.replacementOf(id, view, next));
  }

  async #keepThrough(id: string, deadlineAt: number): Promise<void> {
    const { parking, children } = this.#parts;
    const journal = await parking.readJournal(id);
    const { value } = await parking.records.update(id, (run) =>
      run?.state === 'failed' ? { ...run, deadlineAt } : undefined,
    );
    if (value?.state !== 'failed') return;
    await journal.keepThrough(deadlineAt);
    for (const child of journal.relatives)
      await children.outcomes.update(child, (stored) => stored && { ...stored, deadlineAt });
  }
}
