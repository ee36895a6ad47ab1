import {
  Inject,
  Module,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { HttpAdapterHost, ModuleRef, ModulesContainer } from '@nestjs/core';
import { isIsolatedProcess, WorkerLog } from '../../worker/index.js';
import {
  checkWorkerOptions,
  type GivenWorkerOptions,
  readWorkerEnvironment,
} from '../configuration/worker-options.js';
import { invalid } from '../connections.js';
import { QueueApplication } from '../queue-application.js';
import { namedConnections, planWorkers, warnOfUnserved } from './build-worker.js';
import { NestWorkerLogger } from './default-logger.js';
import {
  ADD_PROCESS_WORKERS,
  type AddWorkers,
  BEFORE_ALL_OTHERS,
  setDistance,
  FARTHEST,
  HookOrderProbeModule,
  isWorkerProcess,
} from './shutdown-order.js';

const ANYWHERE = { strict: false };

/** A module at one end of the hook order. The end that Nest reaches first drains the workers, and later closes the connections. */
class ApplicationEnd implements OnModuleDestroy, OnApplicationShutdown {
  protected readonly moduleRef: ModuleRef;

  constructor(moduleRef: ModuleRef) {
    this.moduleRef = moduleRef;
  }

  async onModuleDestroy(): Promise<void> {
    const { workers, shutdown } = this.moduleRef.get(QueueApplication, ANYWHERE);
    await workers.stop();
    shutdown.hasDrained = true;
  }

  onApplicationShutdown(): Promise<void> {
    const application = this.moduleRef.get(QueueApplication, ANYWHERE);
    return application.close().finally(() => application.shutdown.markEndClosed());
  }
}

/** Lets every other module start workers in `onModuleInit`. Nest 10 also shuts it down first. */
@Module({})
class InAppWorkerFarthestModule extends ApplicationEnd implements OnModuleInit {
  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    super(moduleRef);
    setDistance(moduleRef, InAppWorkerFarthestModule, FARTHEST);
  }

  onModuleInit(): void {
    const application = this.moduleRef.get(QueueApplication, ANYWHERE);
    if (isIsolatedProcess() && this.moduleRef.get(HttpAdapterHost, ANYWHERE).httpAdapter)
      throw invalid(
        'the entry file for isolated jobs starts a web server. Set isolation.entry to a file that only calls runWorker().',
      );
    application.workers.open(() => this.#addDeclared(application));
  }

  #addDeclared(application: QueueApplication): void {
    const worker = application.workerOption;
    if (isWorkerProcess(this.moduleRef.get(ModulesContainer, ANYWHERE))) {
      if (worker)
        new NestWorkerLogger().debug(
          'The in-app worker is not started, because this process is already a worker.',
        );
      this.moduleRef.get<AddWorkers>(ADD_PROCESS_WORKERS, ANYWHERE)(application);
    } else if (worker === false) {
      application.workers.isConfigured = true;
    } else if (worker !== undefined) {
      application.workers.add(checkInAppOptions(worker).flatMap((given) => planWorkers(application, given)));
    }
  }
}

/**
 * Runs the in-app workers. Nest calls `onApplicationBootstrap` from the farthest module to the root, and `onModuleDestroy`
 * in reverse. This module pretends to be closer than the root, so the workers start when every provider is ready and drain
 * before any is destroyed.
 */
@Module({ imports: [HookOrderProbeModule, InAppWorkerFarthestModule] })
export class InAppWorkerModule extends ApplicationEnd implements OnModuleInit, OnApplicationBootstrap {
  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    super(moduleRef);
    setDistance(moduleRef, InAppWorkerModule, BEFORE_ALL_OTHERS);
  }

  onModuleInit(): void {
    this.moduleRef.get(HookOrderProbeModule, ANYWHERE).assertComesLater();
  }

  /** A worker process starts them itself, after its `configure` option. */
  async onApplicationBootstrap(): Promise<void> {
    if (isWorkerProcess(this.moduleRef.get(ModulesContainer, ANYWHERE))) return;
    const application = this.moduleRef.get(QueueApplication, ANYWHERE);
    if (application.workers.all().length === 0 && !isIsolatedProcess())
      await Promise.all(application.connections.all().map(({ eviction }) => eviction.checkBoot()));
    for (const { connection, queues } of application.workers.all())
      await application.workers.checkQueues(connection, queues);
    application.workers.start();
    if (application.hasWorkerOption && application.workers.runsJobs) warnOfUnservedInApp(application);
  }
}

function warnOfUnservedInApp(application: QueueApplication): void {
  const workers = application.workers.all();
  const [first] = workers;
  if (first === undefined) return;
  const log = new WorkerLog(new NestWorkerLogger(), first.connection, first.name);
  for (const connection of namedConnections(application)) {
    if (workers.some((worker) => worker.connection === connection.name)) continue;
    warnOfUnserved(
      log,
      connection,
      `set the module's option worker to a list that includes { connection: '${connection.name}' }`,
    );
  }
}

/** Validates the options, and merges them over those from the environment. */
function checkInAppOptions(options: unknown): GivenWorkerOptions[] {
  const path = 'KinetisQueueModule: worker';
  const defaults = readWorkerEnvironment(process.env);
  if (options === true) return [defaults];
  if (typeof options === 'function')
    throw invalid('worker cannot be a function. Pass it as workerFactory to forRootAsync().');
  if (!Array.isArray(options)) return [{ ...defaults, ...checkWorkerOptions(path, options) }];
  // The same connection and queues cannot be meant for every entry.
  const shared = readWorkerEnvironment(process.env, ['connection', 'queues']);
  return options.map((entry, index) => ({ ...shared, ...checkWorkerOptions(`${path}[${index}]`, entry) }));
}
