import { setMaxListeners } from 'node:events';
import {
  ConnectionFailed,
  type Failure,
  InvalidQueueArgumentException,
  JobExpiredException,
  type JobRun,
  type QueuedJob,
  QueueServerException,
  ServerRefused,
  type Settlement,
  type SettleOutcome,
  StaleJobHandleException,
  UnserializableJobException,
} from '../../contract/index.js';
import { packageVersion } from '../../internal/app-version.js';
import { backoffMs, sleep } from '../../internal/time.js';
import type { FollowUps, QueueConnection, Verdict } from '../../queue/index.js';
import type { AckCommit } from '../../state/index.js';
import { errorFields, type WorkerLog } from '../report/log.js';
import { type ExpiringDelivery, keepingExpiry } from './expiry.js';
import type { Lease } from './lease.js';
import { requeue, SUCCEED } from './verdict.js';

/** How a settlement ended, after all its repeats. After an internal error, the state of the job is unknown too. */
export type SettlementResult =
  | { readonly status: 'applied'; readonly error?: undefined }
  | { readonly status: 'stale'; readonly error: StaleJobHandleException }
  | { readonly status: 'unknown'; readonly error: QueueServerException }
  | { readonly status: 'internal-error'; readonly error: unknown };

/** `rejected`: the ack was not applied, because the backend will never accept its follow-ups. */
type SendResult = SettlementResult | { readonly status: 'rejected'; readonly error: Error };

type Leased = ExpiringDelivery & {
  readonly lease: Lease | null;
  readonly ack: AckCommit | undefined;
  readonly isTakenBack: boolean;
};

export const APPLIED: SettlementResult = { status: 'applied' };

/** A settlement that the server rejected is repeated this often even after the lease, and without a warning. */
const QUICK_REPEATS = 3;
const BACKOFF = { firstMs: 50, longestMs: 1_000, jitter: true };
/** How long a settlement is repeated on a backend without leases. */
const WITHOUT_LEASE_MS = 30_000;

/** Sends the settlement of a delivery, and repeats it while that is safe and the lease lasts. */
export class SettlementSender {
  readonly #connection: QueueConnection;
  readonly #log: WorkerLog;
  readonly #ranOn: Omit<JobRun, 'durationMs'>;
  readonly #stopped = new AbortController();

  constructor(connection: QueueConnection, log: WorkerLog, worker: string) {
    this.#connection = connection;
    this.#log = log;
    this.#ranOn = { worker, appVersion: connection.settings.appVersion ?? packageVersion() };
    // Every slot may be waiting for its next repeat.
    setMaxListeners(0, this.#stopped.signal);
  }

  /** The worker no longer waits for an outage to end. */
  stop(): void {
    this.#stopped.abort();
  }

  /** Never rejects. The first attempt starts synchronously, and `onRepeat` is called before each later one. */
  send(delivery: Leased, verdict: Verdict, onRepeat: () => void): Promise<SendResult> {
    const sending = this.#send(delivery, verdict, onRepeat);
    const followUps = followUpsOf(verdict);
    return followUps === undefined ? sending : sending.then((result) => endFollowUps(followUps, result));
  }

  /** Nearly every first attempt is applied, so it costs one promise and not an async function. */
  #send(delivery: Leased, verdict: Verdict, onRepeat: () => void): Promise<SettlementResult> {
    const { job, secrets } = delivery;
    const { settler, backend } = this.#connection;
    const stored = followUpsOf(verdict)?.end;
    try {
      const plain = settler.settlementOf(job, 'isResent' in verdict ? SUCCEED : verdict, secrets);
      if ('losesPlace' in verdict) Object.assign(plain, { losesPlace: true });
      if (delivery.isTakenBack && 'changes' in plain)
        Object.assign(plain, { changes: { attempts: job.header.attempts, ...plain.changes } });
      // The follow-ups would be stored now, and again with the ack of the redelivery.
      if (stored !== undefined && delivery.lease === null && job.lost?.aborted === true)
        return Promise.resolve(staleResult('ack', job));
      if (plain.operation === 'fail')
        Object.assign(plain, { run: { ...this.#ranOn, durationMs: failedAfterMs(delivery, plain.failure) } });
      const mayExpire =
        delivery.expiresAt !== null && plain.operation === 'release' && verdict.action !== 'retry';
      const settlement = mayExpire ? keepingExpiry(plain, delivery, backend.capabilities) : plain;
      return (delivery.ack?.send(job.handle) ?? settler.attempt(job, settlement, stored)).then((first) => {
        if (first.status === 'applied') return APPLIED;
        return this.#repeat(delivery, settlement, first, stored, onRepeat).catch(internalError);
      }, internalError);
    } catch (error) {
      return Promise.resolve(internalError(error));
    }
  }

  /** `first` is the outcome of the attempt that was already made. */
  async #repeat(
    delivery: Leased,
    settlement: Settlement,
    first: SettleOutcome,
    stored: (() => void) | undefined,
    onRepeat: () => void,
  ): Promise<SettlementResult> {
    const { job, lease } = delivery;
    const { settler, backend } = this.#connection;
    const { operation } = settlement;
    /** The error of the first attempt that may have been applied. */
    let unconfirmed: QueueServerException | null = null;
    let repeatUntil: number | undefined;
    for (let repeats = 0; ; repeats += 1) {
      const outcome =
        repeats === 0
          ? first
          : await (delivery.ack?.send(job.handle) ?? settler.attempt(job, settlement, stored));
      if (outcome.status === 'applied') return APPLIED;
      if (outcome.status === 'stale') {
        if (unconfirmed === null) return staleResult(operation, job);
        // While the lease lasts, only our earlier attempt can have ended the delivery. Later, another worker can have.
        const isLeased = lease !== null && performance.now() < lease.endsAt;
        return isLeased ? APPLIED : { status: 'unknown', error: unconfirmed };
      }
      const { error } = outcome;
      if (!(error instanceof QueueServerException)) throw error;
      const changedNothing = error instanceof ConnectionFailed || error instanceof ServerRefused;
      if (outcome.status === 'unknown' && !changedNothing) unconfirmed ??= error;
      // Without a fence, a repeat of what was applied could settle a later delivery of the job.
      const isSafe =
        outcome.status === 'refused' ||
        (outcome.safeToRepeat ?? (changedNothing || backend.capabilities.fencedSettlement));
      repeatUntil ??= lease?.endsAt ?? performance.now() + WITHOUT_LEASE_MS;
      const isQuick = error instanceof ServerRefused && repeats < QUICK_REPEATS;
      const mayWait = performance.now() < repeatUntil && !job.lost?.aborted && !this.#stopped.signal.aborted;
      if (!isSafe || !(isQuick || mayWait)) return this.#giveUp(job, unconfirmed ?? error);
      if (repeats === QUICK_REPEATS) {
        const fields = { operation, ...errorFields(error) };
        this.#log.job('warn', 'job.settlement-delayed', job, delivery.durationMs, fields);
      }
      onRepeat();
      await sleep(backoffMs(repeats + 1, BACKOFF), isQuick ? undefined : this.#stopped.signal);
    }
  }

  /** Without a lease, the job would stay reserved for as long as this worker is connected, so it is requeued. */
  async #giveUp(job: QueuedJob, error: QueueServerException): Promise<SettlementResult> {
    const { settler, backend } = this.#connection;
    if (!backend.capabilities.extend) {
      const outcome = await settler.attempt(job, settler.settlementOf(job, requeue(error)));
      if ('error' in outcome && !(outcome.error instanceof QueueServerException)) throw outcome.error;
    }
    return { status: 'unknown', error };
  }
}

function staleResult(operation: Settlement['operation'], { queue, id }: QueuedJob): SettlementResult {
  return { status: 'stale', error: new StaleJobHandleException(operation, queue, id) };
}

function internalError(error: unknown): SettlementResult {
  return { status: 'internal-error', error };
}

function followUpsOf(verdict: Verdict): FollowUps | undefined {
  return verdict.action === 'succeed' ? verdict.followUps : undefined;
}

function endFollowUps(followUps: FollowUps, result: SettlementResult): SendResult {
  const { status, error } = result;
  const isInvalid =
    error instanceof UnserializableJobException || error instanceof InvalidQueueArgumentException;
  followUps.end(error, isInvalid || status === 'stale' ? 'refused' : 'unknown');
  return isInvalid ? { status: 'rejected', error } : result;
}

/** Returns null for a job that was failed without a run of its handler. */
function failedAfterMs({ durationMs }: Leased, { cause, error }: Failure): number | null {
  const hasRun = (cause === 'exhausted' || cause === 'fatal') && error !== JobExpiredException.name;
  return hasRun ? Math.round(durationMs) : null;
}
