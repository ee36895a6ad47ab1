import { QueueServerException } from '../../contract/index.js';
import type { PollOptions, PollResult, QueueConnection, ReserveResult } from '../../queue/index.js';
import type { WorkerOptions } from '../options.js';
import type { RunLimits } from './run-limits.js';
import type { Slots } from './slots.js';
import type { WaitingArea } from './waiting-area.js';

/** What the fetch loop, the poller and the consumer of one run share. Times are from `performance.now()`. */
export interface FetchContext {
  readonly connection: QueueConnection;
  readonly options: WorkerOptions;
  readonly order: QueueOrder;
  readonly slots: Slots;
  readonly waiting: WaitingArea;
  readonly limits: RunLimits;
  /** Ends the fetching. Jobs that were reserved by then still start if they have a slot. */
  readonly signal: AbortSignal;
  /** Starts a delivery without waiting for it, as soon as it has a slot. `onFree` is called when it frees that slot. */
  start(item: ReserveResult, reservedAt: number, onFree?: () => void): void;
}

interface Poll {
  readonly limit: number;
  /** Only one poll at a time waits for jobs. A second one returns at once. */
  readonly waits: boolean;
  /** It may return more jobs than there are free slots. Such a poll never waits. */
  readonly prefetches: boolean;
  readonly result: Promise<PollResult>;
}

const MAX_POLLS_IN_FLIGHT = 2;

/**
 * Polls the backend for the free slots and the prefetch window. When fetching ahead, two polls are in flight, each for half
 * of that room, so that the server fills one half while the other half runs.
 */
export class Poller {
  readonly #context: FetchContext;
  readonly #source: Pick<QueueOrder, 'poll'>;
  readonly #onResponse: () => void;
  #inFlight: readonly Poll[] = [];
  /** The queue probably has more jobs. */
  #hasBacklog = false;
  #waitsForSlot = false;

  constructor(context: FetchContext, source: Pick<QueueOrder, 'poll'>, onResponse: () => void) {
    this.#context = context;
    this.#source = source;
    this.#onResponse = onResponse;
  }

  get waitsForSlot(): boolean {
    return this.#waitsForSlot;
  }

  /** Starts the jobs of the next poll, or waits for a slot. Returns true if a poll waited and found nothing. */
  async next(): Promise<boolean> {
    const { slots } = this.#context;
    if (this.#inFlight.length === 0 || (this.#hasBacklog && slots.fetchesAhead)) this.#send(0);
    const [oldest, other] = this.#inFlight;
    if (oldest === undefined) {
      this.#waitsForSlot = true;
      await slots.changed();
      this.#waitsForSlot = false;
      return false;
    }
    const poll = other === undefined ? oldest : await Promise.race(this.#inFlight.map(ended));
    this.#inFlight = this.#inFlight.filter((each) => each !== poll);
    let result: PollResult;
    try {
      result = await poll.result;
    } catch (error) {
      // The jobs of the other poll start first. During the backoff, nobody would renew their leases.
      throw mostSerious([error, ...(await this.#finishPolls())]);
    }
    this.#onResponse();
    const count = result.items.length;
    // A queue that keeps a prefetching worker busy rarely fills a whole poll.
    this.#hasBacklog = count === poll.limit || (poll.prefetches && count > this.#context.options.concurrency);
    // The server works on the next poll while these jobs run.
    if (this.#hasBacklog && slots.fetchesAhead) this.#send(count);
    this.#start(result);
    return poll.waits && count === 0;
  }

  /** Starts the jobs of the polls in flight. Rejects if one of those polls fails. */
  async close(): Promise<void> {
    const errors = await this.#finishPolls();
    if (errors.length > 0) throw mostSerious(errors);
  }

  /** Resolves when no more prefetched jobs can arrive. Rejects if a poll fails. */
  async endPrefetch(): Promise<void> {
    const errors = await this.#finishPolls(this.#inFlight.filter(({ prefetches }) => prefetches));
    if (errors.length > 0) throw mostSerious([...errors, ...(await this.#finishPolls())]);
  }

  async #finishPolls(polls = this.#inFlight): Promise<readonly unknown[]> {
    this.#inFlight = this.#inFlight.filter((poll) => !polls.includes(poll));
    this.#hasBacklog = false;
    const ends = await Promise.allSettled(polls.map(async ({ result }) => this.#start(await result)));
    return ends.flatMap((end): unknown[] => (end.status === 'rejected' ? [end.reason] : []));
  }

  #start({ items, requestedAt }: PollResult): void {
    for (const item of items) this.#context.start(item, requestedAt);
  }

  /** Sends a poll if there is room for its jobs. `starting` jobs have arrived but do not have their slots yet. */
  #send(starting: number): void {
    if (this.#inFlight.length === MAX_POLLS_IN_FLIGHT) return;
    const { waiting, limits, signal } = this.#context;
    const expected = this.#inFlight.reduce((sum, poll) => sum + poll.limit, starting);
    // Without a backlog, jobs are better spread over the idle workers.
    const window = this.#hasBacklog ? waiting.prefetch.size : 0;
    const limit = Math.min(this.#pollSize(window, expected), limits.remaining - waiting.size - expected);
    if (limit <= 0) return;
    const prefetches = window > 0;
    const waits = this.#inFlight.length === 0 && !prefetches;
    const result = this.#source.poll({ limit, timeoutMs: waits ? limits.pollMs : 0, signal });
    // It may fail before a later call awaits it.
    if (expected > 0) result.catch(() => undefined);
    this.#inFlight = [...this.#inFlight, { limit, waits, prefetches, result }];
  }

  /** `expected` jobs are already on their way. */
  #pollSize(window: number, expected: number): number {
    const { slots, waiting, options, connection } = this.#context;
    const room = slots.free + window - waiting.size - expected;
    const half = Math.ceil((options.concurrency + window) / 2);
    // While there are jobs to run, one large poll later costs less than many small ones now.
    if (waiting.size > 0 && room < half) return 0;
    // A poll for the rest of the window would split it into ever smaller parts.
    if (expected > 0 && room < window / 2) return 0;
    if (!slots.fetchesAhead) return room;
    return Math.min(room, Math.max(half, connection.backend.deliveriesPerRequest ?? 1));
  }
}

function ended(poll: Poll): Promise<Poll> {
  const itself = (): Poll => poll;
  return poll.result.then(itself, itself);
}

/** An internal error stops the worker, so a transient error must not hide it. */
function mostSerious(errors: readonly unknown[]): unknown {
  return errors.find((error) => !(error instanceof QueueServerException)) ?? errors[0];
}

/**
 * Polls a worker's queues. A list that the user gave is a strict priority. Otherwise the queues take turns: a queue that
 * delivered jobs moves behind the others, so that none starves.
 */
export class QueueOrder {
  readonly #connection: QueueConnection;
  readonly #queues: readonly string[];
  readonly #takesTurns: boolean;
  #order: readonly string[];

  constructor(connection: QueueConnection, queues: readonly string[], takesTurns = false) {
    this.#connection = connection;
    this.#queues = queues;
    this.#takesTurns = takesTurns && queues.length > 1;
    this.#order = queues;
  }

  poll(options: PollOptions): Promise<PollResult> {
    return this.#takesTurns ? this.#pollInTurn(options) : this.#connection.next(this.#queues, options);
  }

  async #pollInTurn(options: PollOptions): Promise<PollResult> {
    const result = await this.#connection.next(this.#queues, { ...options, reserveOrder: this.#order });
    const served = new Set(result.items.map((item) => ('queue' in item ? item.queue : null)));
    const order = this.#order;
    const isServed = (queue: string): boolean => served.has(queue);
    // An idle worker, or one with a single busy queue, does no work here for its other queues.
    if (served.size > 0 && !order.slice(-served.size).every(isServed)) {
      this.#order = [...order.filter((queue) => !isServed(queue)), ...order.filter(isServed)];
    }
    return result;
  }
}
