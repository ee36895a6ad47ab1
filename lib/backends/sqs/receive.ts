import type { Message } from '@aws-sdk/client-sqs';
import { leaseSecondsOf, type ReservedItem, ServerRefused, type WaitOptions } from '../../contract/index.js';
import type { DeadLetterQueues } from './dead-letter-queues.js';
import { RequestFailed } from './errors.js';
import { BATCH_ENTRIES, HEADER_ATTRIBUTES, headerOf } from './message.js';
import type { SqsQueues } from './queues.js';
import { SqsReceipt } from './receipt.js';
import type { Settler } from './settle.js';

/** The most receives that one poll of a queue has in flight. */
const MAX_IN_FLIGHT = 10;
/** Requests are billed, so a queue that rejected one is skipped for this long while other queues work. */
const SKIP_SECONDS = 5;
/** A receive that does not wait asks only some servers, and often misses a small queue. With this wait, it asks all of them. */
const THOROUGH_WAIT_SECONDS = 1;
/** The most such waits in a poll. Each empty queue adds one to a thorough poll, and the jobs that it has received wait too. */
const MAX_WAITS = 5;

/** Receives jobs. A queue that rejects requests, usually because it is missing, does not hold up the other queues. */
export class Receiver {
  readonly #queues: SqsQueues;
  readonly #settler: Settler;
  readonly #deadLetters: DeadLetterQueues;
  readonly #warn: (message: string) => void;
  /** The queues that had more jobs than their last poll could take in one receive. */
  readonly #busy = new Set<string>();
  /** For each queue to which this process has put back a ready job, how many jobs it expects there. */
  readonly #expected = new Map<string, number>();
  readonly #rejecting = new Map<string, { error: ServerRefused; skipUntilMs: number; isReported: boolean }>();

  constructor(
    queues: SqsQueues,
    settler: Settler,
    deadLetters: DeadLetterQueues,
    warn: (message: string) => void,
  ) {
    this.#queues = queues;
    this.#settler = settler;
    this.#deadLetters = deadLetters;
    this.#warn = warn;
  }

  /** Call when a job that this process had received is ready again. No later queue then goes first because a poll misses it. */
  expectJob(queue: string): void {
    this.#expected.set(queue, (this.#expected.get(queue) ?? 0) + 1);
  }

  /**
   * Polls the queues in order. It waits only for an expected job, or if `isOnlyPoll` and so no later poll would find what this one
   * misses. Throws `ServerRefused` only if every polled queue rejects.
   */
  async reserve(
    queues: readonly string[],
    limit: number,
    isOnlyPoll = false,
  ): Promise<readonly ReservedItem[]> {
    const mostWaits = Math.min(MAX_WAITS, this.#queues.settings.leaseSeconds / 3);
    // A single queue is long-polled next.
    const isThorough = isOnlyPoll && queues.length > 1 && queues.length <= mostWaits;
    // A job that was just requeued must be found.
    await this.#settler.requeued(queues);
    const nowMs = this.#queues.now();
    const items: ReservedItem[] = [];
    const mayWait = (): boolean =>
      items.length === 0 || this.#queues.now() < nowMs + mostWaits * THOROUGH_WAIT_SECONDS * 1_000;
    let hasResponded = false;
    let rejection: ServerRefused | null = null;
    for (const queue of someOrAll(
      queues,
      (name) => (this.#rejecting.get(name)?.skipUntilMs ?? nowMs) <= nowMs,
    )) {
      if (items.length >= limit) break;
      try {
        const room = limit - items.length;
        items.push(
          ...(await (isThorough
            ? this.#receive(queue, room, THOROUGH_WAIT_SECONDS)
            : this.#poll(queue, room))),
        );
        while (items.length < limit && this.#expected.has(queue) && mayWait())
          items.push(...(await this.#receiveExpected(queue, limit - items.length)));
        this.#rejecting.delete(queue);
        hasResponded = true;
        if (this.#expected.has(queue)) break;
      } catch (error) {
        if (error instanceof ServerRefused) {
          this.#skip(queue, error);
          rejection ??= error;
        } else if (items.length === 0) throw error;
        // Jobs that were received must reach the caller. The next poll meets the error again.
        else break;
      }
    }
    if (hasResponded) this.#reportRejecting(queues);
    else if (rejection !== null) throw rejection;
    return items;
  }

  /** Long-polls the first queue that does not reject. */
  async waitForWork(
    queues: readonly string[],
    { timeoutMs, limit, signal }: WaitOptions,
  ): Promise<readonly ReservedItem[]> {
    if (signal.aborted) return [];
    const { waitTimeSeconds, idlePollSeconds, leaseSeconds } = this.#queues.settings;
    // Jobs on the other queues are not seen during the wait.
    const longest = queues.length === 1 ? (idlePollSeconds ?? waitTimeSeconds) : waitTimeSeconds;
    // The lease is counted from when the receive was sent, so the wait must leave most of it.
    const waitSeconds = Math.max(
      1,
      Math.min(Math.ceil(timeoutMs / 1_000), longest, Math.floor(leaseSeconds / 3)),
    );
    let rejection: ServerRefused | null = null;
    for (const queue of someOrAll(queues, (name) => !this.#rejecting.has(name))) {
      try {
        const items = await this.#receive(queue, limit, waitSeconds, signal);
        this.#rejecting.delete(queue);
        this.#reportRejecting(queues);
        return items;
      } catch (error) {
        if (!(error instanceof ServerRefused)) throw error;
        this.#skip(queue, error);
        rejection ??= error;
      }
    }
    if (rejection !== null) throw rejection;
    return [];
  }

  /** A busy queue gets several receives at once. Any other gets one first, because an empty receive is billed too. */
  async #poll(queue: string, limit: number): Promise<readonly ReservedItem[]> {
    const length = Math.min(Math.ceil(limit / BATCH_ENTRIES), MAX_IN_FLIGHT);
    const limits = Array.from({ length }, (_, index) =>
      Math.min(BATCH_ENTRIES, limit - index * BATCH_ENTRIES),
    );
    const items: ReservedItem[] = [];
    if (!this.#busy.has(queue)) {
      const first = limits.shift() ?? 0;
      items.push(...(await this.#receive(queue, first)));
      if (items.length < first) return items;
    }
    const results = await Promise.allSettled(limits.map((share) => this.#receive(queue, share)));
    for (const result of results) if (result.status === 'fulfilled') items.push(...result.value);
    for (const result of results) if (result.status === 'rejected' && items.length === 0) throw result.reason;
    if (items.length >= Math.min(limit, BATCH_ENTRIES)) this.#busy.add(queue);
    else this.#busy.delete(queue);
    return items;
  }

  /** A short poll has missed an expected job, and so may miss the queue's other jobs too. Another worker may have taken them all. */
  async #receiveExpected(queue: string, limit: number): Promise<readonly ReservedItem[]> {
    const counts = await this.#queues.attributes(queue, ['ApproximateNumberOfMessages']);
    const ready = counts instanceof RequestFailed ? 0 : Number(counts.ApproximateNumberOfMessages ?? 0);
    this.#expected.set(queue, Math.max(this.#expected.get(queue) ?? 0, ready));
    const items = await this.#receive(queue, limit, THOROUGH_WAIT_SECONDS);
    if (items.length === 0) this.#expected.delete(queue);
    return items;
  }

  /** The signal only stops retries. Aborting the request would leave its messages hidden without anyone running them. */
  async #receive(
    queue: string,
    limit: number,
    waitSeconds = 0,
    signal?: AbortSignal,
  ): Promise<ReservedItem[]> {
    if (this.#deadLetters.isUnchecked(queue)) await this.#deadLetters.checkLate(queue);
    const { settings, transport } = this.#queues;
    // The caller counts the lease from before the first attempt, so retries must leave most of it.
    const lastRetryAtMs = this.#queues.now() + (settings.leaseSeconds * 1_000) / 3;
    const mayRetry = (): boolean => signal?.aborted !== true && this.#queues.now() < lastRetryAtMs;
    const attempt = async (QueueUrl: string): Promise<ReservedItem[]> => {
      const requestedAtMs = this.#queues.now();
      const input = {
        QueueUrl,
        MaxNumberOfMessages: Math.min(limit, BATCH_ENTRIES),
        VisibilityTimeout: settings.leaseSeconds,
        WaitTimeSeconds: waitSeconds,
        // SQS still supports this older parameter. An older SDK or emulator would ignore the newer one, and every message
        // would then be malformed. The SDK's type wrongly lists the attributes of a queue.
        AttributeNames: ['ApproximateReceiveCount' as 'All'],
        // A copy in the dead-letter queue also keeps the attributes that other programs have set.
        MessageAttributeNames: settings.deadLetterQueue === false ? HEADER_ATTRIBUTES : ['All'],
      };
      const { Messages = [] } = await transport.send('ReceiveMessage', input, waitSeconds * 1_000);
      const left = (this.#expected.get(queue) ?? 0) - Messages.length;
      if (left > 0) this.#expected.set(queue, left);
      else this.#expected.delete(queue);
      return Promise.all(Messages.map((message) => this.#itemOf(queue, message, requestedAtMs)));
    };
    return this.#queues.request(queue, waitSeconds === 0 ? 'reserve()' : 'waitForWork()', attempt, mayRetry);
  }

  async #itemOf(queue: string, message: Message, requestedAtMs: number): Promise<ReservedItem> {
    const { Body: body = '', ReceiptHandle = '', MessageAttributes: attributes = {} } = message;
    const header = headerOf(message);
    const receipt = new SqsReceipt(queue, ReceiptHandle, requestedAtMs, { body, attributes });
    receipt.hiddenUntilMs = requestedAtMs + this.#queues.settings.leaseSeconds * 1_000;
    const leaseSeconds = await this.#applyJobLease(receipt, header?.leaseSeconds ?? null);
    return { queue, receipt, header, body, leaseSeconds, lost: receipt.lost };
  }

  /**
   * All messages of a receive share one visibility timeout, so a job's own lease is set afterwards. A failure is not
   * reported. The returned lease is then the one that the message certainly has.
   */
  async #applyJobLease(receipt: SqsReceipt, jobLease: unknown): Promise<number> {
    const { leaseSeconds } = this.#queues.settings;
    if (jobLease === null) return leaseSeconds;
    const seconds =
      receipt.visibility(leaseSecondsOf(jobLease, leaseSeconds), this.#queues.now())?.seconds ?? 0;
    if (seconds === leaseSeconds) return leaseSeconds;
    const { status } = await this.#settler.hide({ receipt, seconds, action: 'reserve()' });
    if (status === 'applied') return seconds;
    return status === 'unknown' ? Math.min(seconds, leaseSeconds) : leaseSeconds;
  }

  #skip(queue: string, error: ServerRefused): void {
    const isReported = this.#rejecting.get(queue)?.isReported ?? false;
    this.#rejecting.set(queue, { error, skipUntilMs: this.#queues.now() + SKIP_SECONDS * 1_000, isReported });
  }

  /** Warns once about each rejecting queue. Call it when another queue works, so that the error is not thrown. */
  #reportRejecting(queues: readonly string[]): void {
    for (const queue of queues) {
      const rejecting = this.#rejecting.get(queue);
      if (rejecting === undefined || rejecting.isReported) continue;
      rejecting.isReported = true;
      this.#warn(
        `${rejecting.error.message} The worker continues with its other queues, and checks this one every ` +
          `${SKIP_SECONDS} seconds. If you do not need the queue, remove it from --queue.`,
      );
    }
  }
}

function someOrAll(queues: readonly string[], matches: (queue: string) => boolean): readonly string[] {
  const matching = queues.filter(matches);
  return matching.length > 0 ? matching : queues;
}
