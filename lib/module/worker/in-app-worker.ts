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
import { checkOption } from '../configuration/check-option.js';
import { readWorkerEnvironment } from '../configuration/environment.js';
import type { Option } from '../configuration/option.js';
import type { Environment } from '../configuration/variables.js';
import { type GivenWorkerOptions, WORKER_OPTIONS } from '../configuration/worker-options.js';
import { QueueApplication } from '../queue-application.js';
import type { InAppWorkerOptions } from '../queue-module-options.js';
import { buildWorker, planWorker, type WorkerPlan } from './build-worker.js';
import {
  BEFORE_ALL_OTHERS,
  claimDistance,
  HookOrderProbeModule,
  WorkerRootModule,
} from './shutdown-order.js';

/**
 * Runs the worker that `worker` of the module's options asks for. It never ends the process: a worker that cannot go on
 * says so in the log and in its `result`.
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

  /** True from the start of the worker until it ended for whatever reason. */
  get running(): boolean {
    return this.#worker !== null && this.#result === null;
  }

  /** How the worker ended; null while it runs, and where there is none. */
  get result(): WorkerResult | null {
    return this.#result;
  }

  onApplicationBootstrap(): void {
    const application = this.#moduleRef.get(QueueApplication, { strict: false });
    const options = application.settings.worker;
    if (options === undefined) return;
    if (this.#isWorkerProcess()) {
      this.#logger.debug(
        'The worker inside the application is not started: this process is a worker already.',
      );
      return;
    }
    const plan = planWorker(application, checkInAppOptions(options, process.env));
    if (!plan.connection.backend.capabilities.delivers) {
      this.#logger.warn(
        `No worker is started: the connection "${plan.connection.name}" runs each job inside its push.`,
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
      // Its options were checked at boot: what is refused now is a defect, and no reason to end the application.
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

/**
 * Holds the worker inside the application. Nest runs `onApplicationBootstrap` from the farthest module to the root and
 * `onModuleDestroy` from the root to the farthest. This module claims to be nearer than the root: so its worker starts
 * when every provider is ready, and has drained before any provider is destroyed.
 */
@Module({ imports: [HookOrderProbeModule], providers: [InAppWorker] })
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

const IN_APP_OPTIONS: ReadonlyMap<string, Option<unknown>> = new Map(
  Object.entries(WORKER_OPTIONS).filter(([, option]: [string, Option<unknown>]) => option.inModule),
);

/** Options of code over those of the environment, checked by the same table. */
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
