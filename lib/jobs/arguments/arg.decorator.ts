import 'reflect-metadata';
import { JobDeclarationException } from '../../contract/index.js';
import type { DeclarationMismatch } from '../job.decorator.js';
import type { EnumObject } from './built-in-codecs.js';
import { codecForDeclaration } from './choose-codec.js';
import type { ArgCodec, StandardSchema } from './custom-codecs.js';

/** Any class, abstract ones included: a job's superclass may mark parameters for it. */
// oxlint-disable-next-line typescript/no-explicit-any -- unknown[] refuses every class with typed parameters
export type AnyClass = abstract new (...args: any[]) => object;

/** Refuses a parameter decorator in a place that the compiler did not refuse. */
export function assertConstructorParameter(
  decorator: string,
  target: unknown,
  method: unknown,
  index: unknown,
): void {
  if (typeof target === 'function' && method === undefined && typeof index === 'number') return;
  const owner =
    typeof target === 'function'
      ? target.name
      : ((target as object | undefined)?.constructor.name ?? 'unknown');
  throw new JobDeclarationException(
    `Class ${owner}: ${decorator} is on ${method === undefined ? 'no parameter' : `a parameter of ${String(method)}()`}. ` +
      "It belongs on a parameter of the job's constructor.",
  );
}

/** `unknown` when `@Arg(declaration)` fits a parameter of type P, else a type that no parameter's index has. */
export type ArgCheck<A, P> =
  A extends StandardSchema<infer Input, infer Output>
    ? Fits<Output, P, Exclude<P, undefined>, Input>
    : A extends ArgCodec<infer T>
      ? Fits<T, P, Exclude<P, undefined>, T>
      : Fits<BuiltIn<A>, P, NonNullable<P>, BuiltIn<A>>;

/** What is rebuilt must suit the parameter, and what the parameter accepts must be taken at the push. */
type Fits<Rebuilt, P, Pushed, Taken> = [Rebuilt] extends [P]
  ? [Pushed] extends [Taken]
    ? unknown
    : DeclarationMismatch<'the parameter accepts values that @Arg() does not carry'>
  : DeclarationMismatch<'@Arg() makes values that the parameter does not accept'>;

type BuiltIn<A> = A extends DateConstructor
  ? Date
  : A extends StringConstructor
    ? string
    : A extends NumberConstructor
      ? number
      : A extends BooleanConstructor
        ? boolean
        : A[keyof A];

/** What `@Arg()` can be given: a built-in type, an enum, a codec, a schema. */
export type ArgDeclaration =
  | DateConstructor
  | StringConstructor
  | NumberConstructor
  | BooleanConstructor
  // oxlint-disable-next-line typescript/no-explicit-any -- unknown would refuse every codec of something
  | ArgCodec<any>
  // oxlint-disable-next-line typescript/no-explicit-any -- the same
  | StandardSchema<any, any>
  | EnumObject;

/**
 * Says how a constructor argument travels where its type does not: `@Arg(Date)` for `Date | null`, `@Arg(Status)` for
 * an enum, `@Arg(codec)` for a class of one's own, `@Arg(schema)` for a check by any Standard Schema. Checked against
 * the parameter's type. With a type or an enum null passes; a codec or a schema decides about null itself.
 *
 * @throws JobDeclarationException where the declaration can carry nothing, or on anything but a constructor's parameter
 * @publicApi
 */
export function Arg<const A extends ArgDeclaration>(declaration: A) {
  return <C extends AnyClass, I extends number>(
    target: C,
    method: undefined,
    index: I & ArgCheck<A, ConstructorParameters<C>[I]>,
  ): void => {
    assertConstructorParameter('@Arg()', target, method, index);
    codecForDeclaration(declaration, `Class ${target.name}, constructor parameter ${index + 1}`);
    markParameter(target, index, { declaration: { of: declaration } });
  };
}

/**
 * Marks a constructor argument as a secret: it travels as it is, and is shown as `[redacted]` wherever arguments are
 * logged or told; errors do not even say where in it something was wrong.
 *
 * @throws JobDeclarationException on anything but a constructor's parameter
 * @publicApi
 */
export function Sensitive() {
  return (target: AnyClass, method: undefined, index: number): void => {
    assertConstructorParameter('@Sensitive()', target, method, index);
    markParameter(target, index, { sensitive: true });
  };
}

/** What parameter decorators noted for one parameter of a constructor. */
export interface ParameterMarks {
  readonly sensitive: boolean;
  /** What `@Arg()` was given; absent without one. */
  readonly declaration?: { readonly of: unknown };
}

const MARKS = 'kinetis-queue:parameters';
/** Where Nest's `@Optional()` keeps the indexes of a constructor's parameters. */
const NEST_OPTIONAL = 'optional:paramtypes';
const EMITTED_TYPES = 'design:paramtypes';

type MarksByIndex = ReadonlyMap<number, ParameterMarks>;

/** Adds to what is noted for a parameter, on the class itself. */
export function markParameter(target: object, index: number, marks: Partial<ParameterMarks>): void {
  const all = new Map(marksOf(target));
  all.set(index, { sensitive: false, ...all.get(index), ...marks });
  Reflect.defineMetadata(MARKS, all, target);
}

export function parameterMarks(target: object, index: number): ParameterMarks | null {
  return marksOf(target).get(index) ?? null;
}

export function isMarkedOptional(target: object, index: number): boolean {
  const optional: unknown = Reflect.getOwnMetadata(NEST_OPTIONAL, target);
  return Array.isArray(optional) && optional.includes(index);
}

/** The constructor's types as TypeScript emitted them, null where it emitted none. */
export function emittedTypes(target: object): readonly unknown[] | null {
  const types: unknown = Reflect.getOwnMetadata(EMITTED_TYPES, target);
  return Array.isArray(types) ? types : null;
}

function marksOf(target: object): MarksByIndex {
  return (Reflect.getOwnMetadata(MARKS, target) as MarksByIndex | undefined) ?? new Map();
}
