import {
  type BeforeApplicationShutdown,
  type InjectionToken,
  Logger,
  type OnModuleInit,
  type Type,
} from '@nestjs/common';
import { type ModuleRef, ModulesContainer } from '@nestjs/core';
import {
  type BackendContext,
  DuplicateQueueModuleException,
  JobDeclarationException,
  type NewJob,
  type QueueBackend,
  QueueConfigurationException,
  type QueueTelemetry,
  type StopObserving,
} from '../contract/index.js';
import { markedListeners } from '../events/index.js';
import { DeclaredSchedule, Scheduler } from '../features/schedules/index.js';
import { describe } from '../internal/describe.js';
import { didYouMean } from '../internal/near-miss.js';
import { type JobDefinition, type JobMiddleware, JobRegistry, type ProviderRef } from '../jobs/index.js';
import {
  checkNest,
  componentsOf,
  discoverJobs,
  NestDeliveryScopes,
  prototypeOf,
} from '../jobs/scope/index.js';
import {
  type CaptureMetadata,
  ConnectionDirectory,
  DEFAULT_CONNECTION,
  errorText,
  type QueueConnection,
  type QueueConnectionOptions,
  type QueueReporter,
} from '../queue/index.js';
import { InlineRunner, type JobEventListener } from '../worker/index.js';
import { inspectEnvironment } from './configuration/inspect-environment.js';
import {
  assertBackend,
  assertConnectionNames,
  assertFactories,
  invalid,
  unknownConnection,
} from './connections.js';
import { applicationReader, environmentNames } from './environment-connections.js';
import { createConnection, linkConnections } from './features.js';
import { mikroOrmContext } from './mikro-orm-context.js';
import type { InAppWorkerOptions } from './queue-module-options.js';
import { assertKnownConnections } from './queue-token.js';

export interface QueueApplicationSettings {
  readonly connections: readonly string[];
  /** True if environment variables configure the connections. */
  readonly fromEnvironment: boolean;
  readonly captureMetadata: CaptureMetadata | undefined;
  readonly middleware: readonly Type<JobMiddleware>[];
  readonly telemetry: QueueTelemetry | undefined;
  readonly worker: InAppWorkerOptions | readonly InAppWorkerOptions[] | undefined;
}

export interface ApplicationJobs {
  readonly registry: JobRegistry;
  readonly scopes: NestDeliveryScopes;
  readonly listeners: readonly JobEventListener[];
  /** The first one is the outermost. */
  readonly middleware: readonly ProviderRef[];
}

/** The state that the queues of one application share. It is a provider, so two applications in a process share nothing. */
export class QueueApplication implements OnModuleInit, BeforeApplicationShutdown {
  readonly connections = new ConnectionDirectory();
  readonly reporter: QueueReporter;
  readonly settings: QueueApplicationSettings;
  readonly #moduleRef: ModuleRef;
  readonly #modules: ModulesContainer;
  readonly #logger = new Logger('KinetisQueue');
  readonly #inlineRunners = new Map<string, InlineRunner>();
  readonly #schedules: readonly DeclaredSchedule[];
  #jobs: ApplicationJobs | null = null;
  readonly #stopObserving: StopObserving[] = [];

  constructor(moduleRef: ModuleRef, settings: QueueApplicationSettings) {
    this.settings = settings;
    this.#moduleRef = moduleRef;
    this.#modules = moduleRef.get(ModulesContainer, { strict: false });
    this.reporter = reporterOf(this.#logger);
    this.#assertSingle();
    assertConnectionNames(settings.connections);
    assertKnownConnections(this.#modules, settings.connections);
    this.#schedules = discoverSchedules(this.#modules, settings.connections);
  }

  /** Read this only after all providers exist, because handlers depend on them. */
  get jobs(): ApplicationJobs {
    return (this.#jobs ??= this.#discover());
  }

  async onModuleInit(): Promise<void> {
    await checkNest(this.#modules, this.#moduleRef);
    this.#jobs ??= this.#discover();
    this.#assertStateStores();
    this.#warnOfMisspelledLimits();
    for (const schedule of this.#schedules) await schedule.check(this.connections.get(schedule.connection));
    this.#logEnvironment();
  }

  /** Runs after every `onModuleDestroy`, which may still push, and before the application's databases close. */
  async beforeApplicationShutdown(): Promise<void> {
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

  /** Creates the backend of every connection. Each one connects on first use. */
  async openConnections(factories: unknown): Promise<ConnectionDirectory> {
    assertFactories(this.settings.connections, factories);
    for (const [name, factory] of Object.entries(factories)) {
      const backend: unknown = await factory(this.backendContext(name));
      assertBackend(name, backend);
      this.addConnection(createConnection(this.connectionOptions(name, backend)));
    }
    linkConnections(this.connections);
    return this.connections;
  }

  addConnection(connection: QueueConnection): void {
    this.connections.add(connection);
    for (const schedule of this.#schedules)
      if (schedule.connection === connection.name) connection.feature(Scheduler).declare(schedule);
    this.#stopObserving.push(connection.telemetry.openConnection(connection));
  }

  backendContext(connection: string): BackendContext {
    return {
      connection,
      resolve: <T>(token: unknown) => this.#moduleRef.get<T>(token as InjectionToken, { strict: false }),
      runInline: (job) => this.#runInline(connection, job),
      warn: (message) => this.#logger.warn(message),
    };
  }

  connectionOptions(name: string, backend: QueueBackend): QueueConnectionOptions {
    const { captureMetadata, telemetry } = this.settings;
    return { name, backend, reporter: this.reporter, captureMetadata, telemetry };
  }

  /** What a worker needs of the application. Each delivery runs in a fresh ORM context. */
  workerDependencies(options: { readonly joinsTransaction: boolean }) {
    const telemetry = this.settings.telemetry ?? null;
    return { ...this.jobs, telemetry, ...mikroOrmContext(this.#modules, options) };
  }

  #runInline(connection: string, job: NewJob): Promise<void> {
    let runner = this.#inlineRunners.get(connection);
    if (runner === undefined) {
      const dependencies = this.workerDependencies({ joinsTransaction: true });
      runner = new InlineRunner({ ...dependencies, connection, logger: this.#logger });
      this.#inlineRunners.set(connection, runner);
    }
    return runner.run(job);
  }

  #discover(): ApplicationJobs {
    const jobs = discoverJobs(this.#modules);
    const registry = new JobRegistry();
    for (const definition of jobs.definitions) {
      this.#assertConnection(definition);
      registry.add(definition);
    }
    for (const warning of jobs.warnings) this.#logger.warn(warning);
    return {
      registry,
      scopes: new NestDeliveryScopes(this.#modules, this.#moduleRef, jobs.plans),
      listeners: discoverListeners(this.#modules),
      middleware: findMiddleware(this.#modules, this.settings.middleware),
    };
  }

  #assertConnection({ name, connection }: JobDefinition): void {
    const { connections } = this.settings;
    if (connection === null || connections.includes(connection)) return;
    throw new JobDeclarationException(unknownConnection(`Job ${name} uses`, connection, connections));
  }

  #assertStateStores(): void {
    for (const { name, track, connection: declared } of this.jobs.registry.definitions()) {
      if (!track) continue;
      const connection = this.connections.get(declared ?? DEFAULT_CONNECTION);
      if (connection.backend.capabilities.delivers) connection.state(`The tracked job ${name}`);
    }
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
          this.#logger.warn(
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
    if (fromEnvironment) this.#logger.log(`Read the connections from the environment: ${used.join(', ')}.`);
    for (const warning of warnings) this.#logger.warn(warning);
    if (ignored.length > 0)
      this.#logger.debug(`Ignored variables that the platform sets: ${ignored.join(', ')}.`);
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

function reporterOf(logger: Logger): QueueReporter {
  const withError = (message: string, error: unknown) =>
    error === undefined ? message : `${message} ${errorText(error).message}`;
  return {
    warn: (message, error) => logger.warn(withError(message, error)),
    error: (message, error) => logger.error(withError(message, error), errorText(error).stack),
  };
}

function discoverListeners(modules: ModulesContainer): readonly JobEventListener[] {
  return componentsOf(modules).flatMap(({ wrapper, host }) => {
    const provider = { name: wrapper.name, wrapper, host };
    return markedListeners(prototypeOf(wrapper)).map(({ method, events }) => ({ provider, method, events }));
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
