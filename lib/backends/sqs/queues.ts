import type { BatchResultErrorEntry } from '@aws-sdk/client-sqs';
import { InvalidQueueArgumentException } from '../../contract/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { EntryFailed, RequestFailed, translateError } from './errors.js';
import { MAX_NAME_LENGTH, type OutgoingMessage } from './message.js';
import type { SqsSettings } from './sqs.options.js';
import { type Input, Transport } from './transport.js';

const MAX_ATTEMPTS = 4;
/** Each timeout costs `requestTimeoutMs`, so a silent endpoint gets fewer attempts. */
const MAX_TIMEOUTS = 2;

type BatchName = 'SendMessageBatch' | 'DeleteMessageBatch' | 'ChangeMessageVisibilityBatch';

/** The result of each entry of a batch, in order: its failure, or null if it was applied. */
export type BatchResults = readonly (RequestFailed | null)[];

/** Sends requests to queues by name. It caches their URLs, and retries transient failures where the caller allows it. */
export class SqsQueues {
  readonly transport: Transport;
  readonly #urls = new Map<string, Promise<string>>();

  constructor(
    readonly settings: SqsSettings,
    readonly now: () => number,
  ) {
    this.transport = new Transport(settings);
  }

  /** A queue that this process has used, if any. */
  get anyQueue(): string | undefined {
    return this.#urls.keys().next().value ?? this.settings.deadLetterQueue;
  }

  /** Returns the queue's name on SQS. Throws `InvalidQueueArgumentException` if it is too long. */
  nameOf(queue: string): string {
    const name = this.settings.queuePrefix + queue;
    if (name.length <= MAX_NAME_LENGTH) return name;
    throw new InvalidQueueArgumentException(
      `A queue name on SQS must have at most ${MAX_NAME_LENGTH} characters including the prefix, but "${name}" has ` +
        `${name.length}. Shorten the name or queuePrefix.`,
    );
  }

  translate(failure: RequestFailed, action: string, queue: string): Error {
    const kind = queue === this.settings.deadLetterQueue ? 'deadLetterQueue' : 'queue';
    return translateError(failure, action, `the ${kind} "${this.nameOf(queue)}"`);
  }

  /** Calls `send` with the queue's URL, and retries it while `mayRetry`. Rejects with the translated failure. */
  async request<T>(
    queue: string,
    action: string,
    send: (url: string) => Promise<T>,
    mayRetry = (): boolean => true,
  ): Promise<T> {
    const waitToRetry = this.#retries();
    for (;;) {
      const result = await this.#attempt(queue, send);
      if (!(result instanceof RequestFailed)) return result;
      if (!(await waitToRetry(result)) || !mayRetry()) throw this.translate(result, action, queue);
    }
  }

  /** Looks up the queue's URL, unless it is cached. */
  async check(queue: string, action: string): Promise<void> {
    await this.request(queue, action, () => Promise.resolve());
  }

  /** Sends a batch once. If the request fails as a whole, every entry has that failure. */
  async attemptBatch<Name extends BatchName>(
    name: Name,
    queue: string,
    entries: readonly Omit<NonNullable<Input<Name>['Entries']>[number], 'Id'>[],
  ): Promise<BatchResults> {
    const Entries = entries.map((entry, index) => ({ Id: String(index), ...entry }));
    const response = await this.#attempt<BatchResponse>(queue, (QueueUrl) =>
      this.transport.send(name, { QueueUrl, Entries } as Input<Name>),
    );
    return Entries.map(({ Id }) =>
      response instanceof RequestFailed ? response : entryResult(response, Id),
    );
  }

  /** Attempts a batch, and then retries only the entries that had a transient failure and are safe to repeat. */
  async retryBatch<Entry>(
    entries: readonly Entry[],
    attempt: (entries: readonly Entry[]) => Promise<BatchResults>,
    isSafe: (entry: Entry, failure: RequestFailed) => boolean,
  ): Promise<BatchResults> {
    const waitToRetry = this.#retries();
    const results: (RequestFailed | null)[] = [];
    let pending = entries.map((entry, place) => ({ entry, place }));
    while (pending.length > 0) {
      const latest = await attempt(pending.map(({ entry }) => entry));
      const failed = pending.flatMap(({ entry, place }, index) => {
        const failure = latest[index] ?? null;
        results[place] = combined(results[place], failure);
        return failure?.isTransient === true && isSafe(entry, failure) ? [{ entry, place, failure }] : [];
      });
      if (failed[0] === undefined || !(await waitToRetry(failed[0].failure))) break;
      // The pause may have made a repeat unsafe.
      pending = failed.filter(({ entry, failure }) => isSafe(entry, failure));
    }
    return results;
  }

  /**
   * Sends one batch, and splits it if SQS rejects its total size. A message that may have been stored is sent again only
   * if `mayDuplicate`.
   */
  sendMessages(
    queue: string,
    messages: readonly OutgoingMessage[],
    mayDuplicate: boolean,
  ): Promise<BatchResults> {
    const attempt = async (batch: readonly OutgoingMessage[]): Promise<BatchResults> => {
      const entries = batch.map(({ body, attributes, delaySeconds }) => ({
        MessageBody: body,
        // A delay of 0 is sent too, because the queue may have a default delay.
        DelaySeconds: delaySeconds,
        ...(Object.keys(attributes).length === 0 ? {} : { MessageAttributes: { ...attributes } }),
      }));
      const results = await this.attemptBatch('SendMessageBatch', queue, entries);
      const [first] = results;
      if (batch.length === 1 || first instanceof EntryFailed || first?.isTooLarge !== true) return results;
      const half = Math.ceil(batch.length / 2);
      return (await Promise.all([attempt(batch.slice(0, half)), attempt(batch.slice(half))])).flat();
    };
    return this.retryBatch(messages, attempt, (_, failure) => mayDuplicate || !failure.mayBeApplied);
  }

  /** Returns a function that waits before the next attempt of one operation, or returns false if there is to be none. */
  #retries(): (failure: RequestFailed) => Promise<boolean> {
    let attempts = 0;
    let timeouts = 0;
    return async (failure) => {
      attempts += 1;
      if (failure.timedOut) timeouts += 1;
      if (!failure.isTransient || attempts >= MAX_ATTEMPTS || timeouts >= MAX_TIMEOUTS) return false;
      return sleep(backoffMs(attempts, { firstMs: 75, longestMs: 300, jitter: true }), this.transport.closed);
    };
  }

  async #attempt<T>(queue: string, send: (url: string) => Promise<T>): Promise<T | RequestFailed> {
    const name = this.nameOf(queue);
    try {
      return await send(await this.#urlOf(name));
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      if (error.isMissingQueue) this.#urls.delete(name);
      return error;
    }
  }

  #urlOf(name: string): Promise<string> {
    let url = this.#urls.get(name);
    if (url === undefined) {
      url = this.#lookUp(name);
      this.#urls.set(name, url);
      url.catch(() => this.#urls.delete(name));
    }
    return url;
  }

  /** If the lookup fails, the request that needed the URL was certainly not sent. */
  async #lookUp(QueueName: string): Promise<string> {
    const { accountId } = this.settings;
    const input = { QueueName, ...(accountId && { QueueOwnerAWSAccountId: accountId }) };
    const { QueueUrl } = await this.transport.send('GetQueueUrl', input).catch((error: RequestFailed) => {
      throw error.stage === 'sent' ? new RequestFailed('lookup', error.sdkError) : error;
    });
    if (QueueUrl === undefined)
      throw new RequestFailed('lookup', new TypeError('The response has no queue URL.'));
    return QueueUrl;
  }
}

/** A rejected retry does not prove that an earlier attempt changed nothing. */
export function combined(
  earlier: RequestFailed | null | undefined,
  latest: RequestFailed | null,
): RequestFailed | null {
  if (latest === null || latest.isStale) return latest;
  return earlier?.mayBeApplied === true ? earlier : latest;
}

interface BatchResponse {
  readonly Successful: readonly { readonly Id: string | undefined }[] | undefined;
  readonly Failed: readonly BatchResultErrorEntry[] | undefined;
}

/** `SenderFault` means that the entry was rejected. An entry that the response omits counts as an internal error. */
function entryResult({ Successful, Failed }: BatchResponse, id: string): EntryFailed | null {
  const failed = Failed?.find((entry) => entry?.Id === id);
  if (failed === undefined && Successful?.some((entry) => entry?.Id === id) === true) return null;
  return new EntryFailed({
    code: String(failed?.Code ?? 'no result for this entry'),
    message: String(failed?.Message ?? ''),
    httpStatus: failed?.SenderFault === true ? 400 : 500,
  });
}
