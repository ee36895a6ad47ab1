import type { ModulesContainer } from '@nestjs/core';
import { JobDeclarationException } from '../../contract/index.js';
import { callAlone, chunkHandler } from '../chunk-handler.js';
import { assertChunkable } from '../job-definition.js';
import type { JobDelivery } from '../job-delivery.js';
import { type ProviderMark, providerMarks, titleOf } from '../provider-marks.js';
import { type Callee, MethodPlan } from './method-plan.js';
import {
  componentsOf,
  isStatic,
  type NestModule,
  prototypeOf,
  type ProviderWrapper,
} from './nest-container.js';

interface ProviderMethod extends ProviderMark {
  readonly title: string;
  readonly wrapper: ProviderWrapper;
  readonly host: NestModule;
}

/**
 * Plans the methods of providers that have `@JobHandler(TheJob)` or `@OnJobFailed(TheJob)`.
 *
 * @throws JobDeclarationException if a job has two methods in one role, or a chunk's provider is not a singleton
 */
export function planProviderMethods(modules: ModulesContainer): readonly MethodPlan[] {
  const methods = findMethods(modules);
  return methods.map((method) => {
    assertOnlyOne(method, methods);
    const { definition, role, wrapper, host } = method;
    return new MethodPlan(definition, role, [wrapper, 'delivery'], wrapper, host, calleeOf(method));
  });
}

function findMethods(modules: ModulesContainer): readonly ProviderMethod[] {
  const singletons = new Set<unknown>();
  return componentsOf(modules).flatMap(({ wrapper, host }) => {
    const prototype = markedPrototypeOf(wrapper);
    const marks = providerMarks(prototype);
    // A factory or a value can provide one instance under a second token.
    if (marks.length === 0 || singletons.has(wrapper.instance)) return [];
    if (isStatic(wrapper)) singletons.add(wrapper.instance);
    return marks.map((mark) => ({ ...mark, title: titleOf(prototype, mark.key), wrapper, host }));
  });
}

/** A request-scoped factory has no instance at boot, so only its token can name the class. */
function markedPrototypeOf(wrapper: ProviderWrapper): object {
  const { token, isFactory } = wrapper;
  const usesToken = isFactory && typeof token === 'function' && !isStatic(wrapper);
  return usesToken ? ((token.prototype as object | undefined) ?? {}) : prototypeOf(wrapper);
}

function assertOnlyOne({ definition, role }: ProviderMethod, methods: readonly ProviderMethod[]): void {
  const hasOwn = role === 'handle' ? definition.hasHandle : definition.failedMethod !== null;
  const places = methods
    .filter((each) => each.definition === definition && each.role === role)
    .map(({ title, host }) => `${title} in ${host.name}`);
  if (hasOwn) places.unshift(`its own ${role}()`);
  if (places.length === 1) return;
  throw new JobDeclarationException(
    `Job ${definition.name} has ${places.length} ${role === 'handle' ? 'handlers' : '@OnJobFailed() methods'}: ` +
      `${places.join(' and ')}. Keep one. If two modules provide the same class, provide it in one and export it.`,
  );
}

/** The method is looked up at each call, so that a test can spy on it. */
function calleeOf({ key, role, chunk: options, title, wrapper, definition }: ProviderMethod): Callee {
  const call = (provider: unknown, ...args: unknown[]): unknown =>
    Reflect.apply((provider as Record<typeof key, unknown>)[key] as Function, provider, args);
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
