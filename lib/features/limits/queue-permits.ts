import {
  type Acquired,
  type AcquireRequest,
  addRefund,
  burstOf,
  intervalMs,
  type LimitSettings,
  type Refund,
} from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { endsWithin, LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { randomText } from '../../internal/random.js';
import { DeliveryData, type FetchLimit, type HeldDelivery, type Verdict } from '../../queue/index.js';

/** How early a job is fetched before the rate lets it start. It covers the time that fetching takes. */
const AHEAD_MS = 250;
/** How often a worker asks for a permit that another worker may have released. */
const BLOCKED_POLL_MS = 250;
/** A longer wait for a start is worth a requeue. The worker asks again after this time, as a refund may end the wait. */
const LONG_WAIT_MS = 1_000;
const OUTAGE_RETRY_MS = 500;
/** Permits may have expired during an outage. Their workers get this long to state them again before any is granted. */
const RECOVERY_MS = 3 * OUTAGE_RETRY_MS;
/** A release waits this long for another request that can carry it. */
const RELEASE_MS = 10;
/** How long a slow store may hold up the worker's stop. */
const CLOSE_TIMEOUT_MS = 2_000;

/** When a delivery was granted its start, on the store's clock, and under which limits. */
const GRANT = new DeliveryData<Grant>();

interface Grant {
  readonly at: number | undefined;
  readonly limits: LimitSettings;
}

export interface PermitOptions {
  readonly limits: LimitSettings;
  readonly leaseMs: number;
  /** How many of the worker's slots the jobs that wait for a start may occupy. */
  readonly waitingSlots: number;
  /** A requeue counts as an attempt, so a job that must wait for long is kept. */
  readonly requeueCosts: boolean;
  readonly stopping: AbortSignal;
  readonly stopped: AbortSignal;
  /** Returns the limits that all workers apply. */
  propose(isFirst: boolean): Promise<LimitSettings>;
  acquire(request: AcquireRequest): Promise<Acquired>;
  /** See `Feature.fetchLimit`. */
  wake(): void;
  /** Called for the first error of an outage. */
  onError(error: unknown): void;
}

/**
 * One worker's share of the limits of a queue. A job needs a permit to be fetched, and then the store's consent to start.
 *
 * One request is in flight at a time. It states all that the worker holds, so it also renews and releases, and it repairs
 * whatever a lost response left behind. Times are from `performance.now()`.
 */
export class QueuePermits implements FetchLimit {
  readonly idlePollMs = 1_000;
  readonly #options: PermitOptions;
  readonly #holder = randomText(9, 'base64url');
  /** Each entry is a number of wanted permits, and gets the number that was granted. */
  readonly #requests = new Batcher<number, number>({
    overlap: 'never',
    send: (wanted) => this.#send(wanted),
  });
  /** The deliveries that wait for their start, in order. */
  readonly #waiting = new Set<(verdict?: Verdict, grant?: Grant) => void>();
  #limits: LimitSettings;
  #hasProposed = false;
  #renewal: Promise<void> | undefined;
  #refund: Refund | undefined;
  #serial = 0;
  #held = 0;
  /** The held permits whose jobs have not arrived yet. */
  #fetching = 0;
  /** No job has arrived since the last permits were granted. */
  #isIdle = false;
  #startsAt = 0;
  #fetchesAt = 0;
  /** It is Infinity during an outage. */
  #grantsAt = 0;
  #requestTimer: { readonly at: number; readonly timer: NodeJS.Timeout } | null = null;
  #wakeTimer: NodeJS.Timeout | undefined;

  constructor(options: PermitOptions) {
    this.#options = options;
    this.#limits = options.limits;
    options.stopping.addEventListener('abort', () => {
      if (this.#startsAt - performance.now() > LONG_WAIT_MS || this.#grantsAt > performance.now())
        this.#requeueWaiting();
    });
    options.stopped.addEventListener('abort', () => {
      clearTimeout(this.#requestTimer?.timer);
      clearTimeout(this.#wakeTimer);
    });
  }

  /** The limits that all workers apply, with their override. */
  get limits(): LimitSettings {
    return this.#limits;
  }

  acquire(wanted: number): number | Promise<number> {
    const { waitingSlots } = this.#options;
    this.#fetching = 0;
    const blockedMs = Math.max(this.#fetchesAt, this.#grantsAt) - performance.now();
    if (blockedMs > 0) this.#wakeIn(Math.min(blockedMs, OUTAGE_RETRY_MS * 2));
    const room = this.#limits.rate === undefined ? Infinity : Math.max(waitingSlots, 1) - this.#waiting.size;
    if (blockedMs > 0 || room <= 0) return 0;
    // An idle worker asks for one permit, so that its empty polls do not keep a busy worker waiting.
    return this.#requests.add(Math.min(wanted, room, this.#isIdle ? 1 : Infinity));
  }

  release(count: number, reason: 'unused' | 'finished'): void {
    this.#held -= count;
    if (reason === 'unused') this.#fetching = Math.max(0, this.#fetching - count);
    if (this.#grantsAt < Infinity) this.#requestIn(RELEASE_MS);
  }

  /** Resolves when the job may start, or with a verdict if it should wait in its queue instead. */
  start(delivery: HeldDelivery): Promise<Verdict | undefined> {
    const { signal } = delivery;
    this.#fetching = Math.max(0, this.#fetching - 1);
    this.#isIdle = false;
    return new Promise((resolve) => {
      const onAbort = (): void => end({ action: 'requeue', error: signal.reason, delaySeconds: 0 });
      const end = (verdict?: Verdict, grant?: Grant): void => {
        GRANT.set(delivery, grant);
        this.#waiting.delete(end);
        signal.removeEventListener('abort', onAbort);
        resolve(verdict);
      };
      this.#waiting.add(end);
      signal.addEventListener('abort', onAbort);
      const waitMs = this.#startsAt - performance.now();
      if (signal.aborted) onAbort();
      else if (waitMs > 0 && waitMs <= LONG_WAIT_MS) this.#requestIn(waitMs);
      else void this.#requests.add(0);
    });
  }

  /** Returns the start of a job that did not run. One that was granted under other limits had another price. */
  refund(delivery: HeldDelivery): void {
    const grant = GRANT.get(delivery);
    if (grant?.at === undefined || grant.limits !== this.#limits || grant.limits.rate === undefined) return;
    this.#refund = addRefund(this.#refund, grant.at);
    this.#requestIn(0);
  }

  /** Keeps the worker's limits alive, and takes over those that are stored. */
  renew(): Promise<void> {
    const adopt = (limits: LimitSettings): void => {
      this.#hasProposed = true;
      if (JSON.stringify(limits) === JSON.stringify(this.#limits)) return;
      [this.#limits, this.#refund] = [limits, undefined];
      this.#requestIn(0);
    };
    return (this.#renewal ??= this.#options
      .propose(!this.#hasProposed)
      .then(adopt)
      .finally(() => (this.#renewal = undefined)));
  }

  /** Frees the permits now. If that fails, they expire. */
  async close(): Promise<void> {
    if (this.#serial > 0) await endsWithin(CLOSE_TIMEOUT_MS, this.#requests.add(0));
  }

  /** Never rejects. */
  async #send(wanted: readonly number[]): Promise<number[]> {
    const options = this.#options;
    clearTimeout(this.#requestTimer?.timer);
    this.#requestTimer = null;
    try {
      if (!this.#hasProposed) await this.renew();
      const mayGrant = performance.now() >= this.#grantsAt;
      const waiting = this.#waiting.size + this.#fetching;
      const request = {
        limits: this.#limits,
        holder: this.#holder,
        serial: (this.#serial += 1),
        leaseMs: options.leaseMs,
        running: Math.max(0, this.#held - waiting),
        waiting,
        starts: mayGrant ? this.#waiting.size : 0,
        permits: mayGrant ? Math.max(...wanted) : 0,
        aheadMs: this.#aheadMs,
        pauseMs: 0,
        refund: this.#refund,
      };
      // A request that fails may have been applied, so its refund is not repeated.
      this.#refund = undefined;
      const acquired = await options.acquire(request);
      this.#apply(request, acquired);
      return wanted.map((count) => Math.min(count, acquired.permits));
    } catch (error) {
      if (this.#grantsAt < Infinity && !options.stopped.aborted) options.onError(error);
      this.#grantsAt = Infinity;
      this.#requeueWaiting();
      this.#requestIn(OUTAGE_RETRY_MS);
      this.#wakeIn(OUTAGE_RETRY_MS);
      return wanted.map(() => 0);
    }
  }

  #apply(request: AcquireRequest & Pick<Grant, 'limits'>, acquired: Acquired): void {
    const { limits } = request;
    const { starts, permits, waitMs, now: at } = acquired;
    const now = performance.now();
    if (this.#grantsAt === Infinity)
      this.#grantsAt = limits.concurrency === undefined ? now : now + RECOVERY_MS;
    this.#held += permits;
    this.#fetching += permits;
    this.#isIdle ||= permits > 0;
    for (const end of [...this.#waiting].slice(0, starts)) end(undefined, { at, limits });
    this.#planStarts(limits, waitMs, starts < request.starts, now);
    if (this.#held > 0) this.#requestIn(this.#options.leaseMs / 3);
    this.#planFetch(limits, acquired, now);
  }

  /** Decides when the waiting jobs ask again, or requeues them. `isShort` means that some were denied their start. */
  #planStarts({ rate }: LimitSettings, waitMs: number, isShort: boolean, now: number): void {
    const { stopping } = this.#options;
    // At a high rate, a worker lets a part of the burst build up, so that one request starts several jobs.
    const batchMs = rate === undefined ? 0 : Math.min(50, ((burstOf(rate) - 1) * intervalMs(rate)) / 4);
    if (waitMs > 0) this.#startsAt = now + Math.max(waitMs, batchMs);
    else this.#startsAt = isShort ? now + BLOCKED_POLL_MS : 0;
    const isLong = waitMs > LONG_WAIT_MS || (stopping.aborted && isShort && waitMs === 0);
    if (isLong) this.#requeueWaiting();
    if (this.#waiting.size > 0)
      this.#requestIn(Math.min(Math.max(this.#startsAt, this.#grantsAt) - now, LONG_WAIT_MS));
  }

  /** Decides when the worker next asks for a permit. */
  #planFetch({ rate }: LimitSettings, { heldBy, waitMs }: Acquired, now: number): void {
    const spacingMs = rate === undefined ? 0 : intervalMs(rate);
    // A permit that this worker releases is free at once, so only a rate or a pause is a reason not to ask.
    const isTimed = heldBy === 'rate' || heldBy === 'paused';
    this.#fetchesAt = isTimed
      ? now + Math.max(Math.min(waitMs - this.#aheadMs, LONG_WAIT_MS), Math.min(Math.max(spacingMs, 25), 100))
      : 0;
    if (heldBy === null) this.#options.wake();
    else this.#wakeIn(isTimed ? this.#fetchesAt - now : BLOCKED_POLL_MS);
  }

  get #aheadMs(): number {
    return this.#options.waitingSlots > 0 ? AHEAD_MS : 0;
  }

  /** For a long wait. Where a requeue costs an attempt, only the jobs that would keep other work waiting are requeued. */
  #requeueWaiting(): void {
    const { requeueCosts, waitingSlots, stopping } = this.#options;
    const error = new Error('A limit of its queue does not let the job start now.');
    const kept = requeueCosts && !stopping.aborted ? waitingSlots : 0;
    for (const end of [...this.#waiting].slice(kept)) end({ action: 'requeue', error, delaySeconds: 0 });
  }

  /** Makes sure that a request is sent within `ms`. */
  #requestIn(ms: number): void {
    const at = performance.now() + ms;
    if (this.#options.stopped.aborted || at >= (this.#requestTimer?.at ?? Infinity)) return;
    clearTimeout(this.#requestTimer?.timer);
    const timer = setTimeout(
      () => void this.#requests.add(0),
      Math.min(Math.ceil(Math.max(ms, 0)), LONGEST_TIMER_MS),
    );
    this.#requestTimer = { at, timer };
  }

  #wakeIn(ms: number): void {
    clearTimeout(this.#wakeTimer);
    if (this.#options.stopping.aborted) return;
    this.#wakeTimer = setTimeout(() => this.#options.wake(), Math.min(Math.ceil(ms), LONGEST_TIMER_MS));
  }
}
