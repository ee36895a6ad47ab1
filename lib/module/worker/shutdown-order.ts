import { type DynamicModule, Inject, Module, type OnModuleInit } from '@nestjs/common';
import { ModuleRef, ModulesContainer } from '@nestjs/core';
import { unsupportedNest } from '../../jobs/scope/index.js';
import type { QueueRuntime } from '../queue-runtime.js';

/** Closer than the root module, whose distance is 1. */
export const BEFORE_ALL_OTHERS = -1;
/**
 * Farther than a global module. Every version initializes the farthest module first. Nest 11 and later
 * shut down in the reverse order, but Nest 10 starts with the farthest module again. So whatever must happen first in a
 * shutdown needs a hook at both ends.
 */
export const FARTHEST = Infinity;

const ORDER_HOOKS = 'stop its worker before the providers that jobs use';

/** Nest has no public way to order the hooks of modules, so this sets the distance that it sorts them by. */
export function setDistance(moduleRef: ModuleRef, module: object, distance: number): void {
  for (const each of moduleRef.get(ModulesContainer, { strict: false }).values()) {
    if (each.metatype !== module) continue;
    if (typeof each.distance !== 'number') throw unsupportedNest(ORDER_HOOKS);
    each.distance = distance;
    // Later versions of Nest 12 sort by this first. They would overwrite it on a global module, by the order of the imports.
    Object.defineProperty(each, 'hooksPriority', { get: () => distance, set() {}, configurable: true });
  }
}

/** An imported module is normally initialized before its importer. This one comes after it only if distances count. */
@Module({})
export class HookOrderProbeModule implements OnModuleInit {
  #isInitialized = false;

  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    setDistance(moduleRef, HookOrderProbeModule, BEFORE_ALL_OTHERS - 1);
  }

  onModuleInit(): void {
    this.#isInitialized = true;
  }

  /** The importer calls this from its own `onModuleInit`. */
  assertComesLater(): void {
    if (this.#isInitialized) throw unsupportedNest(ORDER_HOOKS);
  }
}

/** How far an application has closed, whoever started that. The modules at both ends of the hook order report to it. */
export class ShutdownProgress {
  /** The workers have stopped, and Nest goes on to destroy the providers. */
  hasDrained = false;
  readonly #close = Promise.withResolvers<void>();
  /** Resolves when every provider of the application was destroyed. */
  readonly closed = this.#close.promise;
  #closedEnds = 0;

  get isClosed(): boolean {
    return this.#closedEnds >= 2;
  }

  /** Each end calls this from its last hook. */
  markEndClosed(): void {
    this.#closedEnds += 1;
    if (this.isClosed) this.#close.resolve();
  }
}

/** What `runWorker` takes: a module class, or a dynamic module. */
export type ApplicationModule = NonNullable<DynamicModule['imports']>[number];

export type AddWorkers = (application: QueueRuntime) => void;
/** Provides the function that adds the workers of the process's flags. */
export const ADD_PROCESS_WORKERS = Symbol('kinetis-queue:add-process-workers');

/** The root module of a worker process. */
@Module({})
export class WorkerRootModule {
  static around(modules: readonly ApplicationModule[], addWorkers: AddWorkers): DynamicModule {
    return {
      module: WorkerRootModule,
      imports: [...modules],
      providers: [{ provide: ADD_PROCESS_WORKERS, useValue: addWorkers }],
    };
  }
}

export function isWorkerProcess(modules: ModulesContainer): boolean {
  return [...modules.values()].some(({ metatype }) => metatype === WorkerRootModule);
}
