import {
  type Capabilities,
  FIRST_DELIVERY_SERIAL,
  type GrantedClaim,
  JobCancelledException,
  LeaseLostException,
  type QueuedJob,
  type ReserveClaim,
  type WireValue,
} from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { uniqueText } from '../../internal/random.js';
import { DeliveryData, type HeldDelivery, storedProgress } from '../../queue/index.js';
import {
  ABSENT,
  type AckCommit,
  type Awaitable,
  isLeased,
  leasedVersion,
  NEW_VERSION,
  newView,
  outcomeVersion,
  POLL_MS,
  type RecordChange,
  type RecordWatcher,
} from '../../state/index.js';
import { withCopyFacts } from './copy-facts.js';
import { LogTail, withoutSecrets } from './job-details.js';
import { claimLeftMs, type JobRecord, type StatusView, waitingRecord } from './job-record.js';
import { type JobRecords, keptFor } from './job-records.js';
import {
  afterDelivery,
  cancellationOverruled,
  claimedByReserve,
  claimReleased,
  type DeliveryFacts,
  isUndoing,
  remembered,
  renewed,
  type RunExtra,
  withErrorOfFailure,
} from './job-status.js';
import { outcomeValueOf } from './lazy-status.js';
import { kindOfMessage, knownFromStatus, type MessageKind } from './message-kind.js';

/** The length of a claim if neither the backend nor the job has a lease. */
const DEFAULT_CLAIM_SECONDS = 30;
/** Claims are renewed after a poll, so a shorter one could expire between two polls. */
export const SHORTEST_CLAIM_MS = 4 * POLL_MS;
/** A claim is renewed when this share of it has passed. */
const RENEW_AFTER = 1 / 3;
/** `progress()` waits for its write for this long at most, so that an outage does not hold up the job. */
const PROGRESS_WAIT_MS = 1_000;
const MAX_SHOWN_STEPS = 20;
/** Each poll of a lazy job transfers its message, so one that has run for this long gets its record. */
const LONGEST_LAZY_MS = 1_000;

/** A feature that reads before the claim can bring the status along. */
export const KNOWN_STATUS = new DeliveryData<StatusView>();

/** Whether the backend may have given the job to another worker, because the lease has ended or the channel has closed. */
export function isStaleDelivery({ job, lease }: HeldDelivery): boolean {
  return job.lost?.aborted === true || (lease !== null && lease.endsAt <= performance.now());
}

/** The history may drop such an outcome before its delivery is settled. */
function needsCopy(ended: JobRecord | undefined): ended is JobRecord {
  return ended?.state === 'succeeded' || ended?.state === 'failed';
}

export interface ClaimOptions {
  readonly worker: string;
  readonly appVersion: string | null;
  readonly renews: boolean;
  readonly capabilities: Capabilities;
  /** It is false if the backend cannot tell without a scan. */
  isAmongFailedJobs(job: QueuedJob): Promise<boolean>;
  /** Stores a claim with the lease of a lazy job, and returns whether it has. It never rejects. */
  claimLease(job: QueuedJob, claim: ReserveClaim): Promise<boolean>;
  onError(delivery: HeldDelivery, error: unknown): void;
}

/**
 * One run's hold on a tracked job. While it lasts, no other delivery of the job runs. Each write checks that the record
 * still names this run, and is safe to repeat after an error.
 */
export class Claim implements RecordWatcher<StatusView> {
  /** The job as it was delivered, before the claim corrected its attempts. */
  readonly job: QueuedJob;
  readonly lengthMs: number;
  /** The job was cancelled before this run, which only undoes its steps. */
  isForUndo = false;
  /** The run that has claimed the job before this one. Its worker may still be writing. */
  predecessor: string | undefined;
  /** The store's time of this claim, if the job had never started before. */
  firstClaimedAt: number | undefined;
  /** What this run has written to `JobRecords.unsettled`. */
  copy: StatusView | undefined;
  /** What steps add to the record at the end of the run. */
  extra: RunExtra | undefined;

  /** Turns a `performance.now()` time into a date. */
  readonly #clockOffsetMs = Date.now() - performance.now();
  #isAmongFailedJobs = false;
  #steps: Set<object> | undefined;
  readonly #run: string;
  /** The reserve took the claim a while ago, so it may have expired or been cancelled. */
  #isDoubtful = false;
  readonly #records: JobRecords;
  readonly #delivery: HeldDelivery;
  readonly #options: ClaimOptions;
  /** The record as it was last seen. At first it is a guess, which saves a read if the job is new. */
  #view: StatusView;
  /** The record that this run wrote when it took the claim. */
  #taken: JobRecord | null = null;
  #progress: WireValue | undefined;
  #log: LogTail | undefined;
  #isProgressStored = true;
  #isWriting = false;
  #wroteAt = -Infinity;
  #hasEnded = false;
  #isFailing = false;

  constructor(records: JobRecords, delivery: HeldDelivery, options: ClaimOptions) {
    const { id, leaseSeconds, header } = delivery.job;
    const seconds = leaseSeconds ?? header.leaseSeconds ?? DEFAULT_CLAIM_SECONDS;
    this.lengthMs = Math.max(seconds * 1_000, SHORTEST_CLAIM_MS);
    this.#records = records;
    this.#delivery = delivery;
    this.#options = options;
    this.job = delivery.job;
    this.#run = this.job.claim?.fields.run ?? uniqueText();
    this.#view =
      KNOWN_STATUS.get(delivery) ?? newView(id, this.job.isLazy ? this.#leasedVersion : NEW_VERSION);
  }

  get view(): StatusView {
    return this.#view;
  }

  owns(record: JobRecord | null): boolean {
    return record?.run === this.#run;
  }

  /** Continues the claim that the job's reserve has taken. Returns whether the job may start without `take()`. */
  adopt({ fields, requestedAt, claimedAt }: GrantedClaim): boolean {
    const { id, attempts, body } = this.job;
    const isLazy = claimedAt === undefined;
    const [now, version] = isLazy ? [fields.startedAt, this.#leasedVersion] : [claimedAt, fields.run];
    const value = claimedByReserve(this.#fresh(), isLazy ? { ...fields, claimMs: this.lengthMs } : fields);
    this.#view = { now, record: { name: id, version, value: '', updatedAt: now }, value };
    if (attempts === 1) this.firstClaimedAt = now;
    // A lazy job whose class has gained steps needs its record.
    const hasChanged = attempts !== 1 || (isLazy && body.steps !== undefined);
    this.#isDoubtful = hasChanged || performance.now() - requestedAt > POLL_MS;
    if (this.#isDoubtful) return false;
    this.#taken = value;
    const { poll, announcer } = this.#records;
    announcer.note(id);
    if (!isLazy || poll.isAwaited(id)) poll.publish(id, this.#view);
    if (!this.#hasEnded) poll.add(id, this);
    return true;
  }

  /** Like `adopt()`, for a lazy job whose reserve could not claim it. A mark since then makes this fail. */
  async claimLease(): Promise<boolean> {
    const { worker, appVersion, claimLease } = this.#options;
    const fields = { startedAt: Date.now(), run: this.#run, claimMs: this.lengthMs, worker, appVersion };
    const granted = { fields, requestedAt: performance.now(), claimedAt: undefined };
    return (await claimLease(this.job, fields)) && this.adopt(granted);
  }

  #fresh(): JobRecord {
    const { job, definition } = this.#delivery;
    const { uniqueKey: keyHash } = job.header;
    const fresh = withCopyFacts(waitingRecord(job.body, job.queue), job);
    const record = keyHash === null ? fresh : { ...fresh, keyHash };
    return withoutSecrets(record, definition, () => job.args);
  }

  /** Takes the claim, unless the job has ended or is claimed by another run. Returns the record. */
  async take(): Promise<JobRecord | null> {
    const { job } = this.#delivery;
    if (this.#isDoubtful) await this.#update((stored) => this.#held(stored));
    const { worker, appVersion, capabilities } = this.#options;
    const claimant = {
      job,
      fresh: this.#fresh(),
      run: this.#run,
      claimMs: this.lengthMs,
      worker,
      appVersion,
      capabilities,
    };
    const { facts, view } = await this.#records.decide(
      job.id,
      (seen) => this.#factsOf(seen, claimant.fresh),
      (known, seen) => afterDelivery(known, seen, claimant, Date.now()),
      this.#knownView,
    );
    const { value: record } = (this.#view = view);
    if (facts.found?.run !== undefined && !this.owns(facts.found)) this.predecessor = facts.found.run;
    if (facts.found?.startedAt === undefined) this.firstClaimedAt = view.now;
    this.isForUndo = this.owns(record) && isUndoing(record);
    if (!this.isForUndo && (!this.owns(record) || record?.state !== 'running')) return record;
    this.#taken = record;
    this.#progress = record?.progress;
    if (!this.#hasEnded) this.#records.poll.add(job.id, this);
    return record;
  }

  async #factsOf({ record, value }: StatusView, fresh: JobRecord): Promise<DeliveryFacts> {
    const { job } = this;
    const isNew = record?.version === NEW_VERSION || (isLeased(record?.version) && value === null);
    const found = isNew ? fresh : (value ?? (await this.#records.unsettled.read(job.id)).value);
    // A second message that was requeued has the same header as a job that a tool has retried without the state store.
    const mayBeCopy = found?.failedDelivery !== undefined && job.body.completed === undefined;
    this.#isAmongFailedJobs = mayBeCopy && (await this.#options.isAmongFailedJobs(job));
    return { found, message: this.messageKind(found), isStale: isStaleDelivery(this.#delivery) };
  }

  /** What this delivery's message is to a job with that status. */
  messageKind(status: JobRecord | null): MessageKind {
    const { freeDeferral } = this.#options.capabilities;
    const backend = { isAmongFailedJobs: this.#isAmongFailedJobs, freeDeferral };
    return kindOfMessage(this.job, knownFromStatus(status, backend, Date.now()));
  }

  /**
   * Stores a value now if the last write is old enough. Otherwise the next poll or the end of the run stores it. Throws
   * only for an invalid value, which leaves the earlier one in place.
   */
  progress(value: unknown): Promise<void> | undefined {
    if (this.#hasEnded) return undefined;
    this.#progress = storedProgress(this.job.class, value, this.#delivery.secrets.forStorage);
    this.#isProgressStored = false;
    if (this.#isWriting || this.#isFailing || performance.now() - this.#wroteAt < POLL_MS) return undefined;
    return endsWithin(PROGRESS_WAIT_MS, this.#renew()).then(() => undefined);
  }

  /** The next poll or the end of the run stores the line. */
  log(line: string, dropped: number): void {
    if (this.#hasEnded) return;
    const { job, secrets } = this.#delivery;
    (this.#log ??= new LogTail(secrets.forStorage, this.#taken?.log)).add(job.attempts, line, dropped);
    this.#isProgressStored = false;
  }

  /** Shows a running step from the next poll on, until the returned function is called. */
  showStep(step: object): () => void {
    (this.#steps ??= new Set()).add(step);
    this.#isProgressStored = false;
    return () => void this.#steps?.delete(step);
  }

  onView(view: StatusView): void {
    const { value: record } = view;
    const { job, lease } = this.#delivery;
    const subject = `Job ${job.class} (${job.id})`;
    if (record?.state === 'cancelled' && !this.isForUndo)
      this.#delivery.abort(
        new JobCancelledException(`${subject} was cancelled, so the handler should stop.`),
      );
    if (record !== null && !this.owns(record)) {
      this.stop();
      const advice = 'so the handler should stop. If this happens often, raise leaseSeconds.';
      this.#delivery.abort(new LeaseLostException(`${subject} lost its claim to another worker, ${advice}`));
    } else if (!this.#isWriting) {
      const leftMs = claimLeftMs(view);
      // Without automatic renewals, the claim follows the handler's own calls of `extend()`.
      const renews = this.#options.renews || (lease?.endsAt ?? 0) - performance.now() > leftMs + POLL_MS;
      const isDue = this.#isLazy
        ? this.#delivery.durationMs >= Math.min(LONGEST_LAZY_MS, this.lengthMs * RENEW_AFTER)
        : leftMs <= this.lengthMs * (1 - RENEW_AFTER);
      if ((renews && isDue) || !this.#isProgressStored) void this.#renew();
    }
  }

  /** Stops the renewals, and ignores later progress. */
  stop(): void {
    this.#hasEnded = true;
    this.#records.poll.remove(this.#delivery.job.id, this);
  }

  /**
   * Ends the claim with `outcome`, unless the job was cancelled or another run has it. A cancellation cannot undo a
   * committed `complete()`. Returns the record.
   */
  end(outcome: (running: JobRecord) => JobRecord): Awaitable<JobRecord | null> {
    const { job, ack, isCompleted, hasStarted } = this.#delivery;
    const change = (stored: JobRecord | null) => {
      if (stored?.state === 'cancelled' && isCompleted) return outcome(cancellationOverruled(stored));
      const held = this.#held(stored);
      if (held?.state !== 'cancelled') return held && outcome(held);
      const end = hasStarted ? ({ outcome: 'cancelled', finishedAt: Date.now() } as const) : {};
      return claimReleased(withErrorOfFailure(held, this.extra), end);
    };
    if (ack === undefined) return this.#endBeforeAck(change);
    // After this worker's own fetch has reclaimed the job, a worker of an earlier version may have given it a record.
    if (this.#isLazy && job.header.serial <= FIRST_DELIVERY_SERIAL)
      return this.#endWithOutcome(ack, change(this.#view.value) as JobRecord);
    return (this.#records.end(ack, job.id, change, this.#view) as StatusView).value;
  }

  #endWithOutcome(ack: AckCommit, succeeded: JobRecord): JobRecord {
    const { id, queue } = this.job;
    const { kind, poll, announcer } = this.#records;
    announcer.forget(id);
    const { inMs: keptMs } = keptFor(this.#records.historyOf(queue).maxAgeSeconds);
    const outcome = {
      id,
      finishedAt: succeeded.finishedAt as number,
      keptMs,
      value: outcomeValueOf(succeeded),
    };
    ack.appended = { kind, outcome };
    ack.onApplied.push((now) => {
      if (!poll.isAwaited(id)) return;
      const record = { name: id, version: outcomeVersion(queue), value: '', updatedAt: now };
      poll.publish(id, { now, record, value: succeeded });
    });
    return succeeded;
  }

  async #endBeforeAck(
    change: (stored: JobRecord | null) => JobRecord | undefined,
  ): Promise<JobRecord | null> {
    const { id } = this.job;
    // A reader that finds the copy below without a record concludes that the history has dropped the job. So the record comes first.
    if (this.#isLazy && needsCopy(change(this.#view.value)))
      await this.#update((stored) => this.#held(stored));
    const expected = change(this.#view.value);
    const { unsettled } = this.#records;
    const kept = needsCopy(expected) ? remembered(expected) : undefined;
    const [copy, record] = await Promise.all([
      kept && unsettled.update(id, (other) => (other ? undefined : kept), ABSENT),
      this.#update(change),
    ]);
    const hasWon = this.owns(record) && record?.state !== 'cancelled';
    // The copy must be that of the run which has recorded the outcome.
    const correct = (stored: JobRecord | null) =>
      this.owns(stored) === hasWon ? undefined : hasWon ? kept : null;
    this.copy = copy && (await unsettled.update(id, correct, copy));
    return record;
  }

  /** Whether the record is known to be this run's, so that a write of the outcome is likely to succeed. */
  get isCertain(): boolean {
    return (
      this.#view.value?.state === 'running' &&
      this.owns(this.#view.value) &&
      !this.#isWriting &&
      !this.#isFailing
    );
  }

  async #renew(): Promise<void> {
    this.#isWriting = true;
    this.#isProgressStored = true;
    try {
      // A renewal that lost a race must not restore a claim that has ended since.
      await this.#update((stored) => (this.#hasEnded ? undefined : this.#held(stored)));
      this.#isFailing = false;
    } catch (error) {
      this.#isProgressStored = this.#progress === undefined && this.#log === undefined;
      if (!this.#isFailing && !this.#hasEnded) this.#options.onError(this.#delivery, error);
      this.#isFailing = true;
    }
    this.#isWriting = false;
    this.#wroteAt = performance.now();
  }

  /** Returns the record with the latest progress, if this run may write it. A record that the store lost is restored. */
  #held(stored: JobRecord | null): JobRecord | undefined {
    const record = stored ?? (isStaleDelivery(this.#delivery) ? null : this.#taken);
    if (record === null || !this.owns(record)) return undefined;
    return renewed(record, {
      progress: this.#progress,
      log: this.#log?.stored(),
      runningSteps: this.#steps && [...this.#steps].slice(0, MAX_SHOWN_STEPS),
      claimMs: this.lengthMs,
      // A run that only records the end of an earlier attempt keeps the start of that.
      startedAt: this.job.body.completed
        ? undefined
        : Math.round(this.#delivery.startedAt + this.#clockOffsetMs),
    });
  }

  #update(change: RecordChange<JobRecord>): Promise<JobRecord | null> {
    return this.#records
      .update(this.job.id, change, this.#knownView)
      .then((view) => (this.#view = view).value);
  }

  /** As far as this run knows, the job has no record. */
  get #isLazy(): boolean {
    return isLeased(this.#view.record?.version);
  }

  /**
   * The write that creates the record requires this delivery's serial. Otherwise a stalled worker could create it after another one
   * has finished the job and the history has dropped it, and the job would seem to wait, or run again.
   */
  get #leasedVersion(): string {
    const { job, isCompleted } = this.#delivery;
    // `complete()` raises the serial of its delivery.
    return leasedVersion(job.queue, job.header.serial + Number(isCompleted && !job.body.completed));
  }

  get #knownView(): StatusView {
    const view = this.#view;
    return this.#isLazy && view.record
      ? { ...view, record: { ...view.record, version: this.#leasedVersion } }
      : view;
  }
}
