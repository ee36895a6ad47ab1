import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import type { QueueBackend } from '../../contract/index.js';
import type { Verdict } from '../../queue/index.js';
import type { Delivery } from '../delivery/delivery.js';
import type { RunningJob } from '../health-server.js';
import type { WorkerOptions } from '../options.js';

/**
 * The deliveries that a worker has started, and how many more it may start. The deliveries of a chunk share one slot.
 *
 * If the backend applies a settlement before any later reserve, a slot is free as soon as its settlement is sent. The worker
 * then fetches ahead (ADRs 0022 and 0024). With prefetch, slots are freed that early on every backend.
 */
export class Slots {
  readonly #backend: QueueBackend;
  readonly #options: WorkerOptions;
  /** Not a set: a set that grows and shrinks keeps finished deliveries alive through minor garbage collections. */
  readonly #held: Delivery[] = [];
  /** The slots of the held deliveries, and those of them that were not freed early. */
  #taken = 0;
  #used = 0;
  readonly #byQueue = new Map<string, { used: number; starts: number }>();
  /** A queue may still run more jobs than its new concurrency allows. */
  #isShrinking = false;
  readonly #listeners: (() => void)[] = [];
  /** Jobs are fetched beyond the free slots, so one may start before an earlier settlement is applied. */
  hasSpareJobs = false;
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
    return this.#abandonedSlots().length;
  }

  /** How many more jobs could start now. */
  get free(): number {
    const { concurrency, prefetch = 0 } = this.#options;
    // Unconfirmed settlements are bounded. If they stall, all of their jobs run again after a crash.
    const freedEarly = Math.min(this.#taken - this.#used, concurrency + prefetch);
    return concurrency - this.#taken + freedEarly + (this.#isShrinking ? this.#surplus() : 0);
  }

  /** Call when the queues or their concurrencies have changed. */
  resized(): void {
    this.#isShrinking = true;
    const kept = new Set([...this.#options.queues, ...this.#held.map(({ job }) => job.queue)]);
    for (const queue of this.#byQueue.keys()) if (!kept.has(queue)) this.#byQueue.delete(queue);
  }

  /** Rises whenever a job of the queue takes a slot. */
  startsOf(queue: string): number {
    return this.#byQueue.get(queue)?.starts ?? 0;
  }

  usedBy(queue: string): number {
    return this.#byQueue.get(queue)?.used ?? 0;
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
    return own - this.usedBy(queue);
  }

  all(): readonly Delivery[] {
    return [...this.#held];
  }

  /** More jobs run than a lowered concurrency allows. */
  isOverfull(queue: string): boolean {
    return this.free < 0 || this.usedBy(queue) > this.concurrencyOf(queue);
  }

  /** Abandoned handlers hold every slot that the watched queues could use. */
  get areAllAbandoned(): boolean {
    const { queues, concurrency, maxConcurrency = concurrency } = this.#options;
    const all = this.#abandonedSlots();
    return (
      all.length >= maxConcurrency || all.filter((queue) => queues.includes(queue)).length >= concurrency
    );
  }

  /** Returns a watched queue whose own slots are all held by abandoned handlers. */
  abandonedQueue(): string | undefined {
    const queues = this.#abandonedSlots().filter((queue) => this.#options.queues.includes(queue));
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
    if (delivery.chunk === null || (delivery.chunk.held += 1) === 1) this.#taken += 1;
    this.#use(delivery, 1);
  }

  /** Fills the gap with the last delivery, because prefetch may hold thousands. */
  remove(delivery: Delivery): void {
    const last = this.#held.pop() as Delivery;
    if (last !== delivery) {
      this.#held[delivery.slot] = last;
      last.slot = delivery.slot;
    }
    if (delivery.chunk === null || (delivery.chunk.held -= 1) === 0) this.#taken -= 1;
    if (!delivery.hasFreedSlot) this.#use(delivery, -1);
    delivery.hasFreedSlot = false;
    this.#onFreed(delivery);
  }

  async empty(hasMore: () => boolean): Promise<void> {
    while (this.#held.length > 0 || hasMore())
      await new Promise<void>((resolve) => this.#listeners.push(resolve));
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
    // The ack records a tracked job's success, which a crash of the next job must not lose.
    if (this.hasSpareJobs && delivery.ack !== undefined) return;
    // A redelivered job waits for its confirmation, because the next job may be the one that crashed its last worker.
    const isEarly = this.#options.prefetch ? delivery.job.attempts === 1 : this.fetchesAhead;
    if (!isEarly) return;
    delivery.hasFreedSlot = true;
    this.#use(delivery, -1);
    this.#onFreed(delivery);
  }

  /** The settlement will be repeated, so the delivery needs its slot again. */
  settlementFailed(delivery: Delivery): void {
    if (delivery.hasFreedSlot) this.#use(delivery, 1);
    delivery.hasFreedSlot = false;
  }

  /** Call when more jobs may start or be fetched. */
  wake(): void {
    this.fill?.();
    this.onFree?.();
    if (this.#listeners.length > 0) for (const resolve of this.#listeners.splice(0)) resolve();
  }

  #use({ chunk, job }: Delivery, change: 1 | -1): void {
    // The first job of a chunk takes the slot, and the last one frees it.
    if (chunk !== null && (chunk.unsettled += change) !== Math.max(change, 0)) return;
    let queue = this.#byQueue.get(job.queue);
    if (queue === undefined) this.#byQueue.set(job.queue, (queue = { used: 0, starts: 0 }));
    this.#used += change;
    queue.used += change;
    if (change > 0) queue.starts += 1;
  }

  /** The running jobs beyond their queue's own concurrency. They must not take the slots of the other queues. */
  #surplus(): number {
    const { concurrency, maxConcurrency = concurrency, queues } = this.#options;
    let surplus = 0;
    for (const [queue, { used }] of this.#byQueue)
      surplus += Math.max(0, used - (queues.includes(queue) ? this.concurrencyOf(queue) : 0));
    surplus = Math.min(surplus, maxConcurrency - concurrency);
    this.#isShrinking = surplus > 0;
    return surplus;
  }

  /** The queue of each slot in which only abandoned deliveries are left. */
  #abandonedSlots(): string[] {
    const slots = new Map(this.#held.map((each) => [each.chunk ?? each, each.job.queue]));
    for (const each of this.#held) if (each.state !== 'abandoned') slots.delete(each.chunk ?? each);
    return [...slots.values()];
  }

  #onFreed(delivery: Delivery): void {
    delivery.onFree?.();
    delivery.onFree = undefined;
    this.wake();
  }
}
