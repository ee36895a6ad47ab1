import { setMaxListeners } from 'node:events';
import {
  JobCancelledException,
  QueueServerException,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { secretsOf } from '../../jobs/index.js';
import {
  DEFAULT_CONNECTION,
  DeliveryData,
  errorText,
  failureOf,
  type Feature,
  type HeldDelivery,
  type QueueConnection,
  storedResult,
  type Verdict,
} from '../../queue/index.js';
import type { WorkerContext } from '../../worker/index.js';
import { Claim, type ClaimOptions } from './claim.js';
import { HistorySweeper } from './job-history.js';
import { claimLeftMs, finished, isFinished, type JobRecord } from './job-record.js';
import type { JobRecords } from './job-records.js';

/** How long a job waits in its queue after the state store failed. */
export const OUTAGE_DELAY_SECONDS = 5;
/** How long a write is repeated if giving up does not make a finished job run again. */
export const SHORT_PATIENCE_MS = 1_000;
const BACKOFF = { firstMs: 50, longestMs: 1_000, jitter: true };

/** A claim, and whether it was taken. That is still open if the worker is forced to stop in the meantime. */
interface Run {
  readonly claim: Claim;
  readonly skipping: Promise<Verdict | undefined>;
}

const RUN = new DeliveryData<Run>();

/**
 * Tracking in a worker. A delivery claims its job before it runs, and records the outcome before it is settled. Until the
 * ack, a redelivery repairs whatever a crash or an outage of the state store interrupted.
 */
export class TrackedRuns implements Feature {
  readonly #connection: QueueConnection;
  readonly #records: () => JobRecords;
  readonly #worker: WorkerContext;
  readonly #claimOptions: ClaimOptions;
  readonly #sweeper: HistorySweeper | null;

  constructor(connection: QueueConnection, records: () => JobRecords, worker: WorkerContext) {
    const { extend, freeDeferral } = connection.backend.capabilities;
    this.#connection = connection;
    this.#records = records;
    this.#worker = worker;
    this.#sweeper = connection.hasStateStore ? new HistorySweeper(records(), worker.options.queues) : null;
    this.#claimOptions = {
      renews: worker.options.renewLeases || !extend,
      countsDeliveries: !freeDeferral,
      onError: (delivery, error) => this.#logOutage(delivery, error),
    };
    // Every slot may be waiting for its next repeat.
    setMaxListeners(0, worker.stopped);
  }

  /** An outage does not keep the worker from starting, because its other jobs need no store. */
  async beforeStart(): Promise<void> {
    const { name, settings } = this.#connection;
    const jobs = this.#worker.registry.definitions();
    if (!settings.track && !jobs.some((job) => job.track && (job.connection ?? DEFAULT_CONNECTION) === name))
      return;
    try {
      await this.#records().client.store.connect();
    } catch (error) {
      if (!(error instanceof QueueServerException)) throw error;
    }
  }

  async periodicTask(): Promise<number | null> {
    try {
      return (await this.#sweeper?.sweep()) ?? null;
    } catch (error) {
      // Without its tables, the store has nothing to remove. Whatever needs them reports that they are missing.
      if (error instanceof SchemaOutdatedException) return 60_000;
      throw error;
    }
  }

  beforeRun(delivery: HeldDelivery): Promise<Verdict | undefined> | undefined {
    if (delivery.job.body.track === undefined) return undefined;
    let claim: Claim;
    try {
      claim = new Claim(this.#records(), delivery, this.#claimOptions);
    } catch (error) {
      // The producer has a state store and this worker has none. The job waits until that is corrected.
      this.#logOutage(delivery, error);
      return this.requeue(error, 30);
    }
    const skipping = this.#claim(delivery, claim);
    RUN.set(delivery, { claim, skipping });
    return skipping;
  }

  onProgress(delivery: HeldDelivery, value: unknown): Promise<void> | undefined {
    return RUN.get(delivery)?.claim.progress(value);
  }

  afterRun(delivery: HeldDelivery, verdict: Verdict): Promise<Verdict | undefined> | undefined {
    const run = RUN.get(delivery);
    if (run === undefined) return undefined;
    RUN.set(delivery, undefined);
    return this.#conclude(delivery, run, verdict);
  }

  /** The record of a cancelled job is kept for as long as the job could be redelivered. */
  afterSettle(delivery: HeldDelivery, verdict: Verdict): Promise<void> | undefined {
    if (verdict.action !== 'discard' || delivery.job.body.track === undefined) return undefined;
    const dequeued = this.#records().dequeued(delivery.job.id);
    return dequeued.catch((error: unknown) => this.#logOutage(delivery, error));
  }

  /** Returns a verdict if the handler must not run. */
  async #claim(delivery: HeldDelivery, claim: Claim): Promise<Verdict | undefined> {
    try {
      const record = await this.repeat(delivery, SHORT_PATIENCE_MS, () => claim.take());
      if (record?.state !== 'running' || !claim.owns(record)) {
        if (record?.state === 'succeeded') this.#worker.log.job('log', 'job.skipped', delivery.job, null);
        return await this.#yieldTo(record, delivery, claim);
      }
      delivery.setAttempts(record.attempts);
      return undefined;
    } catch (error) {
      return this.requeue(error, OUTAGE_DELAY_SECONDS);
    }
  }

  async #conclude(delivery: HeldDelivery, { claim, skipping }: Run, verdict: Verdict) {
    claim.stop();
    if ((await skipping) !== undefined) return undefined;
    const isFinal = verdict.action === 'succeed' || verdict.action === 'fail';
    const outcome = await this.#outcomeOf(delivery, verdict);
    try {
      const patienceMs = isFinal ? claim.lengthMs : SHORT_PATIENCE_MS;
      const record = await this.repeat(delivery, patienceMs, () => claim.end(outcome));
      if (record !== null && isFinished(record.state)) this.#sweeper?.noteFinished(delivery.job.queue);
      if (claim.owns(record) && record?.state !== 'cancelled') return undefined;
      return await this.#yieldTo(record, delivery, claim);
    } catch (error) {
      return isFinal ? this.requeue(error, OUTAGE_DELAY_SECONDS) : undefined;
    }
  }

  /** Returns how a verdict changes the record of the running job. */
  async #outcomeOf(delivery: HeldDelivery, verdict: Verdict): Promise<(running: JobRecord) => JobRecord> {
    const { job, definition } = delivery;
    const secrets = () => secretsOf(definition, job.args);
    const errorOf = (thrown: unknown): JobRecord['error'] => {
      const { error: name, message } = failureOf(thrown, 'fatal', secrets());
      return { name, message };
    };
    if (verdict.action === 'succeed') {
      // A middleware may have swallowed the handler's error.
      const returned = await delivery.handling?.catch(() => undefined);
      try {
        const { result, exactResult } = storedResult(job.class, returned, secrets);
        return (running) => ({ ...finished(running, 'succeeded'), result, exactResult, error: undefined });
      } catch (error) {
        this.#worker.log.job('warn', 'job.result-dropped', job, null, { error: errorText(error).message });
        return (running) => ({ ...finished(running, 'succeeded'), error: errorOf(error) });
      }
    }
    if (!('delaySeconds' in verdict))
      return (running) => ({ ...finished(running, 'failed'), error: errorOf(verdict.error) });
    const { action, delaySeconds, error } = verdict;
    const isSpent = action === 'retry' || (action !== 'requeue' && this.#claimOptions.countsDeliveries);
    return (running) => ({
      ...running,
      state: 'waiting',
      delaySeconds,
      attempts: running.attempts - (isSpent ? 0 : 1),
      error: action === 'retry' || action === 'postpone' ? errorOf(error) : running.error,
    });
  }

  /** Returns the verdict for a delivery whose job was decided, or is being run, by someone else. */
  async #yieldTo(record: JobRecord | null, delivery: HeldDelivery, claim: Claim): Promise<Verdict> {
    const { job } = delivery;
    // The earlier delivery may have ended before it stored the next job of the chain.
    if (record?.state === 'succeeded') return { action: 'succeed' };
    if (record?.state === 'cancelled') {
      const records = this.#records();
      await this.repeat(delivery, SHORT_PATIENCE_MS, () => records.cancelLaterSteps(job.body));
      this.#sweeper?.noteFinished(job.queue);
      return {
        action: 'discard',
        error: new JobCancelledException(`Job ${job.class} (${job.id}) was cancelled.`),
      };
    }
    // The other worker may have crashed, so this message may be the only copy of the job.
    const reason = new Error('Another delivery of this job has claimed it.');
    return this.requeue(reason, Math.max(Math.ceil(claimLeftMs(record, claim.view) / 1_000), 1));
  }

  async requeue(error: unknown, seconds: number): Promise<Verdict> {
    const delaySeconds = Math.min(seconds, this.#connection.backend.capabilities.maxReleaseDelaySeconds);
    // A backend without delays would redeliver the job in a busy loop.
    if (delaySeconds === 0) await sleep(1_000, this.#worker.stopped);
    return { action: 'requeue', error, delaySeconds };
  }

  /** Repeats a write until it succeeds or `patienceMs` have passed. Only its first error is logged. */
  async repeat<T>(delivery: HeldDelivery, patienceMs: number, write: () => Promise<T>): Promise<T> {
    const until = performance.now() + patienceMs;
    for (let failures = 1; ; failures += 1) {
      try {
        return await write();
      } catch (error) {
        if (failures === 1) this.#logOutage(delivery, error);
        const mayRepeat = error instanceof QueueServerException && performance.now() < until;
        if (!mayRepeat || !(await sleep(backoffMs(failures, BACKOFF), this.#worker.stopped))) throw error;
      }
    }
  }

  #logOutage({ job }: HeldDelivery, error: unknown): void {
    this.#worker.log.job('warn', 'job.status-unavailable', job, null, { error: errorText(error).message });
  }
}
