import { setMaxListeners } from 'node:events';
import { QueueServerException, ServerRefused } from '../../contract/index.js';
import { InFlight } from '../../internal/in-flight.js';
import { sleep, Wakeup } from '../../internal/time.js';
import type { PollOptions, PollResult } from '../../queue/index.js';
import type { FetchContext } from './poller.js';

/** Requests are billed, so a queue that rejected a long poll rests for this long. */
const REST_MS = 5_000;

/** With several long polls, a job may have to wait for a slot, and its lease must be renewed meanwhile. */
export function longPollsEveryQueue({ connection, options: { queues, renewLeases } }: FetchContext): boolean {
  return queues.length <= (connection.backend.maxLongPolls ?? 0) && (renewLeases || queues.length === 1);
}

/**
 * Polls a backend whose wait receives from one queue and cannot be cancelled (ADR 0052). Every empty queue has a long poll for
 * one job, and reserves skip such a queue. That job claims no slot, so it may have to wait for one.
 */
export class LongPolls {
  readonly #context: FetchContext;
  /** The queues that have a long poll. */
  readonly #watched = new Set<string>();
  readonly #inFlight = new InFlight();
  readonly #closed = new AbortController();
  /** The queues in the order of the next reserve. */
  #queues: readonly string[];
  /** How many jobs the reserves in flight may return. */
  #reserving = 0;
  #failure: { readonly error: unknown } | null = null;
  readonly #wakeup = new Wakeup();

  constructor(context: FetchContext) {
    this.#context = context;
    this.#queues = context.options.queues;
    setMaxListeners(0, this.#closed.signal);
    context.signal.addEventListener('abort', () => this.#stop());
  }

  /** Reserves from the queues without a long poll. If that finds nothing, it waits until a long poll ends. */
  async poll(options: PollOptions): Promise<PollResult> {
    const failure = this.#failure;
    this.#failure = null;
    if (failure !== null) throw failure.error;
    const limit = Math.min(options.limit, this.#unclaimed);
    // The last jobs of a run may be on any queue, so they cannot be divided among long polls.
    if (this.#isNearLimit && this.#watched.size === 0) return this.#context.order.poll(options);
    const queues = this.#queues.filter((queue) => !this.#watched.has(queue));
    const nothing = { items: [], requestedAt: performance.now() };
    const result = limit > 0 && queues.length > 0 ? await this.#reserve(queues, limit) : nothing;
    if (result.items.length === 0) await this.#wait(options.timeoutMs, limit <= 0);
    return result;
  }

  /** Waits for the long polls and starts their jobs. Aborting them would leave those jobs hidden. */
  async close(): Promise<void> {
    this.#stop();
    await this.#inFlight.ended();
    if (this.#failure !== null) throw this.#failure.error;
  }

  get #isNearLimit(): boolean {
    const { limits, waiting, options } = this.#context;
    return options.once || limits.remaining - waiting.size < this.#queues.length;
  }

  /** How many more jobs the run may take, if every request in flight returns all that it may. */
  get #unclaimed(): number {
    const { limits, waiting } = this.#context;
    return limits.remaining - waiting.size - this.#watched.size - this.#reserving;
  }

  async #reserve(queues: readonly string[], limit: number): Promise<PollResult> {
    const { connection, options, signal } = this.#context;
    const reserve = (from: readonly string[]) => connection.next(from, { limit, timeoutMs: 0, signal });
    this.#reserving += limit;
    const result = await reserve(queues)
      .catch((error: unknown) => {
        // It is an outage only if the other queues reject requests too.
        if (error instanceof ServerRefused && queues.length < this.#queues.length)
          return reserve(this.#queues);
        throw error;
      })
      .finally(() => (this.#reserving -= limit));
    const served = new Set(result.items.map((item) => ('queue' in item ? item.queue : null)));
    const isServed = (queue: string): boolean => served.has(queue);
    const reached =
      result.items.length < limit ? queues : queues.slice(0, queues.findLastIndex(isServed) + 1);
    for (const queue of reached) {
      if (isServed(queue) || this.#watched.has(queue) || this.#unclaimed <= result.items.length) continue;
      if (!this.#isNearLimit) void this.#inFlight.track(this.#watch(queue));
    }
    if (options.queuesTakeTurns)
      this.#queues = [...this.#queues.filter((queue) => !isServed(queue)), ...this.#queues.filter(isServed)];
    return result;
  }

  /** Repeats the long poll until it returns a job, or ends while the worker has no free slot. Never rejects. */
  async #watch(queue: string): Promise<void> {
    const { connection, slots, limits } = this.#context;
    const { signal } = this.#closed;
    this.#watched.add(queue);
    try {
      while (!signal.aborted) {
        const { items, requestedAt } = await connection.wait([queue], {
          limit: 1,
          timeoutMs: limits.longPollMs,
          signal,
        });
        for (const item of items) this.#context.start(item, requestedAt);
        if (items.length > 0 || slots.free <= 0 || this.#isNearLimit || limits.pollMs <= 0) break;
      }
    } catch (error) {
      if (error instanceof ServerRefused && this.#queues.length > 1) await sleep(REST_MS, signal);
      else if (this.#failure === null || !(error instanceof QueueServerException)) this.#failure = { error };
    }
    this.#watched.delete(queue);
    this.#wakeup.wake();
  }

  /** Returns at once if a queue has neither a long poll nor a reason to have none. */
  async #wait(timeoutMs: number, isFullyClaimed: boolean): Promise<void> {
    const isCovered = this.#watched.size === this.#queues.length || isFullyClaimed || this.#isNearLimit;
    if (timeoutMs <= 0 || !isCovered || this.#watched.size === 0 || this.#closed.signal.aborted) return;
    await this.#wakeup.wait(timeoutMs);
  }

  #stop(): void {
    this.#closed.abort();
    this.#wakeup.wake();
  }
}
