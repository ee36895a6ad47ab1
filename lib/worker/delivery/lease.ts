import {
  LeaseLostException,
  type QueuedJob,
  type SettleOutcome,
  StaleJobHandleException,
} from '../../contract/index.js';
import type { HeldDelivery, QueueConnection } from '../../queue/index.js';
import { describeJob, errorFields, type WorkerLog } from '../report/log.js';

/** A lease is renewed when this share of it has passed. */
const RENEW_AFTER = 1 / 3;
/** A failed renewal is retried after this share of the lease, or after `LONGEST_RETRY_MS` if that is sooner. */
const RETRY_AFTER = 1 / 10;
const LONGEST_RETRY_MS = 5_000;
/** A lease counts as whole until this share of it has passed. */
const WHOLE_UNTIL = 1 / 100;

/** What a lease needs of its `Delivery`. */
interface Holder extends HeldDelivery {
  /** Called when `dueAt` has changed. */
  reschedule(): void;
}

interface Context {
  readonly connection: QueueConnection;
  readonly options: { readonly renewLeases: boolean };
  readonly log: WorkerLog;
}

/**
 * The lease of one delivery. Renewals and the handler's own `extend()` calls are sent one at a time, so that none
 * overtakes another. All times are from `performance.now()`.
 */
export class Lease {
  readonly lengthMs: number;
  #isKept = false;
  readonly #holder: Holder;
  readonly #context: Context;
  #endsAt: number;
  #renewAt: number;
  #inFlight: Promise<void> | undefined;
  #hasEnded = false;
  #isLost = false;
  #suspensions = 0;

  constructor(holder: Holder, lengthMs: number, reservedAt: number, context: Context) {
    this.#holder = holder;
    this.lengthMs = lengthMs;
    this.#context = context;
    this.#endsAt = reservedAt + lengthMs;
    this.#renewAt = reservedAt + lengthMs * RENEW_AFTER;
  }

  /** Until this time, no other worker can have the job. */
  get endsAt(): number {
    return this.#endsAt;
  }

  /** When `check()` must next renew the lease or report its loss. */
  get dueAt(): number {
    if (this.#hasEnded || this.#suspensions > 0) return Infinity;
    return Math.min(this.#nextRenewal, this.#isLost ? Infinity : this.#endsAt);
  }

  /** An expired lease is still renewed. If no other worker has taken the job yet, that keeps them from it. */
  check(now: number): void {
    if (this.#hasEnded || this.#suspensions > 0) return;
    if (now >= this.#endsAt) this.#expire();
    if (now >= this.#nextRenewal) void this.#renew();
  }

  /**
   * Makes the lease end `seconds` from now, for the handler. Renewals do not shorten a longer lease. A shorter lease is
   * renewed when a third of it has passed.
   */
  async extend(seconds: number): Promise<void> {
    while (this.#inFlight !== undefined) await this.#inFlight;
    const outcome: SettleOutcome = this.#hasEnded ? { status: 'stale' } : await this.#send(seconds);
    if (outcome.status !== 'applied') throw outcome.status === 'stale' ? this.#staleError() : outcome.error;
  }

  /** While a job waits for its chunk, its lease is renewed even if the worker has turned renewals off. */
  keep(isKept: boolean): void {
    this.#isKept = isKept;
    // The watchdog would take an overdue renewal for a blocked event loop.
    if (isKept) this.#renewAt = Math.max(this.#renewAt, performance.now());
  }

  /** Gives a handler that gets no renewals its whole lease. Returns a promise if that takes a request. Never rejects. */
  restore(): Promise<void> | undefined {
    if (this.#context.options.renewLeases || this.#hasEnded || this.#isLost || this.#suspensions > 0)
      return undefined;
    if (this.#endsAt - performance.now() >= this.lengthMs * (1 - WHOLE_UNTIL)) return undefined;
    return this.#inFlight ?? this.#renew();
  }

  /** Stops the renewals. If one is in flight, returns a promise for its end. */
  end(): Promise<void> | undefined {
    this.#hasEnded = true;
    return this.#inFlight;
  }

  /** Neither renews the lease nor reports its expiry until `resume()`. If a renewal is in flight, returns its end. */
  suspend(): Promise<void> | undefined {
    this.#suspensions += 1;
    return this.#inFlight;
  }

  /** A renewal that is due comes first, because the lease may have expired without another worker taking the job. */
  async resume(): Promise<void> {
    const isDue = this.#suspensions === 1 && !this.#hasEnded && performance.now() >= this.#nextRenewal;
    if (isDue) await this.#renew();
    this.#suspensions -= 1;
    if (!this.#hasEnded) this.#holder.reschedule();
  }

  get #job(): QueuedJob {
    return this.#holder.job;
  }

  get #nextRenewal(): number {
    return (this.#context.options.renewLeases || this.#isKept) && this.#inFlight === undefined
      ? this.#renewAt
      : Infinity;
  }

  #expire(): void {
    const lose = (): void => {
      if (performance.now() >= this.#endsAt) this.#lose('it expired before a renewal succeeded');
    };
    // After a blocked event loop, the response to a renewal may be waiting to be read.
    if (this.#inFlight === undefined) lose();
    else setImmediate(lose);
  }

  async #renew(): Promise<void> {
    const outcome = await this.#send(this.lengthMs / 1_000);
    if ('error' in outcome && !this.#hasEnded) this.#warn('job.renewal-failed', errorFields(outcome.error));
  }

  #send(seconds: number): Promise<SettleOutcome> {
    const sentAt = performance.now();
    const sending = this.#context.connection.settler
      .attempt(this.#job, { operation: 'extend', receipt: this.#job.handle, seconds })
      .catch((error: Error): SettleOutcome => ({ status: 'unknown', error }));
    this.#inFlight = sending.then((outcome) => this.#apply(outcome, sentAt, seconds * 1_000));
    return sending;
  }

  /** The new lease is counted from the request, because the server may have applied it at once. */
  #apply({ status }: SettleOutcome, sentAt: number, extensionMs: number): void {
    const endsAt = sentAt + extensionMs;
    this.#inFlight = undefined;
    if (status === 'applied') {
      this.#endsAt = endsAt;
      // A long extension is not renewed until a renewal would add to it.
      const renewalAddsAt = endsAt - this.lengthMs * (1 - RENEW_AFTER);
      this.#renewAt = Math.max(sentAt + extensionMs * RENEW_AFTER, renewalAddsAt);
    } else if (status === 'stale') {
      this.#endsAt = -Infinity;
      this.#renewAt = Infinity;
      this.#lose('the backend reported that the delivery has ended', this.#staleError());
    } else {
      // The request may have been applied, and may have shortened the lease.
      this.#endsAt = Math.min(this.#endsAt, endsAt);
      this.#renewAt = performance.now() + Math.min(this.lengthMs * RETRY_AFTER, LONGEST_RETRY_MS);
    }
    if (!this.#hasEnded) this.#holder.reschedule();
  }

  #lose(reason: string, cause?: Error): void {
    if (this.#isLost || this.#hasEnded) return;
    this.#isLost = true;
    const message =
      `${describeJob(this.#job)} lost its lease, because ${reason}. Another worker may run the job, so the handler ` +
      'should stop. If this happens often, raise leaseSeconds.';
    this.#warn('job.lease-lost', { error: message });
    this.#holder.abort(new LeaseLostException(message, { cause }));
  }

  #warn(event: 'job.renewal-failed' | 'job.lease-lost', fields: Record<string, unknown>): void {
    this.#context.log.job('warn', event, this.#job, this.#holder.durationMs, fields);
  }

  #staleError(): Error {
    return new StaleJobHandleException('extend', this.#job.queue, this.#job.id);
  }
}
