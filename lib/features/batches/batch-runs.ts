import { JobCancelledException, type QueuedJob } from '../../contract/index.js';
import { secretsOf } from '../../jobs/index.js';
import {
  EarlierResult,
  type Feature,
  type HeldDelivery,
  type QueueConnection,
  type Verdict,
} from '../../queue/index.js';
import { POLL_MS, type RecordWatcher } from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  finished,
  OUTAGE_DELAY_SECONDS,
  SHORT_PATIENCE_MS,
  TrackedRuns,
  Tracker,
  waitingRecord,
} from '../tracking/index.js';
import { batchIn } from './batch-record.js';
import { Batches, type MemberOutcome } from './batches.js';
import { readResults } from './flow-results.js';
import { chunkOf, MEMBER, type MemberStates } from './member-states.js';

/** How long the outcome of a member is retried before the member is requeued, which runs it again. */
const OUTCOME_PATIENCE_MS = 30_000;

/** What this worker knows of a batch whose members it has received lately. */
interface Seen extends RecordWatcher {
  /** The value of `performance.now()` when the reads of `chunks` began. */
  readAt: number;
  readonly chunks: Map<number, MemberStates | Promise<MemberStates>>;
  isCancelled: boolean;
  readonly running: HeldDelivery[];
}

/**
 * Batches in a worker. A member takes no claim. It checks what the worker has read of its batch within the last poll
 * interval, and records its outcome before it is settled. Until the ack, a redelivery repairs what a crash interrupted.
 */
class BatchRuns {
  /** In order. A cancellation must come before tracking, which has the last word on the outcome of a tracked member. */
  readonly features: readonly Feature[];
  readonly #connection: QueueConnection;
  readonly #tracking: TrackedRuns;
  readonly #seen = new Map<string, Seen>();

  constructor(connection: QueueConnection, tracking: TrackedRuns) {
    this.#connection = connection;
    this.#tracking = tracking;
    this.features = [
      {
        beforeRun: (delivery) => (delivery.job.body.batch ? this.#admit(delivery) : undefined),
        readResults: ({
          job: {
            body: { batch },
          },
        }) => (batch?.name === undefined ? undefined : this.#resultsFor(batch.id, batch.index ?? 0)),
        afterRun: (delivery, verdict) =>
          delivery.job.body.batch ? this.#leave(delivery, verdict) : undefined,
      },
      {
        afterRun: (delivery, verdict) =>
          delivery.job.body.batch ? this.#record(delivery, verdict) : undefined,
        beforeStop: () => connection.feature(Batches).idle(),
      },
    ];
  }

  /** Returns a verdict if the handler must not run. */
  #admit(delivery: HeldDelivery): Promise<Verdict | undefined> | Verdict | undefined {
    const { id = '', index } = delivery.job.body.batch ?? {};
    if (index === undefined) return undefined;
    const seen = this.#join(id, delivery);
    const decide = (states: MemberStates): Verdict | undefined => {
      if (states.get(index) === MEMBER.succeeded) return { action: 'succeed' };
      // The effect of a completed job has been committed.
      const isDropped = seen.isCancelled && delivery.job.body.completed === undefined;
      return isDropped ? { action: 'discard', error: cancellationOf(delivery.job) } : undefined;
    };
    const states = seen.chunks.get(chunkOf(index)) ?? this.#read(id, chunkOf(index), seen, delivery);
    if (!(states instanceof Promise)) return decide(states);
    return states.then(decide, (error: unknown) => this.#tracking.requeue(error, OUTAGE_DELAY_SECONDS));
  }

  #join(id: string, delivery: HeldDelivery): Seen {
    const now = performance.now();
    const seen = this.#seen.get(id) ?? this.#watch(id, now);
    if (now - seen.readAt >= POLL_MS) {
      seen.chunks.clear();
      seen.readAt = now;
    }
    if (seen.running.push(delivery) === 1 && this.#connection.hasStateStore)
      this.#connection.feature(Batches).records().poll.add(id, seen);
    return seen;
  }

  #watch(id: string, now: number): Seen {
    for (const [other, { running, readAt }] of this.#seen)
      if (running.length === 0 && now - readAt >= POLL_MS) this.#seen.delete(other);
    const seen: Seen = {
      readAt: now,
      chunks: new Map(),
      isCancelled: false,
      running: [],
      onView(view) {
        if (seen.isCancelled || batchIn(view)?.state !== 'cancelled') return;
        seen.isCancelled = true;
        for (const delivery of seen.running) delivery.abort(cancellationOf(delivery.job));
      },
    };
    this.#seen.set(id, seen);
    return seen;
  }

  /** A member whose batch is unknown runs, because a job must not be lost with the state store. */
  #read(id: string, chunk: number, seen: Seen, delivery: HeldDelivery): Promise<MemberStates> {
    const reading = this.#tracking.repeat(delivery, SHORT_PATIENCE_MS, async () => {
      const records = this.#connection.feature(Batches).records();
      const [view, states] = await Promise.all([records.read(id), records.readStates(id, chunk)]);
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

  /** A member of a cancelled batch is not retried. If it has succeeded, the next step of its chain is dropped instead. */
  #leave(delivery: HeldDelivery, verdict: Verdict): Promise<Verdict> | undefined {
    const { id = '' } = delivery.job.body.batch ?? {};
    const seen = this.#seen.get(id);
    const place = seen?.running.indexOf(delivery) ?? -1;
    if (seen === undefined || place < 0) return undefined;
    seen.running.splice(place, 1);
    if (seen.running.length === 0 && this.#connection.hasStateStore)
      this.#connection.feature(Batches).records().poll.remove(id, seen);
    return seen.isCancelled && verdict.action !== 'succeed' ? this.#discard(delivery) : undefined;
  }

  async #discard(delivery: HeldDelivery): Promise<Verdict> {
    const { job } = delivery;
    const records = this.#connection.feature(Tracker).records();
    try {
      await this.#tracking.repeat(delivery, SHORT_PATIENCE_MS, async () => {
        await records.cancelLaterSteps(job.body);
        if (job.body.track === undefined) return;
        await records.update(job.id, (stored) => {
          const record = stored ?? waitingRecord(job.body, job.queue);
          return record.state === 'succeeded' || record.state === 'cancelled'
            ? undefined
            : finished(record, 'cancelled');
        });
      });
      return { action: 'discard', error: cancellationOf(job) };
    } catch (error) {
      return this.#tracking.requeue(error, OUTAGE_DELAY_SECONDS);
    }
  }

  async #record(delivery: HeldDelivery, verdict: Verdict): Promise<Verdict | undefined> {
    const { job, definition } = delivery;
    if ('delaySeconds' in verdict || job.body.batch?.index === undefined) return undefined;
    const secrets = () => secretsOf(definition, job.args);
    const write = async (): Promise<void> => {
      let outcome: MemberOutcome = { state: 'cancelled' };
      if (verdict.action === 'fail') outcome = { state: 'failed', error: verdict.error, secrets };
      if (verdict.action === 'succeed')
        outcome = {
          state: 'succeeded',
          secrets,
          ...(job.body.batch?.name && (await this.#resultOf(delivery))),
        };
      await this.#connection.feature(Batches).record(job, outcome);
    };
    try {
      await this.#tracking.repeat(delivery, OUTCOME_PATIENCE_MS, write);
      return undefined;
    } catch (error) {
      return this.#tracking.requeue(error, OUTAGE_DELAY_SECONDS);
    }
  }

  /** The status of a tracked job has its result, also if the handler succeeded in another delivery and not in this one. */
  async #resultOf({
    job,
    handling,
    signal,
  }: HeldDelivery): Promise<{ result: unknown; problem?: string | undefined }> {
    // A middleware may have swallowed the handler's error.
    if (job.body.track === undefined) return { result: await handling?.catch(() => undefined) };
    const stored = async () => {
      const record = await this.#connection.feature(Tracker).record(job.id);
      return { result: new EarlierResult(record ?? {}), problem: record?.error?.message };
    };
    return handling === null || signal.aborted ? stored() : handling.then((result) => ({ result }), stored);
  }

  async #resultsFor(id: string, index: number): Promise<Record<string, unknown>> {
    const records = this.#connection.feature(Batches).records();
    const after = (await records.readGraph(id)).find((dependent) => dependent.index === index)?.after ?? [];
    return readResults(records, id, after);
  }
}

function runsOf(connection: QueueConnection, worker: WorkerContext): readonly Feature[] {
  return new BatchRuns(
    connection,
    new TrackedRuns(connection, () => connection.feature(Tracker).records(), worker),
  ).features;
}

export function admitMembers(connection: QueueConnection): WorkerFeature {
  return { inWorker: (worker) => runsOf(connection, worker)[0] as Feature };
}

export function recordMembers(connection: QueueConnection): WorkerFeature {
  return { inWorker: (worker) => runsOf(connection, worker)[1] as Feature };
}

function cancellationOf({ class: name, id }: QueuedJob): Error {
  return new JobCancelledException(`Job ${name} (${id}) was cancelled with its batch.`);
}
