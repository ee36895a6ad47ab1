// A provider's instance is not always what its module declared. A test can override it with a mock, and Nest's option
// `instrument` can wrap it in a Proxy.
import { types } from 'node:util';
import type { ClassProvider, FactoryProvider, Provider, ValueProvider } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { isStatic, type NestModule, prototypeOf, type ProviderWrapper } from './nest-container.js';

interface Container {
  readonly contextOptions?: { readonly instrument?: unknown };
  getDynamicMetadataByToken?(token: string, key: 'providers'): readonly Provider[];
}

function containerOf(module: NestModule | undefined): Container {
  return Object(Reflect.get(Object(module), 'container'));
}

export function isInstrumented(modules: ModulesContainer): boolean {
  return Boolean(containerOf(modules.values().next().value).contextOptions?.instrument);
}

const MARK = Symbol('kinetis-queue:same-instance');

/**
 * Whether two providers are one object. `instrument` gives each token its own Proxy, and a Proxy does not reveal its
 * target. But a property that is added through one appears in the other.
 */
export function isSameInstance(modules: ModulesContainer, first: unknown, second: unknown): boolean {
  if (first === second) return true;
  if (!(types.isProxy(first) || types.isProxy(second)) || !isInstrumented(modules)) return false;
  const [a, b] = [Object(first) as object, Object(second) as object];
  try {
    if (Reflect.getPrototypeOf(a) !== Reflect.getPrototypeOf(b)) return false;
    if (!Reflect.defineProperty(a, MARK, { configurable: true }))
      return !Object.isExtensible(b) && hasFieldsOf(a, b);
    const isSame = Object.hasOwn(b, MARK);
    Reflect.deleteProperty(a, MARK);
    return isSame;
  } catch {
    // A Proxy of the application may throw outside a request.
    return false;
  }
}

function hasFieldsOf(a: object, b: object): boolean {
  return Reflect.ownKeys(a).every((key) =>
    Object.is(
      Reflect.getOwnPropertyDescriptor(a, key)?.value,
      Reflect.getOwnPropertyDescriptor(b, key)?.value,
    ),
  );
}

export interface MarkedClass<Mark> {
  readonly prototype: object;
  readonly marks: readonly Mark[];
  /** The marks are those of a class that `overrideProvider()` has replaced. */
  readonly isOverridden: boolean;
}

/** Reads the decorators of a provider's methods. A mock without any gets those of the class that it overrides. */
export function markedClassOf<Mark>(
  wrapper: ProviderWrapper,
  marksOf: (prototype: object) => readonly Mark[],
  own = prototypeOf(wrapper),
): MarkedClass<Mark> {
  const prototype = (marksOf(own).length === 0 && overriddenPrototypeOf(wrapper)) || own;
  return { prototype, marks: marksOf(prototype), isOverridden: prototype !== own };
}

/** Like `markedClassOf()`, without the listeners that a mock leaves out. */
export function listenersOf<Mark extends { readonly method: string | symbol }>(
  wrapper: ProviderWrapper,
  marksOf: (prototype: object) => readonly Mark[],
): (Mark & { readonly prototype: object })[] {
  const { prototype, marks, isOverridden } = markedClassOf(wrapper, marksOf);
  return marks
    .filter(({ method }) => !(isOverridden && lacksMethod(wrapper, method)))
    .map((mark) => ({ ...mark, prototype }));
}

/** A mock may leave out a method. Only a singleton can be asked at boot. */
export function lacksMethod(wrapper: ProviderWrapper, key: string | symbol): boolean {
  return isStatic(wrapper) && typeof Reflect.get(Object(wrapper.instance), key) !== 'function';
}

/** Nest overwrites its record of an overridden provider, so the original is read from the module's declaration. */
function overriddenPrototypeOf({ host, token, metatype }: ProviderWrapper): object | undefined {
  if (host === undefined) return undefined;
  const providers: readonly Provider[] = [
    ...(Reflect.getMetadata('providers', host.metatype) ?? []),
    ...(containerOf(host).getDynamicMetadataByToken?.(host.token, 'providers') ?? []),
  ];
  const declared = providers.findLast((each) => (typeof each === 'function' ? each : each.provide) === token);
  if (typeof declared !== 'object') return declared?.prototype;
  const { useClass, useFactory, useValue } = declared as Partial<
    ClassProvider & FactoryProvider & ValueProvider
  >;
  if (useFactory !== undefined) return useFactory === metatype ? undefined : Object(token).prototype;
  return useClass?.prototype ?? (typeof useValue === 'object' && useValue && Object.getPrototypeOf(useValue));
}
