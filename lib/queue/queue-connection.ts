import {
  canBrowse,
  canConsume,
  canListQueues,
  ConnectionFailed,
  type Consumption,
  countReady,
  FEATURE_SETTINGS,
  type FeatureSettings,
  hasStateStore,
  type StateStore,
  InvalidQueueArgumentException,
  LIMIT,
  type LimitStatus,
  MalformedJobSettledException,
  NAME,
  type NewJob,
  nowOn,
  type ObservedConnection,
  parseArgument,
  parseBackendOptions,
  ping,
  QUEUE_NAMES,
  type QueueBackend,
  QueueConfigurationException,
  type QueueCounts,
  QueuedJob,
  QueueNotAdministrableException,
  QueueNotConsumableException,
  type QueueTelemetry,
  settingOf,
  type StoreOutcome,
  TIMEOUT_SECONDS,
  type WatchingWorker,
} from '../contract/index.js';
import { Keyring } from '../encryption/index.js';
import { within } from '../internal/deadline.js';
import type { JobRegistry } from '../jobs/index.js';
import type { CommittedPush } from '../state/index.js';
import { StateClient } from '../state/state-client.js';
import { Timers } from '../state/timers.js';
import { Chains } from './chains.js';
import { EvictionGuard } from './eviction-guard.js';
import { isForbidden } from './failure-of.js';
import type { Feature, JobEnd, KeyedWriter, ParkedJobs } from './feature.js';
import { type CommitOptions, Pusher, type PusherOptions, type Staging, type WaitingJobs } from './pusher.js';
import { type ConsumerOptions, Receiver, type ReserveResult } from './receiver.js';
import { Settler } from './settler.js';
import { TelemetryGuard } from './telemetry.js';
import type { VisibleTransactions } from './visible-transactions.js';

/** How much longer than for the backend `counts()` waits for the state store. */
const PARKED_COUNT_MS = 2_000;

/** The name of the connection that `Queue` injects by class. */
export const DEFAULT_CONNECTION = 'default';

/** Logs the problems that a connection must not throw. */
export interface QueueReporter {
  warn(message: string, error?: unknown): void;
  error(message: string, error?: unknown): void;
}

export interface QueueConnectionOptions extends PusherOptions {
  readonly name: string;
  readonly backend: QueueBackend;
  readonly reporter: QueueReporter;
  readonly telemetry?: QueueTelemetry | undefined;
  /** Returns the application's job classes. The CLI has none. */
  readonly registry?: () => JobRegistry;
  /** Creates the features, in the order of their hooks. They cannot call `feature()` yet. */
  readonly features?: (connection: QueueConnection) => readonly Feature[];
}

/** One backend, with the validation, serialization, decoding and telemetry that are the same for all backends. */
export class QueueConnection implements ObservedConnection {
  /** What this application calls the connection. It is never stored, because other applications may use another name. */
  readonly name: string;
  /** Identifies the connection in the state store and the outbox. */
  readonly storedName: string;
  readonly backend: QueueBackend;
  readonly telemetry: TelemetryGuard;
  readonly features: readonly Feature[];
  readonly pusher: Pusher;
  /** It does not validate its arguments. */
  readonly receiver: Receiver;
  readonly settler: Settler;
  readonly eviction: EvictionGuard;
  readonly settings: FeatureSettings;
  readonly keyring: Keyring;
  readonly timers: Timers;
  readonly reporter: QueueReporter;
  readonly registry: QueueConnectionOptions['registry'];
  readonly keys: KeyedWriter | null;
  readonly parking: ParkedJobs | null;
  /** Set before anything is pushed. */
  staging: Staging | null = null;
  /** It is null if the application has no transactions that a push could see and join. */
  transactions: VisibleTransactions | null = null;
  /** The backend whose server is the state store. `useStateStore()` sets it. */
  stateBackend: QueueBackend | null = null;
  /** Called whenever the state store or the outbox is about to be used. */
  onStoredNameUse: (() => void) | null = null;
  /** The queues of this connection that hold the staged jobs of others. No worker can run them. */
  readonly stagingQueues = new Set<string>();
  /** The running workers of this connection. */
  readonly workers: Set<WatchingWorker>;
  readonly #warned = new Set<string>();
  #state: StateClient | null = null;
  #linked: readonly QueueConnection[] = [this];

  constructor(options: QueueConnectionOptions) {
    const { name, backend, reporter, telemetry, features } = options;
    this.name = name;
    this.backend = backend;
    this.reporter = reporter;
    this.workers = backend.watchingWorkers ?? new Set();
    this.registry = options.registry;
    this.eviction = new EvictionGuard(this);
    this.settings = parseBackendOptions(
      `connections.${name}: featureOptions`,
      FEATURE_SETTINGS,
      backend.featureOptions ?? {},
    );
    // A backend that runs each job inside its push stores nothing.
    const encryption = backend.capabilities.delivers ? this.settings.encryption : undefined;
    this.keyring = new Keyring(encryption?.keys, encryption?.decryptOnly);
    this.storedName = this.settings.storedName ?? name;
    this.timers = new Timers(this.storedName, () => this.state('A timer'));
    this.telemetry = new TelemetryGuard(telemetry, name, (hook, error) =>
      reporter.warn(`The hook ${hook} threw. Jobs are not affected.`, error),
    );
    const chains = new Chains(this.telemetry, () => nowOn(backend));
    this.features = [...(features?.(this) ?? []), chains];
    this.keys = this.features.find((feature) => feature.keyedWriter)?.keyedWriter ?? null;
    this.parking = this.features.find((feature) => feature.parkedJobs)?.parkedJobs ?? null;
    const pushHooks = this.features.filter((feature) => 'beforePush' in feature || 'afterPush' in feature);
    this.pusher = new Pusher(this, this.telemetry, pushHooks, options);
    this.settler = new Settler(this, chains);
    this.receiver = new Receiver(backend, this.keyring, (message) => reporter.warn(message));
  }

  get driver(): string {
    return this.backend.driver;
  }

  /** Returns the connection's feature of this class. */
  feature<Found extends object>(type: abstract new (...parameters: never[]) => Found): Found {
    for (const feature of this.features) if (feature instanceof type) return feature;
    throw new TypeError(`Internal error: ${this.description} lacks the feature ${type.name}.`);
  }

  /** Logs the first warning of each `kind`. After 100 kinds it logs nothing, so that memory stays bounded. */
  warnOnce(message: string, kind = message): void {
    if (this.#warned.has(kind) || this.#warned.size >= 100) return;
    this.#warned.add(kind);
    this.reporter.warn(message);
  }

  /** Whether this process has workers, and none watches the queue. Its options may then differ from those of the queue's workers. */
  isOthersQueue(queue: string): boolean {
    return this.workers.size > 0 && ![...this.workers].some(({ queues }) => queues.includes(queue));
  }

  /** Stores encoded jobs. Features call this, and not the backend's `store()`. */
  store(jobs: readonly NewJob[], options?: CommitOptions): Promise<readonly StoreOutcome[]> {
    const { keys, backend } = this;
    return keys !== null && jobs.some(hasKey) && backend.capabilities.delivers
      ? keys.store(jobs, options)
      : this.send(jobs, options);
  }

  /** Passes jobs to the backend with their records, or stages them if they need it. */
  send(jobs: readonly NewJob[], options?: CommitOptions): Promise<readonly CommittedPush[]> {
    if (options?.recordsOf)
      return this.state('A push').commits.push(jobs, options.recordsOf, (each) => this.send(each));
    const { staging } = this;
    if (!staging?.takes(jobs, options?.transaction)) return this.backend.store(jobs, options);
    this.onStoredNameUse?.();
    return staging.store(jobs, options);
  }

  /** The places from which a job that has not started can be removed, in the order in which it passes them. */
  get waitingPlaces(): readonly WaitingJobs[] {
    const { backend, staging } = this;
    return [...(staging === null ? [] : [staging]), ...(canBrowse(backend) ? [backend] : [])];
  }

  /** See `Feature.recordEnd`. */
  async recordEnd(job: QueuedJob, end: JobEnd): Promise<void> {
    for (const feature of this.features) await feature.recordEnd?.(job, end);
  }

  /** Rejects the calls that wait for a job or a batch, now and later. Pushes still work. */
  rejectWaits(): void {
    const reason = new ConnectionFailed(
      `The connection "${this.name}" was closed while a caller waited for a job or a batch, which is not affected.`,
    );
    this.#state?.close(reason);
    this.receiver.rejectPops(reason);
  }

  /** Call this before any backend closes, because a feature may still write to another connection. */
  async closeFeatures(): Promise<void> {
    this.rejectWaits();
    await Promise.all(this.features.map((feature) => feature.close?.()));
  }

  /** The name of the connection whose transactions a push to this one can join. */
  get databaseConnectionName(): string {
    return this.settings.outbox ?? this.name;
  }

  /** Whether the state store is in the database whose transactions a push accepts, so that it can write in them too. */
  get stateJoinsTransaction(): boolean {
    return this.stateStoreName === this.databaseConnectionName;
  }

  /** The name of the connection whose server is the state store, or null if it is off. */
  get stateStoreName(): string | null {
    const { stateStore } = this.settings;
    return stateStore === true ? this.name : stateStore || null;
  }

  get isOwnStateStore(): boolean {
    return this.stateStoreName === this.name;
  }

  /** Whether a tracked job may be pushed without a record. One in an outbox could not be found by its id. */
  get takesLazyJobs(): boolean {
    return this.staging === null && this.#state?.commits.backend?.outcomes !== undefined;
  }

  get hasStateStore(): boolean {
    return this.#state !== null;
  }

  /** The state store, if it belongs to another connection. */
  get separateStore(): StateStore | null {
    return this.isOwnStateStore ? null : (this.#state?.store ?? null);
  }

  /** Call this once, with the connection that `stateStoreName` names, before anything uses the state store. */
  useStateStore({ backend, description }: QueueConnection): void {
    const invalid = (problem: string): Error =>
      new QueueConfigurationException(
        `The state store of ${this.description} cannot be ${description}, because ${problem}. ` +
          `Set ${settingOf(this.backend, 'stateStore')} to the name of a SQL or Redis connection.`,
      );
    if (!hasStateStore(backend)) throw invalid('that backend cannot hold state');
    if (this.backend.capabilities.durable && !backend.capabilities.durable)
      throw invalid('it is not durable');
    this.stateBackend = backend;
    let store = backend.stateStore();
    for (const feature of this.features) store = feature.wrapStateStore?.(store, backend) ?? store;
    this.#state = new StateClient(store, (message) => this.warnOnce(message), this);
  }

  /** All connections of the application, including this one. Until `linkTo()` is called, it knows only itself. */
  get linkedConnections(): readonly QueueConnection[] {
    return this.#linked;
  }

  /** Call this once, after all connections were added to the directory. */
  linkTo(directory: ConnectionDirectory): void {
    this.#linked = directory.all();
  }

  /** Returns the state store, or throws an error that says how to turn it on. `feature` begins that error. */
  state(feature: string): StateClient {
    this.onStoredNameUse?.();
    if (this.#state !== null) return this.#state;
    if (!this.backend.capabilities.delivers) {
      throw new QueueConfigurationException(
        `${feature} needs a state store, but ${this.description} runs each job inside its push. Use ` +
          'memory({ stateStore: true }) with a worker instead.',
      );
    }
    const value =
      this.settings.outbox ?? (hasStateStore(this.backend) || '<name of a SQL or Redis connection>');
    throw new QueueConfigurationException(
      `${feature} needs a state store, but ${this.description} has none. Set ${settingOf(this.backend, 'stateStore', value)}.`,
    );
  }

  /** Subscribes to one queue of a backend that has `pushDelivery`. The caller has validated the arguments. */
  async consume(queue: string, options: ConsumerOptions): Promise<Consumption> {
    if (!canConsume(this.backend)) {
      throw new QueueNotConsumableException(
        `consume(): ${this.description} does not push deliveries to consumers. Use reserve() or pop().`,
      );
    }
    return this.receiver.consume(this.backend, queue, options);
  }

  /** See `QueueConsumer.reserve()`. */
  async reserve(queues: readonly string[], limit: number): Promise<ReserveResult[]> {
    this.assertDelivers();
    parseArgument('reserve(): queues', QUEUE_NAMES, queues);
    parseArgument('reserve(): limit', LIMIT, limit);
    if (queues.length === 0) return [];
    return this.receiver.reserve(queues, limit);
  }

  /** See `QueueConsumer.pop()`. */
  async pop(
    timeoutSeconds: number,
    queues: readonly string[],
    signal: AbortSignal,
  ): Promise<QueuedJob | null> {
    this.assertDelivers();
    parseArgument('pop(): timeoutSeconds', TIMEOUT_SECONDS, timeoutSeconds);
    parseArgument('pop(): queues', QUEUE_NAMES, queues);
    const timeoutMs = timeoutSeconds === 0 ? Infinity : timeoutSeconds * 1_000;
    const item = await this.receiver.pop(queues, timeoutMs, signal);
    if (item === null || item instanceof QueuedJob) return item;
    // If a malformed item could not be removed, the server's error is the more urgent one.
    throw item instanceof MalformedJobSettledException ? (item.settlementError ?? item) : item;
  }

  async counts(queue: string): Promise<QueueCounts> {
    parseArgument('counts(): queue', NAME, queue);
    return this.#withParked(queue, () => this.#count(queue));
  }

  countWaiting(queue: string) {
    return this.#withParked(queue, () => countReady(this.backend, queue));
  }

  /** Contacts the same servers as `size()`. On a built-in backend, its cost does not depend on the jobs. */
  async ping(): Promise<void> {
    await Promise.all([ping(this.backend), this.keys?.ping()]);
  }

  async #withParked<Counts extends object>(
    queue: string,
    count: () => Promise<Counts>,
  ): Promise<Counts & Pick<QueueCounts, 'parked'>> {
    // An outage of the state store must not hide the backend's counts.
    let isPartial = false;
    const leaveOut = (error: unknown): void => void (isPartial = !isForbidden(error));
    const parking = this.hasStateStore ? this.parking?.count(queue).catch(leaveOut) : undefined;
    const counts = await count();
    const parked = parking && (await within(PARKED_COUNT_MS, parking).catch(leaveOut));
    if (isPartial) this.warnOnce('The counts leave out parked jobs while the state store cannot be read.');
    return parked ? { ...counts, parked } : counts;
  }

  async #count(queue: string): Promise<QueueCounts> {
    const [counts, waiting] = await Promise.all([this.backend.count(queue), this.keys?.countDelayed(queue)]);
    return waiting ? { ...counts, delayed: (counts.delayed ?? 0) + waiting } : counts;
  }

  async limitStatus(queue: string, largest: number): Promise<LimitStatus | null> {
    return this.features.find((feature) => feature.limitStatus)?.limitStatus?.(queue, largest) ?? null;
  }

  async size(queue: string): Promise<number> {
    const { ready, delayed } = await this.#count(parseArgument('size(): queue', NAME, queue));
    return ready + (delayed ?? 0);
  }

  async queues(): Promise<readonly string[]> {
    if (canListQueues(this.backend)) {
      const names = await Promise.all([this.backend.queues(), this.parkedQueues()]);
      return [...new Set(names.flat())].filter((name) => !this.stagingQueues.has(name)).sort();
    }
    throw new QueueNotAdministrableException(
      `queues(): ${this.description} cannot list its queues. Call counts() with the name of each queue.`,
    );
  }

  /** Returns the queues that have parked jobs, or none if the state store cannot be read. */
  async parkedQueues(): Promise<string[]> {
    return this.hasStateStore && this.parking ? this.parking.queues().catch(() => []) : [];
  }

  /** Names the connection in an error message. */
  get description(): string {
    return `the connection "${this.name}" (backend "${this.driver}")`;
  }

  assertDelivers(): void {
    if (this.backend.capabilities.delivers) return;
    throw new QueueNotConsumableException(
      `Jobs cannot be fetched from ${this.description}, because it runs each job inside its push. ` +
        'To use a worker or QueueConsumer, choose a backend that stores jobs.',
    );
  }
}

function hasKey({ header }: NewJob): boolean {
  return header.uniqueKey !== null;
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

  /** Returns the connection that an option of another one names. `role` is what an error calls it. */
  namedBy(
    { backend, description }: QueueConnection,
    role: string,
    option: 'stateStore' | 'outbox',
    holder: string,
  ): QueueConnection {
    const found = this.#connections.get(holder);
    if (found !== undefined) return found;
    throw new QueueConfigurationException(
      `The ${role} of ${description} is "${holder}", but there is no such connection. Add it, or correct ${settingOf(backend, option)}.`,
    );
  }

  /** Returns the connection whose server is the state store, or null if it is off. */
  linkStateStore(connection: QueueConnection): QueueConnection | null {
    const name = connection.stateStoreName;
    if (name === null) {
      for (const { needsStateStore } of connection.features)
        if (needsStateStore) connection.state(needsStateStore);
      return null;
    }
    const holder = this.namedBy(connection, 'state store', 'stateStore', name);
    connection.useStateStore(holder);
    return holder;
  }

  /** The state store or outbox of another connection comes last, because a push that is still in flight may write to it. */
  inClosingOrder(): readonly QueueConnection[] {
    const all = this.all();
    const isStore = ({ name }: QueueConnection): boolean =>
      all.some(
        (other) => other.name !== name && [other.stateStoreName, other.settings.outbox].includes(name),
      );
    return all.toSorted((a, b) => Number(isStore(a)) - Number(isStore(b)));
  }

  all(): readonly QueueConnection[] {
    return [...this.#connections.values()];
  }
}
