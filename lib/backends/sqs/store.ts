import {
  failedWrite,
  InvalidQueueArgumentException,
  type NewJob,
  type StoreOutcome,
} from '../../contract/index.js';
import { Batchers, batchFiller, type BatchLimits } from '../../internal/batcher.js';
import { EntryFailed, type RequestFailed, tooLarge } from './errors.js';
import { BATCH_ENTRIES, messageOf, type OutgoingMessage } from './message.js';
import type { BatchResults, SqsQueues } from './queues.js';

/** The most requests that one `pushMany()` has in flight. */
const MAX_IN_FLIGHT = 8;

interface Push {
  readonly queue: string;
  readonly message: OutgoingMessage;
  /** The position of the job in its `pushMany()`. */
  readonly index: number;
}

function pushOf(job: NewJob, index: number): Push {
  return { queue: job.queue, message: messageOf(job), index };
}

/** Sends jobs in batches, because SQS bills by the request. */
export class Sender {
  readonly #queues: SqsQueues;
  readonly #limits: BatchLimits<Push>;
  /** Single pushes of one tick share requests. A push never waits for, or fails with, a request that it is not in. */
  readonly #singles: Batchers<Push, StoreOutcome>;

  constructor(queues: SqsQueues) {
    this.#queues = queues;
    this.#limits = {
      maxCount: BATCH_ENTRIES,
      maxSize: queues.settings.maxMessageBytes,
      sizeOf: ({ message }) => message.bytes,
    };
    this.#singles = new Batchers((queue) => ({
      ...this.#limits,
      send: async (batch) => {
        const failures = await this.#send(queue, batch);
        return batch.map((push, place) => this.#outcomeOf(push, failures[place] ?? null));
      },
    }));
  }

  async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    const pushes = jobs.map(pushOf);
    const error = this.#errorOf(pushes);
    if (error !== null) return jobs.map(() => ({ status: 'refused', error }));
    if (pushes.length > 1) return this.#sendMany(pushes);
    return Promise.all(pushes.map((push) => this.#singles.of(push.queue).add(push)));
  }

  check(jobs: readonly NewJob[]): Error | null {
    return this.#errorOf(jobs.map(pushOf));
  }

  /** Finds a size or queue name that SQS would reject, so that no job of the call is sent. */
  #errorOf(pushes: readonly Push[]): Error | null {
    const { maxMessageBytes } = this.#queues.settings;
    const oversized = pushes.find(({ message }) => message.bytes > maxMessageBytes);
    if (oversized !== undefined) {
      const action = pushes.length === 1 ? 'push()' : `pushMany()[${oversized.index}]`;
      return new InvalidQueueArgumentException(
        `${action}: a message must be at most ${maxMessageBytes} bytes including its attributes, but got ` +
          `${oversized.message.bytes}. Nothing was sent. Store large arguments elsewhere and pass a reference.`,
      );
    }
    try {
      for (const { queue } of pushes) this.#queues.nameOf(queue);
      return null;
    } catch (error) {
      return error as InvalidQueueArgumentException;
    }
  }

  /** After a whole request has failed, no further one is sent. The remaining jobs are refused with the same error. */
  async #sendMany(pushes: readonly Push[]): Promise<readonly StoreOutcome[]> {
    const outcomes: StoreOutcome[] = [];
    const unsent = this.#split(pushes).values();
    let error: Error | null = null;
    const sendUntilDone = async (): Promise<void> => {
      for (const { queue, batch } of unsent) {
        if (error !== null) {
          for (const { index } of batch) outcomes[index] = { status: 'refused', error };
          continue;
        }
        const failures = await this.#send(queue, batch);
        for (const [place, push] of batch.entries()) {
          const failure = failures[place] ?? null;
          outcomes[push.index] = this.#outcomeOf(push, failure);
          if (failure === null || failure instanceof EntryFailed || failure.isTooLarge) continue;
          error ??= this.#queues.translate(failure, 'push()', queue);
        }
      }
    };
    await Promise.all(Array.from({ length: MAX_IN_FLIGHT }, sendUntilDone));
    return outcomes;
  }

  /** Returns batches of one queue each, in the order of their first jobs. */
  #split(pushes: readonly Push[]): readonly { queue: string; batch: Push[] }[] {
    const batches = [];
    const open = new Map<string, { batch: Push[]; fits: (push: Push) => boolean }>();
    for (const push of pushes) {
      let last = open.get(push.queue);
      while (last?.fits(push) !== true) {
        last = { batch: [], fits: batchFiller(this.#limits) };
        open.set(push.queue, last);
        batches.push({ queue: push.queue, batch: last.batch });
      }
      last.batch.push(push);
    }
    return batches;
  }

  #send(queue: string, batch: readonly Push[]): Promise<BatchResults> {
    const messages = batch.map(({ message }) => message);
    return this.#queues.sendMessages(queue, messages, this.#queues.settings.retrySends);
  }

  #outcomeOf({ queue, message }: Push, failure: RequestFailed | null): StoreOutcome {
    if (failure === null) return { status: 'applied' };
    if (!failure.isTooLarge) return failedWrite(this.#queues.translate(failure, 'push()', queue));
    const error = tooLarge(failure, 'push()', this.#queues.nameOf(queue), message.bytes);
    return { status: 'refused', error };
  }
}
