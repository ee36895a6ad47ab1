import {
  Inject,
  Injectable,
  Logger,
  Module,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { ModuleRef, ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../../contract/index.js';
import { didYouMean } from '../../internal/near-miss.js';
import { errorText } from '../../queue/index.js';
import { type QueueWorker, WorkerLog, type WorkerResult } from '../../worker/index.js';
import { checkOption, type Option } from '../configuration/option.js';
import type { Environment } from '../configuration/variables.js';
import {
  type GivenWorkerOptions,
  readWorkerEnvironment,
  WORKER_OPTIONS,
} from '../configuration/worker-options.js';
import { QueueApplication } from '../queue-application.js';
import type { InAppWorkerOptions } from '../queue-module-options.js';
import { buildWorker, planWorker, type WorkerPlan } from './build-worker.js';
import {
  BEFORE_ALL_OTHERS,
  claimDistance,
  FARTHEST,
  HookOrderProbeModule,
  WorkerRootModule,
} from './shutdown-order.js';

/**
 * Runs the worker that the `worker` option asks for. It never ends the process. A worker that cannot continue reports that
 * in the log and in `result`.
 */
@Injectable()
export class InAppWorker implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #moduleRef: ModuleRef;
  readonly #logger = new Logger('QueueWorker');
  #worker: QueueWorker | null = null;
  #running: Promise<void> | null = null;
  #result: WorkerResult | null = null;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    this.#moduleRef = moduleRef;
  }

  /** True from the start of the worker until it ends. */
  get running(): boolean {
    return this.#worker !== null && this.#result === null;
  }

  /** How the worker ended. It is null while the worker runs, or if there is none. */
  get result(): WorkerResult | null {
    return this.#result;
  }

  onApplicationBootstrap(): void {
    const application = this.#moduleRef.get(QueueApplication, { strict: false });
    const options = application.settings.worker;
    if (options === undefined) return;
    if (this.#isWorkerProcess()) {
      this.#logger.debug('The in-app worker is not started, because this process is already a worker.');
      return;
    }
    const plan = planWorker(application, checkInAppOptions(options, process.env));
    if (!plan.connection.backend.capabilities.delivers) {
      this.#logger.warn(
        `No worker is started, because the connection "${plan.connection.name}" runs each job inside its push.`,
      );
      return;
    }
    this.#worker = buildWorker(application, plan, this.#logger);
    this.#running = this.#watch(this.#worker, plan);
  }

  async onModuleDestroy(): Promise<void> {
    this.#worker?.stop();
    await this.#running;
  }

  async #watch(worker: QueueWorker, { connection, options }: WorkerPlan): Promise<void> {
    try {
      this.#result = await worker.run();
    } catch (error) {
      // The options were validated at boot, so this is an internal error. It must not end the application.
      const reason = errorText(error).message;
      this.#result = { exitCode: 70, reason, error };
      const log = new WorkerLog(this.#logger, connection.name, options.name);
      log.worker('error', 'worker.not-started', { exitCode: 70, error: reason });
    }
  }

  #isWorkerProcess(): boolean {
    const modules = this.#moduleRef.get(ModulesContainer, { strict: false });
    return [...modules.values()].some(({ metatype }) => metatype === WorkerRootModule);
  }
}

/** Drains the in-app worker on Nest 10, which destroys the farthest module first. */
@Module({})
class InAppWorkerFarthestModule implements OnModuleDestroy {
  readonly #moduleRef: ModuleRef;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    this.#moduleRef = moduleRef;
    claimDistance(moduleRef, InAppWorkerFarthestModule, FARTHEST);
  }

  onModuleDestroy(): Promise<void> {
    return this.#moduleRef.get(InAppWorker, { strict: false }).onModuleDestroy();
  }
}

/**
 * Holds the in-app worker. Nest calls `onApplicationBootstrap` from the farthest module to the root, and `onModuleDestroy`
 * in reverse. This module claims to be closer than the root, so the worker starts when every provider is ready and drains
 * before any is destroyed.
 */
@Module({ imports: [HookOrderProbeModule, InAppWorkerFarthestModule], providers: [InAppWorker] })
export class InAppWorkerModule implements OnModuleInit {
  readonly #moduleRef: ModuleRef;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    this.#moduleRef = moduleRef;
    claimDistance(moduleRef, InAppWorkerModule, BEFORE_ALL_OTHERS);
  }

  onModuleInit(): void {
    this.#moduleRef.get(HookOrderProbeModule, { strict: false }).assertComesLater();
  }
}

const IN_APP_OPTIONS: ReadonlyMap<string, Option> = new Map(
  Object.entries(WORKER_OPTIONS).filter(([, option]: [string, Option]) => option.inModule),
);

/** Validates the options, and merges them over those from the environment. */
export function checkInAppOptions(options: InAppWorkerOptions, environment: Environment): GivenWorkerOptions {
  const given: Record<string, unknown> = { ...readWorkerEnvironment(environment) };
  for (const [key, value] of Object.entries(options)) {
    const option = IN_APP_OPTIONS.get(key);
    if (option === undefined) {
      throw new QueueConfigurationException(
        `KinetisQueueModule: worker: unknown option ${key}.${didYouMean(key, IN_APP_OPTIONS.keys())}`,
      );
    }
    if (value !== undefined) given[key] = checkOption(option, `KinetisQueueModule: worker.${key}`, value);
  }
  return given;
}
