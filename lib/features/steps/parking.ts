import * as v from 'valibot';
import {
  canBrowse,
  graceRoundsOf,
  type JobBody,
  keepsFailedJobs,
  marksOf,
  type QueuedJob,
  type StateWrite,
  type StoreOutcome,
} from '../../contract/index.js';
import { BoundedCache } from '../../internal/bounded-cache.js';
import { Secrets } from '../../jobs/index.js';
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
  type RecordView,
  type Report,
  staysPending,
  WithEffects,
} from '../../state/index.js';
import { Batches } from '../batches/index.js';
import {
  cancelTracked,
  type Claim,
  claimLeftMs,
  hasDelayedMessage,
  isActive,
  isFinished,
  isUndoing,
  type JobRecord,
  retriesStoppedSteps,
  type StatusView,
  type Tracker,
} from '../tracking/index.js';
import type { ChildOutcome } from './child-outcome.js';
import { expiryAfter, Journal, type JournalCopy, type Page, PAGES } from './journal.js';
import { mapChildren } from './off-heap.js';
import {
  canEndInPlace,
  type CheckFacts,
  checked,
  copied,
  ended,
  received,
  type Handover,
  hasGuardedOutcome,
  hasStopped,
  isAmbiguous,
  isChildLookupDue,
  isLookupDue,
  lingering,
  parked,
  queued,
  rejected,
  type Run,
  runGroupOf,
  runRecordType,
  type RunView,
  stageOfRun,
  STEPS_PREFIX,
  stillWaking,
  stopped,
  type WakeReason,
  wasForgotten,
  wokenByChild,
  wokenIfParked,
} from './run-record.js';

const RELIST_MS = 3_600_000;
/** How many queues a process remembers having listed. */
const MAX_LISTED_QUEUES = 1_000;

/** Applies a transition of `run-record.ts`, after reading the facts that it needs. It is called again after a conflict. */
type RunChange = (view: RunView) => Awaitable<Run | undefined>;

/** A delivery that writes the record of its job. That of an untracked job has no claim. */
interface Writer {
  readonly latestRun: RunView;
  readonly claim?: Claim;
}

/** What a check asks about the children that a job waits for. */
interface ChildFacts {
  /** Returns null until a child has ended. */
  outcomeOf(id: string): Promise<object | null>;
  lostAmong(ids: readonly string[]): Promise<readonly string[]>;
}

/** The delivery in which a job has ended. */
export interface LastDelivery {
  readonly wasRedelivered?: boolean;
  readonly ack?: AckCommit | undefined;
  readonly known?: RunView | undefined;
  readonly status?: JobRecord | null;
  /** It is set if this delivery has reached the outcome itself. */
  readonly journal?: Journal | undefined;
  /** The records of the children whose ends this delivery has seen. */
  readonly outcomes?: ReadonlyMap<string, RecordView<ChildOutcome>> | undefined;
}

/** Moves jobs between their queue and their run record. Any number of processes may call any method at once. */
export class Parking {
  readonly records: Records<Run>;
  /** Lists the members of each batch that have parked. */
  readonly #members: Records<string>;
  /** Lists the queues in which jobs have parked. A backend does not know a queue whose jobs are all parked. */
  readonly #queues: Records<number>;
  /** Until when each queue is known to be listed. */
  readonly #listedUntil = new BoundedCache<string, number>(MAX_LISTED_QUEUES);
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;
  readonly #pages: Records<Page>;
  readonly #children: () => ChildFacts;
  readonly #target: PushTarget;

  constructor(tracker: Tracker, children: () => ChildFacts) {
    const { connection } = tracker;
    const client = () => connection.state('A job with steps');
    this.#connection = connection;
    this.#tracker = tracker;
    this.#children = children;
    this.#pages = new Records(client, PAGES);
    this.records = new Records(client, runRecordType(connection.timers.kind, canBrowse(connection.backend)));
    this.#members = new Records<string>(client, {
      kind: 'steps-member',
      schema: v.string(),
      storage: () => null,
    });
    this.#queues = new Records<number>(client, {
      kind: 'steps-queue',
      prefix: `${connection.storedName}:`,
      schema: v.number(),
      storage: (deadlineAt) => ({
        expires: expiryAfter(deadlineAt),
        listed: { group: connection.storedName, position: 0 },
      }),
    });
    this.#target = {
      push: (jobs) => connection.store(jobs, { followUps: true }),
      // The record is the job's only copy, so `#push()` parks it again.
      reject: async () => undefined,
    };
    connection.timers.on(STEPS_PREFIX, this.records, async (id, view, report) => {
      await this.check(id, this.records.viewOf(view), report);
    });
  }

  /** Whether a job is under way, or has a journal from which a retry would continue. */
  async mayRun(id: string): Promise<boolean> {
    if (isActive(await this.#tracker.records.read(id))) return true;
    const { value: run } = await this.records.read(id);
    return stageOfRun(run) === 'stopped' || run?.job !== undefined;
  }

  readJournal(id: string, knownLength?: number, copy?: JournalCopy): Promise<Journal> {
    return Journal.read(this.#pages, id, knownLength, copy);
  }

  /** Changes a record, and pushes its job if the change has woken it. If that push fails, the timer repeats it. */
  async change(id: string, change: RunChange, known?: RunView, report?: Report): Promise<RunView> {
    return (await this.decide(id, change, (next) => next, known, report)).view;
  }

  /** Like `change()`, with the arguments and the result of `Records.decide()`. */
  async decide<Facts>(
    id: string,
    gather: (view: RunView) => Awaitable<Facts>,
    change: (facts: Facts, view: RunView) => Awaited<ReturnType<RunChange>>,
    known?: RunView,
    report?: Report,
  ): Promise<{ facts: Facts; view: RunView }> {
    const attempt = async (seen: RunView) => {
      const facts = await gather(seen);
      const next = change(facts, seen);
      const isWoken = next?.state === 'waking' && next.wake !== seen.value?.wake;
      return { facts, next, wake: isWoken ? next.wake : undefined };
    };
    const { facts: counted, view } = await this.records.decide(
      id,
      attempt,
      ({ next, wake }, { now }) => (next?.job && wake ? this.#withMessage(next, next.job, now) : next),
      known,
    );
    const { facts, wake } = counted;
    const job = view.value?.job;
    if (wake === undefined || job === undefined) return { facts, view };
    if (stageOfRun(view.value) === 'waking')
      return { facts, view: await this.#push(job, wake, view, report) };
    report?.({ event: 'timer.fired', id });
    return { facts, view };
  }

  /** Notes that a message has arrived, so that it is not pushed again. Returns null if the message is outdated. */
  async admit(job: QueuedJob): Promise<RunView | null> {
    const { id, body, header } = job;
    const { records: statuses } = this.#tracker;
    const message = { wake: body.steps?.wake, mayBeRetry: !marksOf(header).isWakeUp };
    const view = await this.change(id, async ({ value: run, now }) => {
      const isRetry = isAmbiguous(run, message) && retriesStoppedSteps(job, (await statuses.read(id)).value);
      return received(run, message, isRetry, now);
    });
    // If the outcome has left the history, a claim would start the job again.
    const isAfterEnd = hasGuardedOutcome(view.value) && !message.mayBeRetry;
    if (isAfterEnd && (await statuses.readKept(id)).value === null) return null;
    if (view.value === null || view.value.wake === message.wake) return view;
    // The worker that parked the job may have crashed before its own check.
    await this.check(id, view);
    return null;
  }

  /** Takes over a job whose message is about to be acked. */
  async park(job: JobTemplate, deadlineAt: number, writer: Writer, handover?: Handover): Promise<void> {
    const { id, batch } = job.body;
    await this.#listQueue(job.queue, deadlineAt);
    if (batch?.index !== undefined) {
      const storage = { expires: expiryAfter(deadlineAt), listed: { group: batch.id, position: 0 } };
      assertWritten([await this.#members.client.write(this.#members.creationOf(id, batch.id, storage))]);
    }
    const park: RunChange = async (seen) =>
      (await this.#isLate(id, writer, seen)) ? undefined : parked(seen, job, deadlineAt, handover);
    const view = await this.change(id, park, writer.latestRun);
    if (view.value?.state !== 'parked') return;
    this.#connection.timers.expect(view.value.checkAt - view.now);
    // Whoever ended a child or cancelled the job before this write has found nothing to wake.
    await this.check(id, view);
  }

  /** Keeps a copy of a job that may return to its queue, so that it can still be undone if the queue is cleared. */
  keepCopy(job: QueuedJob, deadlineAt: number, writer: Writer): Promise<RunView> {
    const copy: RunChange = async (seen) =>
      (await this.#isLate(job.id, writer, seen)) ? undefined : copied(seen, job, deadlineAt);
    return this.change(job.id, copy, writer.latestRun);
  }

  /**
   * Wakes or ends a job if anything calls for that. A cancelled job ends here if it has nothing to undo. Otherwise it is woken
   * for its undos, and the children that it waits for are cancelled.
   */
  async check(id: string, known?: RunView, report?: Report): Promise<void> {
    const view = known ?? (await this.records.read(id));
    const { value: run } = view;
    if (run?.job === undefined) return;
    const { status, facts } = await this.#factsOf(run, run.job, view.now);
    if (facts.isCancelled && facts.isIdle && canEndInPlace(run)) return this.#endCancelled(run.job, run.wake);
    await this.change(id, ({ value, now }) => checked(value, facts, now), view, report);
    // The job's own delivery may be behind a backlog.
    if (facts.isCancelled && !run.isUndoing) await this.#cancelChildren(id, run, status);
  }

  /** Wakes a job if it is parked. */
  async wake(id: string, reason: WakeReason = {}): Promise<void> {
    await this.change(id, ({ value, now }) => wokenIfParked(value, reason, now));
  }

  /** Lets the later deliveries of a job wait this long for code outside its steps, and wakes the job if it is parked. */
  async linger(id: string, ms: number): Promise<void> {
    await this.change(id, ({ value, now }) => lingering(value, ms, now));
  }

  /** Wakes a job if it is parked and waits for this child. `known` must have been read after the child's end. */
  async childEnded(id: string, child: string, known?: RunView): Promise<void> {
    await this.change(id, ({ value, now }) => wokenByChild(value, child, now), known);
  }

  /** Like `childEnded()`, in one commit with `write`. Returns false unless that is known to be applied. */
  async wakeWith(id: string, child: string, known: RunView, write: StateWrite): Promise<boolean> {
    // Siblings often end together, and all but one of their commits would conflict.
    if (known.value?.waits?.children.length !== 1) return false;
    const waking = wokenByChild(known.value, child, known.now);
    if (waking?.job === undefined) return false;
    const { status } = await this.records.client.commits.atOnce({
      writes: [this.records.replacementOf(id, known, queued(waking, known.now)), write],
      store: [newJobOf(this.#messageOf(waking.job, waking.wake))],
    });
    return status === 'applied';
  }

  /** A worker cancels each of them. Ending one here would wait for the batch's update, which may be the caller. */
  async wakeMembers(batchId: string): Promise<void> {
    await this.#members.forEach(batchId, (id) => this.wake(id, { isUndoing: true }));
  }

  /** Keeps what a retry needs of a job that has ended: its signals and its cursors. */
  async keepForRetry({ id, steps, batch }: JobBody, journal: Journal): Promise<void> {
    const prepare = async ({ value: run }: RunView): Promise<boolean> => {
      if (hasStopped(run)) return false;
      // A slow call may come after the retry.
      const { value: status } = await this.#tracker.records.readKept(id);
      const hasEnded = status?.state === 'failed' || (status?.state === 'cancelled' && !isUndoing(status));
      if (hasEnded && batch !== undefined) await this.#members.deleteIf(id, NEW_VERSION);
      return hasEnded;
    };
    await this.records.decide(id, prepare, (hasEnded, { value, now }) =>
      hasEnded ? stopped(value, steps?.wake, journal, now) : undefined,
    );
  }

  /** Ends the run of a job that cannot be retried. */
  async end(
    { id, steps, batch }: Pick<JobBody, 'id' | 'steps' | 'batch'>,
    { wasRedelivered = false, ack, known }: LastDelivery,
  ): Promise<void> {
    if (batch !== undefined) await this.#members.deleteIf(id, NEW_VERSION);
    const hadPredecessor = wasRedelivered || (known !== undefined && wasForgotten(known));
    await this.records.end(ack, id, (run) => ended(run, steps?.wake, hadPredecessor), known);
  }

  /** Returns the number of jobs that are parked or being woken. */
  async count(queue: string): Promise<number> {
    const { client, kind } = this.records;
    return client.store.count(kind, runGroupOf(queue, 'parked'));
  }

  /** Returns the queues that have parked jobs. */
  async queues(): Promise<string[]> {
    const queues: string[] = [];
    await this.#queues.forEach(this.#connection.storedName, async (queue) => {
      if ((await this.count(queue)) > 0) queues.push(queue);
    });
    return queues.sort();
  }

  /** Where one commit can store the message with the record, the job skips the stage `waking`. */
  #withMessage(waking: Run, job: JobTemplate, now: number): WithEffects<Run> {
    const completion = () => ({
      value: queued(waking, now),
      store: [newJobOf(this.#messageOf(job, waking.wake))],
    });
    return new WithEffects(waking, { completion });
  }

  /** Pushes the message of a waking job, and returns the record after that. */
  async #push(job: JobTemplate, wake: string, view: RunView, report?: Report): Promise<RunView> {
    const { id, args } = job.body;
    const whileWaking = (next: (run: Run, now: number) => Run) =>
      this.change(
        id,
        ({ value: run, now }) => (run?.state === 'waking' && run.wake === wake ? next(run, now) : undefined),
        view,
      );
    const outcomes = await pushPending(this.#target, [this.#messageOf(job, wake)], () =>
      whileWaking(stillWaking),
    );
    const outcome = outcomes[0] as StoreOutcome;
    if (!('error' in outcome)) {
      report?.({ event: 'timer.fired', id });
      return whileWaking(queued).catch(() => view);
    }
    report?.({ event: 'timer.failed', id, error: outcome.error });
    if (staysPending(outcome)) return view;
    const { message } = summaryOf(outcome.error, Secrets.of(null, args));
    return whileWaking((run, now) => rejected(run, message, now)).catch(() => view);
  }

  async #factsOf(
    run: Run,
    { queue, body }: JobTemplate,
    now: number,
  ): Promise<{ status: StatusView; facts: CheckFacts }> {
    const { wake, waits } = run;
    const [children, awaited] = [this.#children(), waits?.children ?? []];
    const [status, isBatchCancelled, ends] = await Promise.all([
      this.#tracker.records.read(body.id),
      this.#isBatchCancelled(body),
      mapChildren(awaited, async (id) => (await children.outcomeOf(id)) !== null),
    ]);
    const facts = {
      wake,
      isIdle: claimLeftMs(status) === 0,
      isCancelled: status.value?.state === 'cancelled',
      isOver: isBatchCancelled || (status.value !== null && isFinished(status.value.state)),
      hasChildEnded: ends.includes(true),
      hasLostChild: isChildLookupDue(run, now) && (await children.lostAmong(awaited)).length > 0,
      isDelayed: hasDelayedMessage(status),
      isMissing: isLookupDue(run, now) && (await this.#isMissing(queue, body.id, status)),
    };
    return { status, facts };
  }

  async #isMissing(queue: string, id: string, status: StatusView): Promise<boolean> {
    const { backend } = this.#connection;
    if (!canBrowse(backend) || !isActive(status) || claimLeftMs(status) > 0) return false;
    return (await backend.findJob(queue, id)) === null;
  }

  /** Does what a worker does with the message of a cancelled job. For steps, `recordEnd()` leads to `endJob()`. */
  async #endCancelled(template: JobTemplate, wake: string | undefined): Promise<void> {
    const { body } = template;
    await this.#tracker.records.cancelLaterLinks(body);
    const job = jobIn(newJobOf(this.#messageOf(template, wake)));
    if (job !== null) await this.#connection.recordEnd(job, { state: 'cancelled' });
    await this.#tracker.records.dequeued(body.id, template);
  }

  async #cancelChildren(id: string, { waits }: Run, status: StatusView): Promise<void> {
    const isCurrent = async () => isUndoing((await this.#tracker.records.read(id)).value);
    const how = { isSuspended: status.value?.isSuspended, isCurrent };
    await Promise.all((waits?.children ?? []).map((child) => cancelTracked(this.#tracker, child, how)));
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
      header: isMarked ? { ...header, graceRounds: graceRoundsOf({ isWakeUp: true }) } : header,
      body: { ...body, readyAt: Date.now(), steps: body.steps && { ...body.steps, wake } },
    };
  }

  async #listQueue(queue: string, deadlineAt: number): Promise<void> {
    if (deadlineAt < (this.#listedUntil.get(queue) ?? 0)) return;
    await this.#queues.update(queue, (stored) => ((stored ?? 0) < deadlineAt ? deadlineAt : undefined));
    this.#listedUntil.set(queue, deadlineAt + RELIST_MS);
  }

  async #isBatchCancelled({ batch }: JobBody): Promise<boolean> {
    if (batch?.index === undefined) return false;
    return (await this.#connection.feature(Batches).records.read(batch.id)).value?.state === 'cancelled';
  }
}
