import { JobCancelledException, type QueuedJob } from '../../contract/index.js';
import {
  clashes,
  DeliveryData,
  END_STATES,
  endsJob,
  type Feature,
  type HeldDelivery,
  isForbidden,
  jobIn,
  keyClash,
  type NamedJob,
  type Verdict,
} from '../../queue/index.js';
import type { StateView } from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import {
  claimOf,
  type FinishedJobState,
  hasBegunSteps,
  hasMovedBefore,
  type HistoryLists,
  HistoryTrimmer,
  Outages,
  replaced,
  SHORT_RETRY_MS,
} from '../tracking/index.js';
import type { KeyParts } from './key-entries.js';
import {
  hasNext,
  isSparing,
  jobIdOf,
  keyGroupOf,
  keyPlacesOf,
  type KeyRecord,
  keyRecordIdOf,
  type KeyView,
  newReplacementOf,
  nextStateOf,
  notedInQueue,
  postponedUntil,
  type SentJob,
  sentJobOf,
  withEndInWorker,
} from './key-record.js';
import { clashAmong, isRetryOf, isRunning, needsStateStore, ownerOf, replaces, runOf } from './ownership.js';
import { isPlacedMessage } from './placing.js';

/** The key's record before and after the run. */
const RECORD = new DeliveryData<KeyView>();
const ENDED = new DeliveryData<KeyView>();

/** Unique keys in a worker. Without a state store, the backend's keys are the only ones. */
export class KeyRuns implements Feature {
  readonly #parts: KeyParts;
  readonly #outages: Outages;
  readonly #trimmer: HistoryTrimmer;

  constructor(parts: KeyParts, worker: WorkerContext) {
    this.#parts = parts;
    this.#outages = new Outages(parts.connection, worker);
    const { records } = parts.nextJobs;
    const lists: HistoryLists = {
      kind: records.kind,
      groupOf: keyGroupOf,
      async statusBehind(view) {
        const last = records.viewOf(view).value?.last;
        return last ? (await parts.tracker.records.read(last.id)).value : null;
      },
    };
    this.#trimmer = new HistoryTrimmer(parts.connection.storedName, parts.tracker.records, lists);
  }

  beforeRun(delivery: HeldDelivery): Promise<Verdict | undefined> | undefined {
    const key = this.#keyRecordIdOf(delivery.job);
    if (key === null) return undefined;
    const unlessUnused = (error: unknown): undefined => {
      if (!isForbidden(error) || delivery.job.body.track) throw error;
    };
    return this.#outages
      .retry(delivery, SHORT_RETRY_MS, () => this.#takeTurn(delivery, key).catch(unlessUnused))
      .catch((error: unknown) => this.#outages.requeue(error));
  }

  afterRun(delivery: HeldDelivery, { action }: Verdict): Promise<Verdict | undefined> | undefined {
    const key = this.#keyRecordIdOf(delivery.job);
    if (key === null) return undefined;
    const logged = (error: unknown) => void this.#outages.log(delivery, error);
    if (delivery.job.body.track === undefined)
      return repeatsJob(action) ? this.#beforeRetry(delivery, key).catch(logged) : undefined;
    return endsJob(action) ? this.#end(delivery, key, END_STATES[action]).catch(logged) : undefined;
  }

  /** Pushes the job that waited for this one. If that fails, its timer does. */
  afterSettle(delivery: HeldDelivery, { action }: Verdict): Promise<void> | undefined {
    const { job } = delivery;
    const key = this.#keyRecordIdOf(job);
    if (key === null) return undefined;
    const isTracked = job.body.track !== undefined;
    const logged = (error: unknown) => this.#outages.log(delivery, error);
    if (!isTracked && repeatsJob(action)) {
      const beforeAttempt = RECORD.get(delivery);
      return beforeAttempt && this.#advanceAfterRelease(job, key, beforeAttempt).catch(logged);
    }
    const mayHaveNext = isTracked || this.#parts.nextJobs.blocked.has(key);
    return mayHaveNext ? this.#advanceKey(delivery, key).catch(logged) : undefined;
  }

  async #advanceKey(delivery: HeldDelivery, key: string): Promise<void> {
    const { job, ack } = delivery;
    const { nextJobs } = this.#parts;
    // A push that has seen the outcome can still have to wait for the settlement, if that frees the key.
    const known = (ack || !keyPlacesOf(job).isInBackend) && ENDED.get(delivery);
    await nextJobs.advance(key, known || (await nextJobs.records.read(key)));
  }

  /** For an untracked job that was released for another attempt. */
  async #advanceAfterRelease(job: QueuedJob, key: string, beforeAttempt: KeyView): Promise<void> {
    const { nextJobs } = this.#parts;
    const view = await nextJobs.records.read(key);
    if (await this.#wasReplaced(job, view, beforeAttempt)) await this.#removeReleased(job, key);
    await nextJobs.advance(key, view);
  }

  /** Whether a replacement for a job has reached the record between two reads. */
  async #wasReplaced(job: QueuedJob, view: KeyView, before: KeyView): Promise<boolean> {
    const id = newReplacementOf(view.value, before.value);
    return id !== undefined && !clashes(job.body, (await this.#parts.holders.readStatus(id)).value);
  }

  /** It comes before the settlement, because an operator can retry the job after that. */
  async #end(delivery: HeldDelivery, key: string, state: FinishedJobState): Promise<undefined> {
    const { job, ack } = delivery;
    const { nextJobs, tracker, intents } = this.#parts;
    this.#trimmer.note(job.queue);
    // A job that ends without running is its key's last job too.
    const known =
      RECORD.get(delivery) ??
      (keyPlacesOf(job).isInRecord
        ? undefined
        : await this.#noteInQueue(job, key, await intents.readKey(key)));
    const end = { state, keepSeconds: tracker.records.retentionOf(job) };
    const ended = (stored: KeyRecord | null, { now }: StateView) =>
      stored && withEndInWorker(stored, job.id, end, { hasStarted: delivery.hasStarted, now });
    ENDED.set(delivery, await nextJobs.records.end(ack, key, ended, known));
  }

  /** A key remembers its last job only while the history can have it. */
  async periodicTask(signal: AbortSignal): Promise<number | null> {
    return this.#parts.connection.hasStateStore ? this.#trimmer.trimDue(signal) : null;
  }

  /** A job that is not tracked has no status in which a replacement could have marked it. A batch would miss the discard. */
  async #beforeRetry(delivery: HeldDelivery, key: string): Promise<Verdict | undefined> {
    const { job } = delivery;
    const { nextJobs } = this.#parts;
    const before = RECORD.get(delivery);
    if (job.body.batch || before === undefined) return undefined;
    // The replacement need not be the next job any longer, because it may have been cancelled during this attempt.
    if (!(await this.#wasReplaced(job, await nextJobs.records.read(key), before))) return undefined;
    return this.#giveWayToReplacement(job, key);
  }

  /** A replacement that arrives between `#beforeRetry()` and the release cannot remove the job, and may be cancelled by now. */
  async #removeReleased(job: QueuedJob, key: string): Promise<void> {
    const { holders } = this.#parts;
    const stored = (await holders.inBackend(key))?.stored;
    const holder = stored && jobIn(stored);
    if (holder && isRetryOf(runOf(job), holder)) await holders.remove(holder);
  }

  /** A job that is already being pushed has seen the key free, so it does not replace this one. */
  async #ifReplaced(delivery: HeldDelivery, key: string, view: KeyView): Promise<Verdict | undefined> {
    const { job } = delivery;
    const next = view.value?.next;
    if (!next?.replaces || jobIdOf(next) === job.id || clashes(job.body, next.template.body))
      return undefined;
    const state = nextStateOf(next, view.now);
    if (state === 'sending' || state === 'unconfirmed') return undefined;
    const { value } = await this.#parts.holders.readStatus(next.template.body.id);
    if (!replaces(next, value, Number(job.pushedAt))) return undefined;
    if (!goesFirst(delivery, view)) return this.#giveWayToReplacement(job, key);
    // The push may have spared the job, which must still not be retried.
    if (job.body.track !== undefined) await this.#parts.tracker.records.update(job.id, replaced);
    return undefined;
  }

  /** The job that waits for the key is pushed after the settlement. */
  #giveWayToReplacement(job: QueuedJob, key: string): Verdict {
    this.#parts.nextJobs.blocked.add(key);
    return discardAsReplaced(job);
  }

  async #noteInQueue(job: QueuedJob, key: string, view: KeyView): Promise<KeyView> {
    const { nextJobs, holders } = this.#parts;
    if (job.body.track === undefined) return view;
    const decided = await nextJobs.records.decide(
      key,
      ({ value }) => holders.isSuperseded(job.body, value),
      (isSuperseded, { value, now }) => notedInQueue(value, job, now, isSuperseded),
      view,
    );
    return decided.view;
  }

  #keyRecordIdOf(job: QueuedJob): string | null {
    return this.#parts.connection.hasStateStore ? keyRecordIdOf(job) : null;
  }

  /**
   * Returns a verdict if the job was replaced or rescheduled, or if another job of its key is running. The job has its claim
   * before it reads the record, and the others write the record before they read claims, so one always sees the other.
   */
  async #takeTurn(delivery: HeldDelivery, key: string): Promise<Verdict | undefined> {
    const { job } = delivery;
    const { connection, intents } = this.#parts;
    const applied = await intents.readKey(key, job);
    const isPlaced = isPlacedMessage(connection, job) && !delivery.isCompleted;
    const refusal = isPlaced ? await this.#unlessPlacedHasKey(delivery, key, applied) : undefined;
    if (refusal !== undefined) return refusal;
    const view = await this.#noteInQueue(job, key, applied);
    RECORD.set(delivery, view);
    if (view.value === null || delivery.isCompleted) return undefined;
    if (isRetryOf(view.value.replacedRun, job)) return this.#giveWayToReplacement(job, key);
    const { sent } = view.value;
    // The undos of a cancelled job wait only while another job of the key runs.
    if (claimOf(delivery)?.isForUndo) return this.#ifHeldInRecord(job, sent, { waitsForParked: false });
    return (
      (await this.#ifReplaced(delivery, key, view)) ??
      (await this.#ifPostponed(job, sent, view.now)) ??
      // The backend gives out the key of a parked job, and a push of separate requests can miss that job in the record.
      (await this.#ifHeldInRecord(job, sent, { waitsForParked: keyPlacesOf(job).isInBackend })) ??
      (await this.#ifDuplicate(job, key, view.value)) ??
      this.#ifHeldInBackend(job, key)
    );
  }

  /**
   * A placed job can be delivered although it has lost to a later push, or before the jobs that it replaces are gone.
   * The record does not list one whose key was found to belong to another class.
   */
  async #unlessPlacedHasKey(
    delivery: HeldDelivery,
    key: string,
    known: KeyView,
  ): Promise<Verdict | undefined> {
    const { job } = delivery;
    let view = known;
    const { holders, nextJobs } = this.#parts;
    if (hasNext(view.value, job.id)) {
      await nextJobs.advance(key, view);
      view = await nextJobs.records.read(key);
      if (hasNext(view.value, job.id))
        return this.#outages.requeue(new Error('This job replaces another job, which has not ended yet.'), 1);
    }
    const isListed = sentJobOf(view.value, job.id) !== undefined;
    if (isListed && goesFirst(delivery, view)) return undefined;
    if ((await holders.readStatus(job.id)).value?.isReplaced) return discardAsReplaced(job);
    if (isListed) return undefined;
    const clash = clashAmong(job.body, await holders.contenders(key, view.value));
    return clash && failForClash(job, clash.job);
  }

  #ifPostponed(job: QueuedJob, sent: readonly SentJob[], now: number): Promise<Verdict> | undefined {
    const leftMs = postponedUntil(sent.find(({ id }) => id === job.id)) - now;
    return leftMs > 0
      ? this.#outages.requeue(new Error('The job was rescheduled.'), leftMs / 1_000)
      : undefined;
  }

  async #ifHeldInRecord(
    job: QueuedJob,
    sent: readonly SentJob[],
    { waitsForParked }: { waitsForParked: boolean },
  ): Promise<Verdict | undefined> {
    const placeOf = (id: string) => sent.findIndex((each) => each.id === id);
    const place = placeOf(job.id);
    const others = await this.#parts.holders.amongSent(sent.filter(({ id }) => id !== job.id));
    const earlier = others.filter(({ id, status }) => hasBegunSteps(status?.value) && placeOf(id) > place);
    const owner = waitsForParked ? ownerOf({ sent: earlier }, 'drop') : null;
    const rival = owner ?? others.find(isRunning);
    if (rival?.status) return this.#outages.yieldTo(rival.status, 'unique key', Math.max(place, 0));
    return undefined;
  }

  /**
   * A push that could not read a separate store takes the key in the backend, although an older job has it in the record. That
   * job would run afterwards. It cannot go first while this job has the key, so this job is dropped as its push would have been.
   */
  async #ifDuplicate(job: QueuedJob, key: string, state: KeyRecord): Promise<Verdict | undefined> {
    const { connection, holders, nextJobs } = this.#parts;
    if (connection.isOwnStateStore || !keyPlacesOf(job).isInBackend || needsStateStore(job.body))
      return undefined;
    const owner = await holders.ownerBefore(state, Number(job.pushedAt));
    // A relay that repeats a push can leave the same job in the record and in the queue.
    if (owner === null || owner.id === job.id) return undefined;
    nextJobs.blocked.add(key);
    if (owner.job && clashes(job.body, owner.job)) return failForClash(job, owner.job);
    const error = new JobCancelledException(
      `Job ${job.class} (${job.id}) was dropped, because the earlier job ${owner.id} has its unique key.`,
    );
    return { action: 'discard', error };
  }

  /** A placed job and a retry of a job with steps do not take the key in the backend, so they can tie with a push. */
  async #ifHeldInBackend(job: QueuedJob, key: string): Promise<Verdict | undefined> {
    const isRetryWithoutKey = !keyPlacesOf(job).isInBackend && hasMovedBefore(job.header);
    if (!isRetryWithoutKey && !isPlacedMessage(this.#parts.connection, job)) return undefined;
    const queued = await this.#parts.holders.inBackend(key);
    return queued?.stored?.state === 'reserved' && queued.id !== job.id
      ? this.#outages.requeue(new Error('Another job with the same unique key is still running.'))
      : undefined;
  }
}

/**
 * Whether a job has its first run before the replacement that waits for it. That is so if the job is spared, or if the worker had
 * claimed it before that push.
 */
function goesFirst(delivery: HeldDelivery, { value: state, now }: KeyView): boolean {
  const { id, header } = delivery.job;
  const claim = claimOf(delivery);
  const isFirstRun = claim ? claim.firstClaimedAt !== undefined : header.attempts + header.deferrals === 0;
  if (!isFirstRun || !state?.next?.replaces || hasNext(state, id)) return false;
  return isSparing(state, now) || (state.replacement?.order[0] ?? 0) > (claim?.firstClaimedAt ?? Infinity);
}

function repeatsJob(action: Verdict['action']): boolean {
  return action === 'retry' || action === 'defer';
}

function failForClash(job: QueuedJob, holder: NamedJob): Verdict {
  return { action: 'fail', cause: 'fatal', error: keyClash(job.body, holder, job.queue) };
}

function discardAsReplaced(job: QueuedJob): Verdict {
  const error = new JobCancelledException(
    `Job ${job.class} (${job.id}) was replaced by a later push of its key.`,
  );
  return { action: 'discard', error };
}
