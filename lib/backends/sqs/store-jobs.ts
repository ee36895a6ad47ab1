import { InvalidQueueArgumentException, type NewJob, type StoreOutcome } from '../../contract/index.js';
import { failedStore } from '../../contract/failed-outcomes.js';
import { atEndOfTick } from '../../internal/time.js';
import type { BatchResults } from './batch-requests.js';
import { inParallel } from './in-parallel.js';
import { messageOf, type OutgoingMessage } from './message.js';
import { EntryFailed, type RequestFailed } from './request-failed.js';
import { sendBatch } from './send-batch.js';
import { tooLarge } from './server-errors.js';
import { isTooLarge } from './service-codes.js';
import { BATCH_ENTRIES } from './service-limits.js';
import type { SqsBackendParts } from './sqs-backend-parts.js';

/** Batches of one push that are under way together. */
const MAX_IN_FLIGHT = 8;

interface Batch {
  readonly queue: string;
  readonly messages: OutgoingMessage[];
  /** Where each of the messages stands in the push. */
  readonly places: number[];
  bytes: number;
}

/** Single pushes of one turn of the event loop, and what becomes of each. */
interface Turn {
  readonly jobs: NewJob[];
  readonly messages: OutgoingMessage[];
  readonly outcomes: Promise<readonly Promise<StoreOutcome>[]>;
}

/** Sends jobs in batches: SQS takes its time and its price by the request. */
export class Stores {
  private turn: Turn | null = null;

  constructor(private readonly parts: SqsBackendParts) {}

  /** What SQS would refuse for its size or name is refused here, and then nothing of the push is sent. */
  async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    const messages = jobs.map(messageOf);
    const refusal = refusalOf(this.parts, jobs, messages);
    if (refusal !== null) return jobs.map(() => ({ status: 'refused', error: refusal }));
    if (jobs.length !== 1) return this.sendMany(jobs, messages);
    const turn = (this.turn ??= this.beginTurn());
    turn.messages.push(...messages);
    const end = turn.jobs.push(...jobs);
    return Promise.all((await turn.outcomes).slice(end - 1, end));
  }

  /** Pushes that come together share requests. None waits for a request that it is not in, or fails with it. */
  private beginTurn(): Turn {
    const jobs: NewJob[] = [];
    const messages: OutgoingMessage[] = [];
    const outcomes = new Promise<void>(atEndOfTick).then(() => {
      this.turn = null;
      const each: Promise<StoreOutcome>[] = [];
      for (const batch of batchesOf(jobs, messages, this.parts.settings.maxMessageBytes)) {
        const sent = this.send(batch);
        for (const [index, place] of batch.places.entries()) {
          each[place] = sent.then((results) => this.outcomeOf(batch, index, results[index] ?? null));
        }
      }
      return each;
    });
    return { jobs, messages, outcomes };
  }

  /** After a batch that failed as a whole no further one is begun: the rest is refused for the same reason. */
  private async sendMany(
    jobs: readonly NewJob[],
    messages: readonly OutgoingMessage[],
  ): Promise<readonly StoreOutcome[]> {
    const { parts } = this;
    const outcomes: StoreOutcome[] = [];
    let failure: Error | null = null;
    const batches = batchesOf(jobs, messages, parts.settings.maxMessageBytes);
    await inParallel(batches, MAX_IN_FLIGHT, async (batch) => {
      const { queue, places } = batch;
      if (failure !== null) {
        for (const place of places) outcomes[place] = { status: 'refused', error: failure };
        return;
      }
      const results = await this.send(batch);
      for (const [index, place] of places.entries()) {
        const result = results[index] ?? null;
        outcomes[place] = this.outcomeOf(batch, index, result);
        if (result === null || result instanceof EntryFailed || isTooLarge(result.answer)) continue;
        failure ??= parts.urls.translate(result, 'push()', queue);
      }
    });
    return outcomes;
  }

  private send({ queue, messages }: Batch): Promise<BatchResults> {
    return sendBatch(this.parts, queue, messages, this.parts.settings.retrySends);
  }

  private outcomeOf({ queue, messages }: Batch, index: number, failed: RequestFailed | null): StoreOutcome {
    if (failed === null) return { status: 'applied' };
    const { urls } = this.parts;
    if (!isTooLarge(failed.answer)) return failedStore(urls.translate(failed, 'push()', queue));
    const { bytes } = messages[index] as OutgoingMessage;
    return { status: 'refused', error: tooLarge(failed, 'push()', urls.nameOf(queue), bytes) };
  }
}

/** In the order of the push as far as there is one; a batch is of one queue. */
function batchesOf(
  jobs: readonly NewJob[],
  messages: readonly OutgoingMessage[],
  maxBytes: number,
): readonly Batch[] {
  const batches: Batch[] = [];
  const open = new Map<string, Batch>();
  for (const [place, { queue }] of jobs.entries()) {
    const message = messages[place] as OutgoingMessage;
    let batch = open.get(queue);
    if (
      batch === undefined ||
      batch.messages.length === BATCH_ENTRIES ||
      batch.bytes + message.bytes > maxBytes
    ) {
      batch = { queue, messages: [], places: [], bytes: 0 };
      batches.push(batch);
      open.set(queue, batch);
    }
    batch.messages.push(message);
    batch.places.push(place);
    batch.bytes += message.bytes;
  }
  return batches;
}

function refusalOf(
  { settings: { maxMessageBytes }, urls }: SqsBackendParts,
  jobs: readonly NewJob[],
  messages: readonly OutgoingMessage[],
): InvalidQueueArgumentException | null {
  const action =
    jobs.length === 1 ? (): string => 'push()' : (place: number): string => `pushMany()[${place}]`;
  for (const [place, { bytes }] of messages.entries()) {
    if (bytes <= maxMessageBytes) continue;
    return new InvalidQueueArgumentException(
      `${action(place)}: expected a message of at most ${maxMessageBytes} bytes, its attributes counted, came one of ` +
        `${bytes}. Nothing was sent. Store large arguments elsewhere and pass a reference.`,
    );
  }
  try {
    for (const { queue } of jobs) urls.nameOf(queue);
    return null;
  } catch (error) {
    if (error instanceof InvalidQueueArgumentException) return error;
    throw error;
  }
}
