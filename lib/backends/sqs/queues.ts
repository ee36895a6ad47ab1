import type {
  BatchResultErrorEntry,
  GetQueueAttributesResult,
  QueueAttributeName,
} from '@aws-sdk/client-sqs';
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

/** One of our queues by its name without the prefix, or any queue of the account by its name on SQS. */
export type QueueRef = string | { readonly sqsName: string };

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
  get anyQueue(): QueueRef | undefined {
    const [sqsName] = this.#urls.keys();
    return sqsName === undefined ? this.settings.deadLetterQueue || undefined : { sqsName };
  }

  /** Returns the queue's name on SQS. Throws `InvalidQueueArgumentException` if it is too long. */
  nameOf(queue: QueueRef): string {
    if (typeof queue !== 'string') return queue.sqsName;
    const name = this.settings.queuePrefix + queue;
    if (name.length <= MAX_NAME_LENGTH) return name;
    throw new InvalidQueueArgumentException(
      `A queue name on SQS must have at most ${MAX_NAME_LENGTH} characters including the prefix, but "${name}" has ` +
        `${name.length}. Shorten the name or queuePrefix.`,
    );
  }

  /** Returns our name for a queue on SQS, or null if it cannot be one of our queues. */
  ownQueue(sqsName: string): string | null {
    const { queuePrefix } = this.settings;
    const queue = sqsName.slice(queuePrefix.length);
    return sqsName.startsWith(queuePrefix) && /^[\w-]+$/.test(queue) ? queue : null;
  }

  translate(failure: RequestFailed, action: string, queue: QueueRef): Error {
    const name = this.nameOf(queue);
    const kind = this.ownQueue(name) === this.settings.deadLetterQueue ? 'deadLetterQueue' : 'queue';
    return translateError(failure, action, `the ${kind} "${name}"`);
  }

  /** Calls `send` with the queue's URL, and retries it while `mayRetry`. Rejects with the translated failure. */
  async request<T>(
    queue: QueueRef,
    action: string,
    send: (url: string) => Promise<T>,
    mayRetry?: (failure: RequestFailed) => boolean,
  ): Promise<T> {
    const result = await this.tryRequest(queue, send, mayRetry);
    if (result instanceof RequestFailed) throw this.translate(result, action, queue);
    return result;
  }

  /** Like `request()`, but returns the failure. */
  async tryRequest<T>(
    queue: QueueRef,
    send: (url: string) => Promise<T>,
    mayRetry: (failure: RequestFailed) => boolean = () => true,
  ): Promise<T | RequestFailed> {
    const waitToRetry = this.#retries();
    for (;;) {
      const result = await this.#attempt(queue, send);
      if (!(result instanceof RequestFailed)) return result;
      if (!(await waitToRetry(result)) || !mayRetry(result)) return result;
    }
  }

  async attributes(
    queue: QueueRef,
    AttributeNames: QueueAttributeName[],
  ): Promise<NonNullable<GetQueueAttributesResult['Attributes']> | RequestFailed> {
    const result = await this.tryRequest(queue, (QueueUrl) =>
      this.transport.send('GetQueueAttributes', { QueueUrl, AttributeNames }),
    );
    return result instanceof RequestFailed ? result : (result.Attributes ?? {});
  }

  /** Returns the names on SQS that begin with `prefix`, or null if the queues cannot be listed with these credentials. */
  async list(prefix: string, action: string): Promise<string[] | null> {
    const { accountId } = this.settings;
    const urls: string[] = [];
    let NextToken: string | undefined;
    do {
      const input = { MaxResults: 1_000, NextToken, ...(prefix && { QueueNamePrefix: prefix }) };
      const page = await this.transport.send('ListQueues', input).catch((failure: RequestFailed) => {
        if (failure.isPermanent) return null;
        throw translateError(failure, action, 'the list of queues');
      });
      if (page === null) return null;
      urls.push(...(page.QueueUrls ?? []));
      NextToken = page.NextToken;
    } while (NextToken);
    // SQS lists only the queues of the caller's account.
    if (accountId !== undefined && !urls.some((url) => url.includes(`/${accountId}/`))) return null;
    return urls.map((url) => url.slice(url.lastIndexOf('/') + 1));
  }

  /** Looks up the queue's URL, unless it is cached. */
  async check(queue: string, action: string): Promise<void> {
    await this.request(queue, action, () => Promise.resolve());
  }

  /** Sends a batch once. If the request fails as a whole, every entry has that failure. */
  async attemptBatch<Name extends BatchName>(
    name: Name,
    queue: QueueRef,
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
    queue: QueueRef,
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

  async #attempt<T>(queue: QueueRef, send: (url: string) => Promise<T>): Promise<T | RequestFailed> {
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
    return this.#urls.getOrInsertComputed(name, () => {
      const url = this.#lookUp(name);
      url.catch(() => this.#urls.delete(name));
      return url;
    });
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
