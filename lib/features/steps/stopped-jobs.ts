import { inKnownQueue, type JobBody, keepsFailedJobs, type RetryOutcome } from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';
import { type JobTemplate, newJobOf, Records, type RecordView, type Report } from '../../state/index.js';
import { Batches, batchIn } from '../batches/index.js';
import {
  cancelStatus,
  claimLeftMs,
  isActive,
  isDeleted,
  isUndoing,
  type JobRecord,
  restored,
  type StatusView,
  stepsExpired,
  type Tracker,
  waitForWorker,
} from '../tracking/index.js';
import { withDeadline } from './child-outcome.js';
import { type Children, failedJobsOf, mayOwe } from './children.js';
import { expiryAfter, type Extent, type Journal } from './journal.js';
import type { Parking } from './parking.js';
import {
  ENDED_MS,
  expired,
  forgetting,
  hasStopped,
  keptThrough,
  type Run,
  stageOfRun,
  wokenForUndos,
} from './run-record.js';
import {
  checkedAgainLater,
  dueNow,
  expiresSoon,
  mayBeListed,
  noted,
  retryAccepted,
  retryStarted,
  stageOfStopped,
  STOPPED_PREFIX,
  type StoppedJob,
  stoppedRecordType,
  unlisted,
} from './stopped-record.js';
import { keptTimeline } from './timeline.js';

/** The classes that read and write the records of jobs with steps. */
export interface StepsParts {
  readonly tracker: Tracker;
  readonly parking: Parking;
  readonly children: Children;
  readonly stopped: StoppedJobs;
}

/** Keeps the journal of a job for as long as the job can be retried or owes an undo, and then deletes it. */
export class StoppedJobs {
  readonly records: Records<StoppedJob>;
  readonly #parts: StepsParts;

  constructor(parts: StepsParts) {
    const { connection, records } = parts.tracker;
    this.#parts = parts;
    this.records = new Records(() => records.client, stoppedRecordType(connection.timers.kind));
    const { onPruned } = connection.backend;
    // After an error, the records expire.
    if (onPruned instanceof Set) onPruned.add((body) => void this.#notePruned(body).catch(() => undefined));
    connection.timers.on(STOPPED_PREFIX, this.records, (id, view, report) =>
      this.#check(id, this.records.viewOf(view), report),
    );
  }

  /** `isCurrent` keeps a slow call from overwriting what a later delivery has noted. */
  async note(
    job: JobTemplate,
    journal: Journal,
    state: StoppedJob['state'],
    isCurrent: () => Promise<boolean>,
  ): Promise<void> {
    const prepare = async ({ now }: RecordView<StoppedJob>): Promise<boolean> => {
      if (!(await isCurrent())) return false;
      // The journal must last as long as this record.
      if (state !== 'waiting' && now > (journal.deadlineAt ?? now)) await journal.keepThrough(now);
      return true;
    };
    await this.records.decide(job.body.id, prepare, (applies, { value, now }) =>
      applies ? noted(value, job, journal, state, now) : undefined,
    );
  }

  /** Notes a failed job that version 0.3.0 has left. */
  async adopt(job: JobTemplate): Promise<void> {
    const { parking } = this.#parts;
    const { id } = job.body;
    const isCurrent = async () => hasStopped((await parking.records.read(id)).value);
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
  async isUnlisted(id: string, stopped: StoppedJob): Promise<boolean> {
    if (!mayBeListed(stopped)) return true;
    return !this.#mayBeKeptByOthers(stopped) && isDeleted(this.#parts.tracker, id, stopped.queue);
  }

  /** Any application's worker may get the timer. If it keeps no failed jobs, it cannot see those that other workers keep. */
  #mayBeKeptByOthers(stopped: StoppedJob): boolean {
    const { connection } = this.#parts.tracker;
    return (
      mayBeListed(stopped) && !keepsFailedJobs(connection.backend) && connection.isOthersQueue(stopped.queue)
    );
  }

  /** Returns the name of a job that has no status, or undefined if no copy of the job is left. */
  async nameOf(id: string): Promise<string | undefined> {
    const { value: stopped } = await this.records.read(id);
    if (stopped?.job) return stopped.job.body.class;
    const { backend } = this.#parts.tracker.connection;
    if (stopped === null || !keepsFailedJobs(backend)) return undefined;
    const failed = await inKnownQueue(backend).findFailed(id, stopped.queue);
    return failed ? jobIn(failed)?.body.class : undefined;
  }

  /** Whether the parent or the batch of a job can still retry it. */
  async isNeeded(parent: string | undefined, batch: string | undefined): Promise<boolean> {
    const { parking, tracker } = this.#parts;
    if (parent !== undefined) return parking.mayRun(parent);
    const record = batch && batchIn(await tracker.connection.feature(Batches).records.read(batch));
    return !!record && record.state !== 'cancelled';
  }

  /** Waits for a moment if a job has just ended, so that an operator's call finds its records. */
  async waitForRecords(id: string): Promise<void> {
    await waitForWorker(() => this.#isStopping(id).catch(() => false));
  }

  /** Runs the owed undos of a job, and nothing else. A failed job becomes a cancelled one. */
  async retryUndos(id: string): Promise<RetryOutcome> {
    const { parking } = this.#parts;
    const { value: run } = await parking.records.find(id);
    if (run === null || run.forgotten) return 'missing';
    const journal = await parking.readJournal(id);
    if (journal.debts.length === 0) return 'missing';
    const stopped = (await this.records.read(id)).value ?? (await this.#findReleased(id));
    if (!stopped?.job) return 'missing';
    if (stopped.state !== 'waiting') return this.#acceptRetry(id, stopped.job);
    // The job has not ended, and only an undo that waits for a deploy can be tried sooner.
    if (!journal.undos.some((step) => journal.undoOf(step)?.blockedAt)) return 'missing';
    await parking.wake(id);
    return 'retried';
  }

  /** Runs the owed undos of a job's descendants, the youngest first. */
  async retryUndosBelow(parent: Journal): Promise<void> {
    for (const { id } of await this.#parts.children.treesOf(parent.dependents)) await this.retryUndos(id);
  }

  /**
   * Call it when a job has joined the failed jobs. A retry of its undos cancels the job and deletes it from them. If that retry
   * has overtaken a slow worker, it has found nothing to delete.
   */
  async dropIfCancelled(id: string, queue: string): Promise<void> {
    const { backend } = this.#parts.tracker.connection;
    if (keepsFailedJobs(backend) && (await this.#wasCancelled(id)))
      await inKnownQueue(backend).forgetFailed(id, queue);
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
    return this.records.update(id, (stored, { now }) => unlisted(stored, now));
  }

  /** Deletes the journal of a job that has ended, and with it any debt. Returns false if it has none, or was retried. */
  async forget(id: string, isExpired = false): Promise<boolean> {
    const { tracker, parking } = this.#parts;
    const seen = await parking.records.find(id);
    if (!hasStopped(seen.value) || isActive(await tracker.records.read(id))) return false;
    const journal = await parking.readJournal(id);
    const pages = seen.value?.forgotten ?? journal.extent;
    const { value: run } = await parking.records.update(id, (_, view) => forgetting(view, seen, pages), seen);
    if (!run?.forgotten) return false;
    // The failed child of a job without undos is still worth a retry of its own.
    if (!isExpired || journal.isUndoable) await this.retireChildren(journal);
    if (isExpired) await tracker.records.update(id, (record) => stepsExpired(record, keptTimeline(journal)));
    await this.#deleteJournal(id, journal, pages);
    await this.#deleteRecords(id, run, isExpired);
    // Their journals may have stayed only for this job.
    for (const child of journal.children)
      await this.records.update(child, (stored, { now }) => dueNow(stored, now));
    return true;
  }

  async #deleteJournal(id: string, journal: Journal, pages: Extent): Promise<void> {
    const { tracker, children } = this.#parts;
    for (const { name } of journal.owed)
      tracker.connection.reporter.warn(
        `The stored steps of job ${id} were deleted, so its step "${name}" will never be undone.`,
      );
    // A resumed child would begin with the idempotency keys of its first round.
    if ((journal.hasUndone || journal.round > 0) && (await children.outcomes.read(id)).value)
      await children.retire(id, false, () => this.#isBeingForgotten(id));
    await children.forget(journal.relatives);
    await journal.erase(pages);
  }

  async #deleteRecords(id: string, { wake }: Run, isExpired: boolean): Promise<void> {
    const { records: runs } = this.#parts.parking;
    const isOver = isExpired && (await this.records.read(id)).value?.state === 'cancelled';
    await this.records.decide(
      id,
      () => this.#isBeingForgotten(id),
      (applies) => (applies ? null : undefined),
    );
    if (isOver) await runs.update(id, (run) => expired(run, wake));
    else await runs.leaveTombstone(id, (run) => run?.forgotten !== undefined, ENDED_MS);
  }

  /** While a slow `forget()` is in flight, a retry may start afresh and fail again. That failure must stay. */
  async #isBeingForgotten(id: string): Promise<boolean> {
    return (await this.#parts.parking.records.read(id)).value?.forgotten !== undefined;
  }

  /** Whether a job already shows as failed or as owing, while its worker still writes its other records. */
  async #isStopping(id: string): Promise<boolean> {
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

  async #wasCancelled(id: string): Promise<boolean> {
    const { tracker, parking } = this.#parts;
    const { value: status } = await tracker.records.read(id);
    if (status !== null) return status.state === 'cancelled';
    // The history has dropped the status. A job that has paid its undos has only its run left.
    const { value: stopped } = await this.records.read(id);
    if (stopped !== null) return stopped.state === 'cancelled';
    return stageOfRun((await parking.records.read(id)).value) === 'ended';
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
    return hasStopped(run) && isUndoing((await tracker.records.read(id)).value);
  }

  /** Returns the status of a job that owes undos, unless another retry has started or paid them. */
  async #owingStatus(id: string, status: StatusView): Promise<JobRecord | null> {
    if (isActive(status)) return null;
    const { value: stopped } = await this.records.read(id);
    if (!stopped?.job) return null;
    return status.value ?? this.statusOf(stopped, (await this.#parts.children.outcomeOf(id))?.isSuspended);
  }

  async #acceptRetry(id: string, job: JobTemplate): Promise<RetryOutcome> {
    const { records: statuses, connection } = this.#parts.tracker;
    if (isActive(await statuses.read(id)) && !(await this.#isHalfStarted(id))) return 'missing';
    const releaseKey = await connection.keys?.retake(newJobOf(job));
    if (releaseKey === null) return 'duplicate';
    const view = await this.records.update(id, (stored, { now }) => retryAccepted(stored, now));
    if (!view.value?.job) await releaseKey?.();
    await this.#startUndos(id, view);
    // A retry of the whole job may have come first.
    const status = await statuses.read(id);
    return view.value?.job && (isUndoing(status.value) || !isActive(status)) ? 'retried' : 'missing';
  }

  /** It is safe to repeat. */
  async #startUndos(id: string, view: RecordView<StoppedJob>): Promise<void> {
    const { tracker, parking } = this.#parts;
    const { backend } = tracker.connection;
    const { value: stopped } = view;
    if (!stopped?.job) return;
    const select = async (seen: StatusView) => {
      const { value: run } = await parking.records.read(id);
      return { run, status: hasStopped(run) ? await this.#owingStatus(id, seen) : null };
    };
    const { selected, view: status } = await cancelStatus(tracker.records, id, {
      select,
      cause: { type: 'undos-retried' },
    });
    // The worker that ended the job had not finished with it, so the timer starts the undos. Do not read the run again here:
    // if that worker has finished since, the retry would count as done although nothing has started.
    if (!isActive(status) && selected.run?.job) return;
    if (isUndoing(status.value)) {
      if (stopped.state === 'failed' && keepsFailedJobs(backend))
        await inKnownQueue(backend).forgetFailed(id, stopped.queue);
      await tracker.records.unsettled.update(id, () => null);
      // A worker drops a message from before the child was resumed.
      const { resumedAt } = status.value ?? {};
      const pushedAt = resumedAt ? new Date(resumedAt).toISOString() : stopped.job.body.pushedAt;
      const job = { ...stopped.job, body: { ...stopped.job.body, pushedAt } };
      await parking.change(id, async ({ value: run, now }) => {
        const mustWake =
          (run === null || hasStopped(run)) && isUndoing((await tracker.records.read(id)).value);
        return mustWake ? wokenForUndos(run, job, stopped.deadlineAt, now) : undefined;
      });
    }
    await this.records.update(id, retryStarted, view);
  }

  /** Most backends do not say which failed jobs their retention deletes, so each job is looked up at doubling intervals. */
  async #check(id: string, view: RecordView<StoppedJob>, report: Report): Promise<void> {
    const { value: stopped, now } = view;
    if (stopped === null || now >= expiryAfter(stopped.deadlineAt).at) return this.#expire(id, view, report);
    const stage = stageOfStopped(stopped);
    const isNeeded = await this.isNeeded(stopped.parent, stopped.batch);
    const isUnused = stage === 'kept' && !isNeeded;
    // The caller of `forget()` or of `retryUndos()` may have crashed.
    if ((await this.#isBeingForgotten(id)) && (await this.forget(id, isUnused))) return;
    if (stage === 'retrying' || (stage !== 'kept' && (await this.#isHalfStarted(id))))
      return this.#startUndos(id, view);
    if (isUnused && (await this.isUnlisted(id, stopped)) && (await this.forget(id, true))) return;
    const deadlineAt = await this.#renewedDeadline(id, stopped, isNeeded, now);
    await this.records.client.write(
      this.records.replacementOf(id, view, checkedAgainLater(stopped, deadlineAt, now)),
    );
  }

  async #expire(
    id: string,
    { value: stopped, record }: RecordView<StoppedJob>,
    report: Report,
  ): Promise<void> {
    const error = new Error('The undo is no longer kept. Undo the step by hand.');
    for (const { name } of stopped?.undos ?? []) report({ event: 'job.undo-failed', id, step: name, error });
    await this.records.deleteIf(id, record?.version ?? '');
  }

  /** Keeps the records of a job from expiring while it can be retried. Returns the deadline from which their expiry counts. */
  async #renewedDeadline(id: string, stopped: StoppedJob, isNeeded: boolean, now: number): Promise<number> {
    const { parking, tracker } = this.#parts;
    const { backend } = tracker.connection;
    if (!expiresSoon(stopped, now)) return stopped.deadlineAt;
    const canBeRetried =
      isNeeded ||
      this.#mayBeKeptByOthers(stopped) ||
      (keepsFailedJobs(backend) && (await inKnownQueue(backend).findFailed(id, stopped.queue)) !== null);
    const deadlineAt = canBeRetried ? now : stopped.deadlineAt;
    // The records of a job with the default deadline would otherwise outlast this one by months.
    if ((await parking.records.read(id)).value?.deadlineAt !== deadlineAt)
      await this.#keepThrough(id, deadlineAt);
    return deadlineAt;
  }

  async #keepThrough(id: string, deadlineAt: number): Promise<void> {
    const { parking, children } = this.#parts;
    const journal = await parking.readJournal(id);
    const { value } = await parking.records.update(id, (run) => keptThrough(run, deadlineAt));
    if (!hasStopped(value)) return;
    await journal.keepThrough(deadlineAt);
    for (const child of journal.relatives)
      await children.outcomes.update(child, (stored) => withDeadline(stored, deadlineAt));
  }
}
