import * as v from 'valibot';
import {
  type JobBody,
  keepsFailedJobs,
  type QueuedJob,
  type StoreOutcome,
  WAKE_MARK,
} from '../../contract/index.js';
import { secretsOf } from '../../jobs/index.js';
import { jobIn, type QueueConnection, summaryOf } from '../../queue/index.js';
import {
  type AckCommit,
  assertWritten,
  type Awaitable,
  type JobTemplate,
  NEW_VERSION,
  newJobOf,
  pushPending,
  type PushTarget,
  Records,
  type Report,
  staysPending,
  TIMER_LEASE_MS,
  WithEffects,
} from '../../state/index.js';
import { Batches } from '../batches/index.js';
import {
  cancelTracked,
  type Claim,
  claimLeftMs,
  isActive,
  isFinished,
  isUndoing,
  isWakeUp,
  type JobRecord,
  retriesStoppedSteps,
  type Tracker,
} from '../tracking/index.js';
import { expiryAfter, Journal, type Page, PAGES } from './journal.js';
import {
  groupOf,
  newRun,
  newToken,
  queued,
  type Run,
  runIn,
  runRecordType,
  type RunView,
  STEPS_PREFIX,
  templateFrom,
  wasForgotten,
  woken,
  wokenIfDue,
} from './run-record.js';

const RELIST_MS = 3_600_000;
/** How long a job waits after the backend has rejected its wake-up. */
const REJECTED_MS = 15_000;

type Change = (run: Run | null, now: number, view: RunView) => Awaitable<Run | undefined>;
type StoredJob = Pick<QueuedJob, 'queue' | 'header' | 'body'>;

/** A delivery that writes the record of its job. That of an untracked job has no claim. */
interface Writer {
  readonly latestRun: RunView;
  readonly claim?: Claim;
}

/** The delivery in which a job has ended. */
export interface LastDelivery {
  readonly wasRedelivered?: boolean;
  readonly ack?: AckCommit | undefined;
  readonly known?: RunView | undefined;
  readonly status?: JobRecord | null;
  /** It is set if this delivery has reached the outcome itself. */
  readonly journal?: Journal | undefined;
}

/** Moves jobs between their queue and their run record. Any number of processes may call any method at once. */
export class Parking {
  readonly records: Records<Run>;
  /** Lists the members of each batch that have parked. */
  readonly #members: Records<string>;
  /** Lists the queues in which jobs have parked. A backend does not know a queue whose jobs are all parked. */
  readonly #queues: Records<number>;
  /** Until when each queue is known to be listed. */
  readonly #listedUntil = new Map<string, number>();
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;
  readonly #pages: Records<Page>;
  /** Returns null until a child has ended. */
  readonly #outcomeOf: (child: string) => Promise<object | null>;
  readonly #target: PushTarget;

  constructor(tracker: Tracker, outcomeOf: (child: string) => Promise<object | null>) {
    const { connection } = tracker;
    const client = () => connection.state('A job with steps');
    this.#connection = connection;
    this.#tracker = tracker;
    this.#outcomeOf = outcomeOf;
    this.#pages = new Records(client, PAGES);
    this.records = new Records(client, runRecordType(connection.timers.kind));
    this.#members = new Records<string>(client, {
      kind: 'steps-member',
      schema: v.string(),
      storage: () => null,
    });
    this.#queues = new Records<number>(client, {
      kind: 'steps-queue',
      prefix: `${connection.name}:`,
      schema: v.number(),
      storage: (deadlineAt) => ({
        expires: expiryAfter(deadlineAt),
        listed: { group: connection.name, position: 0 },
      }),
    });
    this.#target = {
      push: (jobs) => connection.store(jobs, { followUps: true }),
      // The record is the job's only copy, so `change()` parks it again.
      reject: async () => undefined,
    };
    connection.parking = this;
    connection.timers.on(STEPS_PREFIX, async (id, claimed, report) => {
      const view = this.records.viewOf(claimed);
      if (view.value !== null) await this.check(id, view, report);
      else if (view.record !== null) await this.records.deleteIf(id, view.record.version);
    });
  }

  /** Whether a job is under way, or has a journal from which a retry would continue. */
  async mayRun(id: string): Promise<boolean> {
    if (isActive(await this.#tracker.records.read(id))) return true;
    const { value: run } = await this.records.read(id);
    return (run?.state === 'failed' && !run.forgotten) || run?.job !== undefined;
  }

  readJournal(id: string): Promise<Journal> {
    return Journal.read(this.#pages, id);
  }

  /** Changes a record, and pushes its job if the change has woken it. If that push fails, the timer repeats it. */
  async change(id: string, change: Change, known?: RunView, report?: Report): Promise<RunView> {
    let wake: string | undefined;
    const apply = async (run: Run | null, seen: RunView) => {
      const { now } = seen;
      const changed = await change(run, now, seen);
      wake = changed?.state === 'waking' && changed.wake !== run?.wake ? changed.wake : undefined;
      const job = changed?.job;
      if (!changed || !job || wake === undefined) return changed;
      const completion = () => ({
        value: queued(changed, now),
        store: [newJobOf(this.#messageOf(job, wake))],
      });
      return new WithEffects(changed, { completion });
    };
    const view = await this.records.update(id, apply, known);
    const job = view.value?.job;
    if (wake === undefined || job === undefined) return view;
    if (view.value?.state !== 'waking') {
      report?.({ event: 'timer.fired', id });
      return view;
    }
    const whileWaking = (next: (run: Run, now: number) => Run) =>
      this.change(
        id,
        (run, now) => (run?.state === 'waking' && run.wake === wake ? next(run, now) : undefined),
        view,
      );
    const renew = () => whileWaking((run, now) => ({ ...run, checkAt: now + TIMER_LEASE_MS }));
    const [outcome] = (await pushPending(this.#target, [this.#messageOf(job, wake)], renew)) as [
      StoreOutcome,
    ];
    report?.(
      'error' in outcome ? { event: 'timer.failed', id, error: outcome.error } : { event: 'timer.fired', id },
    );
    const next = (run: Run, now: number): Run => {
      if (!('error' in outcome)) return queued(run, now);
      const rejection = summaryOf(outcome.error, secretsOf(null, job.body.args)).message;
      const waits = { until: now + REJECTED_MS, signals: [], children: [], steps: [], rejection };
      return wokenIfDue({ ...run, state: 'parked', waits }, now);
    };
    return staysPending(outcome) ? view : whileWaking(next).catch(() => view);
  }

  /** Notes that a message has arrived, so that it is not pushed again. Returns null if the message is outdated. */
  async admit(job: QueuedJob): Promise<RunView | null> {
    const { id, body, header } = job;
    const wake = body.steps?.wake;
    const mayBeRetry = !isWakeUp(header);
    const view = await this.change(id, async (run, now) => {
      if (run?.wake === wake) return run?.state === 'waking' ? queued(run, now) : undefined;
      // After the job's steps were forgotten, a signal or a frozen worker's copy of the first message has created this record.
      const isLeftOver = !run?.job || (mayBeRetry && run.isRetried === undefined);
      if (run?.state === 'queued' && run.wake === undefined && isLeftOver)
        return { ...run, wake, job: undefined };
      if (run?.state !== 'failed' || !mayBeRetry) return undefined;
      // A retry counts, whichever of the job's messages it brings.
      const { value: status } = await this.#tracker.records.read(id);
      return retriesStoppedSteps(job, status) ? { ...run, wake } : undefined;
    });
    const hasEnded =
      (view.value?.state === 'failed' || view.value?.state === 'ended') && view.value.isGuarded;
    // The outcome is settled and has left the history, so a claim would start the job again.
    if (hasEnded && !mayBeRetry && (await this.#tracker.records.readKept(id)).value === null) return null;
    if (view.value === null || view.value.wake === wake) return view;
    // The worker that parked the job may have crashed before its own check.
    await this.check(id, view);
    return null;
  }

  /** Takes over a job whose message is about to be acked. Without `waits`, it gets a new message at once. */
  async park(
    job: StoredJob,
    deadlineAt: number,
    fields: (run: Run) => Partial<Run>,
    writer: Writer,
  ): Promise<void> {
    const { id, steps, batch } = job.body;
    await this.#listQueue(job.queue, deadlineAt);
    if (batch?.index !== undefined) {
      const storage = { expires: expiryAfter(deadlineAt), listed: { group: batch.id, position: 0 } };
      assertWritten([await this.#members.client.write(this.#members.creationOf(id, batch.id, storage))]);
    }
    const park: Change = async (_, now, seen) => {
      if (await this.#isLate(id, writer, seen)) return undefined;
      const run = runIn(seen, deadlineAt, steps?.wake);
      // Another delivery has parked the job, and only a replay can tell which of the two knew more.
      if (run.state === 'parked') return woken(run, now);
      if (run.state !== 'queued') return undefined;
      // A purge may have deleted the later message, and taken this delivery's claim for a sign of it.
      if (run.wake !== steps?.wake) return run.job && { ...run, checkAt: now };
      const parked = {
        state: 'parked',
        wake: newToken(),
        job: templateFrom(job),
        deadlineAt,
        parkedAt: now,
      } as const;
      return wokenIfDue({ ...run, ...fields(run), ...parked }, now);
    };
    const view = await this.change(id, park, writer.latestRun);
    if (view.value?.state !== 'parked') return;
    this.#connection.timers.expect(view.value.checkAt - view.now);
    // Whoever ended a child or cancelled the job before this write has found nothing to wake.
    await this.check(id, view);
  }

  /** Keeps a copy of a job that may return to its queue, so that it can still be undone if the queue is cleared. */
  keepCopy(job: QueuedJob, deadlineAt: number, writer: Writer): Promise<RunView> {
    return this.change(job.id, async (_, now, seen) => {
      if (await this.#isLate(job.id, writer, seen)) return undefined;
      const run = runIn(seen, deadlineAt, job.body.steps?.wake);
      return run.state !== 'queued' || run.job
        ? undefined
        : queued({ ...run, deadlineAt, job: templateFrom(job) }, now);
    });
  }

  /** Wakes or ends a job if anything calls for that. */
  async check(id: string, known?: RunView, report?: Report): Promise<void> {
    const view = known ?? (await this.records.read(id));
    const { value: seen } = view;
    if (seen?.job === undefined) return;
    const children = seen.waits?.children ?? [];
    const [status, isBatchCancelled, ...outcomes] = await Promise.all([
      this.#tracker.records.read(id),
      this.#isBatchCancelled(seen.job.body),
      ...children.map(this.#outcomeOf),
    ]);
    const isIdle = claimLeftMs(status) === 0;
    const isCancelled = status.value?.state === 'cancelled';
    if (isCancelled && isIdle && seen.state === 'parked' && !seen.hasUndos && children.length === 0) {
      await this.#tracker.records.cancelLaterLinks(seen.job.body);
      const job = jobIn(newJobOf(this.#messageOf(seen.job, seen.wake)));
      if (job !== null) await this.#connection.recordEnd(job, { state: 'cancelled' });
      return this.#tracker.records.dequeued(id, seen.job.body);
    }
    const hasEnded = isBatchCancelled || isFinished(status.value?.state ?? 'waiting');
    const decide: Change = (run, now) => {
      if (run?.job === undefined || run.wake !== seen.wake) return undefined;
      const mustEnd = run.state === 'parked' ? hasEnded : run.state === 'queued' && isCancelled && isIdle;
      if (mustEnd && !run.isUndoing) return woken({ ...run, isUndoing: true }, now);
      if (run.state === 'parked' && outcomes.some(Boolean)) return woken(run, now);
      if (run.checkAt > now) return undefined;
      if (run.state === 'parked') return wokenIfDue(run, now);
      return run.state === 'waking' || isIdle ? woken(run, now) : queued(run, now);
    };
    await this.change(id, decide, view, report);
    if (!isCancelled || seen.isUndoing) return;
    // The job's own delivery may be behind a backlog.
    const isCurrent = async () => isUndoing((await this.#tracker.records.read(id)).value);
    const how = { isSuspended: status.value?.isSuspended, isCurrent };
    await Promise.all(children.map((child) => cancelTracked(this.#tracker, child, how)));
  }

  /** Wakes a job if it is parked. */
  async wake(id: string, fields?: Partial<Run>): Promise<void> {
    await this.change(id, (run, now) =>
      run?.state === 'parked' ? woken({ ...run, ...fields }, now) : undefined,
    );
  }

  /** Wakes a job if it is parked and waits for this child. */
  async childEnded(id: string, child: string): Promise<void> {
    await this.change(id, (run, now) => (run?.waits?.children.includes(child) ? woken(run, now) : undefined));
  }

  /** A worker cancels each of them. Ending one here would wait for the batch's update, which may be the caller. */
  async wakeMembers(batchId: string): Promise<void> {
    await this.#members.forEach(batchId, (id) => this.wake(id, { isUndoing: true }));
  }

  /** Keeps what a retry needs of a job that has ended: its signals and its cursors. */
  async keepForRetry({ id, steps, batch }: JobBody, journal: Journal): Promise<void> {
    await this.records.update(id, async (run, { now }): Promise<Run | undefined> => {
      if (run?.state === 'failed') return undefined;
      // A slow call may come after the retry.
      const { value: status } = await this.#tracker.records.readKept(id);
      if (status?.state !== 'failed' && (status?.state !== 'cancelled' || isUndoing(status)))
        return undefined;
      if (batch !== undefined) await this.#members.deleteIf(id, NEW_VERSION);
      return {
        ...newRun(Math.max(journal.deadlineAt ?? 0, now), steps?.wake),
        ...(run && !journal.isUndoable && { keys: run.keys }),
        cursors: run?.cursors ?? {},
        signals: run?.signals.filter((signal) => !journal.takenSignals.has(signal.id)) ?? [],
        state: 'failed',
        isGuarded: true,
      };
    });
  }

  /** Deletes all but the token of the message with which the job has ended. That keeps a slow worker from parking it again. */
  async end(
    { id, steps, batch }: Pick<JobBody, 'id' | 'steps' | 'batch'>,
    { wasRedelivered, ack, known }: LastDelivery,
  ): Promise<void> {
    if (batch !== undefined) await this.#members.deleteIf(id, NEW_VERSION);
    const hadPredecessor = wasRedelivered || (known && wasForgotten(known));
    const ended = (run: Run | null): Run | null =>
      run?.wake === undefined && !hadPredecessor
        ? null
        : { ...newRun(run?.deadlineAt ?? 0, steps?.wake), state: 'ended', isGuarded: true };
    await this.records.end(ack, id, ended, known);
  }

  /** Returns the number of jobs that are parked or being woken. */
  async count(queue: string): Promise<number> {
    const { client, kind } = this.records;
    return client.store.count(kind, groupOf(queue, 'parked'));
  }

  /** Returns the queues that have parked jobs. */
  async queues(): Promise<string[]> {
    const queues: string[] = [];
    await this.#queues.forEach(this.#connection.name, async (queue) => {
      if ((await this.count(queue)) > 0) queues.push(queue);
    });
    return queues.sort();
  }

  /** Whether another worker has ended the job while this one was frozen, and the job's steps have been forgotten since. */
  async #isLate(id: string, { latestRun, claim }: Writer, { value: run, record }: RunView): Promise<boolean> {
    const isUnknown = run === null || (run.replacesTombstone && !run.job);
    if (!isUnknown || (record ?? latestRun.record) === null) return false;
    if (claim) return !claim.owns((await this.#tracker.records.read(id)).value);
    return record !== null && record.version !== latestRun.record?.version;
  }

  #messageOf({ queue, header, body }: JobTemplate, wake: string | undefined): JobTemplate {
    const { backend } = this.#connection;
    // A redrive from a dead-letter queue that we do not know would keep the mark.
    const isMarked = backend.capabilities.freeDeferral && keepsFailedJobs(backend);
    return {
      queue,
      header: isMarked ? { ...header, graceRounds: WAKE_MARK } : header,
      body: { ...body, readyAt: Date.now(), steps: body.steps && { ...body.steps, wake } },
    };
  }

  async #listQueue(queue: string, deadlineAt: number): Promise<void> {
    if (deadlineAt < (this.#listedUntil.get(queue) ?? 0)) return;
    await this.#queues.update(queue, (stored) => ((stored ?? 0) < deadlineAt ? deadlineAt : undefined));
    if (this.#listedUntil.size >= 1_000) this.#listedUntil.clear();
    this.#listedUntil.set(queue, deadlineAt + RELIST_MS);
  }

  async #isBatchCancelled({ batch }: JobBody): Promise<boolean> {
    if (batch?.index === undefined) return false;
    return (await this.#connection.feature(Batches).records.read(batch.id)).value?.state === 'cancelled';
  }
}
