import type { InjectionToken } from '@nestjs/common';
import {
  type ContextId,
  ContextIdFactory,
  type DiscoveryService,
  ModuleRef,
  type ModulesContainer,
} from '@nestjs/core';

/** Nest's record of one provider. Nest does not export its class. */
export type ProviderWrapper = ReturnType<DiscoveryService['getProviders']>[number];

/** Nest's record of one module. */
export type NestModule = ModulesContainer extends Map<string, infer Module> ? Module : never;

/** Nest's record of a provider's instance in one context. */
export interface InstanceHost {
  readonly instance: unknown;
  readonly isResolved?: boolean;
  readonly isPending?: boolean;
  /** Resolves when creating the instance has succeeded or failed. It never rejects. */
  readonly donePromise?: Promise<unknown>;
}

/** Use this instead of `getInstanceByContextId()`, which creates a placeholder when there is no instance. */
export function hostsByContext(wrapper: ProviderWrapper): WeakMap<ContextId, InstanceHost> | undefined {
  const values: unknown = Reflect.get(wrapper, 'values');
  return values instanceof WeakMap ? (values as WeakMap<ContextId, InstanceHost>) : undefined;
}

/**
 * A transient provider has separate instances for each consumer. Returns those of these consumers. Nest keys them by the
 * consumer's id, and in later versions of Nest 12 by the ids of a chain of transient consumers, as in `outermost:inner`.
 */
export function transientHostsByContext(
  wrapper: ProviderWrapper,
  consumers: readonly ProviderWrapper[],
): WeakMap<ContextId, InstanceHost>[] {
  const collections: unknown = Reflect.get(wrapper, 'transientMap');
  if (!(collections instanceof Map)) return [];
  const ids = new Set(consumers.map(({ id }) => id));
  const found: WeakMap<ContextId, InstanceHost>[] = [];
  for (const [key, hosts] of collections) {
    if (ids.has(key) || (key.includes(':') && ids.has(key.split(':', 1)[0]))) found.push(hosts);
  }
  return found;
}

/** Whether the provider is a singleton: it is not transient, and depends on nothing request-scoped or durable. */
export function isStatic(wrapper: ProviderWrapper): boolean {
  return !wrapper.isTransient && wrapper.isDependencyTreeStatic();
}

/** Waits until Nest has created every provider. Resolves with false if one failed, which ends the boot. */
export async function untilProvidersExist(modules: ModulesContainer): Promise<boolean> {
  const wrappers = [...modules.values()].flatMap(({ providers }) => [...providers.values()]);
  const errors = await Promise.all(
    wrappers.map(async ({ settlementSignal }) => settlementSignal?.asPromise()),
  );
  return !errors.some(Boolean);
}

/** Whether the provider has one instance for each tenant. */
export function isDurable(wrapper: ProviderWrapper): boolean {
  return !wrapper.isTransient && wrapper.isDependencyTreeDurable();
}

/** The providers that are injected into a provider's constructor, factory or properties. */
export function dependenciesOf(wrapper: ProviderWrapper): readonly ProviderWrapper[] {
  const parameters = wrapper.getCtorMetadata() ?? [];
  const properties = wrapper.getPropertiesMetadata() ?? [];
  // The list of parameters has a hole for each optional provider that is missing.
  return [...parameters, ...properties.map((property) => property.wrapper)].filter(Boolean);
}

/** A provider and its direct and indirect dependencies, leaving out singletons and what they depend on. */
export function reachable(root: ProviderWrapper): ReadonlySet<ProviderWrapper> {
  const seen = new Set([root]);
  for (const wrapper of seen) {
    for (const dependency of dependenciesOf(wrapper)) if (!isStatic(dependency)) seen.add(dependency);
  }
  return seen;
}

/** The `ModuleRef` that sees the providers of this module. */
export function moduleRefOf(module: NestModule): ModuleRef {
  const ref: unknown = module.providers.get(ModuleRef)?.instance;
  if (ref instanceof ModuleRef) return ref;
  throw new Error(
    `Module ${module.name} has no ModuleRef. Check that only one copy of @nestjs/core is installed.`,
  );
}

/** The prototype of a class provider. For a value or a factory, it is the prototype of the instance, if there is one. */
export function prototypeOf({ instance, isNotMetatype, metatype }: ProviderWrapper): object {
  const found: unknown =
    !isNotMetatype && typeof metatype === 'function'
      ? Reflect.get(metatype, 'prototype')
      : typeof instance === 'object' && instance !== null && Reflect.getPrototypeOf(instance);
  return typeof found === 'object' && found !== null ? found : {};
}

/** Nest's own module, to which `useMocker()` adds its mocks. */
export function coreModuleOf(modules: ModulesContainer): NestModule | undefined {
  return [...modules.values()].find(({ name }) => name === 'InternalCoreModule');
}

/** Every provider and controller of the application, except aliases, with its module. */
export function componentsOf(
  modules: ModulesContainer,
): readonly { wrapper: ProviderWrapper; host: NestModule }[] {
  return [...modules.values()].flatMap((host) =>
    [...host.providers.values(), ...host.controllers.values()]
      .filter((wrapper) => !wrapper.isAlias)
      .map((wrapper) => ({ wrapper, host })),
  );
}

/**
 * The key under which Nest stores a request's context. It is not exported, but it is the first key that a lookup reads.
 * Returns null if a test has replaced the lookup with a stub that reads nothing.
 */
export function requestContextKey(): string | symbol | null {
  let firstKey: string | symbol | null = null;
  const get = (_: object, key: string | symbol): ContextId => {
    firstKey ??= key;
    return { id: 0 };
  };
  ContextIdFactory.getByRequest(new Proxy({}, { get }));
  return firstKey;
}

/** Finds providers by token, because a token is all that the injector passes to a context. */
export class ProviderIndex {
  readonly modules: ModulesContainer;
  readonly #byToken = new Map<InjectionToken, ProviderWrapper[]>();
  readonly #ranks = new WeakMap<ProviderWrapper, number>();
  #indexedModules = 0;

  constructor(modules: ModulesContainer) {
    this.modules = modules;
  }

  /** The providers with this token in all modules. */
  find(token: InjectionToken): readonly ProviderWrapper[] {
    // Modules can be loaded while the application runs.
    if (this.#indexedModules !== this.modules.size || !this.#byToken.has(token)) this.#build();
    return this.#byToken.get(token) ?? [];
  }

  isTransient(token: InjectionToken): boolean {
    const wrappers = this.find(token);
    return wrappers.length > 0 && wrappers.every((wrapper) => wrapper.isTransient);
  }

  /** A dependant ranks above its dependency, because it reaches itself and everything that the dependency reaches. */
  rank(wrapper: ProviderWrapper): number {
    return this.#ranks.getOrInsertComputed(wrapper, (each) => reachable(each).size);
  }

  #build(): void {
    this.#byToken.clear();
    for (const { providers, injectables, controllers } of this.modules.values()) {
      for (const wrapper of [...providers.values(), ...injectables.values(), ...controllers.values()]) {
        this.#byToken.getOrInsert(wrapper.token, []).push(wrapper);
      }
    }
    this.#indexedModules = this.modules.size;
  }
}
