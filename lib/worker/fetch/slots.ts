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
  readonly #waiting: (() => void)[] = [];

  constructor(backend: QueueBackend, options: WorkerOptions) {
    this.#backend = backend;
    this.#options = options;
  }

  get size(): number {
    return this.#held.length;
  }

  get abandoned(): number {
    return this.#held.filter(({ state }) => state === 'abandoned').length;
  }

  all(): readonly Delivery[] {
    return [...this.#held];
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

  add(delivery: Delivery): void {
    this.#held.push(delivery);
  }

  remove(delivery: Delivery): void {
    removeFrom(this.#held, delivery);
    removeFrom(this.#freedEarly, delivery);
    this.#wake();
  }

  /** Resolves when a slot may have become free. */
  changed(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  async empty(): Promise<void> {
    while (this.#held.length > 0) await this.changed();
  }

  /** Read each time, because a backend may know it only after connecting. Several queues must be polled in order. */
  get fetchesAhead(): boolean {
    return this.#backend.settlesBeforeReserve === true && this.#options.queues.length === 1;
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
    // At most one unconfirmed settlement for each slot. If settlements stall, all of them run again after a crash.
    const free = concurrency - this.#held.length + Math.min(this.#freedEarly.length, concurrency) - expected;
    if (!this.fetchesAhead) return free;
    return Math.min(free, Math.max(Math.ceil(concurrency / 2), this.#backend.deliveriesPerRequest ?? 1));
  }

  /** A failure or an ack with follow-ups may take several requests, and a handler that timed out may still be running. */
  settlementSent(delivery: Delivery, verdict: Verdict): void {
    if (!this.fetchesAhead || delivery.timeout !== null || verdict.action === 'fail') return;
    // A job that is requeued before it started never had a slot.
    if (verdict.action === 'requeue' || 'followUps' in verdict) return;
    this.#freedEarly.push(delivery);
    this.#wake();
  }

  /** The settlement will be repeated, so the delivery needs its slot again. */
  settlementFailed(delivery: Delivery): void {
    removeFrom(this.#freedEarly, delivery);
  }

  #wake(): void {
    if (this.#waiting.length > 0) for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** Fills the gap with the last element, which is faster than `splice()`. */
function removeFrom(list: Delivery[], delivery: Delivery): void {
  const index = list.indexOf(delivery);
  const last = index < 0 ? undefined : list.pop();
  if (last !== undefined && last !== delivery) list[index] = last;
}
