import { type QueuedJob, QueueServerException } from '../../contract/index.js';
import type { PollOptions, PollResult, QueueConnection, ReserveAnswer } from '../../queue/index.js';
import type { WorkerOptions } from '../options.js';
import type { RunLimits } from './run-limits.js';
import type { Slots } from './slots.js';

/** What the fetch loop, the poller and the consumer of one run share. Times are from `performance.now()`. */
export interface FetchContext {
  readonly connection: QueueConnection;
  readonly options: WorkerOptions;
  readonly order: QueueOrder;
  readonly slots: Slots;
  readonly limits: RunLimits;
  /** Ends the fetching. Jobs that were reserved by then still start. */
  readonly signal: AbortSignal;
  /** Starts a delivery without waiting for it, as soon as it has a slot. `onFree` is called when it frees that slot. */
  start(answer: ReserveAnswer, reservedAt: number, onFree?: () => void): void;
  /** Requeues a job that has not started, without waiting. */
  requeue(job: QueuedJob, reservedAt: number): void;
}

interface Poll {
  readonly limit: number;
  /** Only one poll at a time waits for jobs. A second one returns at once. */
  readonly waits: boolean;
  readonly result: Promise<PollResult>;
}

const MAX_POLLS_IN_FLIGHT = 2;

/** Polls the backend, never for more jobs than there are free slots. */
export class Poller {
  readonly #context: FetchContext;
  readonly #onResponse: () => void;
  #inFlight: readonly Poll[] = [];
  /** The last poll was full, so the queue probably has more. */
  #hasBacklog = false;
  #waitsForSlot = false;

  constructor(context: FetchContext, onResponse: () => void) {
    this.#context = context;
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
    const count = result.answers.length;
    this.#hasBacklog = count === poll.limit;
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

  async #finishPolls(): Promise<readonly unknown[]> {
    const polls = this.#inFlight;
    this.#inFlight = [];
    this.#hasBacklog = false;
    const ends = await Promise.allSettled(polls.map(async ({ result }) => this.#start(await result)));
    return ends.flatMap((end): unknown[] => (end.status === 'rejected' ? [end.reason] : []));
  }

  #start({ answers, requestedAt }: PollResult): void {
    for (const answer of answers) this.#context.start(answer, requestedAt);
  }

  /** Sends a poll if there is room for its jobs. `starting` jobs have arrived but do not have their slots yet. */
  #send(starting: number): void {
    if (this.#inFlight.length === MAX_POLLS_IN_FLIGHT) return;
    const { order, slots, limits, signal } = this.#context;
    const expected = this.#inFlight.reduce((sum, poll) => sum + poll.limit, starting);
    const limit = Math.min(slots.pollSize(expected), limits.remaining - expected);
    if (limit <= 0) return;
    const waits = this.#inFlight.length === 0;
    const result = order.poll({ limit, timeoutMs: waits ? limits.pollMs : 0, signal });
    // It may fail before a later call awaits it.
    if (expected > 0) result.catch(() => undefined);
    this.#inFlight = [...this.#inFlight, { limit, waits, result }];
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
    const served = new Set(result.answers.map((answer) => ('queue' in answer ? answer.queue : null)));
    const order = this.#order;
    const isServed = (queue: string): boolean => served.has(queue);
    // An idle worker, or one with a single busy queue, does no work here for its other queues.
    if (served.size > 0 && !order.slice(-served.size).every(isServed)) {
      this.#order = [...order.filter((queue) => !isServed(queue)), ...order.filter(isServed)];
    }
    return result;
  }
}
