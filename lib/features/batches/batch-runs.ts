// Batches in a worker. A member takes no claim. It checks what the worker has read of its batch within the last poll
// interval, and records its outcome before it is settled. Until the ack, a redelivery repairs what a crash interrupted.
import {
  JobCancelledException,
  MissingEncryptionKeyException,
  type QueuedJob,
} from '../../contract/index.js';
import {
  DeliveryData,
  EarlierResult,
  type Feature,
  type HeldDelivery,
  noteMissingKey,
  type QueueConnection,
  type ReadRecord,
  type Verdict,
} from '../../queue/index.js';
import { POLL_MS, type RecordWatcher } from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  cancelStatus,
  claimOf,
  failAgain,
  failedAgain,
  hasBegunSteps,
  isActive,
  isFinished,
  isStaleDelivery,
  isUndoing,
  type JobRecord,
  type JobRecords,
  LONG_RETRY_MS,
  looksRetried,
  Outages,
  SHORT_RETRY_MS,
  Tracker,
  waitingRecord,
} from '../tracking/index.js';
import { type BatchView, placeOf } from './batch-record.js';
import { BATCH_PREFIX, type BatchRecords } from './batch-records.js';
import { Batches, type MemberOutcome } from './batches.js';
import { readResults } from './flow-results.js';
import { isDropped, isRival, isStillFailed, type MemberFailure, resumed } from './member-failure.js';
import { forgetReplaced } from './member-retries.js';
import { chunkOf, MEMBER, type MemberStates } from './member-states.js';

/** Set on a delivery that is dropped because its member has moved on. Its end says nothing about the member. */
const IS_REPLACED = new DeliveryData<true>();

/** Set on a member with steps once it may run. Until then, its admission decides what a cancellation means for it. */
const IS_ADMITTED = new DeliveryData<true>();

/** What this worker knows of a batch whose members it has received lately. */
interface Seen extends RecordWatcher<BatchView> {
  /** The value of `performance.now()` when the reads of `chunks` began. */
  readAt: number;
  readonly chunks: Map<number, MemberStates | Promise<MemberStates>>;
  isCancelled: boolean;
  isRetried: boolean;
  readonly running: HeldDelivery[];
}

/** Decides whether a member runs, and stops it if its batch is cancelled. */
export function admitMembers(connection: QueueConnection): WorkerFeature {
  return { inWorker: (worker) => new Admission(connection, worker) };
}

class Admission implements Feature {
  readonly #connection: QueueConnection;
  readonly #records: BatchRecords;
  readonly #statuses: JobRecords;
  readonly #outages: Outages;
  readonly #seen = new Map<string, Seen>();

  constructor(connection: QueueConnection, worker: WorkerContext) {
    this.#connection = connection;
    this.#records = connection.feature(Batches).records;
    this.#statuses = connection.feature(Tracker).records;
    this.#outages = new Outages(connection, worker);
  }

  beforeRun(delivery: HeldDelivery): Promise<Verdict | undefined> | Verdict | undefined {
    const { job } = delivery;
    if (job.body.batch?.index === undefined) return undefined;
    const { id, index } = job.body.batch;
    const seen = this.#join(id, delivery);
    const decide = (states: MemberStates): Promise<Verdict | undefined> | Verdict | undefined => {
      const state = states.get(index);
      if (state === MEMBER.succeeded) return job.body.steps ? this.#afterSuccess(job) : { action: 'succeed' };
      // The effect of a completed job has been committed.
      if (job.body.completed !== undefined) return undefined;
      if (seen.isCancelled && state !== MEMBER.failed)
        return job.body.steps ? this.#cancelSteps(job) : { action: 'discard', error: cancellationOf(job) };
      // The states may be older than the failure after which an operator has retried this job.
      const mayBeRetried = looksRetried(job.header) && !job.body.track;
      if (seen.isRetried || mayBeRetried || state === MEMBER.failed)
        return this.#afterFailure(id, index, seen, delivery);
      if (job.body.steps) IS_ADMITTED.set(delivery, true);
      return undefined;
    };
    const states = seen.chunks.get(chunkOf(index)) ?? this.#read(id, chunkOf(index), seen, delivery);
    if (!(states instanceof Promise)) return decide(states);
    return states.then(decide, (error: unknown) => this.#outages.requeue(error));
  }

  /**
   * A member of a cancelled batch is not retried. If it has succeeded, the next link of its chain is dropped instead. If it
   * has failed permanently with an error of its own, that failure is kept.
   */
  afterRun(delivery: HeldDelivery, verdict: Verdict): Promise<Verdict> | undefined {
    const seen = this.#leave(delivery);
    if (seen === undefined) return undefined;
    // Only a delivery with a claim can undo steps, so the job must come back.
    if (delivery.job.body.steps && 'delaySeconds' in verdict && !claimOf(delivery)) return undefined;
    const isKept = verdict.action === 'succeed' || (verdict.action === 'fail' && !isAbort(verdict.error));
    return seen.isCancelled && !isKept ? this.#discard(delivery) : undefined;
  }

  afterSettle(delivery: HeldDelivery, { action }: Verdict): Promise<void> | undefined {
    const { batch } = delivery.job.body;
    if (action !== 'fail' || batch?.index === undefined) return undefined;
    return this.#records
      .readPart(batch.id, 'failure', batch.index)
      .then((failure) => forgetReplaced(this.#connection.backend, failure))
      .catch((error: unknown) => this.#outages.log(delivery, error));
  }

  async beforeCommit({ job: { body } }: HeldDelivery, read: ReadRecord): Promise<void> {
    if (body.batch?.index === undefined) return;
    const { id } = body.batch;
    this.#seen.get(id)?.onView(this.#records.viewOf(await read(this.#records.kind, BATCH_PREFIX + id)));
  }

  readResults(delivery: HeldDelivery): Promise<object> | undefined {
    const { id = '', index, name } = delivery.job.body.batch ?? {};
    if (name === undefined) return undefined;
    const records = this.#records;
    return records
      .readGraph(id)
      .then((graph) => graph.find((each) => each.index === index)?.after ?? [])
      .then((indexes) => readResults(records, id, indexes, delivery.secrets))
      .catch((error: unknown) => {
        if (error instanceof MissingEncryptionKeyException) noteMissingKey(delivery);
        throw error;
      });
  }

  /** A job can gain steps before its success is counted. They must then come to their own end. */
  #afterSuccess({ id }: QueuedJob): Promise<Verdict | undefined> {
    return this.#statuses.read(id).then(
      (view) => (isActive(view) ? undefined : { action: 'succeed' }),
      (error: unknown) => this.#outages.requeue(error),
    );
  }

  /** A member that has failed runs again only as a copy from `retry()`, or after an operator's retry. */
  async #afterFailure(
    id: string,
    index: number,
    seen: Seen,
    delivery: HeldDelivery,
  ): Promise<Verdict | undefined> {
    const { job } = delivery;
    try {
      const status = job.body.steps && (await this.#statuses.read(job.id)).value;
      // An owed undo runs whatever has become of the batch.
      if (isUndoing(status)) return undefined;
      const read = () => this.#records.readPart(id, 'failure', index);
      const failure = await this.#outages.retry(delivery, SHORT_RETRY_MS, read);
      if (isDropped(job.body, failure)) {
        IS_REPLACED.set(delivery, true);
        const error = new JobCancelledException(
          `Job ${job.class} (${job.id}) was replaced by a retry of its batch.`,
        );
        return { action: 'discard', error };
      }
      const own = failure?.body.id === job.id ? failure : null;
      if (seen.isCancelled) return await this.#stopRetry(job, status, own);
      if (job.body.steps) IS_ADMITTED.set(delivery, true);
      if (own === null) return undefined;
      const answer = await this.#resume(id, index, delivery, own);
      if (answer === 'overtaken') return await this.#afterFailure(id, index, seen, delivery);
      return answer === 'stillFailed' ? failAgain(own) : undefined;
    } catch (error) {
      return this.#outages.requeue(error);
    }
  }

  /** Records that a failed member runs again. It is `overtaken` if another of its messages has done that meanwhile. */
  async #resume(
    id: string,
    index: number,
    delivery: HeldDelivery,
    failure: MemberFailure,
  ): Promise<'run' | 'stillFailed' | 'overtaken'> {
    const { job } = delivery;
    // A low serial also fits the retry of another message, so it counts only for a stale delivery.
    const isStale = isStaleDelivery(delivery);
    const isSerialOrdered = isStale && this.#connection.backend.capabilities.freeDeferral;
    if (isStillFailed(job, failure, isSerialOrdered)) return 'stillFailed';
    const mayResume = job.body.pushedAt === failure.body.pushedAt || isRival(job.body, failure);
    if (isStale || failure.isResumed || !mayResume) return 'run';
    const { value } = await this.#records
      .parts(id, 'failure', (await this.#records.read(id)).value ?? undefined)
      .update(String(index), (stored) => resumed(job.body, failure, stored));
    return isDropped(job.body, value) ? 'overtaken' : 'run';
  }

  /** Nothing of a cancelled batch runs again. */
  async #stopRetry(
    job: QueuedJob,
    status: JobRecord | null | undefined,
    failure: MemberFailure | null,
  ): Promise<Verdict | undefined> {
    // A retry that has begun must be undone like any other member.
    if (hasBegunSteps(status) && status?.state !== 'failed') return this.#cancelSteps(job);
    // Dropping a job that has failed would lose its error.
    return failure === null
      ? { action: 'discard', error: cancellationOf(job) }
      : this.#keepFailed(job, failure);
  }

  async #keepFailed({ id, body, queue }: QueuedJob, failure: MemberFailure): Promise<Verdict> {
    if (body.track !== undefined) {
      await this.#statuses.update(id, (record, view) =>
        failedAgain(record ?? waitingRecord(body, queue), view, failure, Date.now()),
      );
    }
    return failAgain(failure);
  }

  #join(id: string, delivery: HeldDelivery): Seen {
    const now = performance.now();
    const seen = this.#seen.get(id) ?? this.#watch(id, now);
    // A job of a tree may leave no status, and then only the current states keep its copy from running.
    if (now - seen.readAt >= POLL_MS || placeOf(delivery.job.id)) {
      seen.chunks.clear();
      seen.readAt = now;
    }
    if (seen.running.push(delivery) === 1 && this.#connection.hasStateStore) this.#records.poll.add(id, seen);
    return seen;
  }

  /** Returns undefined if the delivery is not among the running members. */
  #leave(delivery: HeldDelivery): Seen | undefined {
    const id = delivery.job.body.batch?.id;
    const seen = id === undefined ? undefined : this.#seen.get(id);
    const place = seen?.running.indexOf(delivery) ?? -1;
    if (id === undefined || seen === undefined || place < 0) return undefined;
    seen.running.splice(place, 1);
    if (seen.running.length === 0 && this.#connection.hasStateStore) this.#records.poll.remove(id, seen);
    return seen;
  }

  #watch(id: string, now: number): Seen {
    for (const [other, { running, readAt }] of this.#seen)
      if (running.length === 0 && now - readAt >= POLL_MS) this.#seen.delete(other);
    const seen: Seen = {
      readAt: now,
      chunks: new Map(),
      isCancelled: false,
      isRetried: false,
      running: [],
      onView: ({ value: batch }) => {
        seen.isRetried ||= batch?.isRetried === true;
        if (seen.isCancelled || batch?.state !== 'cancelled') return;
        seen.isCancelled = true;
        for (const delivery of seen.running) {
          if (!delivery.job.body.steps) delivery.abort(cancellationOf(delivery.job));
          else if (IS_ADMITTED.get(delivery)) void this.#cancelSteps(delivery.job);
        }
      },
    };
    this.#seen.set(id, seen);
    return seen;
  }

  /** A member whose batch is unknown runs, because a job must not be lost with the state store. */
  #read(id: string, chunk: number, seen: Seen, delivery: HeldDelivery): Promise<MemberStates> {
    const reading = this.#outages.retry(delivery, SHORT_RETRY_MS, async () => {
      const [view, states] = await Promise.all([this.#records.read(id), this.#records.readStates(id, chunk)]);
      seen.onView(view);
      return states;
    });
    seen.chunks.set(chunk, reading);
    reading.then(
      (states) => seen.chunks.get(chunk) === reading && seen.chunks.set(chunk, states),
      () => seen.chunks.delete(chunk),
    );
    return reading;
  }

  /** A member with steps is cancelled through its status, so that it still runs its undos. */
  async #cancelSteps({ id, body, queue }: QueuedJob): Promise<Verdict | undefined> {
    try {
      await cancelStatus(this.#statuses, id, {
        select({ value }) {
          const status = value ?? waitingRecord(body, queue);
          return { status: isFinished(status.state) ? null : status };
        },
      });
      return undefined;
    } catch (error) {
      return this.#outages.requeue(error);
    }
  }

  async #discard(delivery: HeldDelivery): Promise<Verdict> {
    const { job } = delivery;
    try {
      await this.#outages.retry(delivery, SHORT_RETRY_MS, async () => {
        await this.#statuses.cancelLaterLinks(job.body);
        if (job.body.track === undefined) return;
        await cancelStatus(this.#statuses, job.id, {
          select: ({ value }) => ({ status: value ?? waitingRecord(job.body, job.queue) }),
          cause: { type: 'batch-cancelled', body: job.body },
        });
      });
      return { action: 'discard', error: cancellationOf(job) };
    } catch (error) {
      return this.#outages.requeue(error);
    }
  }
}

/** Records the outcome of each member. If that keeps failing, the member is requeued, which runs it again. */
export function recordMembers(connection: QueueConnection): WorkerFeature {
  const record = async (delivery: HeldDelivery, verdict: Verdict): Promise<void> => {
    const { job, secrets } = delivery;
    let outcome: MemberOutcome = { state: 'cancelled' };
    if (verdict.action === 'fail')
      outcome = { state: 'failed', error: verdict.error, cause: verdict.cause, secrets };
    if (verdict.action === 'succeed')
      outcome = {
        state: 'succeeded',
        secrets,
        ...(job.body.batch?.name && (await resultOf(connection, delivery))),
      };
    await connection.feature(Batches).record(job, outcome);
  };
  const inWorker = (worker: WorkerContext): Feature => {
    const outages = new Outages(connection, worker);
    return {
      afterRun(delivery, verdict) {
        if (
          delivery.job.body.batch?.index === undefined ||
          'delaySeconds' in verdict ||
          IS_REPLACED.get(delivery)
        )
          return undefined;
        return outages
          .retry(delivery, LONG_RETRY_MS, () => record(delivery, verdict))
          .then(
            () => undefined,
            (error: unknown) => outages.requeue(error),
          );
      },
    };
  };
  return { inWorker };
}

/** The status of a tracked job has its result, also if the handler succeeded in another delivery and not in this one. */
async function resultOf(
  connection: QueueConnection,
  { job, handling, signal }: HeldDelivery,
): Promise<{ result: unknown; problem?: string | undefined }> {
  // A middleware may have swallowed the handler's error.
  if (job.body.track === undefined) return { result: await handling?.catch(() => undefined) };
  const stored = async () => {
    const { value: record } = await connection.feature(Tracker).records.read(job.id);
    return { result: new EarlierResult(record ?? {}), problem: record?.error?.message };
  };
  return handling === null || signal.aborted ? stored() : handling.then((result) => ({ result }), stored);
}

/** Whether an error, or one of its causes, only passes on the abort of the delivery's signal. */
function isAbort(error: unknown, depth = 0): boolean {
  if (!(error instanceof Error) || depth > 10) return false;
  return (
    error instanceof JobCancelledException ||
    (['AbortError', 'CanceledError'].includes(error.name) && error.cause === undefined) ||
    isAbort(error.cause, depth + 1)
  );
}

function cancellationOf({ class: name, id }: QueuedJob): Error {
  return new JobCancelledException(`Job ${name} (${id}) was cancelled with its batch.`);
}
