import {
  canConsume,
  canListQueues,
  type Consumption,
  InvalidQueueArgumentException,
  LIMIT,
  MalformedJobSettledException,
  NAME,
  type ObservedConnection,
  parseArgument,
  QUEUE_NAMES,
  type QueueBackend,
  type QueueCounts,
  QueuedJob,
  QueueNotAdministrableException,
  QueueNotConsumableException,
  type QueueTelemetry,
  TIMEOUT_SECONDS,
} from '../contract/index.js';
import { Chains } from './chains.js';
import type { Feature } from './feature.js';
import { type CaptureMetadata, Pusher } from './pusher.js';
import {
  type ConsumerOptions,
  type PollOptions,
  type PollResult,
  Receiver,
  type ReserveAnswer,
} from './receiver.js';
import { Settler } from './settler.js';
import { TelemetryGuard } from './telemetry.js';

/** The name of the connection that `Queue` injects by class. */
export const DEFAULT_CONNECTION = 'default';

/** Logs the problems that a connection must not throw. */
export interface QueueReporter {
  warn(message: string, error?: unknown): void;
  error(message: string, error?: unknown): void;
}

export interface QueueConnectionOptions {
  readonly name: string;
  readonly backend: QueueBackend;
  readonly reporter: QueueReporter;
  readonly captureMetadata?: CaptureMetadata | undefined;
  readonly telemetry?: QueueTelemetry | undefined;
  /** Optional features. Their hooks run before those of the built-in features. */
  readonly features?: readonly Feature[];
}

/** One backend, with the validation, serialization, decoding and telemetry that are the same for all backends. */
export class QueueConnection implements ObservedConnection {
  readonly name: string;
  readonly backend: QueueBackend;
  readonly telemetry: TelemetryGuard;
  readonly features: readonly Feature[];
  readonly pusher: Pusher;
  readonly settler: Settler;
  readonly #receiver: Receiver;

  constructor(options: QueueConnectionOptions) {
    const { name, backend, reporter, captureMetadata, telemetry, features = [] } = options;
    this.name = name;
    this.backend = backend;
    this.telemetry = new TelemetryGuard(telemetry, name, (hook, error) =>
      reporter.warn(`The hook ${hook} threw. Jobs are not affected.`, error),
    );
    const chains = new Chains(this.telemetry);
    this.features = [...features, chains];
    const pushHooks = this.features.filter((feature) => feature.beforePush !== undefined);
    this.pusher = new Pusher(backend, this.telemetry, pushHooks, captureMetadata);
    this.settler = new Settler(backend, chains);
    this.#receiver = new Receiver(backend, (message) => reporter.warn(message));
  }

  get driver(): string {
    return this.backend.driver;
  }

  /** Polls for the next deliveries. The caller has validated the arguments. */
  next(queues: readonly string[], options: PollOptions): Promise<PollResult> {
    return this.#receiver.poll(queues, options);
  }

  /** Subscribes to one queue of a backend that has `pushDelivery`. */
  async consume(queue: string, options: ConsumerOptions): Promise<Consumption> {
    if (!canConsume(this.backend)) {
      throw new QueueNotConsumableException(
        `consume(): ${this.description} does not push deliveries to consumers. Use reserve() or pop().`,
      );
    }
    parseArgument('consume(): queue', NAME, queue);
    parseArgument('consume(): prefetch', LIMIT, options.prefetch);
    return this.#receiver.consume(this.backend, queue, options);
  }

  /** See `QueueConsumer.reserve()`. */
  async reserve(queues: readonly string[], limit: number): Promise<ReserveAnswer[]> {
    this.assertDelivers();
    parseArgument('reserve(): queues', QUEUE_NAMES, queues);
    parseArgument('reserve(): limit', LIMIT, limit);
    if (queues.length === 0) return [];
    return this.#receiver.accept(await this.backend.reserve(queues, limit));
  }

  /** See `QueueConsumer.pop()`. */
  async pop(
    timeoutSeconds: number,
    queues: readonly string[],
    signal: AbortSignal,
  ): Promise<QueuedJob | null> {
    const timeoutMs = this.checkPoll('pop()', timeoutSeconds, queues);
    const { answers } = await this.next(queues, { limit: 1, timeoutMs, signal });
    const [answer = null] = answers;
    if (answer === null || answer instanceof QueuedJob) return answer;
    // If a malformed item could not be removed, the server's error is the more urgent one.
    throw answer instanceof MalformedJobSettledException ? (answer.settlementError ?? answer) : answer;
  }

  async counts(queue: string): Promise<QueueCounts> {
    return this.backend.count(parseArgument('counts(): queue', NAME, queue));
  }

  async size(queue: string): Promise<number> {
    const { ready, delayed } = await this.backend.count(parseArgument('size(): queue', NAME, queue));
    return ready + (delayed ?? 0);
  }

  async queues(): Promise<readonly string[]> {
    if (canListQueues(this.backend)) return this.backend.queues();
    throw new QueueNotAdministrableException(
      `queues(): ${this.description} cannot list its queues. Call counts() with the name of each queue.`,
    );
  }

  /** Names the connection in an error message. */
  get description(): string {
    return `the connection "${this.name}" (backend "${this.driver}")`;
  }

  /** Validates the arguments of a public method that polls, and returns its timeout in milliseconds. */
  checkPoll(call: string, timeoutSeconds: number, queues: readonly string[]): number {
    this.assertDelivers();
    parseArgument(`${call}: timeoutSeconds`, TIMEOUT_SECONDS, timeoutSeconds);
    parseArgument(`${call}: queues`, QUEUE_NAMES, queues);
    return timeoutSeconds === 0 ? Infinity : timeoutSeconds * 1_000;
  }

  assertDelivers(): void {
    if (this.backend.capabilities.delivers) return;
    throw new QueueNotConsumableException(
      `Jobs cannot be fetched from ${this.description}, because it runs each job inside its push. ` +
        'To use a worker or QueueConsumer, choose a backend that stores jobs.',
    );
  }
}

/** The connections of one application, by name. */
export class ConnectionDirectory {
  readonly #connections = new Map<string, QueueConnection>();

  add(connection: QueueConnection): void {
    this.#connections.set(connection.name, connection);
  }

  get(name: string): QueueConnection {
    const connection = this.#connections.get(name);
    if (connection !== undefined) return connection;
    const known = [...this.#connections.keys()].map((key) => `"${key}"`).join(', ');
    throw new InvalidQueueArgumentException(
      `There is no connection named "${name}". Configured connections: ${known || 'none'}. ` +
        'Correct the name, or add it to `connections` of KinetisQueueModule.',
    );
  }

  all(): readonly QueueConnection[] {
    return [...this.#connections.values()];
  }
}
