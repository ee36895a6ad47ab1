// Calling a generator function does not run its body, so a job would succeed without its work.
import { types } from 'node:util';
import { JobDeclarationException } from '../contract/index.js';
import { orUndefined } from '../internal/or-undefined.js';

/**
 * Recognizes a generator function, and what it returns. A wrapper hides the function, so only the result shows it. That is a
 * plain object if the compiler's target is older than ES2018.
 */
export function isGenerator(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return types.isGeneratorFunction(value);
  // A Proxy may throw for a property that it does not know.
  return orUndefined(() => 'throw' in value && typeof Reflect.get(value, 'next') === 'function') === true;
}

/** `title` names the function, such as "The handler of job SendMail". */
export function generatorError(
  title: string,
  Exception: new (message: string) => Error = JobDeclarationException,
): Error {
  return new Exception(
    `${title} is a generator or returns one, and nothing runs the body of a generator. Make it an async function ` +
      'without `yield`. To run another generator, loop over it with `for await`.',
  );
}
