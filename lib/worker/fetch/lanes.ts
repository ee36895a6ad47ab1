import { setMaxListeners } from 'node:events';
import { QueueServerException } from '../../contract/index.js';
import { InFlight } from '../../internal/in-flight.js';
import { sleep, Wakeup } from '../../internal/time.js';
import type { Feature, FetchLimit, PollResult } from '../../queue/index.js';
import { errorFields, type WorkerLog } from '../report/log.js';
import { longPollsEveryQueue } from './long-polls.js';
import { type FetchContext, QueueOrder } from './poller.js';

/** How long a lane rests after an error, or when it cannot wait on the backend. */
const REST_MS = 1_000;

/** Queues that are polled together: one queue with limits, or neighbours without any. */
export class Lane {
  readonly queues: string[];
  readonly limits: readonly FetchLimit[];
  order: QueueOrder | undefined;
  /** `resting`: its last poll found nothing or failed. */
  state: 'ready' | 'reserving' | 'resting' = 'ready';
  restedAt = -Infinity;
  /** A limit granted fewer permits than were wanted, and nothing has changed since. */
  isBlocked = false;
  /** How many jobs its request in flight may return. */
  claimed = 0;
  /** The errors of its polls since one succeeded. */
  failures = 0;
  readonly #onWake: () => void;
  #wakes = 0;

  constructor(queue: string, features: readonly Feature[], onWake: () => void) {
    this.queues = [queue];
    this.#onWake = onWake;
    this.limits = features.flatMap((feature) => feature.fetchLimit?.(queue, () => this.#wake()) ?? []);
  }

  /** How long it sleeps while its queue is empty, or Infinity if it may wait on the backend. */
  get idlePollMs(): number {
    return Math.min(...this.limits.map(({ idlePollMs = Infinity }) => idlePollMs));
  }

  /** Sends a request with permits, and starts its jobs. Returns how many came, or null if no permit was granted. */
  async fetch(
    context: FetchContext,
    wanted: number,
    request: (limit: number) => Promise<PollResult>,
  ): Promise<number | null> {
    this.claimed = wanted;
    try {
      await this.#acquire();
      if (this.claimed === 0) return null;
      const { items, requestedAt } = await request(this.claimed);
      this.claimed -= items.length;
      const onFree = (): void => this.#release(1, 'finished');
      for (const item of items) context.start(item, requestedAt, onFree);
      return items.length;
    } finally {
      this.#release(this.claimed, 'unused');
      this.claimed = 0;
    }
  }

  /** Lowers `claimed` to what every limit grants. It is synchronous up to the first limit that is not. */
  async #acquire(): Promise<void> {
    const wanted = this.claimed;
    const wakes = this.#wakes;
    for (const [index, limit] of this.limits.entries()) {
      if (this.claimed === 0) break;
      const returned = limit.acquire(this.claimed);
      const granted = returned instanceof Promise ? await returned : returned;
      const unused = this.claimed - granted;
      if (unused > 0) for (const earlier of this.limits.slice(0, index)) earlier.release(unused, 'unused');
      this.claimed = granted;
      if (returned instanceof Promise) this.#onWake();
    }
    this.isBlocked = this.claimed < wanted && wakes === this.#wakes;
  }

  #release(count: number, reason: 'unused' | 'finished'): void {
    if (count === 0) return;
    for (const limit of this.limits) limit.release(count, reason);
    this.#wake();
  }

  #wake(): void {
    this.#wakes += 1;
    this.isBlocked = false;
    this.#onWake();
  }
}

/**
 * Polls for a worker that has queues with a `FetchLimit`. Each lane polls and waits on its own, so one that is blocked,
 * empty or failing does not hold up the others. Free slots are offered to the lanes in the order of the queues.
 */
export class Lanes {
  readonly #context: FetchContext;
  readonly #log: WorkerLog;
  readonly #onResponse: () => void;
  readonly #inFlight = new InFlight();
  readonly #closed = new AbortController();
  /** Ends the waits on the backend, at a stop or when the run has fewer jobs left than lanes. */
  readonly #waitsEnded = new AbortController();
  readonly #startedAt = performance.now();
  #lanes: Lane[] = [];
  /** An internal error, or the error of a server on which every lane has failed. */
  #failure: { readonly error: unknown } | null = null;
  readonly #wakeup = new Wakeup();
  #onWake: (() => void) | undefined;

  constructor(context: FetchContext, log: WorkerLog, features: readonly Feature[], onResponse: () => void) {
    const { options, signal } = context;
    this.#context = context;
    this.#log = log;
    this.#onResponse = onResponse;
    for (const queue of options.queues) {
      const lane = new Lane(queue, features, () => this.#onWake?.());
      const neighbours = options.queuesTakeTurns ? this.#lanes : this.#lanes.slice(-1);
      // A long poll covers only one queue.
      const mayJoin = lane.limits.length === 0 && !longPollsEveryQueue(context);
      const plain = mayJoin && neighbours.find(({ limits }) => limits.length === 0);
      if (plain) plain.queues.push(queue);
      else this.#lanes.push(lane);
    }
    setMaxListeners(0, this.#closed.signal, this.#waitsEnded.signal);
    signal.addEventListener('abort', () => this.#stop());
  }

  get hasLimits(): boolean {
    return this.#lanes.some(({ limits }) => limits.length > 0);
  }

  /** Returns the lane of a queue whose permits other workers need too. */
  withSharedLimits(queue: string): Lane | undefined {
    return this.#lanes.find((lane) => lane.idlePollMs < Infinity && lane.queues.includes(queue));
  }

  /** Until the first `next()`, calls back when a lane may have permits again. */
  onWake(listener: () => void): void {
    this.#onWake = listener;
  }

  /** Sends the polls that have room, and waits until more may have. Returns true if `once` has found no job in time. */
  async next(): Promise<boolean> {
    const { slots, limits, options, signal } = this.#context;
    // The worker may have stopped while the loop yielded.
    if (signal.aborted) return false;
    const failure = this.#failure;
    if (failure !== null) {
      this.#failure = null;
      for (const lane of this.#lanes) lane.failures = 0;
      throw failure.error;
    }
    const woken = this.#wakeup.wait(limits.pollMs);
    slots.onFree = this.#onWake = this.#wakeup.wake;
    this.#offerSlots();
    await woken;
    if (!options.once || limits.remaining <= 0 || this.#failure !== null) return false;
    const deadline = this.#startedAt + options.pollTimeoutSeconds * 1_000;
    return (
      performance.now() >= deadline &&
      this.#lanes.every((lane) => lane.restedAt >= deadline || lane.isBlocked)
    );
  }

  /** Starts the jobs of the polls in flight. Rejects if the polls have failed. */
  async close(): Promise<void> {
    this.#stop();
    await this.#inFlight.ended();
    if (this.#failure !== null) throw this.#failure.error;
  }

  /** Call when the worker's jobs have ended. */
  async closeLimits(): Promise<void> {
    await Promise.all(this.#lanes.flatMap(({ limits }) => limits.map(async (limit) => limit.close?.())));
  }

  #stop(): void {
    this.#closed.abort();
    this.#waitsEnded.abort();
    this.#wakeup.wake();
  }

  #offerSlots(): void {
    const { slots, waiting, limits, options } = this.#context;
    if (limits.remaining - waiting.size < this.#lanes.length) this.#waitsEnded.abort();
    let expected = this.#lanes.reduce(
      (sum, lane) => sum + (lane.state === 'reserving' ? lane.claimed : 0),
      0,
    );
    for (const lane of this.#lanes) {
      const free = Math.min(slots.free - waiting.size - expected, this.#unclaimed);
      if (free <= 0) return;
      if (lane.state === 'ready' && !lane.isBlocked) {
        void this.#inFlight.track(this.#poll(lane, free));
        expected += lane.claimed;
        if (options.queuesTakeTurns) this.#lanes = [...this.#lanes.filter((each) => each !== lane), lane];
      }
      // It may want these slots too when its reserve returns.
      if (lane.state === 'reserving' && !lane.isBlocked && !options.queuesTakeTurns) return;
    }
  }

  /** Reserves, and rests if that finds nothing. Never rejects. */
  async #poll(lane: Lane, free: number): Promise<void> {
    const { connection, options } = this.#context;
    const { signal } = this.#closed;
    const order = (lane.order ??= new QueueOrder(connection, lane.queues, options.queuesTakeTurns));
    try {
      lane.state = 'reserving';
      const count = await lane.fetch(this.#context, free, (limit) =>
        order.poll({ limit, timeoutMs: 0, signal }),
      );
      if (count !== null) {
        lane.failures = 0;
        this.#onResponse();
      }
      if (count === 0) await this.#rest(lane);
    } catch (error) {
      this.#failed(lane, error);
      this.#enter(lane, 'resting');
      // After a failure of all lanes, the fetch loop decides how long to wait.
      if (this.#failure === null) await sleep(REST_MS, signal);
    }
    this.#enter(lane, 'ready');
  }

  /**
   * A wait may receive a job, so it needs a permit. It claims no slot, because no other lane could use that slot meanwhile.
   * Its job may therefore have to wait for one.
   */
  async #rest(lane: Lane): Promise<void> {
    const { connection, limits, slots, options } = this.#context;
    const { signal } = this.#waitsEnded;
    const longPolls = longPollsEveryQueue(this.#context);
    // Near the end of a run, the waits of several lanes must not receive more jobs than it may take.
    const mayWait = (): boolean => !options.once && !signal.aborted && this.#unclaimed >= this.#lanes.length;
    const pollMs = Math.max(limits.pollMs, 1);
    const sleepMs = Math.min(lane.idlePollMs, mayWait() ? Infinity : REST_MS);
    const wait = (limit: number): Promise<PollResult> =>
      connection.wait(lane.queues, { limit, timeoutMs: longPolls ? limits.longPollMs : pollMs, signal });
    this.#enter(lane, 'resting');
    if (sleepMs < Infinity) return void (await sleep(Math.min(sleepMs, pollMs), this.#closed.signal));
    while ((await lane.fetch(this.#context, 1, wait)) === 0) {
      // A long poll that found nothing needs no reserve after it.
      if (!longPolls || slots.free <= 0 || !mayWait()) return;
    }
  }

  /** How many more jobs the run may take, if every request in flight returns all that it may. */
  get #unclaimed(): number {
    const { limits, waiting } = this.#context;
    return this.#lanes.reduce((left, { claimed }) => left - claimed, limits.remaining - waiting.size);
  }

  #enter(lane: Lane, state: Lane['state']): void {
    lane.state = state;
    if (state === 'resting') lane.restedAt = performance.now();
    this.#wakeup.wake();
  }

  #failed(lane: Lane, error: unknown): void {
    lane.failures += 1;
    if (!(error instanceof QueueServerException)) this.#failure = { error };
    else if (this.#lanes.every(({ failures }) => failures > 0)) this.#failure ??= { error };
    else if (lane.failures === 2) {
      this.#log.worker('warn', 'worker.queues-unavailable', { queues: lane.queues, ...errorFields(error) });
    }
  }
}
