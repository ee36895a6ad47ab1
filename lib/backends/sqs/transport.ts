import { setMaxListeners } from 'node:events';
import type * as Sdk from '@aws-sdk/client-sqs';
import { type Location, QueueUnavailableException } from '../../contract/index.js';
import { DeadlineExceeded, LONGEST_TIMER_MS, within } from '../../internal/deadline.js';
import { InFlight } from '../../internal/in-flight.js';
import { importPeer, type Peer } from '../../internal/peer.js';
import { importDriver } from '../import-driver.js';
import { notPrepared, RequestFailed, type Stage } from './errors.js';
import { KeptSockets, liftSocketLimit } from './kept-sockets.js';
import type { SqsOptions, SqsSettings } from './sqs.options.js';

/** The responses of all requests that this backend makes. */
interface Outputs {
  readonly GetQueueUrl: Sdk.GetQueueUrlResult;
  readonly GetQueueAttributes: Sdk.GetQueueAttributesResult;
  readonly ListQueues: Sdk.ListQueuesResult;
  readonly SendMessageBatch: Sdk.SendMessageBatchResult;
  readonly ReceiveMessage: Sdk.ReceiveMessageResult;
  readonly DeleteMessageBatch: Sdk.DeleteMessageBatchResult;
  readonly ChangeMessageVisibilityBatch: Sdk.ChangeMessageVisibilityBatchResult;
}

export type Input<Name extends keyof Outputs> = InstanceType<(typeof Sdk)[`${Name}Command`]>['input'];

/** These are retried after a lost connection, so they may use a socket that was idle across a freeze. */
const WORKER_REQUESTS: ReadonlySet<keyof Outputs> = new Set([
  'ReceiveMessage',
  'DeleteMessageBatch',
  'ChangeMessageVisibilityBatch',
]);

const SDK: Peer = {
  name: '@aws-sdk/client-sqs',
  supported: '^3',
  neededBy: 'sqs()',
  Exception: QueueUnavailableException,
};

/** Loads the SDK. Throws `QueueUnavailableException` if it is missing or unsupported. */
export function importSqs(): Promise<typeof Sdk> {
  return importPeer(SDK, () => importDriver('@aws-sdk/client-sqs'));
}

/** Sends each request exactly once and with a deadline. The client is created at first use. */
export class Transport {
  readonly #settings: SqsSettings;
  readonly #closed = new AbortController();
  readonly #inFlight = new InFlight();
  readonly #sockets = new KeptSockets();
  #opening: Promise<{ readonly client: Sdk.SQSClient; readonly sdk: typeof Sdk }> | undefined;

  constructor(settings: SqsSettings) {
    this.#settings = settings;
    // Every operation that waits for its next attempt adds a listener.
    setMaxListeners(0, this.#closed.signal);
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Rejects with `RequestFailed`. `waitMs` is how long SQS may wait before it responds. */
  send<Name extends keyof Outputs>(name: Name, input: Input<Name>, waitMs = 0): Promise<Outputs[Name]> {
    return this.#inFlight.track(this.#send(name, input, waitMs)) as Promise<Outputs[Name]>;
  }

  /** Finds the region and the credentials, without a request to SQS. */
  async prepare(): Promise<void> {
    try {
      const { config } = (await this.#open()).client;
      const finding = config.region().then(() => config.credentials());
      await this.#inFlight.track(within(this.#settings.requestTimeoutMs, finding));
    } catch (error) {
      throw notPrepared(error, 'connect()');
    }
  }

  /** Returns the region, and the endpoint if the client has its own. */
  async location(): Promise<Location> {
    const { config } = (await this.#open()).client;
    const finding = Promise.all([config.region(), config.endpoint?.()]);
    const [region, endpoint] = await within(this.#settings.requestTimeoutMs, finding);
    if (endpoint === undefined) return { server: 'SQS', region };
    return { server: `SQS at ${endpoint.hostname}${endpoint.port ? `:${endpoint.port}` : ''}`, region };
  }

  /** Waits for the requests in flight, which all have a deadline. Then destroys the client, if it was created here. */
  async close(): Promise<void> {
    this.#closed.abort();
    this.#sockets.close();
    await this.#inFlight.ended();
    const open = await this.#opening?.catch(() => undefined);
    if (this.#settings.client === undefined) open?.client.destroy();
  }

  async #send(name: keyof Outputs, input: object, waitMs: number): Promise<unknown> {
    const abort = new AbortController();
    let stage: Stage = 'preparing';
    try {
      const { client, sdk } = await this.#open();
      // `send()` has checked that the input belongs to this command.
      const Command = sdk[`${name}Command`] as new (input: object) => Sdk.GetQueueUrlCommand;
      const command = new Command(input);
      disableRetries(command, () => {
        if (!WORKER_REQUESTS.has(name)) this.#sockets.dropFrozen(client);
        if (this.#settings.client === undefined) liftSocketLimit(client);
        stage = 'sent';
      });
      // The signal alone would not end the wait for a credential provider.
      const sending = client.send(command, { abortSignal: abort.signal });
      return await within(Math.min(waitMs + this.#settings.requestTimeoutMs, LONGEST_TIMER_MS), sending);
    } catch (error) {
      if (error instanceof DeadlineExceeded) abort.abort(error);
      throw error instanceof RequestFailed ? error : new RequestFailed(stage, error);
    }
  }

  #open(): Promise<{ readonly client: Sdk.SQSClient; readonly sdk: typeof Sdk }> {
    if (this.closed.aborted) throw new Error('The SQS connection is closed.');
    this.#opening ??= importSqs().then((sdk) => {
      const { client, region, endpoint, credentials } = this.#settings;
      const config = {
        ...(region && { region }),
        ...(endpoint && { endpoint }),
        ...(credentials && { credentials: credentials as NonNullable<SqsOptions['credentials']> }),
      };
      // Every other mode, which AWS_DEFAULTS_MODE can select, adds a connect timer that counts a blocked event loop.
      return { sdk, client: client ?? new sdk.SQSClient({ ...config, defaultsMode: 'legacy' }) };
    });
    return this.#opening;
  }
}

/**
 * Stops the SDK from resending a command, whatever its client's settings are. After a lost response, a resent batch would
 * be stored twice, and a resent visibility change could affect another worker's delivery. The middleware runs inside the
 * SDK's retry loop, and replaces each error with one that the SDK does not retry.
 */
function disableRetries({ middlewareStack }: Sdk.GetQueueUrlCommand, onSend: () => void): void {
  middlewareStack.add(
    (next) => async (args) => {
      onSend();
      try {
        return await next(args);
      } catch (error) {
        throw new RequestFailed('sent', error);
      }
    },
    { step: 'deserialize', priority: 'high', name: 'kinetisQueueSendingOnce' },
  );
}
