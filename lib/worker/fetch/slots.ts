import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import type { QueueBackend } from '../../contract/index.js';
import type { Verdict } from '../../queue/index.js';
import type { Delivery } from '../delivery/delivery.js';
import type { RunningJob } from '../health-server.js';
import type { WorkerOptions } from '../options.js';

/**
 * The deliveries that a worker holds, and how many more it may fetch.
 *
 * This is the only place above the backends that knows about fetching ahead (ADRs 0022 and 0024). If the backend applies a
 * settlement before any later reserve, a slot is free as soon as its settlement is sent. The worker then keeps two polls in
 * flight, each for half of the slots, so that the server fills one half while the other half runs.
 */
export class Slots {
  readonly #backend: QueueBackend;
  readonly #options: WorkerOptions;
  /** Not a set: a set that grows and shrinks keeps finished deliveries alive through minor garbage collections. */
  readonly #held: Delivery[] = [];
  /** The held deliveries whose slots are already free for a reserve. */
  readonly #freedEarly: Delivery[] = [];
  /** Deliveries that arrived without a free slot, in order. */
  readonly #waiting: Delivery[] = [];
  readonly #listeners: (() => void)[] = [];
  readonly #run: (delivery: Delivery) => void;
  /** Called when a slot may have become free. */
  onFree: (() => void) | undefined;

  /** `run` must `add()` the delivery at once. */
  constructor(backend: QueueBackend, options: WorkerOptions, run: (delivery: Delivery) => void) {
    this.#run = run;
    this.#backend = backend;
    this.#options = options;
  }

  get size(): number {
    return this.#held.length;
  }

  get abandoned(): number {
    return this.#held.filter(({ state }) => state === 'abandoned').length;
  }

  /** How many more jobs could start now. At most one settlement for each slot may be unconfirmed. */
  get free(): number {
    const { concurrency } = this.#options;
    // If settlements stall, all of their jobs run again after a crash.
    return concurrency - this.#held.length + Math.min(this.#freedEarly.length, concurrency);
  }

  /** Includes the deliveries that wait for a slot. */
  all(): readonly Delivery[] {
    return [...this.#held, ...this.#waiting];
  }

  /** Returns a queue whose own slots are all held by abandoned handlers. */
  abandonedQueue(): string | undefined {
    const queues = this.#held.filter(({ state }) => state === 'abandoned').map(({ job }) => job.queue);
    const limitOf = (queue: string): number => this.#options.concurrencyByQueue?.get(queue) ?? Infinity;
    return queues.find((queue) => queues.filter((each) => each === queue).length >= limitOf(queue));
  }

  /** The longest-running job comes first. */
  jobs(): readonly RunningJob[] {
    return this.#held
      .toSorted((a, b) => a.startedAt - b.startedAt)
      .map(({ job, durationMs }) => {
        const runningSeconds = Math.round(durationMs / 100) / 10;
        return { job: job.class, id: job.id, queue: job.queue, runningSeconds };
      });
  }

  /** Runs the delivery now, or when a slot is free. */
  admit(delivery: Delivery): void {
    if (this.free > 0) this.#run(delivery);
    else this.#waiting.push(delivery);
  }

  add(delivery: Delivery): void {
    this.#held.push(delivery);
  }

  remove(delivery: Delivery): void {
    removeFrom(this.#held, delivery);
    removeFrom(this.#freedEarly, delivery);
    this.#onFreed(delivery);
  }

  /** Resolves when a slot may have become free. */
  changed(): Promise<void> {
    return new Promise((resolve) => this.#listeners.push(resolve));
  }

  async empty(): Promise<void> {
    while (this.#held.length > 0) await this.changed();
  }

  /** Read each time, because a backend may know it only after connecting. */
  get fetchesAhead(): boolean {
    const backend = this.#backend;
    if (backend.settlesBeforeReserve !== true) return false;
    return this.#options.queues.length === 1 || backend.settlesBeforeReserveOfAnyQueue === true;
  }

  /**
   * Lets jobs that end together free their slots for one larger poll. When fetching ahead, the poll must leave in the same
   * tick as their settlements. Otherwise timers, signals and sockets run first, because the backend may do no I/O at all.
   */
  beforePoll(): Promise<void> {
    return this.fetchesAhead ? new Promise((resolve) => process.nextTick(resolve)) : nextEventLoopTurn();
  }

  /** Returns how many jobs the next poll may ask for, if `expected` jobs are already on their way. */
  pollSize(expected: number): number {
    const { concurrency } = this.#options;
    const free = this.free - expected;
    if (!this.fetchesAhead) return free;
    return Math.min(free, Math.max(Math.ceil(concurrency / 2), this.#backend.deliveriesPerRequest ?? 1));
  }

  /** A failure or an ack with follow-ups may take several requests, and a handler that timed out may still be running. */
  settlementSent(delivery: Delivery, verdict: Verdict): void {
    if (!this.fetchesAhead || delivery.timeout !== null || verdict.action === 'fail') return;
    // A job that is requeued before it started never had a slot.
    if (verdict.action === 'requeue' || 'followUps' in verdict) return;
    this.#freedEarly.push(delivery);
    this.#onFreed(delivery);
  }

  /** The settlement will be repeated, so the delivery needs its slot again. */
  settlementFailed(delivery: Delivery): void {
    removeFrom(this.#freedEarly, delivery);
  }

  #onFreed(delivery: Delivery): void {
    delivery.onFree?.();
    delivery.onFree = undefined;
    while (this.#waiting.length > 0 && this.free > 0) {
      const next = this.#waiting.shift() as Delivery;
      next.startedAt = performance.now();
      // A forced stop may have requeued it.
      if (next.state === 'reserved') this.#run(next);
    }
    this.onFree?.();
    if (this.#listeners.length > 0) for (const resolve of this.#listeners.splice(0)) resolve();
  }
}

/** Fills the gap with the last element, which is faster than `splice()`. */
function removeFrom(list: Delivery[], delivery: Delivery): void {
  const index = list.indexOf(delivery);
  const last = index < 0 ? undefined : list.pop();
  if (last !== undefined && last !== delivery) list[index] = last;
}
