import type { Capabilities, QueueBackend } from '../../contract/index.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { InFlight } from '../../internal/in-flight.js';
import { canResend, sendCopy } from '../../queue/index.js';
import type { Chunks } from '../chunks/chunks.js';
import type { Delivery } from '../delivery/delivery.js';
import type { RequeueOptions } from '../delivery/verdict.js';
import type { IsolatedJobs } from '../isolation/isolated-jobs.js';
import type { WorkerOptions } from '../options.js';
import { PrefetchWindow } from './prefetch.js';
import type { Slots } from './slots.js';

/** A worker that prefetches requeues a job after this long without a slot, because another worker may be idle. */
const LONGEST_WAIT_MS = 5_000;
/** The same limit where a requeue spends an attempt. */
const LONGEST_COSTLY_WAIT_MS = 30_000;
/** There, a job that can be resent for free leaves once the worker has had no slot for this long. */
const RESEND_AFTER_MS = 1_000;
/** Prefetched jobs start for this long without a break. Then timers, signals and sockets get their turn. */
const SLICE_MS = 10;

const STOPPED = 'The worker stopped before the job started.';
const WAITED_TOO_LONG = 'The job waited too long for a slot, and another worker may be idle.';
const NO_CHILD = 'This worker has no idle process for the isolated job yet, so another worker may take it.';
const LATE_FOR_RATE = 'The isolated job waited for a process, so its rate limit must count it again.';
const REDELIVERED = 'The job was prefetched with other redelivered jobs, one of which may crash the worker.';

interface Actions {
  /** Must add the delivery to the slots at once. */
  run(delivery: Delivery): void;
  /** Never rejects. */
  requeue(delivery: Delivery, reason: string, how: RequeueOptions): Promise<void>;
}

interface Parts {
  readonly slots: Slots;
  readonly chunks: Chunks;
  readonly isolated: IsolatedJobs | null;
  readonly options: WorkerOptions;
  readonly backend: QueueBackend;
}

/**
 * Every job that a run receives passes through here. It starts at once if a slot is free, and a child if it needs one.
 * Otherwise it waits, in the order of
 * the worker's queues, and the watchdog renews its lease like that of a running job (ADR 0051).
 */
export class WaitingArea {
  readonly prefetch: PrefetchWindow;
  /** Lets a consumer keep jobs from starting. It must call `startWaiting()` when that is over. */
  mayStart: (delivery: Delivery) => boolean = () => true;
  /** A job is requeued after this long without a slot. If it is null, the job keeps waiting. */
  longestWaitMs: number | null = null;
  readonly #slots: Slots;
  readonly #options: WorkerOptions;
  readonly #capabilities: Capabilities;
  readonly #actions: Actions;
  readonly #chunks: Chunks;
  readonly #isolated: IsolatedJobs | null;
  readonly #backend: QueueBackend;
  readonly #requeues = new InFlight();
  /** The jobs whose copy the backend did not confirm. */
  readonly #notResent = new WeakSet<Delivery>();
  #startedJobAt = Infinity;
  #prefetches = false;
  /** Empty if the queues take turns. */
  #ranks: ReadonlyMap<string, number> = new Map();
  #waiting: Delivery[] = [];
  #isPaused = false;
  #isStarting = false;
  /** What happens to arrivals after `close()`. */
  #afterClose: 'start' | 'requeue' | null = null;
  #expiry: NodeJS.Timeout | undefined;
  #expiresAt = Infinity;
  #sliceEndsAt: number | null = null;

  constructor({ slots, chunks, isolated, options, backend }: Parts, actions: Actions) {
    this.prefetch = new PrefetchWindow(options);
    this.#slots = slots;
    this.#options = options;
    this.#backend = backend;
    this.#capabilities = backend.capabilities;
    this.#isolated = isolated;
    this.#actions = actions;
    this.#chunks = chunks;
    this.readOptions();
    slots.fill = () => this.startWaiting();
  }

  readOptions(): void {
    const { prefetch = 0, queues, queuesTakeTurns } = this.#options;
    this.#prefetches = prefetch > 0;
    // A poll for a chunk may return other jobs.
    this.#slots.hasSpareJobs = this.#prefetches || queues.some((each) => this.#chunks.queue(each));
    if (!this.#capabilities.freeDeferral) this.longestWaitMs = LONGEST_COSTLY_WAIT_MS;
    else if (this.#slots.hasSpareJobs) this.longestWaitMs = LONGEST_WAIT_MS;
    this.#ranks = new Map(queuesTakeTurns ? [] : queues.map((queue, rank) => [queue, rank]));
  }

  get size(): number {
    return this.#waiting.length;
  }

  /** A job has arrived that may crash the worker. No job starts until `resume()`. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** The job that gets the next slot. */
  get next(): Delivery | undefined {
    return this.#nextAt(performance.now());
  }

  all(): readonly Delivery[] {
    return this.#waiting;
  }

  add(delivery: Delivery): void {
    if (this.#prefetches && this.#afterClose === null) {
      if (this.#mayHaveCrashed(delivery)) this.#isPaused = true;
      this.prefetch.isSuspended = this.#isPaused;
    }
    const waiting = this.#waiting;
    const rank = this.#rankOf(delivery);
    let index = waiting.length;
    while (index > 0 && this.#rankOf(waiting[index - 1] as Delivery) > rank) index -= 1;
    if (index === waiting.length) waiting.push(delivery);
    else waiting.splice(index, 0, delivery);
    this.startWaiting();
    if (this.#afterClose !== null) this.close(this.#afterClose);
    this.#isolated?.received(delivery);
    if (delivery.slot < 0 && this.#waiting.length > 0) this.#expireAt(this.#leavesAt(delivery));
  }

  /** A job that a hook skips frees its slot synchronously, which must not lead to a deep recursion. */
  startWaiting(): void {
    if (this.#isStarting) return;
    this.#isStarting = true;
    // Chunks and single jobs get slots in the order in which they began to wait for one.
    if (this.#chunks.hasReady) this.#chunks.startReady(this.next?.startedAt ?? Infinity);
    this.#startWhileFree();
    if (this.#chunks.hasReady) this.#chunks.startReady(Infinity);
    this.#isStarting = false;
  }

  #startWhileFree(): void {
    while (this.#waiting.length > 0 && this.#slots.free > 0 && this.#afterClose !== 'requeue') {
      const now = performance.now();
      const delivery = this.#nextAt(now);
      if (delivery === undefined) return;
      if (this.#afterClose === null && (this.#isPaused || !this.mayStart(delivery) || this.#mustYield(now)))
        return;
      if (this.#requeueForRate(delivery, now)) continue;
      if (delivery === this.#waiting[0]) this.#waiting.shift();
      else this.#waiting.splice(this.#waiting.indexOf(delivery), 1);
      if (dropIfLost(delivery)) continue;
      delivery.takeSlot(now);
      this.#startedJobAt = now;
      this.#isolated?.start(delivery, now);
      if (this.#prefetches) this.prefetch.countStart(now);
      this.#actions.run(delivery);
    }
  }

  /** Returns whether the job has left, because it would exceed its rate if it started now. */
  #requeueForRate(delivery: Delivery, now: number): boolean {
    const isLeaving = this.#isolated?.yieldToRate(delivery, now);
    if (isLeaving === undefined) return false;
    const how = { delaySeconds: 0, refundsStart: true, isRoutine: true } as const;
    for (const each of this.#remove(isLeaving))
      void this.#requeue(each, LATE_FOR_RATE, how, 'release').then(() => this.#slots.wake());
    return true;
  }

  /**
   * Ends a pause. Call it when no more prefetched jobs can arrive. It keeps only as many redelivered jobs as there are slots,
   * and waits until the others are safely back. So a crash hits no more of them than it would without prefetch.
   */
  async resume(): Promise<void> {
    let suspects = 0;
    const { concurrency } = this.#options;
    await this.requeue(REDELIVERED, (each) => this.#mayHaveCrashed(each) && (suspects += 1) > concurrency);
    this.#isPaused = false;
    this.startWaiting();
  }

  /**
   * With `start`, jobs that find a slot still run, and the others are requeued at once. If that would spend an attempt, they
   * keep waiting instead. With `requeue`, no job starts any more. The same holds for later arrivals.
   */
  close(arrivals: 'start' | 'requeue'): void {
    if (this.#afterClose !== 'requeue') this.#afterClose = arrivals;
    this.#chunks.close();
    this.startWaiting();
    if (this.#afterClose === 'start' && !this.#capabilities.freeDeferral) return;
    clearTimeout(this.#expiry);
    void this.requeue(STOPPED, () => true);
  }

  /** Until it has used up its attempts, a job that crashes its workers looks like any job that is retried. */
  #mayHaveCrashed({ job }: Delivery): boolean {
    return (job.attempts > 1 && this.#capabilities.countsCrashes) || (job.crashes ?? 0) > 0;
  }

  #nextAt(now: number): Delivery | undefined {
    for (const each of this.#waiting)
      if (this.#slots.roomFor(each.job.queue) > 0 && this.#isolated?.lacksChild(each, now) !== true)
        return each;
    return undefined;
  }

  #rankOf({ job }: Delivery): number {
    return this.#ranks.get(job.queue) ?? 0;
  }

  /** Jobs without I/O would otherwise start one after another until none is left. */
  #mustYield(now: number): boolean {
    if (!this.#prefetches) return false;
    if (this.#sliceEndsAt !== null) return now >= this.#sliceEndsAt;
    this.#sliceEndsAt = now + SLICE_MS;
    inCleanContext(() =>
      setImmediate(() => {
        this.#sliceEndsAt = null;
        if (this.#waiting.length > 0) this.#slots.wake();
      }),
    );
    return false;
  }

  /** When a job that still waits goes back to its queue. */
  #leavesAt(delivery: Delivery): number {
    const { startedAt } = delivery;
    const isResendable = this.#canResend(delivery);
    const leavesAt = this.#isolated?.leavesAt(delivery, isResendable || this.#capabilities.freeDeferral);
    if (leavesAt !== undefined) return leavesAt;
    if (isResendable) return Math.min(startedAt, this.#startedJobAt) + RESEND_AFTER_MS;
    return startedAt + (this.longestWaitMs ?? Infinity);
  }

  #canResend(delivery: Delivery, delaySeconds = 0): boolean {
    return canResend(delivery, this.#capabilities, delaySeconds) && !this.#notResent.has(delivery);
  }

  /** Requeues the jobs that have waited too long, and sets one timer for the rest. */
  expire(): void {
    const now = performance.now();
    for (const delivery of this.#remove((each) => this.#leavesAt(each) <= now)) {
      const how = this.#isolated?.requeueOptionsOf(delivery);
      void this.#requeue(delivery, how ? NO_CHILD : WAITED_TOO_LONG, how ?? { delaySeconds: 0 }, 'hold');
    }
    this.#expireAt(this.#waiting.reduce((first, each) => Math.min(first, this.#leavesAt(each)), Infinity));
  }

  #expireAt(time: number): void {
    if (time >= this.#expiresAt) return;
    clearTimeout(this.#expiry);
    this.#expiresAt = time;
    const fire = (): void => {
      this.#expiresAt = Infinity;
      this.expire();
      this.#slots.wake();
    };
    this.#expiry = setTimeout(fire, Math.max(Math.ceil(time - performance.now()), 0)).unref();
  }

  requeue(reason: string, matches: (delivery: Delivery) => boolean): Promise<unknown> {
    return Promise.all(
      this.#remove(matches).map((each) => this.#requeue(each, reason, { delaySeconds: 0 }, 'release')),
    );
  }

  /** Resolves when the jobs that have left are back in their queues. */
  requeuesEnded(): Promise<void> {
    return this.#requeues.ended();
  }

  #remove(matches: (delivery: Delivery) => boolean): Delivery[] {
    const leaving: Delivery[] = [];
    const staying: Delivery[] = [];
    for (const delivery of this.#waiting) {
      if (!dropIfLost(delivery)) (matches(delivery) ? leaving : staying).push(delivery);
    }
    this.#waiting = staying;
    return leaving;
  }

  /** A worker may lack the permission to send. `ifNotResent` says whether the job then keeps waiting, or spends an attempt. */
  #requeue(
    delivery: Delivery,
    reason: string,
    how: RequeueOptions,
    ifNotResent: 'hold' | 'release',
  ): Promise<void> {
    const { delaySeconds } = how;
    const release = (): Promise<void> => this.#actions.requeue(delivery, reason, how);
    const resend = async (): Promise<void> => {
      if (await sendCopy(this.#backend, delivery.job, delaySeconds))
        return this.#actions.requeue(delivery, reason, { ...how, isResent: true });
      this.#notResent.add(delivery);
      if (ifNotResent === 'release' || this.#afterClose === 'requeue') return release();
      delivery.reschedule();
      this.add(delivery);
    };
    // A forced stop could end the process between the two requests. Only isolated jobs also get here in a graceful stop.
    const isInHurry = this.#afterClose === 'requeue' && delivery.definition?.isolated === undefined;
    return this.#requeues.track(this.#canResend(delivery, delaySeconds) && !isInHurry ? resend() : release());
  }
}

/** The broker redelivers a job whose channel has closed, so there is nothing to run or to settle. */
function dropIfLost({ job, onFree }: Delivery): boolean {
  if (job.lost?.aborted !== true) return false;
  onFree?.();
  return true;
}
