import {
  Inject,
  Injectable,
  Module,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { ModuleRef, ModulesContainer } from '@nestjs/core';
import { describe } from '../../internal/describe.js';
import { didYouMean } from '../../internal/near-miss.js';
import { errorText, type QueueConnection } from '../../queue/index.js';
import { type QueueWorker, WorkerLog, type WorkerResult } from '../../worker/index.js';
import { checkOption, type Option } from '../configuration/option.js';
import {
  type GivenWorkerOptions,
  readWorkerEnvironment,
  WORKER_OPTIONS,
} from '../configuration/worker-options.js';
import { invalid } from '../connections.js';
import { QueueApplication } from '../queue-application.js';
import type { InAppWorkerOptions } from '../queue-module-options.js';
import { buildWorker, planWorkers, type WorkerPlan } from './build-worker.js';
import { NestWorkerLogger } from './default-logger.js';
import {
  BEFORE_ALL_OTHERS,
  claimDistance,
  FARTHEST,
  HookOrderProbeModule,
  isWorkerProcess,
} from './shutdown-order.js';

/**
 * Runs the workers that the `worker` option asks for. It never ends the process. A worker that cannot continue reports that
 * in the log and in `result`, and the others keep running.
 */
@Injectable()
export class InAppWorker implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #moduleRef: ModuleRef;
  readonly #logger = new NestWorkerLogger();
  readonly #runs: { readonly worker: QueueWorker; readonly ended: Promise<void> }[] = [];
  /** The connections whose workers have not ended, once for each worker. */
  readonly #served: string[] = [];
  #result: WorkerResult | null = null;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    this.#moduleRef = moduleRef;
  }

  /** True from the start of the workers until one ends. */
  get running(): boolean {
    return this.#runs.length > 0 && this.#result === null;
  }

  /** How the first worker ended. It is null while all workers run, or if there is none. */
  get result(): WorkerResult | null {
    return this.#result;
  }

  serves(connection: string): boolean {
    return this.#served.includes(connection);
  }

  onApplicationBootstrap(): void {
    const application = this.#moduleRef.get(QueueApplication, { strict: false });
    const options = application.settings.worker;
    if (options === undefined) return;
    if (isWorkerProcess(this.#moduleRef.get(ModulesContainer, { strict: false }))) {
      this.#logger.debug('The in-app worker is not started, because this process is already a worker.');
      return;
    }
    // All are built before any starts, so that a failed boot leaves no worker running.
    const built = checkInAppOptions(options)
      .flatMap((given) => planWorkers(application, given))
      .filter(({ connection }) => this.#delivers(connection))
      .map((plan) => ({ plan, worker: buildWorker(application, plan, this.#logger) }));
    for (const { plan, worker } of built) this.#runs.push({ worker, ended: this.#watch(worker, plan) });
  }

  async onModuleDestroy(): Promise<void> {
    for (const { worker } of this.#runs) worker.stop();
    await Promise.all(this.#runs.map(({ ended }) => ended));
  }

  #delivers({ name, backend }: QueueConnection): boolean {
    if (backend.capabilities.delivers) return true;
    this.#logger.warn(
      `No worker is started, because the connection "${name}" runs each job inside its push.`,
    );
    return false;
  }

  async #watch(worker: QueueWorker, { connection, options }: WorkerPlan): Promise<void> {
    this.#served.push(connection.name);
    try {
      const result = await worker.run();
      this.#result ??= result;
    } catch (error) {
      // The options were validated at boot, so this is an internal error. It must not end the application.
      const reason = errorText(error).message;
      this.#result ??= { exitCode: 70, reason, error };
      const log = new WorkerLog(this.#logger, connection.name, options.name);
      log.worker('error', 'worker.not-started', { exitCode: 70, error: reason });
    }
    this.#served.splice(this.#served.indexOf(connection.name), 1);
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
function checkInAppOptions(
  options: InAppWorkerOptions | readonly InAppWorkerOptions[],
): GivenWorkerOptions[] {
  const defaults = readWorkerEnvironment(process.env);
  if (!Array.isArray(options)) return [checkEntry('worker', options, defaults)];
  // The same connection and queues cannot be meant for every entry.
  const shared = { ...defaults, connection: undefined, queues: undefined };
  return options.map((entry, index) => {
    if (typeof entry === 'object' && entry !== null) return checkEntry(`worker[${index}]`, entry, shared);
    throw invalid(`worker[${index}] must be an object of worker options, but got ${describe(entry)}.`);
  });
}

function checkEntry(path: string, options: object, defaults: object): GivenWorkerOptions {
  const given: Record<string, unknown> = { ...defaults };
  for (const [key, value] of Object.entries(options)) {
    const option = IN_APP_OPTIONS.get(key);
    if (option === undefined) {
      throw invalid(`${path}: unknown option ${key}.${didYouMean(key, IN_APP_OPTIONS.keys())}`);
    }
    if (value !== undefined) given[key] = checkOption(option, `KinetisQueueModule: ${path}.${key}`, value);
  }
  return given;
}
