import { JobDeclarationException } from '../contract/index.js';
import { describeType } from '../internal/describe.js';
import type { DeclarationMismatch } from './arguments/arg.decorator.js';
import type { ChunkSettings } from './chunk-handler.js';
import {
  type AnyJobClass,
  type JobDefinition,
  jobDefinition,
  type ObservableLike,
} from './job-definition.js';
import { ownMetadataList } from './metadata.js';

export type JobClasses = AnyJobClass | readonly AnyJobClass[];

export type JobOf<C> = C extends readonly (infer Each)[]
  ? JobOf<Each>
  : C extends AnyJobClass
    ? InstanceType<C>
    : never;

/** A decorator that compiles only on a method that accepts `Args` and returns `Result`, or a promise or an Observable of it. */
export type CheckedDecorator<Args extends unknown[], Result> = <Method>(
  prototype: object,
  key: string | symbol,
  descriptor: TypedPropertyDescriptor<Method> & MethodCheck<Method, Args, Result>,
) => void;

/** The parameters are compared as tuples, because without `strictFunctionTypes` a method that needs more would match. */
type MethodCheck<Method, Args extends unknown[], Result> = 0 extends 1 & Method
  ? unknown
  : Method extends (...parameters: infer Taken) => infer Returned
    ? Args extends [...Taken, ...unknown[]]
      ? [Awaited<Returned>] extends [Result | ObservableLike<Result>]
        ? unknown
        : DeclarationMismatch<'the method does not return the result of its job'>
      : DeclarationMismatch<'the parameters of the method do not match its job'>
    : DeclarationMismatch<'the decorator must be on a method'>;

/** Says that a provider's method takes the role of a job's own `handle()` or `failed()`. */
export interface ProviderMark {
  readonly definition: JobDefinition;
  readonly key: string | symbol;
  readonly role: 'handle' | 'failed';
  readonly chunk?: ChunkSettings | undefined;
}

const MARKS = 'kinetis-queue:provider-methods';

/** Names a method in an error message. */
export function titleOf(prototype: object, key: string | symbol): string {
  return `${(typeof prototype === 'function' ? prototype : prototype.constructor).name}.${String(key)}()`;
}

/** Marks a method once for each class, and returns the new marks. `subject` begins the error message. */
export function markProviderMethod(
  subject: string,
  prototype: object,
  classes: JobClasses,
  mark: Omit<ProviderMark, 'definition'>,
): void {
  const invalid = (problem: string): Error => new JobDeclarationException(`${subject} ${problem}`);
  const isGetter = Reflect.getOwnPropertyDescriptor(prototype, mark.key)?.get !== undefined;
  if (typeof prototype === 'function' || isGetter || typeof Reflect.get(prototype, mark.key) !== 'function')
    throw invalid('is not on an instance method. Write a method, not a property or a static method.');
  const marks = [...new Set([classes].flat())].map((target): ProviderMark => {
    if (target === undefined)
      throw invalid(
        'got undefined, probably because of a circular import. Move the job class to a separate file.',
      );
    if (typeof target !== 'function')
      throw invalid(`needs a job class, but got ${describeType(target)}. Create one with defineJob().`);
    return { ...mark, definition: jobDefinition(target) };
  });
  Reflect.defineMetadata(MARKS, [...ownMetadataList(MARKS, prototype), ...marks], prototype);
}

/** Includes the marks of superclasses, except for methods that the class marks again. */
export function providerMarks(prototype: object | null): readonly ProviderMark[] {
  if (prototype === null) return [];
  const own = ownMetadataList<ProviderMark>(MARKS, prototype);
  const inherited = providerMarks(Reflect.getPrototypeOf(prototype));
  return [...inherited.filter((mark) => own.every(({ key }) => key !== mark.key)), ...own];
}
