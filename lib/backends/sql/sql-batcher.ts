import {
  type Batch,
  Batcher,
  type BatcherOptions,
  type Pending,
  rejectAll,
  requestsOf,
  resolveAll,
} from '../../internal/batcher.js';
import { backoffMs } from '../../internal/time.js';
import { waitedInVain } from './executor/sql-executor.js';
import { Blocked, mayBeCausedByOneRequest } from './server-errors.js';

/** A batch waits at least this long for a connection, even if its oldest request has no time left. */
const SHORTEST_ACQUIRE_MS = 20;

/** The pauses between the attempts of a blocked request. */
const POLLING = { firstMs: 10, longestMs: 500 };

interface SqlBatcherOptions<Request, Result> extends Omit<
  BatcherOptions<Request, Result>,
  'overlap' | 'send'
> {
  /** How long a request may wait for a connection, including the waits of the batches before it. */
  readonly acquireTimeoutMs: number;
  /** Applies all requests or none, and returns the results in order. `wasBlocked` is true if they have met a lock before. */
  readonly run: (
    requests: Request[],
    acquireTimeoutMs: number,
    wasBlocked: boolean,
  ) => Promise<readonly Result[]>;
  /** How long a request may wait after `run` rejected with `Blocked`. */
  readonly longestLockWaitMs: (requests: readonly Request[]) => number;
  /** A shorter limit that one request may have. */
  readonly maxLockWaitMsOf?: (request: Request) => number | undefined;
  /** True for a request that is more likely than others to have blocked its batch. */
  readonly isSuspect?: (request: Request) => boolean;
  /** True for a further error that a single request may have caused. */
  readonly isOfOneRequest?: (error: unknown) => boolean;
  /** Called when a request leaves the line to wait for a lock. */
  readonly onBlocked?: (request: Request) => void;
}

/** Requests that met a lock together. */
interface BlockedGroup<Request, Result> {
  readonly batch: Batch<Request, Result>;
  readonly error: Blocked;
  readonly deadline: number;
  /** 0 until the group is a single request that was blocked by itself. */
  readonly polls: number;
  readonly dueAt: number;
}

/**
 * Runs one batch at a time, each as one transaction.
 *
 * A batch that meets a lock leaves the line, so that later batches do not wait behind it (ADR 0029). It is halved until
 * the blocked requests are alone, and those are polled. One such attempt runs at a time, so however many requests are
 * blocked, they use at most one connection, and none between attempts.
 */
export class SqlBatcher<Request, Result> extends Batcher<Request, Result> {
  readonly #options: SqlBatcherOptions<Request, Result>;
  /** How long each request has waited for connections that never came. */
  readonly #waitedMs = new WeakMap<Pending<Request, Result>, number>();
  /** Ordered by `dueAt`, which puts the halves that have not been tried first. */
  #blocked: BlockedGroup<Request, Result>[] = [];
  /** For the key of each blocked request, the later requests with that key. They must not overtake it. */
  readonly #parked = new Map<string, Pending<Request, Result>[]>();
  #pollTimer: NodeJS.Timeout | undefined;
  #isPolling = false;
  #isClosed = false;

  constructor(options: SqlBatcherOptions<Request, Result>) {
    super({ ...options, overlap: 'never', send: (_, batch) => this.#run(this.#withoutParked(batch)) });
    this.#options = options;
  }

  override take(): Batch<Request, Result> {
    return this.#withoutParked(super.take());
  }

  /** Call when the operation that took a batch has failed. The batch runs by itself if it was certainly not applied. */
  takerFailed(batch: Batch<Request, Result>, error: unknown, mayRunAtOnce: boolean): void {
    if (mayRunAtOnce || batch.length === 0) this.putBack(batch);
    else if (error instanceof Blocked) this.#block(batch, error);
    else if (waitedInVain(error) || mayBeCausedByOneRequest(error)) this.putBack(batch);
    else rejectAll(batch, error);
  }

  /** Rejects the requests that wait for a lock. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#pollTimer);
    this.#rejectExpired();
  }

  async #run(batch: Batch<Request, Result>): Promise<void> {
    if (batch.length === 0) return;
    const startedAt = performance.now();
    const timeoutMs = Math.max(SHORTEST_ACQUIRE_MS, Math.min(...batch.map((entry) => this.#leftMs(entry))));
    try {
      resolveAll(batch, await this.#options.run(requestsOf(batch), timeoutMs, false));
    } catch (error) {
      if (error instanceof Blocked) this.#block(batch, error);
      else if (waitedInVain(error)) {
        this.#chargeWait(batch, Math.min(timeoutMs, performance.now() - startedAt), error);
      } else if (
        batch.length > 1 &&
        (mayBeCausedByOneRequest(error) || this.#options.isOfOneRequest?.(error))
      ) {
        for (const entry of batch) await this.#run([entry]);
      } else rejectAll(batch, error);
    }
  }

  #leftMs(entry: Pending<Request, Result>): number {
    return this.#options.acquireTimeoutMs - (this.#waitedMs.get(entry) ?? 0);
  }

  /**
   * Charges a failed wait for a connection to every request in line, and rejects those of the batch that have no time
   * left. Other time in line is not charged, because the event loop may have been blocked.
   */
  #chargeWait(batch: Batch<Request, Result>, waitedMs: number, error: unknown): void {
    const now = performance.now();
    for (const entry of [...batch, ...this.waiting]) {
      this.#waitedMs.set(entry, (this.#waitedMs.get(entry) ?? 0) + Math.min(waitedMs, now - entry.addedAt));
    }
    for (const entry of batch) if (this.#leftMs(entry) <= 0) entry.reject(error);
    this.putBack(batch.filter((entry) => this.#leftMs(entry) > 0));
  }

  #withoutParked(batch: Batch<Request, Result>): Batch<Request, Result> {
    const { keyOf, onBlocked } = this.#options;
    if (keyOf === undefined || this.#parked.size === 0) return batch;
    return batch.filter((entry) => {
      const parked = this.#parked.get(keyOf(entry.request));
      if (parked === undefined) return true;
      parked.push(entry);
      onBlocked?.(entry.request);
      return false;
    });
  }

  #block(batch: Batch<Request, Result>, error: Blocked): void {
    const { keyOf, onBlocked, longestLockWaitMs } = this.#options;
    for (const request of requestsOf(batch)) {
      const key = keyOf?.(request);
      if (key !== undefined && !this.#parked.has(key)) this.#parked.set(key, []);
      onBlocked?.(request);
    }
    const deadline = performance.now() + longestLockWaitMs(requestsOf(batch));
    this.#retryLater({ batch, error, deadline, polls: 0, dueAt: -Infinity });
    void this.#poll();
  }

  #unblock(batch: Batch<Request, Result>): void {
    const { keyOf } = this.#options;
    if (keyOf === undefined) return;
    for (const key of requestsOf(batch).map(keyOf)) {
      this.putBack(this.#parked.get(key) ?? []);
      this.#parked.delete(key);
    }
  }

  async #poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    clearTimeout(this.#pollTimer);
    for (let [group] = this.#blocked; group !== undefined; [group] = this.#blocked) {
      const pauseMs = group.dueAt - performance.now();
      if (pauseMs > 0) {
        this.#pollTimer = setTimeout(() => void this.#poll(), pauseMs);
        break;
      }
      this.#blocked.shift();
      await this.#attempt(group);
    }
    this.#isPolling = false;
  }

  async #attempt(group: BlockedGroup<Request, Result>): Promise<void> {
    const { batch } = group;
    try {
      resolveAll(batch, await this.#options.run(requestsOf(batch), this.#options.acquireTimeoutMs, true));
    } catch (error) {
      if (error instanceof Blocked) return this.#retryLater({ ...group, error });
      // Halving the batch also finds a request that causes an error.
      if (batch.length > 1 && mayBeCausedByOneRequest(error)) {
        return this.#retryLater({ ...group, error: new Blocked(error) });
      }
      rejectAll(batch, error);
    }
    this.#unblock(batch);
  }

  #retryLater(group: BlockedGroup<Request, Result>): void {
    if (group.batch.length > 1) {
      this.#blocked.unshift(...this.#halvesOf(group.batch).map((batch) => ({ ...group, batch })));
    } else {
      const polls = group.polls + 1;
      const dueAt = performance.now() + backoffMs(polls, POLLING);
      const index = this.#blocked.findLastIndex((other) => other.dueAt <= dueAt) + 1;
      this.#blocked.splice(index, 0, { ...group, polls, dueAt });
    }
    this.#rejectExpired();
  }

  #halvesOf(batch: Batch<Request, Result>): readonly Batch<Request, Result>[] {
    const isSuspect = ({ request }: Pending<Request, Result>): boolean =>
      this.#options.isSuspect?.(request) === true;
    const others = batch.filter((entry) => !isSuspect(entry));
    if (others.length > 0 && others.length < batch.length) return [others, batch.filter(isSuspect)];
    const middle = Math.ceil(batch.length / 2);
    return [batch.slice(0, middle), batch.slice(middle)];
  }

  #rejectExpired(): void {
    const now = performance.now();
    this.#blocked = this.#blocked.filter(({ batch, error, deadline }) => {
      const mayWait = batch.some(
        ({ request, addedAt }) => now - addedAt < (this.#options.maxLockWaitMsOf?.(request) ?? Infinity),
      );
      if (deadline > now && mayWait && !this.#isClosed) return true;
      rejectAll(batch, error);
      this.#unblock(batch);
      return false;
    });
  }
}
