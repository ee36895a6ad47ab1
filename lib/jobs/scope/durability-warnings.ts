import type { InjectionToken } from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import {
  EMITTED_TYPES,
  INJECTED_PARAMETERS,
  INJECTED_PROPERTIES,
  type InjectedParameter,
} from '../metadata.js';
import {
  dependenciesOf,
  isDurable,
  isStatic,
  type ProviderIndex,
  type ProviderWrapper,
} from './nest-container.js';

/**
 * Warns about each durable provider below `roots` that depends on a request-scoped one. It is created once for each
 * tenant, so it keeps the instance of that tenant's first delivery.
 */
export function durabilityWarnings(
  roots: Iterable<ProviderWrapper>,
  index: ProviderIndex,
): readonly string[] {
  const warnings = new Set<string>();
  const seen = new Set(roots);
  for (const wrapper of seen) {
    for (const dependency of declaredDependencies(wrapper, index)) {
      if (!isStatic(dependency)) seen.add(dependency);
      if (!isDurable(wrapper) || !isRequestScoped(dependency)) continue;
      const [durable, scoped] = [nameOf(wrapper), nameOf(dependency)];
      warnings.add(
        `${durable} is durable, but depends on the request-scoped ${scoped}. It keeps the instance from its tenant's ` +
          `first job, which is disposed of when that job ends. Make ${scoped} durable too, or make ${durable} request-scoped.`,
      );
    }
  }
  return [...warnings];
}

/** REQUEST is safe, because a durable provider gets the strategy's payload. So is a transient provider of singletons. */
function isRequestScoped(wrapper: ProviderWrapper): boolean {
  return wrapper.token !== REQUEST && !wrapper.isDependencyTreeStatic() && !wrapper.isDependencyTreeDurable();
}

function nameOf(wrapper: ProviderWrapper): string {
  const name: unknown = wrapper.name ?? wrapper.token;
  return typeof name === 'function' ? name.name : String(name);
}

/**
 * Nest 11.2 looks up a request-scoped provider's dependencies only on first use. Until then they are read from its
 * declaration, preferring providers of the same module, which is accurate enough for a warning.
 */
function declaredDependencies(wrapper: ProviderWrapper, index: ProviderIndex): readonly ProviderWrapper[] {
  const known = dependenciesOf(wrapper);
  if (known.length > 0) return known;
  return declaredEntries(wrapper).flatMap((entry) => {
    const found = entry === undefined ? [] : index.find(tokenOf(entry));
    const own = found.filter(({ host }) => host === wrapper.host);
    return own.length > 0 ? own : found.slice(0, 1);
  });
}

function declaredEntries({ inject, metatype }: ProviderWrapper): readonly unknown[] {
  if (Array.isArray(inject)) return inject;
  if (typeof metatype !== 'function') return [];
  const list = <Entry>(key: string): Entry[] => [...((Reflect.getMetadata(key, metatype) ?? []) as Entry[])];
  const parameters = list<unknown>(EMITTED_TYPES);
  for (const { index, param } of list<InjectedParameter>(INJECTED_PARAMETERS)) parameters[index] = param;
  return [...parameters, ...list<{ readonly type: unknown }>(INJECTED_PROPERTIES).map(({ type }) => type)];
}

/** Unwraps `{ token, optional }` and `forwardRef(() => token)`. */
function tokenOf(entry: unknown): InjectionToken {
  if (typeof entry === 'object' && entry !== null) {
    if ('forwardRef' in entry && typeof entry.forwardRef === 'function') return entry.forwardRef();
    if ('token' in entry) return entry.token as InjectionToken;
  }
  return entry as InjectionToken;
}
