import { types } from 'node:util';
import { ownerOf, sourceOf } from '../constructor/syntax.js';
import { JobSteps } from '../job-steps.js';
import { EMITTED_TYPES, ENHANCERS, ROUTE_PARAMETERS } from '../metadata.js';
import { titleOf } from '../provider-marks.js';

/** Warns about a method that a worker calls, if it is written in a way that does not work there. */
export function methodWarnings(prototype: object, key: string | symbol, hasSteps = false): string[] {
  const owner = ownerOf(prototype, key);
  if (owner === null) return [];
  const title = titleOf(prototype, key);
  // A decorator may have turned the method into a getter, which needs an instance.
  const { value, get } = Reflect.getOwnPropertyDescriptor(owner, key) as { value?: unknown; get?: unknown };
  const method = value ?? get;
  if (typeof method !== 'function') return [];
  const warnings: string[] = [];
  const enhancers = enhancersOf(prototype.constructor, key, method);
  if (enhancers.length > 0) {
    warnings.push(
      `${title} or its class has ${enhancers.join(' and ')}, which do not apply to jobs. Move that logic to a job ` +
        'middleware (the option middleware of KinetisQueueModule), or move the method to a provider without them.',
    );
  }
  if (hasSteps && isWrapped(owner.constructor, method)) {
    warnings.push(
      `${title} has steps, but a decorator such as @Transactional() wraps it. A handler that waits never returns, so ` +
        'its transaction never commits and keeps its connection, while its steps count as done. Remove the decorator, ' +
        'and open a transaction inside each step (see docs/guides/steps.md).',
    );
  }
  if (types.isGeneratorFunction(method))
    warnings.push(`${title} is a generator, so calling it does not run its body. Make it an async method.`);
  return warnings;
}

/** A handler may pass its steps on to another method, which then waits in its place. */
export function stepHelperWarnings(prototype: object | null): string[] {
  if (prototype === null || prototype === Object.prototype) return [];
  return Reflect.ownKeys(prototype)
    .filter((key) => Reflect.getOwnMetadata(EMITTED_TYPES, prototype, key)?.includes(JobSteps))
    .flatMap((key) => methodWarnings(prototype, key, true))
    .concat(stepHelperWarnings(Reflect.getPrototypeOf(prototype)));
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

/**
 * A wrapper can copy a method's name and metadata, and may be applied before our decorator sees the method. But its source
 * is not a part of the class. A class that was compiled to an ES5 function contains none of its methods.
 */
function isWrapped(type: Function, method: Function): boolean {
  const source = sourceOf(type);
  return types.isProxy(method) || (source.startsWith('class') && !source.includes(sourceOf(method)));
}
