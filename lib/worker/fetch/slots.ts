import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import type { QueueBackend } from '../../contract/index.js';
import type { Verdict } from '../../queue/index.js';
import type { Delivery } from '../delivery/delivery.js';
import type { RunningJob } from '../health-server.js';
import type { WorkerOptions } from '../options.js';

/**
 * The deliveries that a worker has started, and how many more it may start.
 *
 * If the backend applies a settlement before any later reserve, a slot is free as soon as its settlement is sent. The worker
 * then fetches ahead (ADRs 0022 and 0024). With prefetch, slots are freed that early on every backend.
 */
export class Slots {
  readonly #backend: QueueBackend;
  readonly #options: WorkerOptions;
  /** Not a set: a set that grows and shrinks keeps finished deliveries alive through minor garbage collections. */
  readonly #held: Delivery[] = [];
  /** How many of the held deliveries have freed their slots already. */
  #freedEarly = 0;
  readonly #listeners: (() => void)[] = [];
  /** Gives free slots to the jobs that wait for one. */
  fill: (() => void) | undefined;
  /** Called after `fill` when a slot may have become free. */
  onFree: (() => void) | undefined;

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

  /** How many more jobs could start now. */
  get free(): number {
    const { concurrency, prefetch = 0 } = this.#options;
    // Unconfirmed settlements are bounded. If they stall, all of their jobs run again after a crash.
    return concurrency - this.#held.length + Math.min(this.#freedEarly, concurrency + prefetch);
  }

  /** How many jobs of the queue may run at a time. */
  concurrencyOf(queue: string): number {
    const { concurrency, concurrencyByQueue } = this.#options;
    return Math.min(concurrency, concurrencyByQueue?.get(queue) ?? Infinity);
  }

  /** How many more jobs of the queue its own concurrency allows. */
  roomFor(queue: string): number {
    const own = this.concurrencyOf(queue);
    if (own >= this.#options.concurrency) return Infinity;
    return this.#held.reduce(
      (room, each) => (each.job.queue === queue && !each.hasFreedSlot ? room - 1 : room),
      own,
    );
  }

  all(): readonly Delivery[] {
    return [...this.#held];
  }

  /** Returns a queue whose own slots are all held by abandoned handlers. */
  abandonedQueue(): string | undefined {
    const queues = this.#held.filter(({ state }) => state === 'abandoned').map(({ job }) => job.queue);
    return queues.find(
      (queue) => queues.filter((each) => each === queue).length >= this.concurrencyOf(queue),
    );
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
    delivery.slot = this.#held.push(delivery) - 1;
  }

  /** Fills the gap with the last delivery, because prefetch may hold thousands. */
  remove(delivery: Delivery): void {
    const last = this.#held.pop() as Delivery;
    if (last !== delivery) {
      this.#held[delivery.slot] = last;
      last.slot = delivery.slot;
    }
    this.settlementFailed(delivery);
    this.#onFreed(delivery);
  }

  async empty(): Promise<void> {
    while (this.#held.length > 0) await new Promise<void>((resolve) => this.#listeners.push(resolve));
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

  /** A failure or an ack with follow-ups may take several requests, and a handler that timed out may still be running. */
  settlementSent(delivery: Delivery, verdict: Verdict): void {
    if (delivery.timeout !== null || verdict.action === 'fail') return;
    // A job that is requeued before it started never had a slot.
    if (verdict.action === 'requeue' || 'followUps' in verdict) return;
    // A redelivered job waits for its confirmation, because the next job may be the one that crashed its last worker.
    const isEarly = this.#options.prefetch ? delivery.job.attempts === 1 : this.fetchesAhead;
    if (!isEarly) return;
    delivery.hasFreedSlot = true;
    this.#freedEarly += 1;
    this.#onFreed(delivery);
  }

  /** The settlement will be repeated, so the delivery needs its slot again. */
  settlementFailed(delivery: Delivery): void {
    if (delivery.hasFreedSlot) this.#freedEarly -= 1;
    delivery.hasFreedSlot = false;
  }

  /** Call when more jobs may start or be fetched. */
  wake(): void {
    this.fill?.();
    this.onFree?.();
    if (this.#listeners.length > 0) for (const resolve of this.#listeners.splice(0)) resolve();
  }

  #onFreed(delivery: Delivery): void {
    delivery.onFree?.();
    delivery.onFree = undefined;
    this.wake();
  }
}
