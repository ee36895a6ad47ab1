import {
  canConsume,
  canConsumeSeveral,
  QueueConfigurationException,
  QueueServerException,
  QueueUnavailableException,
  SchemaOutdatedException,
  ServerRefused,
} from '../../contract/index.js';
import { backoffMs, sleep, unlessAborted } from '../../internal/time.js';
import type { Feature } from '../../queue/index.js';
import type { WorkerResult } from '../options.js';
import { errorFields, type WorkerLog } from '../report/log.js';
import { Consumer } from './consumer.js';
import { Consumers } from './consumers.js';
import { Lanes } from './lanes.js';
import { LongPolls, longPollsEveryQueue } from './long-polls.js';
import { type FetchContext, Poller } from './poller.js';

const RECONNECT_BACKOFF = { firstMs: 100, longestMs: 10_000, jitter: true };

/** Connects, fetches jobs while there are free slots, and waits out outages of the server. */
export class FetchLoop {
  readonly #context: FetchContext;
  readonly #log: WorkerLog;
  readonly #features: readonly Feature[];
  readonly #poller: Poller;
  /** Replaces the poller if a queue has a limit. */
  readonly #lanes: Lanes | null;
  readonly #longPolls: LongPolls | null;
  /** Fetches until the run is near its end, if the broker pushes. */
  readonly #consumer: Consumer | Consumers | null;
  #iteratedAt = performance.now();
  #isConnected = false;
  #failures = 0;
  #failingSince = 0;

  constructor(context: FetchContext, log: WorkerLog, features: readonly Feature[]) {
    const responded = (): void => this.#responded();
    const lanes = new Lanes(context, log, features, responded);
    this.#context = context;
    this.#log = log;
    this.#features = features;
    this.#lanes = lanes.hasLimits ? lanes : null;
    this.#longPolls = longPollsEveryQueue(context) ? new LongPolls(context) : null;
    this.#poller = new Poller(context, this.#longPolls ?? context.order, responded);
    this.#consumer = consumerFor(context, lanes, responded);
    // After the consumer's listener, which stops the broker from replacing the requeued jobs.
    context.signal.addEventListener('abort', () => context.waiting.close('start'));
  }

  /** It is 0 while all slots are busy, however long that lasts. */
  get sinceLastIterationMs(): number {
    return this.#poller.waitsForSlot ? 0 : performance.now() - this.#iteratedAt;
  }

  get isReachable(): boolean {
    return this.#isConnected && this.#failures === 0;
  }

  /** Returns why the fetching ended. Jobs may still be running. */
  async run(onConnected: () => void): Promise<WorkerResult> {
    const { waiting, signal } = this.#context;
    const result = await this.#loop(onConnected);
    const closing = this.#consumer?.close();
    waiting.close(this.#consumer === null || signal.aborted ? 'start' : 'requeue');
    try {
      await Promise.all([(this.#lanes ?? this.#poller).close(), this.#longPolls?.close(), closing]);
      return result;
    } catch (error) {
      return result.exitCode !== 0 || error instanceof QueueServerException ? result : resultOfError(error);
    }
  }

  /** Requeues the jobs that wait for a slot or still arrive. Resolves when a broker pushes no more. */
  async requeueArrivals(): Promise<void> {
    this.#context.waiting.close('requeue');
    await this.#consumer?.close();
  }

  /** Call when the worker's jobs have ended. */
  async closeLimits(): Promise<void> {
    await this.#lanes?.closeLimits();
  }

  async #loop(onConnected: () => void): Promise<WorkerResult> {
    const { signal, options } = this.#context;
    const giveUpAt = options.once ? performance.now() + options.pollTimeoutSeconds * 1_000 : Infinity;
    while (!signal.aborted) {
      this.#iteratedAt = performance.now();
      try {
        const reason = this.#isConnected ? await this.#fetch() : await this.#connect(onConnected);
        if (reason !== null) return { exitCode: 0, reason };
      } catch (error) {
        if (!(error instanceof QueueServerException)) return resultOfError(error);
        const retries = performance.now() < giveUpAt && (await this.#backOff(error));
        if (!retries) {
          const reason = `the server could not be reached (consecutive failures: ${this.#failures})`;
          return { exitCode: 69, reason, error };
        }
      }
    }
    return { exitCode: 0, reason: 'it was asked to stop' };
  }

  /** A stop does not wait for a server that never responds. Nothing is reserved yet, so that is safe. */
  async #connect(onConnected: () => void): Promise<null> {
    const { connection, signal } = this.#context;
    const connecting = connection.backend.connect().then(async () => {
      for (const feature of this.#features) await feature.beforeStart?.();
      return true;
    });
    if ((await unlessAborted(connecting, signal)) === null) return null;
    this.#isConnected = true;
    this.#responded();
    onConnected();
    return null;
  }

  /** Returns why the run must end, or null. */
  async #fetch(): Promise<string | null> {
    const { options, limits, slots, waiting } = this.#context;
    const reached = limits.reached();
    if (reached !== null) return reached;
    await slots.beforePoll();
    if (waiting.isPaused) return this.#resume();
    if (this.#consumer !== null && !this.#consumer.isFinished) await this.#consumer.next();
    else if ((await (this.#lanes ?? this.#poller).next()) && options.once) return 'there was no job (once)';
    return null;
  }

  async #resume(): Promise<null> {
    try {
      await this.#consumer?.endPrefetch();
      await this.#poller.endPrefetch();
    } finally {
      await this.#context.waiting.resume();
    }
    return null;
  }

  /** Waits before the next try, or returns false if there is none. Only the first failure of an outage is logged. */
  async #backOff(error: QueueServerException): Promise<boolean> {
    const { options, signal } = this.#context;
    if (this.#failures === 0) {
      this.#failingSince = performance.now();
      // A locked database does respond, and the operator should not look for a network problem.
      const reason = `the server ${error instanceof ServerRefused ? 'rejects requests' : 'does not respond'}`;
      this.#log.worker('error', 'worker.connection-lost', { reason, ...errorFields(error) });
    }
    this.#failures += 1;
    if (this.#failures >= options.maxConnectionFailures) return false;
    await sleep(backoffMs(this.#failures, RECONNECT_BACKOFF), signal);
    return true;
  }

  #responded(): void {
    if (this.#failures === 0) return;
    const outageMs = Math.round(performance.now() - this.#failingSince);
    this.#log.worker('log', 'worker.connection-restored', { failures: this.#failures, outageMs });
    this.#failures = 0;
  }
}

function consumerFor(
  context: FetchContext,
  lanes: Lanes,
  onResponse: () => void,
): Consumer | Consumers | null {
  const { backend } = context.connection;
  const { queues, once } = context.options;
  const [queue, ...others] = queues;
  if (queue === undefined || !canConsume(backend)) return null;
  if (others.length === 0 && !lanes.hasLimits) return new Consumer(context, queue, onResponse);
  if (once || queues.every((each) => lanes.withSharedLimits(each) !== undefined)) return null;
  return canConsumeSeveral(backend) ? new Consumers(context, backend, lanes, onResponse) : null;
}

/** Returns the result for an error that is not transient. An operator can fix tables, options and missing packages. */
export function resultOfError(error: unknown, reason = 'the backend had an internal error'): WorkerResult {
  const isMisconfiguration =
    error instanceof SchemaOutdatedException ||
    error instanceof QueueConfigurationException ||
    error instanceof QueueUnavailableException;
  if (isMisconfiguration) return { exitCode: 64, reason: error.message, error };
  return { exitCode: 70, reason, error };
}
