import type {
  ChangeMessageVisibilityBatchCommandInput,
  ChangeMessageVisibilityBatchCommandOutput,
  DeleteMessageBatchCommandInput,
  DeleteMessageBatchCommandOutput,
  GetQueueAttributesCommandInput,
  GetQueueAttributesCommandOutput,
  GetQueueUrlCommandInput,
  GetQueueUrlCommandOutput,
  ReceiveMessageCommandInput,
  ReceiveMessageCommandOutput,
  SendMessageBatchCommandInput,
  SendMessageBatchCommandOutput,
  SQSClient,
} from '@aws-sdk/client-sqs';
import { setMaxListeners } from 'node:events';
import { InFlight } from '../../internal/in-flight.js';
import { DeadlineExceeded, within } from '../../internal/deadline.js';
import { importSqs, type SqsSdk } from './import-sqs.js';
import { Retries } from './retries.js';
import { sendingOnce, type Attempt } from './sending-once.js';
import type { SqsSettings } from './sqs.options.js';
import { RequestFailed } from './request-failed.js';

/** Every request that this backend makes. */
interface Requests {
  readonly GetQueueUrl: [GetQueueUrlCommandInput, GetQueueUrlCommandOutput];
  readonly GetQueueAttributes: [GetQueueAttributesCommandInput, GetQueueAttributesCommandOutput];
  readonly SendMessageBatch: [SendMessageBatchCommandInput, SendMessageBatchCommandOutput];
  readonly ReceiveMessage: [ReceiveMessageCommandInput, ReceiveMessageCommandOutput];
  readonly DeleteMessageBatch: [DeleteMessageBatchCommandInput, DeleteMessageBatchCommandOutput];
  readonly ChangeMessageVisibilityBatch: [
    ChangeMessageVisibilityBatchCommandInput,
    ChangeMessageVisibilityBatchCommandOutput,
  ];
}

interface Open {
  readonly client: SQSClient;
  readonly sdk: SqsSdk;
}

/**
 * The way to the service: opened at first use, bounded in its waits, shut by `close()`. Each request is sent once.
 *
 * Rejects with `RequestFailed`.
 */
export class Wire {
  private opening: Promise<Open> | undefined;
  private readonly closed = new AbortController();
  private readonly inFlight = new InFlight();

  constructor(private readonly settings: SqsSettings) {
    // Every operation that waits for its next attempt listens.
    setMaxListeners(0, this.closed.signal);
  }

  /** `waitMs` is how long the service may wait before it responds. */
  send<Name extends keyof Requests>(
    name: Name,
    input: Requests[Name][0],
    waitMs = 0,
  ): Promise<Requests[Name][1]> {
    return this.inFlight.track(this.sendOnce(name, input, waitMs));
  }

  /** Returns the retries of a new operation. They end with `close()`. */
  retries(): Retries {
    return new Retries(this.closed.signal);
  }

  /** Finds region and credentials, without a request to SQS. */
  async prepare(): Promise<void> {
    const { config } = (await this.open()).client;
    try {
      const finding = config.region().then(() => config.credentials());
      await this.inFlight.track(within(this.settings.requestTimeoutMs, finding));
    } catch (error) {
      throw new RequestFailed('preparing', error);
    }
  }

  /** Waits for the requests in flight, which all have a deadline. Then ends the client, if it was made here. */
  async close(): Promise<void> {
    this.closed.abort();
    await this.inFlight.ended();
    const open = await this.opening?.catch(() => undefined);
    if (this.settings.client === null) open?.client.destroy();
  }

  private async sendOnce<Name extends keyof Requests>(
    name: Name,
    input: Requests[Name][0],
    waitMs: number,
  ): Promise<Requests[Name][1]> {
    const { client, sdk } = await this.open();
    // The SDK gives each request a class; that its input is this one's the type of `Requests` has checked.
    const Command = sdk[`${name}Command`] as unknown as new (
      input: Requests[Name][0],
    ) => InstanceType<SqsSdk['GetQueueUrlCommand']>;
    const command = new Command(input);
    const attempt: Attempt = { stage: 'preparing' };
    sendingOnce(command, attempt);
    const abort = new AbortController();
    try {
      // The signal alone would not end the wait for a credential provider.
      const sending = client.send(command, { abortSignal: abort.signal });
      return (await within(waitMs + this.settings.requestTimeoutMs, sending)) as Requests[Name][1];
    } catch (error) {
      if (error instanceof DeadlineExceeded) abort.abort(error);
      throw error instanceof RequestFailed ? error : new RequestFailed(attempt.stage, error);
    }
  }

  private open(): Promise<Open> {
    if (this.closed.signal.aborted) {
      return Promise.reject(
        new RequestFailed('preparing', new Error('This connection of the queue was closed.')),
      );
    }
    this.opening ??= this.openNow();
    return this.opening;
  }

  private async openNow(): Promise<Open> {
    const sdk = await importSqs();
    // Every other mode, which AWS_DEFAULTS_MODE can select, adds a connect timer that counts a blocked event loop.
    const client =
      this.settings.client ?? new sdk.SQSClient({ ...this.settings.clientConfig, defaultsMode: 'legacy' });
    return { client, sdk };
  }
}
