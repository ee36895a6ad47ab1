import type { ModulesContainer } from '@nestjs/core';
import { JobDeclarationException } from '../../contract/index.js';
import { callAlone, chunkHandler } from '../chunk-handler.js';
import { assertChunkable } from '../job-definition.js';
import type { JobDelivery } from '../job-delivery.js';
import { type ProviderMark, providerMarks, titleOf } from '../provider-marks.js';
import { checkMethod } from './check-method.js';
import { type Callee, MethodPlan } from './method-plan.js';
import {
  componentsOf,
  coreModuleOf,
  isStatic,
  type NestModule,
  prototypeOf,
  type ProviderWrapper,
} from './nest-container.js';
import { isSameInstance, lacksMethod, markedClassOf } from './substitutes.js';

interface ProviderMethod extends ProviderMark {
  readonly title: string;
  readonly prototype: object;
  readonly isOverridden: boolean;
  readonly wrapper: ProviderWrapper;
  readonly host: NestModule;
}

/**
 * Plans the methods of providers that have `@JobHandler(TheJob)` or `@OnJobFailed(TheJob)`.
 *
 * @throws JobDeclarationException if a job has two methods in one role, or a chunk's provider is not a singleton
 */
export function planProviderMethods(modules: ModulesContainer): { plans: MethodPlan[]; warnings: string[] } {
  const found = findMethods(modules);
  const methods = found.filter(({ isOverridden }) => !isOverridden);
  // A mock takes only the roles that nothing else has.
  for (const mock of found.filter(({ isOverridden }) => isOverridden)) {
    const isLeftOut = mock.role === 'failed' && lacksMethod(mock.wrapper, mock.key);
    if (!isLeftOut && placesOf(mock, methods).length === 0) methods.push(mock);
  }
  const plans = methods.map((method) => {
    assertOnlyOne(method, methods);
    const { definition, role, wrapper, host } = method;
    return new MethodPlan(definition, role, [wrapper, 'delivery'], wrapper, host, calleeOf(method));
  });
  const warnings = methods.flatMap(({ prototype, key, role, definition }) =>
    checkMethod(prototype, key, role === 'handle' ? definition : undefined),
  );
  return { plans, warnings: [...warnings, ...substitutionWarnings(modules, methods)] };
}

function findMethods(modules: ModulesContainer): readonly ProviderMethod[] {
  const singletons: unknown[] = [];
  return componentsOf(modules).flatMap(({ wrapper, host }) => {
    const { marks, ...marked } = markedClassOf(wrapper, providerMarks, markedPrototypeOf(wrapper));
    if (marks.length === 0) return [];
    if (isStatic(wrapper) && !marked.isOverridden) {
      // A factory or a value can provide one instance under a second token.
      if (singletons.some((each) => isSameInstance(modules, each, wrapper.instance))) return [];
      singletons.push(wrapper.instance);
    }
    return marks.map((mark) => ({
      ...mark,
      ...marked,
      title: titleOf(marked.prototype, mark.key),
      wrapper,
      host,
    }));
  });
}

/** A substitute that a module declares gets no jobs. It may be a stub in a process that must leave them to others. */
function substitutionWarnings(modules: ModulesContainer, methods: readonly ProviderMethod[]): string[] {
  const core = coreModuleOf(modules);
  return componentsOf(modules).flatMap(({ wrapper, host }) => {
    const prototype = (Object(wrapper.token).prototype as object | undefined) ?? {};
    if (host === core || methods.some((method) => method.wrapper === wrapper)) return [];
    return providerMarks(prototype)
      .filter((mark) => mark.role === 'handle' && placesOf(mark, methods).length === 0)
      .map(
        ({ key, definition }) =>
          `${titleOf(prototype, key)} does not handle the job ${definition.name} here, because ${host.name} provides ` +
          'a substitute for its class. Add @JobHandler() to the substitute. In a test, use overrideProvider().',
      );
  });
}

/** A request-scoped factory has no instance at boot, so only its token can name the class. */
function markedPrototypeOf(wrapper: ProviderWrapper): object {
  const { token, isFactory } = wrapper;
  const usesToken = isFactory && typeof token === 'function' && !isStatic(wrapper);
  return usesToken ? ((token.prototype as object | undefined) ?? {}) : prototypeOf(wrapper);
}

/** Names the methods that have this role for this job. */
function placesOf({ definition, role }: ProviderMark, methods: readonly ProviderMethod[]): string[] {
  const hasOwn = role === 'handle' ? definition.hasHandle : definition.failedMethod !== null;
  const places = methods
    .filter((each) => each.definition === definition && each.role === role)
    .map(({ title, host }) => `${title} in ${host.name}`);
  return hasOwn ? [`its own ${role}()`, ...places] : places;
}

function assertOnlyOne(method: ProviderMethod, methods: readonly ProviderMethod[]): void {
  const { definition, role } = method;
  const places = placesOf(method, methods);
  if (places.length === 1) return;
  throw new JobDeclarationException(
    `Job ${definition.name} has ${places.length} ${role === 'handle' ? 'handlers' : '@OnJobFailed() methods'}: ` +
      `${places.join(' and ')}. Keep one. If two modules provide the same class, provide it in one and export it.`,
  );
}

/** The method is looked up at each call, so that a test can spy on it. */
function calleeOf({ key, role, chunk: options, title, wrapper, definition }: ProviderMethod): Callee {
  const call = (provider: unknown, ...args: unknown[]): unknown => {
    const method = (provider as Record<typeof key, unknown> | null | undefined)?.[key];
    if (typeof method === 'function') return Reflect.apply(method, provider, args);
    throw new JobDeclarationException(
      `Job ${definition.name} needs ${title}, but that provider was replaced by a value without the method. Add ` +
        `${String(key)}() to the replacement.`,
    );
  };
  if (role === 'failed') return { call: (job, args, error) => call(args[0], job, error, args[1]) };
  if (options === undefined) return { call: (job, args) => call(args[0], job, args[1]) };
  assertChunkable(title, definition);
  if (!isStatic(wrapper)) {
    throw new JobDeclarationException(
      `${title} handles chunks, so its provider must be a singleton. It is transient, request-scoped or durable, or ` +
        'depends on a request-scoped provider. Make it a singleton, or remove the option chunk.',
    );
  }
  const chunk = chunkHandler(title, options, (jobs, deliveries) => call(wrapper.instance, jobs, deliveries));
  return { chunk, call: (job, args) => callAlone(chunk, job, args[1] as JobDelivery) };
}
