import {
  type BeforeApplicationShutdown,
  type InjectionToken,
  Logger,
  type OnApplicationBootstrap,
  type OnModuleInit,
  type Type,
} from '@nestjs/common';
import { type ModuleRef, ModulesContainer } from '@nestjs/core';
import {
  canMigrate,
  DuplicateQueueModuleException,
  type QueueBackend,
  QueueConfigurationException,
  SchemaOutdatedException,
} from '../contract/index.js';
import { markedListeners } from '../events/index.js';
import { DeclaredSchedule, Scheduler } from '../features/schedules/index.js';
import { describe } from '../internal/describe.js';
import { didYouMean } from '../internal/near-miss.js';
import {
  generatorError,
  isGenerator,
  type JobMiddleware,
  JobRegistry,
  type ProviderRef,
} from '../jobs/index.js';
import {
  checkNest,
  checkPlainProviders,
  componentsOf,
  discoverJobs,
  listenersOf,
  checkMethod,
  NestDeliveryScopes,
  untilProvidersExist,
} from '../jobs/scope/index.js';
import type {
  ConnectionDirectory,
  QueueConnection,
  QueueConnectionOptions,
  TransactionSource,
} from '../queue/index.js';
import {
  type ChildPool,
  forwardToWorker,
  isIsolatedProcess,
  type JobEventListener,
  WorkerLog,
} from '../worker/index.js';
import { clsTransactions } from './cls-transactions.js';
import { inspectEnvironment } from './configuration/inspect-environment.js';
import { assertConnectionNames, invalid, unknownConnection } from './connections.js';
import { applicationReader, environmentNames } from './environment-connections.js';
import { globalManagersOf, mikroOrmContext } from './mikro-orm-context.js';
import { mikroOrmTransactions } from './mikro-orm-transactions.js';
import type { IsolationOptions } from './queue-module-options.js';
import { QueueRuntime, type RuntimeSettings } from './queue-runtime.js';
import { assertKnownConnections } from './queue-token.js';
import { hasTestingLogger, NestWorkerLogger } from './worker/default-logger.js';
import { createChildPool } from './worker/isolation.js';
import { hasShutdownMessage, isUnderPm2, onShutdownMessage } from './worker/pm2.js';
import { isWorkerProcess, ShutdownProgress } from './worker/shutdown-order.js';

/** In this time a worker has started, and a test or script that only boots has ended without touching the database. */
const TABLE_CHECK_DELAY_MS = 200;
/** An application may enable its shutdown hooks just after its boot, which starts the worker. */
const HOOK_CHECK_DELAY_MS = 500;
/** An application may push just before it calls `init()`. A test that waits for its job usually times out after 5 seconds. */
const START_CHECK_DELAY_MS = 3_000;

/** An object with the option `worker`, which may come from a factory. */
export const WORKER_SETTING = Symbol('kinetis-queue:worker-setting');

export interface QueueApplicationSettings extends RuntimeSettings {
  /** True if environment variables configure the connections. */
  readonly fromEnvironment: boolean;
  readonly middleware: readonly Type<JobMiddleware>[];
  readonly isolation?: IsolationOptions | undefined;
}

export interface ApplicationJobs {
  readonly registry: JobRegistry;
  readonly scopes: NestDeliveryScopes;
  readonly listeners: readonly JobEventListener[];
  /** The first one is the outermost. */
  readonly middleware: readonly ProviderRef[];
}

/** The state that the queues of one application share. It is a provider, so two applications in a process share nothing. */
export class QueueApplication
  extends QueueRuntime<QueueApplicationSettings>
  implements OnModuleInit, OnApplicationBootstrap, BeforeApplicationShutdown
{
  readonly children: ChildPool;
  readonly shutdown = new ShutdownProgress();
  /** The work that must end before the connections close. */
  beforeClose = (): Promise<void> => Promise.resolve();
  /** A testing helper runs the jobs, so they need no worker. */
  isRunByTest = false;
  readonly #moduleRef: ModuleRef;
  readonly #modules: ModulesContainer;
  readonly #schedules: readonly DeclaredSchedule[];
  #jobs: ApplicationJobs | null = null;
  #tableCheck: NodeJS.Timeout | undefined;
  #hookCheck: NodeJS.Timeout | undefined;
  #stopReceiving: (() => void) | undefined;
  #expectsStart = false;
  #closing: Promise<void> | undefined;

  constructor(moduleRef: ModuleRef, settings: QueueApplicationSettings) {
    super(settings, new Logger('KinetisQueue'), new NestWorkerLogger());
    this.#moduleRef = moduleRef;
    this.#modules = moduleRef.get(ModulesContainer, { strict: false });
    this.#assertSingle();
    assertConnectionNames(settings.connections);
    assertKnownConnections(this.#modules, settings.connections);
    this.#schedules = discoverSchedules(this.#modules, settings.connections);
    this.children = createChildPool(settings.isolation, this.connections, isWorkerProcess(this.#modules));
    // A message during the boot must keep the worker from starting.
    this.#listenToPm2();
  }

  /** Read this only after all providers exist, because handlers depend on them. */
  get jobs(): ApplicationJobs {
    return (this.#jobs ??= this.#discover());
  }

  /** The module's option `worker`. Read this only after all providers exist. */
  get workerOption(): unknown {
    return this.resolve<{ readonly worker: unknown }>(WORKER_SETTING).worker;
  }

  get hasWorkerOption(): boolean {
    return [this.workerOption].flat().some(Boolean);
  }

  async onModuleInit(): Promise<void> {
    await checkNest(this.#modules, this.#moduleRef);
    this.jobs.scopes.plainProviders = await checkPlainProviders(this.#modules, this.#moduleRef, this.logger);
    for (const definition of this.jobs.registry.definitions()) this.assertStateStore(definition);
    this.#warnOfMisspelledLimits();
    for (const schedule of this.#schedules) await schedule.check(this.connections.get(schedule.connection));
    this.#logEnvironment();
    await this.checkSchemaDiffs(globalManagersOf(this.#modules));
    await this.prepareForTransactions();
  }

  onApplicationBootstrap(): void {
    // The listener would keep a script without a worker from ending.
    if (
      this.#stopReceiving &&
      !hasShutdownMessage() &&
      !this.hasWorkerOption &&
      this.workers.all().length === 0
    )
      this.#ignorePm2();
    if (!isIsolatedProcess() && this.connections.all().some(({ backend }) => canMigrate(backend)))
      this.#tableCheck = setTimeout(() => this.#warnOfMissingTables(), TABLE_CHECK_DELAY_MS).unref();
  }

  onWorkerStarted(): void {
    this.#hookCheck ??= setTimeout(() => this.#warnOfMissingShutdownHooks(), HOOK_CHECK_DELAY_MS).unref();
    this.#listenToPm2();
  }

  /** Next, Nest waits for the requests in flight. They may still push, but must not wait for a job that may never run. */
  beforeApplicationShutdown(): void {
    clearTimeout(this.#tableCheck);
    clearTimeout(this.#hookCheck);
    this.#ignorePm2();
    for (const connection of this.connections.all()) connection.rejectWaits();
  }

  /** Call it in the first `onApplicationShutdown`, which is after the last request and before the application's databases close. */
  close(): Promise<void> {
    return (this.#closing ??= this.beforeClose().then(() => this.closeConnections()));
  }

  override async openConnections(factories: unknown): Promise<ConnectionDirectory> {
    const connections = await super.openConnections(
      factories,
      this.settings.fromEnvironment ? {} : process.env,
    );
    // The hooks of other modules may run before `onModuleInit()`, and a test may never call it.
    void untilProvidersExist(this.#modules).then((exist) => exist && this.findTransactions());
    return connections;
  }

  override addConnection(connection: QueueConnection): void {
    super.addConnection(connection);
    for (const schedule of this.#schedules)
      if (schedule.connection === connection.name) connection.feature(Scheduler).declare(schedule);
  }

  override connectionOptions(name: string, backend: QueueBackend): QueueConnectionOptions {
    if (isIsolatedProcess()) forwardToWorker(backend, name);
    const onPush = backend.capabilities.delivers ? () => this.#expectStart() : undefined;
    return { ...super.connectionOptions(name, backend), onPush };
  }

  protected resolve<T>(token: unknown): T {
    return this.#moduleRef.get<T>(token as InjectionToken, { strict: false });
  }

  protected providedTransactions(): TransactionSource[] {
    return [...globalManagersOf(this.#modules).map(mikroOrmTransactions), ...clsTransactions(this.#modules)];
  }

  /** What a worker needs of the application. Each delivery runs in a fresh ORM context. */
  workerDependencies(options: { readonly joinsTransaction: boolean }) {
    const telemetry = this.settings.telemetry ?? null;
    return { ...this.jobs, telemetry, ...mikroOrmContext(this.#modules, options) };
  }

  /** Nest's shutdown hooks ignore PM2's message, so PM2 would kill the process in the middle of a job. A worker process listens itself. */
  #listenToPm2(): void {
    if (isUnderPm2() && !isWorkerProcess(this.#modules))
      this.#stopReceiving ??= onShutdownMessage(() => void this.workers.stop());
  }

  #ignorePm2(): void {
    this.#stopReceiving?.();
    this.#stopReceiving = undefined;
  }

  #discover(): ApplicationJobs {
    const jobs = discoverJobs(this.#modules);
    const registry = new JobRegistry();
    for (const definition of jobs.definitions) {
      this.assertConnection(definition);
      registry.add(definition);
    }
    const listeners = discoverListeners(this.#modules);
    const ofListeners = listeners.flatMap(({ prototype, method }) => checkMethod(prototype, method));
    for (const warning of new Set([...jobs.warnings, ...ofListeners])) this.logger.warn(warning);
    return {
      registry,
      scopes: new NestDeliveryScopes(this.#modules, this.#moduleRef, jobs.plans),
      listeners,
      middleware: findMiddleware(this.#modules, this.settings.middleware),
    };
  }

  /** A factory provider may push, and the other factories of that boot may take any time, so the delay begins after them. */
  #expectStart(): void {
    if (!this.workers.awaitsInit || this.#expectsStart) return;
    this.#expectsStart = true;
    void untilProvidersExist(this.#modules).then((exist) => {
      if (exist && this.workers.runsJobs)
        setTimeout(() => this.#warnOfMissingInit(), START_CHECK_DELAY_MS).unref();
    });
  }

  #warnOfMissingInit(): void {
    if (!this.workers.awaitsInit || this.isRunByTest || !this.hasWorkerOption) return;
    const warning =
      'Jobs were pushed, but the worker has not started, because the application is not initialized yet. Call ' +
      '`await app.init()` in a hybrid application that does not call listen(), and after compile() in a test.';
    if (hasTestingLogger()) process.emitWarning(warning, 'KinetisQueueWarning');
    else this.logger.warn(warning);
  }

  /** A worker checks its own tables. Other errors, such as an outage, are reported by the first call that meets them. */
  #warnOfMissingTables(): void {
    const withWorker = this.workers.all().map(({ connection }) => connection);
    for (const { name, backend } of this.connections.all()) {
      if (!canMigrate(backend) || withWorker.includes(name)) continue;
      backend.checkTables?.().catch((error: unknown) => {
        if (error instanceof SchemaOutdatedException || error instanceof QueueConfigurationException)
          this.reporter.warn(`The connection "${name}" is not ready.`, error);
      });
    }
  }

  /** Any listener counts, because an application may call `app.close()` from its own. */
  #warnOfMissingShutdownHooks(): void {
    const running = this.workers.all().find(({ worker }) => !worker.stopping);
    if (running === undefined || process.listenerCount('SIGTERM') > 0) return;
    const log = new WorkerLog(new NestWorkerLogger(), running.connection, running.name);
    log.worker('warn', 'worker.no-shutdown-hooks', {
      advice:
        'After each deploy, and each save under start:dev, an interrupted job and its group can wait until its lease ' +
        'expires. See "Development" in docs/operations/workers.md.',
    });
  }

  /** A push can name any queue, and another application can have its jobs, so only a near miss is reported. */
  #warnOfMisspelledLimits(): void {
    const used = this.jobs.registry.definitions().map(({ queue }) => queue);
    for (const { settings, description } of this.connections.all()) {
      const listed = Object.keys(settings.limits);
      const unlimited = used.filter((queue) => !listed.includes(queue));
      for (const queue of listed.filter((each) => !used.includes(each))) {
        const advice = didYouMean(queue, unlimited);
        if (advice !== '')
          this.logger.warn(
            `The limits of ${description} list the queue "${queue}", which no job declares.${advice}`,
          );
      }
    }
  }

  /** Logs only the names of variables, because a value may be a secret. */
  #logEnvironment(): void {
    const { connections, fromEnvironment } = this.settings;
    const { hasMikroOrm } = applicationReader(this.#modules);
    // An application with connections in code may still describe them in the environment, for the CLI.
    const names = fromEnvironment ? connections : [...connections, ...environmentNames(process.env)];
    const { used, warnings, ignored } = inspectEnvironment(process.env, names, hasMikroOrm);
    if (fromEnvironment) this.logger.log(`Read the connections from the environment: ${used.join(', ')}.`);
    for (const warning of warnings) this.logger.warn(warning);
    if (ignored.length > 0)
      this.logger.debug(`Ignored variables that the platform sets: ${ignored.join(', ')}.`);
  }

  #assertSingle(): void {
    const registered = [...this.#modules.values()].filter(({ providers }) => providers.has(QueueApplication));
    if (registered.length <= 1) return;
    throw new DuplicateQueueModuleException(
      `KinetisQueueModule.forRoot() or forRootAsync() is imported ${registered.length} times. Import it once, in the ` +
        'root module, with all connections.',
    );
  }
}

function discoverListeners(modules: ModulesContainer): (JobEventListener & { readonly prototype: object })[] {
  return componentsOf(modules).flatMap(({ wrapper, host }) => {
    const provider = { name: wrapper.name, wrapper, host };
    return listenersOf(wrapper, markedListeners).map((listener) => ({ ...listener, provider }));
  });
}

function findMiddleware(
  modules: ModulesContainer,
  classes: readonly Type<JobMiddleware>[],
): readonly ProviderRef[] {
  return classes.map((target, index) => {
    const at = `middleware[${index}]`;
    if (typeof target !== 'function') {
      throw invalid(
        `${at} must be a provider class, but got ${describe(target)}. If it is undefined, look for a circular import.`,
      );
    }
    if (typeof Reflect.get(target.prototype as object, 'use') !== 'function') {
      throw invalid(`${at}: ${target.name} is not a job middleware. Add a method use(delivery, next) to it.`);
    }
    if (isGenerator(Reflect.get(target.prototype as object, 'use')))
      throw generatorError(`${target.name}.use()`);
    for (const host of modules.values()) {
      const wrapper = host.providers.get(target);
      if (wrapper !== undefined) return { name: target.name, wrapper, host };
    }
    throw invalid(
      `${at}: ${target.name} is not a provider. Add it to the providers of the module that has its dependencies.`,
    );
  });
}

/** Finds the schedules of all modules. They are values, so they exist before any provider is created. */
function discoverSchedules(modules: ModulesContainer, connections: readonly string[]): DeclaredSchedule[] {
  const schedules = componentsOf(modules).flatMap(({ wrapper: { token, instance } }) =>
    typeof token === 'symbol' && instance instanceof DeclaredSchedule ? [instance] : [],
  );
  for (const { description, connection } of schedules) {
    if (connections.includes(connection)) continue;
    throw new QueueConfigurationException(unknownConnection(`${description} uses`, connection, connections));
  }
  return schedules;
}
