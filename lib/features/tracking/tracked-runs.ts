import {
  canCarry,
  CLAIMED,
  type JobBody,
  JobCancelledException,
  JobExpiredException,
  keepsFailedJobs,
  type ReserveClaim,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { uniqueText } from '../../internal/random.js';
import { secretsOf } from '../../jobs/index.js';
import {
  DEFAULT_CONNECTION,
  DeliveryData,
  errorText,
  type Feature,
  type HeldDelivery,
  ignoreOutage,
  type QueueConnection,
  type ReadRecord,
  storedResult,
  summaryOf,
  type Verdict,
} from '../../queue/index.js';
import type { WorkerContext } from '../../worker/index.js';
import { Claim, type ClaimOptions, SHORTEST_CLAIM_MS } from './claim.js';
import { failuresAfter, keptArgs } from './job-details.js';
import { HistorySweeper } from './job-history.js';
import { claimLeftMs, finished, isFinished, type JobRecord } from './job-record.js';
import type { JobRecords } from './job-records.js';
import { Outages, SHORT_RETRY_MS } from './outages.js';
import { failAgain, failedDeliveryOf, repeatedFailure } from './recorded-failure.js';

/** A claim, and whether it was taken. That is still open if the worker is forced to stop in the meantime. */
interface Run {
  readonly claim: Claim;
  readonly skipping: Promise<Verdict | undefined> | undefined;
  /** An ack has failed to carry the outcome. */
  readonly isRepeat?: true;
}

const RUN = new DeliveryData<Run>();

/** Returns the claim that a delivery has asked for, until tracking has seen its verdict. */
export function claimOf(delivery: HeldDelivery): Claim | undefined {
  return RUN.get(delivery)?.claim;
}

/**
 * Tracking in a worker. A delivery claims its job before it runs, and records the outcome before it is settled. Until the
 * ack, a redelivery repairs whatever a crash or an outage of the state store interrupted.
 */
export class TrackedRuns implements Feature {
  readonly #connection: QueueConnection;
  readonly #records: JobRecords;
  readonly #worker: WorkerContext;
  readonly #outages: Outages;
  readonly #claimOptions: ClaimOptions;
  readonly #sweeper: HistorySweeper | null;
  #expectsTracked = false;

  constructor(connection: QueueConnection, records: JobRecords, worker: WorkerContext) {
    const { backend } = connection;
    const { capabilities } = backend;
    this.#connection = connection;
    this.#records = records;
    this.#worker = worker;
    this.#outages = new Outages(connection, worker);
    this.#sweeper = connection.hasStateStore ? new HistorySweeper(records, worker.options) : null;
    this.#claimOptions = {
      worker: worker.options.name,
      renews: worker.options.renewLeases || !capabilities.extend,
      capabilities,
      isAmongFailedJobs: async ({ id, queue }) =>
        capabilities.failedJobs === 'yes' &&
        keepsFailedJobs(backend) &&
        (await backend.findFailed(id, queue)) !== null,
      onError: (delivery, error) => this.#outages.log(delivery, error),
    };
  }

  /** An outage does not keep the worker from starting, because its other jobs need no store. */
  async beforeStart(): Promise<void> {
    const { name, settings } = this.#connection;
    const jobs = this.#worker.registry.definitions();
    if (!settings.track && !jobs.some((job) => job.track && (job.connection ?? DEFAULT_CONNECTION) === name))
      return;
    this.#expectsTracked = true;
    await this.#records.client.store.connect().catch(ignoreOutage);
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

  claimOnReserve(): ReserveClaim | undefined {
    if (!this.#expectsTracked || !this.#connection.carriesWrites) return undefined;
    const claimMs = Math.max((this.#connection.backend.leaseSeconds ?? 0) * 1_000, SHORTEST_CLAIM_MS);
    const fields = { startedAt: Date.now(), run: uniqueText(), claimMs, worker: this.#claimOptions.worker };
    return { fields, requestedAt: performance.now(), appliedAt: 0 };
  }

  beforeRun(delivery: HeldDelivery): Promise<Verdict | undefined> | undefined {
    if (delivery.job.body.track === undefined) return undefined;
    try {
      this.#connection.state('A tracked job');
    } catch (error) {
      // The producer has a state store and this worker has none. The job waits until that is corrected.
      this.#outages.log(delivery, error);
      return this.#outages.requeue(error, 30);
    }
    const claim = new Claim(this.#records, delivery, this.#claimOptions);
    const reserved = takeReserveClaim(delivery);
    const skipping = reserved && claim.adopt(reserved) ? undefined : this.#claim(delivery, claim);
    this.#expectsTracked = true;
    RUN.set(delivery, { claim, skipping });
    return skipping;
  }

  onProgress(delivery: HeldDelivery, value: unknown): Promise<void> | undefined {
    return RUN.get(delivery)?.claim.progress(value);
  }

  onLog(delivery: HeldDelivery, line: string): void {
    const { track, class: name } = delivery.job.body;
    if (track !== undefined && !track.isTemporary) return RUN.get(delivery)?.claim.log(String(line));
    this.#connection.warnOnce(
      `Job ${name} calls delivery.log(), but its lines are not kept. Add \`track: true\` to the job.`,
    );
  }

  /** An outage does not stop the commit, because `cancel()` also prevents it in the job's row. */
  async beforeCommit(delivery: HeldDelivery, read: ReadRecord): Promise<void> {
    const claim = RUN.get(delivery)?.claim;
    const view = claim && (await read(this.#records.kind, delivery.job.id).catch(() => undefined));
    if (view !== undefined) claim?.onView(this.#records.viewOf(view));
  }

  afterRun(delivery: HeldDelivery, verdict: Verdict): Promise<Verdict | undefined> | undefined {
    const run = RUN.get(delivery) ?? this.#unstartedRun(delivery);
    if (run === undefined) return undefined;
    RUN.set(delivery, undefined);
    return this.#conclude(delivery, run, verdict);
  }

  /** Until now, a cancelled or failed job could be redelivered. */
  afterSettle(delivery: HeldDelivery, verdict: Verdict): Promise<void> | undefined {
    const { id, body } = delivery.job;
    if (body.track === undefined || (verdict.action !== 'discard' && verdict.action !== 'fail'))
      return undefined;
    const settled = (record: JobRecord | null) =>
      record?.failedDelivery && {
        ...record,
        failedDelivery: { ...record.failedDelivery, isUnsettled: undefined },
      };
    const writing =
      verdict.action === 'fail' ? this.#records.update(id, settled) : this.#records.dequeued(id, body);
    return writing.then(
      () => undefined,
      (error: unknown) => this.#outages.log(delivery, error),
    );
  }

  /** The claim of a reserve must also end if its job is settled before `beforeRun()`. */
  #unstartedRun(delivery: HeldDelivery): Run | undefined {
    const reserved = delivery.job.body.track && takeReserveClaim(delivery);
    if (reserved === undefined) return undefined;
    const claim = new Claim(this.#records, delivery, this.#claimOptions);
    claim.adopt(reserved);
    return { claim, skipping: undefined };
  }

  /** Returns a verdict if the handler must not run. */
  async #claim(delivery: HeldDelivery, claim: Claim): Promise<Verdict | undefined> {
    try {
      const record = await this.#outages.retry(delivery, SHORT_RETRY_MS, () => claim.take());
      if (claim.isForUndo) return undefined;
      if (record?.state !== 'running' || !claim.owns(record)) {
        // The job was cancelled in the very write that claimed it.
        if (claim.owns(record)) await claim.end((held) => held);
        if (record?.state === 'succeeded') this.#worker.log.job('log', 'job.skipped', delivery.job, null);
        return await this.#yieldTo(record, delivery, claim);
      }
      delivery.setAttempts(record.attempts);
      return undefined;
    } catch (error) {
      return this.#outages.requeue(error);
    }
  }

  async #conclude(delivery: HeldDelivery, { claim, skipping, isRepeat }: Run, verdict: Verdict) {
    claim.stop();
    if (skipping !== undefined && (await skipping) !== undefined) return undefined;
    const isFinal = verdict.action === 'succeed' || verdict.action === 'fail';
    let returned: unknown;
    try {
      if (verdict.action === 'succeed' && !delivery.job.body.track?.isTemporary)
        returned = await delivery.handling;
    } catch {
      // A middleware has swallowed the handler's error.
    }
    const plain = this.#outcomeOf(delivery, claim, verdict, returned);
    const timeline = verdict.action === 'succeed' ? claim.timeline : undefined;
    const outcome = timeline ? (running: JobRecord) => ({ ...plain(running), timeline }) : plain;
    const carrying =
      verdict.action === 'succeed' && !isRepeat && this.#succeedWithAck(delivery, claim, outcome);
    if (carrying) return carrying;
    try {
      const retryMs = isFinal ? claim.lengthMs : SHORT_RETRY_MS;
      const record = await this.#outages.retry(delivery, retryMs, () => claim.end(outcome));
      if (record !== null && isFinished(record.state)) this.#sweeper?.noteFinished(delivery.job.queue);
      if (claim.owns(record) && record?.state !== 'cancelled') return undefined;
      return await this.#yieldTo(record, delivery, claim);
    } catch (error) {
      return isFinal ? this.#outages.requeue(error) : undefined;
    }
  }

  #succeedWithAck(
    delivery: HeldDelivery,
    claim: Claim,
    outcome: (running: JobRecord) => JobRecord,
  ): Verdict | null {
    const { handle, queue } = delivery.job;
    if (!this.#connection.carriesWrites || !canCarry(handle) || !endsAlone(delivery)) return null;
    const wasWritten = claim.endWithAck(handle, outcome);
    if (wasWritten === null) return null;
    const confirm = (): boolean => {
      this.#sweeper?.noteFinished(queue);
      if (wasWritten()) return true;
      RUN.set(delivery, { claim, skipping: undefined, isRepeat: true });
      return false;
    };
    return { action: 'succeed', confirm };
  }

  /** Returns how a verdict changes the record of the running job. */
  #outcomeOf(
    delivery: HeldDelivery,
    claim: Claim,
    verdict: Verdict,
    returned: unknown,
  ): (running: JobRecord) => JobRecord {
    const { job, definition } = delivery;
    const secrets = () => secretsOf(definition, job.args);
    const errorOf = (thrown: unknown) => summaryOf(thrown, secrets());
    const args = this.#argsOf(job.body);
    if (verdict.action === 'succeed') {
      if (job.body.track?.isTemporary) return (running) => finished(running, 'succeeded');
      try {
        const { result, exactResult } = storedResult(job.class, returned, secrets);
        return (running) => ({
          ...finished(running, 'succeeded'),
          result,
          exactResult,
          args,
          error: undefined,
        });
      } catch (error) {
        this.#worker.log.job('warn', 'job.result-dropped', job, null, { error: errorText(error).message });
        return (running) => ({ ...finished(running, 'succeeded'), args, error: errorOf(error) });
      }
    }
    if (verdict.action === 'discard') return discard;
    if (verdict.action === 'fail') {
      const failedDelivery = { ...failedDeliveryOf(claim.job, verdict.cause), isUnsettled: true } as const;
      const hasExpired = delivery.instance === null && verdict.error instanceof JobExpiredException;
      const unstarted = hasExpired && { attempts: 0, startedAt: undefined, failures: undefined };
      const error = errorOf(verdict.error);
      return (running) => ({
        ...finished(running, 'failed'),
        error,
        args,
        worker: undefined,
        failures: failuresAfter(running, error, Date.now()),
        failedDelivery,
        ...unstarted,
      });
    }
    const { action, delaySeconds, error } = verdict;
    const isSpent =
      action === 'retry' || (action !== 'requeue' && !this.#claimOptions.capabilities.freeDeferral);
    return (running) =>
      running.isReplaced && !delivery.isCompleted
        ? discard(running)
        : {
            ...running,
            state: 'waiting',
            delaySeconds: action === 'park' ? undefined : delaySeconds,
            worker: undefined,
            failures:
              action === 'retry' ? failuresAfter(running, errorOf(error), Date.now()) : running.failures,
            attempts: action === 'park' ? 0 : running.attempts - (isSpent ? 0 : 1),
            error: action === 'retry' || action === 'postpone' ? errorOf(error) : running.error,
          };
  }

  #argsOf(body: JobBody): JobRecord['args'] {
    const args = keptArgs(body);
    if (body.track?.args && args === undefined)
      this.#connection.warnOnce(
        `The history does not keep the arguments of a ${body.class} job, because they have more than 256 KiB.`,
      );
    return args;
  }

  /** Returns the verdict for a delivery whose job was decided, or is being run, by someone else. */
  async #yieldTo(record: JobRecord | null, delivery: HeldDelivery, claim: Claim): Promise<Verdict> {
    const { job } = delivery;
    // The earlier delivery may have ended before it stored the next job of the chain.
    if (record?.state === 'succeeded') return { action: 'succeed' };
    // The ack of this delivery would free the job's key, or skip its undos, while the handler of an earlier one is still running.
    const isKeyInUse =
      (job.header.uniqueKey ?? job.body.key ?? job.body.steps) !== undefined && claimLeftMs(claim.view) > 0;
    if (record?.state === 'cancelled' && !isKeyInUse) {
      const records = this.#records;
      await this.#outages.retry(delivery, SHORT_RETRY_MS, () => records.cancelLaterSteps(job.body));
      this.#sweeper?.noteFinished(job.queue);
      return {
        action: 'discard',
        error: new JobCancelledException(`Job ${job.class} (${job.id}) was cancelled.`),
      };
    }
    const failure =
      record?.state === 'failed' &&
      (claim.isCopyOfFailed
        ? failAgain(record)
        : repeatedFailure(claim.job, record, this.#claimOptions.capabilities));
    if (failure) return failure;
    // The other worker may have crashed, so this message may be the only copy of the job.
    const reason = new Error('Another delivery of this job has claimed it.');
    return this.#outages.requeue(reason, Math.max(Math.ceil(claimLeftMs(claim.view) / 1_000), 1));
  }
}

function takeReserveClaim({ job: { handle } }: HeldDelivery): ReserveClaim | undefined {
  if (!canCarry(handle)) return undefined;
  const claim = handle[CLAIMED];
  handle[CLAIMED] = undefined;
  return claim;
}

/** Whether no other feature acts on the job's outcome before its ack. Those must know that it was recorded. */
function endsAlone({ job: { body, header }, definition, isCompleted }: HeldDelivery): boolean {
  const feature =
    header.uniqueKey ??
    body.key ??
    body.debounce ??
    body.schedule ??
    body.batch ??
    body.parent ??
    body.steps ??
    definition?.steps;
  return feature === undefined && body.chain.length === 0 && !isCompleted;
}

function discard(running: JobRecord): JobRecord {
  return { ...finished(running, 'cancelled'), isQueued: true };
}
