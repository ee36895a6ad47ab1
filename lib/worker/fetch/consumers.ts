import { type MultiConsumingBackend, QueueServerException } from '../../contract/index.js';
import { Wakeup } from '../../internal/time.js';
import type { Delivery } from '../delivery/delivery.js';
import type { PollResult } from '../../queue/index.js';
import type { Lanes } from './lanes.js';
import type { FetchContext } from './poller.js';
import { WatchedQueue } from './watched-queue.js';

/** The consumers stop when all slots have been busy for this long, because other workers may be idle. */
const BUSY_MS = 250;
/** How often a worker that holds jobs checks whether its consumers must stop. */
const CHECK_MS = 100;
/** How soon the broker is asked again about a queue whose backlog holds up the later queues. */
const BACKLOG_CHECK_MS = 10;
/** A job that has found no slot for this long is requeued, unless the worker prefetches. */
const LONGEST_WAIT_MS = 1_000;
/** Polls are small, so that a backlog of quick jobs gets its consumer soon. */
const POLL_SIZE = 20;

/**
 * Fetches from several queues of a broker that pushes (ADR 0052).
 *
 * Each consumer may deliver enough jobs to fill every slot, so together they deliver more than can start. A queue therefore
 * has a consumer only while that does no harm: when it was empty and the worker had a free slot, or when its jobs are quick.
 * Any other queue is polled for the free slots, which holds nothing.
 */
export class Consumers {
  readonly #context: FetchContext;
  readonly #backend: MultiConsumingBackend;
  readonly #onResponse: () => void;
  #queues: readonly WatchedQueue[];
  /** How many of the leading queues the current round has dealt with. They hold up no job. */
  #passed = 0;
  #nextRoundAt = 0;
  #startedJobAt = 0;
  #isFinished = false;
  #failure: Error | null = null;
  readonly #wakeup = new Wakeup();
  #wakesAt = 0;

  constructor(context: FetchContext, backend: MultiConsumingBackend, lanes: Lanes, onResponse: () => void) {
    const { options, waiting, slots, signal } = context;
    const concurrencyOf = (name: string): number =>
      Math.min(options.concurrency, options.concurrencyByQueue?.get(name) ?? Infinity);
    this.#context = context;
    this.#backend = backend;
    this.#onResponse = onResponse;
    this.#queues = options.queues.map(
      (name) => new WatchedQueue(name, concurrencyOf(name), lanes.withSharedLimits(name)),
    );
    lanes.onWake(() => this.#wakeBy(this.#nextRoundAt));
    waiting.longestWaitMs ??= LONGEST_WAIT_MS;
    waiting.mayStart = (delivery) => this.#mayStart(delivery);
    slots.onFree = () => {
      const now = performance.now();
      if (this.#queues.some((queue) => queue.needsPoll(now))) this.#wakeBy(this.#nextRoundAt);
    };
    // At once, so that the broker does not respond to later settlements with more jobs.
    signal.addEventListener('abort', () => {
      void this.#stop(this.#queues);
      this.#wakeup.wake();
    });
  }

  /** Polls fetch the rest of the run. */
  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** Stops consumers, polls and opens consumers as needed, or waits until there is more to do. */
  async next(): Promise<void> {
    const { signal, waiting } = this.#context;
    try {
      await this.#stop(this.#unwantedConsumers());
      if (this.#failure !== null) throw this.#failure;
      // The other consumers kept delivering meanwhile.
      if (this.#isNearLimit && this.#hasConsumers) return;
      this.#isFinished = this.#isNearLimit && waiting.size === 0;
      if (signal.aborted || this.#isFinished || waiting.isPaused) return;
      const now = performance.now();
      const queues = now < this.#nextRoundAt ? [] : this.#queuesToCheck(now);
      if (queues.length > 0) await this.#round(queues);
      else await this.#wait(now);
    } catch (error) {
      await this.#stop(this.#queues);
      // A lost connection ends every consumer, which must be reported only once.
      if (this.#failure instanceof QueueServerException) this.#failure = null;
      throw this.#failure ?? error;
    }
  }

  /** Resolves when no more prefetched jobs can arrive. */
  endPrefetch(): Promise<void> {
    return this.#stop(this.#queues);
  }

  /** Resolves when nothing more will arrive. Rejects with an internal error. */
  async close(): Promise<void> {
    await this.#stop(this.#queues);
    if (this.#failure !== null && !(this.#failure instanceof QueueServerException)) throw this.#failure;
  }

  get #hasConsumers(): boolean {
    return this.#queues.some(({ hasConsumer }) => hasConsumer);
  }

  get #isNearLimit(): boolean {
    return this.#context.limits.remaining <= this.#context.options.concurrency;
  }

  /** The worker's prefetch is shared among its queues. */
  get #wantedWindow(): number {
    return Math.floor(this.#context.waiting.prefetch.size / this.#queues.length);
  }

  #mayStart(delivery: Delivery): boolean {
    if (this.#isFinished) return true;
    if (this.#context.limits.reached() !== null) {
      this.#wakeup.wake();
      return false;
    }
    const now = performance.now();
    if (this.#queuesAhead(delivery, now).length > 0) {
      this.#wakeBy(this.#nextRoundAt);
      return false;
    }
    this.#startedJobAt = now;
    return true;
  }

  /**
   * The queues that come before the job's queue and may have a job for the slot. A consumer's next job arrives only some
   * time after a settlement, and a later queue must not take the slot meanwhile.
   */
  #queuesAhead({ job }: Delivery, now: number): readonly WatchedQueue[] {
    if (this.#context.options.queuesTakeTurns) return [];
    const rank = this.#queues.findIndex(({ name }) => name === job.queue);
    return this.#queues.slice(this.#passed, rank).filter((queue) => this.#mayHaveJobs(queue, now));
  }

  #mayHaveJobs(queue: WatchedQueue, now: number): boolean {
    return (
      (queue.hasConsumer ? queue.isActive(now) : queue.needsPoll(now)) &&
      this.#context.slots.roomFor(queue.name) > 0
    );
  }

  #unwantedConsumers(): readonly WatchedQueue[] {
    const { slots, waiting } = this.#context;
    const now = performance.now();
    if (this.#isNearLimit || (slots.free <= 0 && now - this.#startedJobAt > BUSY_MS)) return this.#queues;
    // Well before its jobs are requeued, so that they do not come straight back.
    const arrivedBy = now - (waiting.longestWaitMs ?? 0) / 2;
    const stuck = new Set(
      waiting.all().flatMap(({ startedAt, job }) => (startedAt < arrivedBy ? job.queue : [])),
    );
    const wanted = this.#wantedWindow;
    const needsResizing = (queue: WatchedQueue): boolean =>
      wanted < queue.window / 2 || (wanted > 2 * queue.window && queue.isActive(now));
    return this.#queues.filter(
      (queue) => queue.hasConsumer && (stuck.has(queue.name) || needsResizing(queue)),
    );
  }

  /** The queues about which the worker must ask the broker now, in order. */
  #queuesToCheck(now: number): readonly WatchedQueue[] {
    const { slots, waiting, options } = this.#context;
    if (options.queuesTakeTurns)
      return this.#queues.filter((queue) => queue.needsPoll(now) && this.#pollSize(queue) > 0);
    // A queue that held up a job may have become inactive.
    waiting.startWaiting();
    if (slots.free <= 0) return [];
    const { next } = waiting;
    if (next !== undefined) return this.#queuesAhead(next, now);
    const queues = this.#queues.filter((queue) => this.#mayHaveJobs(queue, now));
    return queues.slice(0, queues.findLastIndex(({ hasConsumer }) => !hasConsumer) + 1);
  }

  #pollSize(queue: WatchedQueue): number {
    const { slots, waiting, limits, options } = this.#context;
    // The consumers of other queues may never leave a slot free, so a job of this queue waits in line with theirs.
    const joinsLine =
      options.queuesTakeTurns === true &&
      this.#hasConsumers &&
      !waiting.all().some(({ job }) => job.queue === queue.name);
    const free = Math.max(slots.free, joinsLine ? 1 : 0);
    return Math.min(free, slots.roomFor(queue.name), limits.remaining, POLL_SIZE);
  }

  /** Checks the queues until one has a backlog, and then opens consumers. */
  async #round(queues: readonly WatchedQueue[]): Promise<void> {
    const { slots, waiting, options, signal } = this.#context;
    const empty: WatchedQueue[] = [];
    let busy: WatchedQueue | undefined;
    try {
      for (const queue of queues) {
        if (signal.aborted || (!queue.hasConsumer && this.#pollSize(queue) <= 0)) break;
        if (await this.#hasBacklog(queue)) {
          busy = queue;
          break;
        }
        empty.push(queue);
        queue.markEmpty();
        this.#passed = this.#queues.indexOf(queue) + 1;
        waiting.startWaiting();
      }
    } finally {
      this.#passed = 0;
    }
    if (busy !== undefined && options.queuesTakeTurns)
      this.#queues = [...this.#queues.filter((queue) => queue !== busy), busy];
    if (busy !== undefined && this.#isQuick(busy)) await this.#open([...empty, busy]);
    else if ((busy === undefined && slots.free > 0) || this.#hasConsumers) await this.#open(empty);
    this.#onResponse();
  }

  /** Polls the queue. One with a consumer is only asked, because a polled job could overtake those that are on their way. */
  async #hasBacklog(queue: WatchedQueue): Promise<boolean> {
    const { connection, signal } = this.#context;
    const { lane } = queue;
    if (queue.hasConsumer) {
      const hasJobs = await this.#backend.hasReadyJobs(queue.name);
      if (hasJobs) this.#nextRoundAt = performance.now() + BACKLOG_CHECK_MS;
      return hasJobs;
    }
    const size = this.#pollSize(queue);
    const poll = async (limit: number): Promise<PollResult> => {
      const result = await connection.next([queue.name], { limit, timeoutMs: 0, signal });
      // An empty queue does not end the outage of a later one.
      if (result.items.length > 0) this.#onResponse();
      return result;
    };
    if (lane !== undefined) {
      const count = await lane.fetch(this.#context, size, poll);
      if (count === 0) queue.restsUntil = performance.now() + lane.idlePollMs;
      return count !== null && count > 0;
    }
    const { items, requestedAt } = await poll(size);
    const arrivedAt = performance.now();
    const onFree = (): void => {
      queue.markActive();
      queue.sample(performance.now() - arrivedAt);
    };
    for (const item of items) this.#context.start(item, requestedAt, onFree);
    return items.length === size;
  }

  /** Whether the jobs that a consumer delivers would get their slots soon, behind those of the other busy consumers. */
  #isQuick(queue: WatchedQueue): boolean {
    const now = performance.now();
    const others = this.#queues.filter((each) => each.hasConsumer && each.isActive(now));
    return !queue.hasConsumer && queue.takeSample(BUSY_MS / (others.length + 1));
  }

  async #open(queues: readonly WatchedQueue[]): Promise<void> {
    const { connection, signal, waiting } = this.#context;
    if (signal.aborted || this.#isNearLimit || waiting.isPaused) return;
    const open = (queue: WatchedQueue): Promise<void> => {
      queue.window = this.#wantedWindow;
      return queue.open(connection, {
        prefetch: queue.concurrency + queue.window,
        take: (item, arrivedAt) => {
          queue.markActive();
          this.#context.start(item, arrivedAt, queue.markActive);
          if (this.#isNearLimit || waiting.isPaused) this.#wakeup.wake();
          else this.#wakeBy(arrivedAt + CHECK_MS);
        },
        ended: (error) => this.#fail(error),
      });
    };
    await Promise.all(queues.filter(({ hasConsumer, lane }) => !hasConsumer && lane === undefined).map(open));
  }

  /** Never rejects. */
  async #stop(queues: readonly WatchedQueue[]): Promise<void> {
    await Promise.all(queues.map((queue) => queue.stop().catch((error: Error) => this.#fail(error))));
  }

  /** An internal error stops the worker, so a transient error must not hide it. */
  #fail(error: Error): void {
    if (this.#failure === null || this.#failure instanceof QueueServerException) this.#failure = error;
    this.#wakeup.wake();
  }

  /** Ends the wait, unless it ends by that time anyway. */
  #wakeBy(time: number): void {
    if (this.#wakesAt > time) this.#wakeup.wake();
  }

  /** Also ends after the poll timeout, so that the loop checks its limits and the worker stays live. */
  async #wait(now: number): Promise<void> {
    const { slots, waiting, limits } = this.#context;
    if (limits.reached() !== null) return;
    // Between two batches of quick jobs the worker holds none, and the next arrival would end a longer wait.
    const isBusy = slots.size + waiting.size > 0 || this.#queues.some((queue) => queue.isActive(now));
    const mustCheck = isBusy && this.#hasConsumers;
    const waitMs = Math.min(limits.pollMs, mustCheck ? CHECK_MS : Infinity);
    const times = [this.#nextRoundAt, ...this.#queues.map(({ restsUntil }) => restsUntil)];
    this.#wakesAt = Math.min(now + waitMs, ...times.filter((time) => time > now));
    await this.#wakeup.wait(this.#wakesAt - now);
    this.#wakesAt = 0;
  }
}
