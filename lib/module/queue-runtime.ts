import type { Logger } from '@nestjs/common';
import {
  type BackendContext,
  canMigrate,
  JobDeclarationException,
  type JoiningBackend,
  type NewJob,
  type QueueBackend,
  type QueueTelemetry,
  type StopObserving,
} from '../contract/index.js';
import { DemandMeter } from '../features/demand/index.js';
import { StoredNames } from '../features/stored-names/index.js';
import { endsWithin } from '../internal/deadline.js';
import type { JobDefinition } from '../jobs/index.js';
import {
  type CaptureMetadata,
  ConnectionDirectory,
  DEFAULT_CONNECTION,
  errorText,
  type QueueConnection,
  type QueueConnectionOptions,
  type QueueReporter,
  type TransactionSource,
  VisibleTransactions,
} from '../queue/index.js';
import { InlineRunner, isIsolatedProcess, watchedQueues } from '../worker/index.js';
import { findIgnoredVariable } from './configuration/ignored-variables.js';
import { assertNoMisplacedKeys } from './configuration/misplaced-keys.js';
import type { Environment } from './configuration/variables.js';
import { assertBackend, assertFactories, unknownConnection } from './connections.js';
import { createConnection, linkConnections } from './features.js';
import { mikroOrmTransactions, type TransactingManager } from './mikro-orm-transactions.js';
import type { HostDependencies, WorkerHost } from './worker/build-worker.js';
import type { NestWorkerLogger } from './worker/default-logger.js';
import { WorkerGroup } from './worker/worker-group.js';

/** How long the boot waits for the check of a database. That is enough for a login and four statements. */
const HEAD_START_MS = 250;

export interface RuntimeSettings {
  readonly connections: readonly string[];
  readonly captureMetadata: CaptureMetadata | undefined;
  readonly telemetry: QueueTelemetry | undefined;
}

/** The connections and workers of a Nest application, or of `connectQueue()`. */
export abstract class QueueRuntime<Settings extends RuntimeSettings = RuntimeSettings> implements WorkerHost {
  readonly connections = new ConnectionDirectory();
  readonly workers: WorkerGroup;
  readonly reporter: QueueReporter;
  readonly settings: Settings;
  protected readonly logger: Logger;
  readonly #inlineRunners = new Map<string, InlineRunner>();
  readonly #stopObserving: StopObserving[] = [];

  constructor(settings: Settings, logger: Logger, workerLogger: NestWorkerLogger) {
    this.settings = settings;
    this.logger = logger;
    this.reporter = reporterOf(logger);
    this.workers = new WorkerGroup(this, workerLogger);
  }

  abstract readonly jobs: WorkerHost['jobs'];

  abstract workerDependencies(options: { readonly joinsTransaction: boolean }): HostDependencies;

  /** See `BackendContext.resolve`. */
  protected abstract resolve<T>(token: unknown): T;

  /** The libraries among the providers whose transactions a push can see. */
  protected abstract providedTransactions(): TransactionSource[];

  /** Creates the backend of every connection. Each one connects on first use. They must agree with the variables of `environment`. */
  async openConnections(factories: unknown, environment: Environment): Promise<ConnectionDirectory> {
    assertFactories(this.settings.connections, factories);
    for (const [name, factory] of Object.entries(factories)) {
      const backend: unknown = await factory(this.backendContext(name));
      assertBackend(name, backend);
      this.addConnection(createConnection(this.connectionOptions(name, backend)));
    }
    const ignored = await findIgnoredVariable(this.connections.all(), environment);
    if (ignored !== null) throw ignored;
    linkConnections(this.connections);
    assertNoMisplacedKeys(this.connections.all(), process.env);
    // A factory may push while other providers do not exist yet, so each such push searches them again.
    this.#showTransactions(() => this.#transactionSources());
    const all = this.connections.all();
    // An isolated child does no work in the background.
    if (!isIsolatedProcess()) for (const each of all) each.feature(StoredNames).startRecording(all);
    return this.connections;
  }

  /**
   * Call when the backends can connect. Behind a pooler, the application's first transactions could hold the connection that
   * this needs. So it gets a head start, and then continues in the background. It never rejects.
   */
  async prepareForTransactions(): Promise<void> {
    this.findTransactions();
    if (isIsolatedProcess()) return;
    const checks = this.connections
      .all()
      .flatMap(({ backend }) => (backend as JoiningBackend).prepareToJoin?.() ?? []);
    if (checks.length > 0) await endsWithin(HEAD_START_MS, Promise.all(checks));
  }

  /** Rejects if a MikroORM would drop the tables of a connection. `managers` are the EntityManagers among the providers. */
  async checkSchemaDiffs(managers: readonly unknown[] = []): Promise<void> {
    if (isIsolatedProcess()) return;
    for (const { backend } of this.connections.all())
      if (canMigrate(backend)) await backend.checkSchemaDiffs?.(managers);
  }

  addConnection(connection: QueueConnection): void {
    this.connections.add(connection);
    connection.feature(DemandMeter).registeredQueues = () =>
      watchedQueues(this.jobs.registry, connection.name, DEFAULT_CONNECTION);
    // The worker already reports the gauges of its connections.
    if (!isIsolatedProcess()) this.#stopObserving.push(connection.telemetry.openConnection(connection));
  }

  async closeConnections(): Promise<void> {
    for (const stop of this.#stopObserving) stop();
    await Promise.all(this.connections.all().map((connection) => connection.closeFeatures()));
    for (const { name, backend } of this.connections.inClosingOrder()) {
      try {
        await backend.close();
      } catch (error) {
        this.reporter.error(`The connection "${name}" could not be closed.`, error);
      }
    }
  }

  backendContext(connection: string): BackendContext {
    return {
      connection,
      resolve: <T>(token: unknown) => this.resolve<T>(token),
      runInline: (job) => this.#runInline(connection, job),
      warn: (message) => this.logger.warn(message),
    };
  }

  connectionOptions(name: string, backend: QueueBackend): QueueConnectionOptions {
    const { captureMetadata, telemetry } = this.settings;
    return {
      name,
      backend,
      reporter: this.reporter,
      captureMetadata,
      telemetry,
      registry: () => this.jobs.registry,
    };
  }

  protected assertConnection({ name, connection }: JobDefinition): void {
    const { connections } = this.settings;
    if (connection === null || connections.includes(connection)) return;
    throw new JobDeclarationException(unknownConnection(`Job ${name} uses`, connection, connections));
  }

  protected assertStateStore({ name, track, connection: declared }: JobDefinition): void {
    if (!track) return;
    const connection = this.connections.get(declared ?? DEFAULT_CONNECTION);
    if (connection.backend.capabilities.delivers) connection.state(`The tracked job ${name}`);
  }

  /** Call it when all providers exist. Without a library that has transactions, a push then looks for none. */
  protected findTransactions(): void {
    const sources = this.#transactionSources();
    this.#showTransactions(sources.length === 0 ? null : () => sources);
  }

  #transactionSources(): TransactionSource[] {
    const backends = this.connections.all().map(({ backend }): JoiningBackend => backend);
    if (!backends.some((backend) => backend.canJoin !== undefined)) return [];
    const given = new Set(backends.flatMap(({ orm }) => (orm?.em as TransactingManager | undefined) ?? []));
    return [...[...given].map(mikroOrmTransactions), ...this.providedTransactions()];
  }

  #showTransactions(sources: (() => readonly TransactionSource[]) | null): void {
    for (const connection of this.connections.all()) {
      const backend: JoiningBackend = this.connections.get(connection.databaseConnectionName).backend;
      connection.transactions = sources && backend.canJoin ? new VisibleTransactions(backend, sources) : null;
    }
  }

  #runInline(connection: string, job: NewJob): Promise<void> {
    const runner = this.#inlineRunners.getOrInsertComputed(connection, () => {
      const dependencies = this.workerDependencies({ joinsTransaction: true });
      return new InlineRunner({ ...dependencies, connection, logger: this.logger });
    });
    return runner.run(job);
  }
}

function reporterOf(logger: Logger): QueueReporter {
  const withError = (message: string, error: unknown) =>
    error === undefined ? message : `${message} ${errorText(error).message}`;
  return {
    warn: (message, error) => logger.warn(withError(message, error)),
    error: (message, error) => logger.error(withError(message, error), errorText(error).stack),
  };
}
