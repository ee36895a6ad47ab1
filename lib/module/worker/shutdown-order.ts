import {
  type DynamicModule,
  Inject,
  Injectable,
  Module,
  type OnApplicationShutdown,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { ModuleRef, ModulesContainer } from '@nestjs/core';
import { unsupportedNest } from '../../jobs/scope/index.js';

/** Closer than the root module, whose distance is 1. */
export const BEFORE_ALL_OTHERS = -1;

const ORDER_HOOKS = 'stop its worker before the providers that jobs use';

/** Nest has no public way to order the hooks of modules, so this sets the distance that it sorts them by. */
export function claimDistance(moduleRef: ModuleRef, module: object, distance: number): void {
  for (const each of moduleRef.get(ModulesContainer, { strict: false }).values()) {
    if (each.metatype !== module) continue;
    if (typeof each.distance !== 'number') throw unsupportedNest(ORDER_HOOKS);
    each.distance = distance;
  }
}

/** An imported module is normally initialized before its importer. This one comes after it only if distances count. */
@Module({})
export class HookOrderProbeModule implements OnModuleInit {
  #isInitialized = false;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    claimDistance(moduleRef, HookOrderProbeModule, BEFORE_ALL_OTHERS - 1);
  }

  onModuleInit(): void {
    this.#isInitialized = true;
  }

  /** The importer calls this from its own `onModuleInit`. */
  assertComesLater(): void {
    if (this.#isInitialized) throw unsupportedNest(ORDER_HOOKS);
  }
}

/** Stops the worker before its application closes, whoever starts the close. */
@Injectable()
export class WorkerDrain {
  #drain: (() => Promise<unknown>) | null = null;
  #begun = false;
  #reportClosed: () => void = () => undefined;
  /** Resolves when every provider of the application was destroyed. */
  readonly closed = new Promise<void>((resolve) => (this.#reportClosed = resolve));
  #isClosed = false;

  /** True once the application has begun to close. */
  get begun(): boolean {
    return this.#begun;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Sets the work that must end before any provider is destroyed. */
  before(drain: () => Promise<unknown>): void {
    this.#drain = drain;
  }

  async run(): Promise<void> {
    this.#begun = true;
    await this.#drain?.();
  }

  markClosed(): void {
    this.#isClosed = true;
    this.#reportClosed();
  }
}

/** What `runWorker` takes: a module class, or a dynamic module. */
export type ApplicationModule = NonNullable<DynamicModule['imports']>[number];

/** Global modules have the largest finite distance, so this module's shutdown hook runs last. */
@Module({})
export class WorkerLastModule implements OnApplicationShutdown {
  readonly #drain: WorkerDrain;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef, @Inject(WorkerDrain) drain: WorkerDrain) {
    this.#drain = drain;
    claimDistance(moduleRef, WorkerLastModule, Infinity);
  }

  onApplicationShutdown(): void {
    this.#drain.markClosed();
  }
}

/**
 * The root module of a worker process. It wraps the application's module, so it is destroyed first, and the worker has
 * drained before any provider of the application is destroyed.
 */
@Module({})
export class WorkerRootModule implements OnModuleDestroy {
  readonly #drain: WorkerDrain;

  constructor(@Inject(WorkerDrain) drain: WorkerDrain) {
    this.#drain = drain;
  }

  static around(application: ApplicationModule): DynamicModule {
    const last: DynamicModule = {
      module: WorkerLastModule,
      providers: [WorkerDrain],
      exports: [WorkerDrain],
    };
    return { module: WorkerRootModule, imports: [application, last] };
  }

  async onModuleDestroy(): Promise<void> {
    await this.#drain.run();
  }
}
