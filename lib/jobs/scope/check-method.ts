import { types } from 'node:util';
import { JobDeclarationException } from '../../contract/index.js';
import { ownerOf, sourceOf } from '../constructor/syntax.js';
import { generatorError, isGenerator } from '../generators.js';
import { isJobClass, type JobDefinition } from '../job-definition.js';
import { JobSteps } from '../job-steps.js';
import { EMITTED_TYPES, ENHANCERS, ROUTE_PARAMETERS } from '../metadata.js';
import { titleOf } from '../provider-marks.js';

/**
 * Checks a method that a worker calls, and returns its warnings. `handled` is the job, if the method is its handler.
 *
 * @throws JobDeclarationException if the method is written in a way that cannot work in a worker
 */
export function checkMethod(prototype: object, key: string | symbol, handled?: JobDefinition): string[] {
  const method = methodOf(prototype, key);
  if (method === null) return [];
  const title = titleOf(prototype, key);
  if (isGenerator(method)) throw generatorError(title);
  if (handled?.steps && !handled.allowsDecorators) assertNotWrapped(prototype, key);
  const enhancers = enhancersOf(prototype.constructor, key, method);
  if (enhancers.length === 0) return [];
  const problem =
    `${title} or its class has ${enhancers.join(' and ')}, which do not apply to jobs. Move that logic to a job ` +
    'middleware (the option middleware of KinetisQueueModule), or move the method to a provider without them.';
  if (isJobClass(prototype.constructor) || hasOnlyEnhancers(method))
    throw new JobDeclarationException(problem);
  // They may be meant for the requests that the same method or class serves.
  return [problem];
}

/** A handler may pass its steps on to another method, which then waits in its place. */
export function checkStepHelpers(prototype: object | null): void {
  if (prototype === null || prototype === Object.prototype) return;
  for (const key of Reflect.ownKeys(prototype))
    if (Reflect.getOwnMetadata(EMITTED_TYPES, prototype, key)?.includes(JobSteps))
      assertNotWrapped(prototype, key);
  checkStepHelpers(Reflect.getPrototypeOf(prototype));
}

/** A decorator may have turned the method into a getter, which needs an instance. */
function methodOf(prototype: object, key: string | symbol): Function | null {
  const descriptor: { value?: unknown; get?: unknown } | undefined = Reflect.getOwnPropertyDescriptor(
    ownerOf(prototype, key) ?? prototype,
    key,
  );
  const method = descriptor?.value ?? descriptor?.get;
  return typeof method === 'function' ? method : null;
}

function enhancersOf(type: Function, key: string | symbol, method: Function): string[] {
  const kinds = Object.entries(ENHANCERS)
    .filter(([, metadata]) => [method, type].some((each) => Reflect.getMetadata(metadata, each)?.length > 0))
    .map(([kind]) => kind);
  const parameters = Object.values<{ pipes?: unknown[] }>(
    Reflect.getMetadata(ROUTE_PARAMETERS, type, key) ?? {},
  );
  return parameters.some(({ pipes }) => pipes?.length) ? [...new Set([...kinds, 'pipes'])] : kinds;
}

/** A route, a resolver or a message pattern would have added metadata of its own. */
function hasOnlyEnhancers(method: Function): boolean {
  const keys: unknown[] = Reflect.getMetadataKeys(method);
  return keys.length > 0 && keys.every((key) => Object.values<unknown>(ENHANCERS).includes(key));
}

/**
 * A wrapper can copy a method's name and metadata, and may be applied before our decorator sees the method. But its source
 * is not a part of the class. A class that was compiled to an ES5 function contains none of its methods.
 */
function assertNotWrapped(prototype: object, key: string | symbol): void {
  const method = methodOf(prototype, key);
  // The spies of Jest, Vitest and node:test have `mock`.
  if (method === null || Reflect.get(method, 'mock') !== undefined) return;
  const source = sourceOf((ownerOf(prototype, key) as object).constructor);
  if (!types.isProxy(method) && (!source.startsWith('class') || source.includes(sourceOf(method)))) return;
  throw new JobDeclarationException(
    `${titleOf(prototype, key)} runs steps, but a decorator wraps it. A handler that waits never returns, so a ` +
      'transaction around it never commits, while its steps count as done. Remove a decorator such as @Transactional(), ' +
      'and open a transaction inside each step. If the decorator holds nothing open, as for logging or tracing, set ' +
      '`steps: { allowDecorators: true }` on the job.',
  );
}
