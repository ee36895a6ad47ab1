import { InvalidQueueArgumentException, type NewJob, type StoreOutcome } from '../../contract/index.js';
import { failedStore } from '../../contract/failed-outcomes.js';
import { Batchers, batchFiller, type BatchLimits } from '../../internal/batcher.js';
import type { BatchResults } from './batch-requests.js';
import { inParallel } from './in-parallel.js';
import { messageOf, type OutgoingMessage } from './message.js';
import { EntryFailed, type RequestFailed } from './request-failed.js';
import { sendBatch } from './send-batch.js';
import { tooLarge } from './server-errors.js';
import { isTooLarge } from './service-codes.js';
import { BATCH_ENTRIES } from './service-limits.js';
import type { SqsBackendParts } from './sqs-backend-parts.js';

/** The most requests that one `pushMany()` has in flight. */
const MAX_IN_FLIGHT = 8;

interface Push {
  readonly queue: string;
  readonly message: OutgoingMessage;
  /** The position of the job in its `pushMany()`. */
  readonly index: number;
}

/** Sends jobs in batches, because SQS bills by the request. */
export class Stores {
  readonly #parts: SqsBackendParts;
  readonly #limits: BatchLimits<Push>;
  /** Single pushes of one tick share requests. A push never waits for, or fails with, a request that it is not in. */
  readonly #singles: Batchers<Push, StoreOutcome>;

  constructor(parts: SqsBackendParts) {
    this.#parts = parts;
    this.#limits = {
      maxCount: BATCH_ENTRIES,
      maxSize: parts.settings.maxMessageBytes,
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
    const pushes = jobs.map((job, index) => ({ queue: job.queue, message: messageOf(job), index }));
    const error = this.#validate(pushes);
    if (error !== null) return jobs.map(() => ({ status: 'refused', error }));
    if (pushes.length > 1) return this.#sendMany(pushes);
    return Promise.all(pushes.map((push) => this.#singles.of(push.queue).add(push)));
  }

  /** Finds a size or queue name that SQS would reject, so that no job of the call is sent. */
  #validate(pushes: readonly Push[]): InvalidQueueArgumentException | null {
    const { settings, urls } = this.#parts;
    const oversized = pushes.find(({ message }) => message.bytes > settings.maxMessageBytes);
    if (oversized !== undefined) {
      const action = pushes.length === 1 ? 'push()' : `pushMany()[${oversized.index}]`;
      return new InvalidQueueArgumentException(
        `${action}: a message must be at most ${settings.maxMessageBytes} bytes including its attributes, but got ` +
          `${oversized.message.bytes}. Nothing was sent. Store large arguments elsewhere and pass a reference.`,
      );
    }
    try {
      for (const { queue } of pushes) urls.nameOf(queue);
      return null;
    } catch (error) {
      if (error instanceof InvalidQueueArgumentException) return error;
      throw error;
    }
  }

  /** After a whole request has failed, no further one is sent. The remaining jobs are refused with the same error. */
  async #sendMany(pushes: readonly Push[]): Promise<readonly StoreOutcome[]> {
    const outcomes: StoreOutcome[] = [];
    let error: Error | null = null;
    await inParallel(this.#split(pushes), MAX_IN_FLIGHT, async ({ queue, batch }) => {
      if (error !== null) {
        for (const { index } of batch) outcomes[index] = { status: 'refused', error };
        return;
      }
      const failures = await this.#send(queue, batch);
      for (const [place, push] of batch.entries()) {
        const failure = failures[place] ?? null;
        outcomes[push.index] = this.#outcomeOf(push, failure);
        if (failure === null || failure instanceof EntryFailed || isTooLarge(failure.answer)) continue;
        error ??= this.#parts.urls.translate(failure, 'push()', queue);
      }
    });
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
    return sendBatch(this.#parts, queue, messages, this.#parts.settings.retrySends);
  }

  #outcomeOf({ queue, message }: Push, failure: RequestFailed | null): StoreOutcome {
    if (failure === null) return { status: 'applied' };
    const { urls } = this.#parts;
    if (!isTooLarge(failure.answer)) return failedStore(urls.translate(failure, 'push()', queue));
    return { status: 'refused', error: tooLarge(failure, 'push()', urls.nameOf(queue), message.bytes) };
  }
}
