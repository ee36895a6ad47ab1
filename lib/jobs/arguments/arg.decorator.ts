import 'reflect-metadata';
import { JobDeclarationException } from '../../contract/index.js';
import { describeType } from '../../internal/describe.js';
import { isGeneratedName } from '../class-names.js';
import { isJobClass } from '../job-definition.js';
import { builtInCodec, type Codec, type EnumObject } from './built-in-codecs.js';
import { type ArgCodec, customCodec, type StandardSchema } from './custom-codecs.js';
import { addMark, isSecret, type SensitiveMark, wereMarksRead } from './sensitive-marks.js';
import { isDataClass, taggedCodec } from './tagged-codec.js';

/* oxlint-disable typescript/no-explicit-any -- `unknown` would reject every typed class, codec and schema */

/** It may be abstract, because a job's superclass can decorate parameters too. */
type AnyClass = abstract new (...args: any[]) => object;

/** A built-in type, enum, codec or schema for `@Arg()`. `@Arg()` also accepts BigInt, Buffer, Object and classes. */
export type ArgDeclaration =
  | DateConstructor
  | StringConstructor
  | NumberConstructor
  | BooleanConstructor
  | ArgCodec<any>
  | StandardSchema<any, any>
  | EnumObject;

/** Makes the compiler show `Problem` when a decorator does not match what it decorates. */
export interface DeclarationMismatch<Problem extends string> {
  readonly 'does not fit': Problem;
}

/** `unknown` if the declaration `A` matches a parameter of type `P`, and otherwise a `DeclarationMismatch`. */
export type ArgCheck<A, P> =
  A extends StandardSchema<infer Input, infer Output>
    ? Fits<Output, P, Exclude<P, undefined>, Input>
    : A extends ArgCodec<infer T>
      ? Fits<T, P, Exclude<P, undefined>, T>
      : [BuiltIn<A>] extends [never]
        ? ClassCheck<P>
        : Fits<BuiltIn<A>, P, NonNullable<P>, BuiltIn<A>>;

type Fits<Rebuilt, P, Pushed, Accepted> = [Rebuilt] extends [P]
  ? [Pushed] extends [Accepted]
    ? unknown
    : DeclarationMismatch<'the parameter accepts values that @Arg() cannot store'>
  : DeclarationMismatch<'@Arg() produces values that the parameter does not accept'>;

/** The class may be nested anywhere in the value, so only a primitive parameter is certainly wrong. */
type ClassCheck<P> = [NonNullable<P>] extends [string | number | boolean]
  ? DeclarationMismatch<'@Arg() names a class, but the parameter is a primitive'>
  : unknown;

type BuiltIn<A> = A extends DateConstructor
  ? Date
  : A extends StringConstructor
    ? string
    : A extends NumberConstructor
      ? number
      : A extends BooleanConstructor
        ? boolean
        : A extends BigIntConstructor
          ? bigint
          : A extends { isBuffer(value: any): value is infer NodeBuffer }
            ? NodeBuffer
            : A extends AnyClass
              ? never
              : A[keyof A];

/**
 * Declares how a constructor argument is serialized when its type is not enough.
 *
 * - `@Arg(Date)`, `@Arg(BigInt)` or `@Arg(Buffer)` for a union such as `Date | null`, and `@Arg(Status)` for an enum.
 * - `@Arg(Object)` for an object or array that contains dates, bigints or buffers, such as a database row.
 * - `@Arg(OrderDto, ItemDto)` for a value that is or contains instances of these classes, and may contain dates too.
 * - `@Arg(codec)` for a custom format, and `@Arg(schema)` for a Standard Schema. Only these two can reject null.
 *
 * @throws JobDeclarationException if the declaration is not supported, or is not on a constructor parameter
 * @publicApi
 */
export function Arg<const A extends ArgDeclaration | BigIntConstructor | AnyClass>(
  declaration: A,
  ...nestedClasses: readonly AnyClass[]
) {
  return <C extends AnyClass, I extends number>(
    target: C,
    method: undefined,
    index: I & ArgCheck<A, ConstructorParameters<C>[I]>,
  ): void => {
    assertConstructorParameter('@Arg()', target, method, index);
    const where = `Class ${target.name}, constructor parameter ${index + 1}: @Arg()`;
    const codec = declaredCodec(where, declaration, ...nestedClasses);
    markParameter(target, index, { codec, types: [declaration, ...nestedClasses] });
  };
}

/**
 * Marks a constructor argument as a secret. Logs, events and the dashboard show `[redacted]` instead, and errors reveal
 * nothing about its content. The stored value is encrypted if the connection has the option `encryption`.
 *
 * The mark also applies to the arguments of a subclass that reach this parameter, and to an argument that holds an
 * instance of this class.
 *
 * @throws JobDeclarationException if it is not on a constructor parameter, or if it is applied after `@Job()`
 * @publicApi
 */
export function Sensitive() {
  // Without its parentheses, this function is the decorator, and its result is ignored.
  if (arguments.length > 0) {
    throw new JobDeclarationException(
      '@Sensitive() takes no arguments, and marks a whole parameter as sensitive. Write it with empty parentheses.',
    );
  }
  return (target: AnyClass, method: undefined, index: number): void => {
    assertConstructorParameter('@Sensitive()', target, method, index);
    markParameter(target, index, { sensitive: true });
  };
}

function assertConstructorParameter(
  decorator: string,
  target: unknown,
  method: unknown,
  index: unknown,
): void {
  if (typeof target === 'function' && method === undefined && typeof index === 'number') return;
  const owner = typeof target === 'function' ? target : (target as object | undefined)?.constructor;
  const member =
    typeof index === 'number' ? `a parameter of ${String(method)}()` : `the member ${String(method)}`;
  const place = method === undefined ? 'is not on a parameter' : `is on ${member}`;
  throw new JobDeclarationException(
    `Class ${owner?.name}: ${decorator} ${place}. Put it on a parameter of the job's constructor.`,
  );
}

/** Returns the codec for what `@Arg()` was given. `where` begins the error message. */
export function declaredCodec(where: string, ...declarations: readonly unknown[]): Codec {
  const codec = customCodec(declarations[0]) ?? builtInCodec(declarations[0]);
  if (codec !== null) return codec;
  const classes = [...new Set(declarations)].filter((type) => type !== Object && type !== Array);
  if (!classes.every(isDataClass)) {
    const unsupported = classes.find((type) => !isDataClass(type));
    throw new JobDeclarationException(`${where} ${whyUnsupported(unsupported)}`);
  }
  if (new Set(classes.map(({ name }) => name)).size < classes.length) {
    throw new JobDeclarationException(`${where} lists two classes with the same name. Rename one of them.`);
  }
  // A single class is stored without its name.
  const renamed = classes.length > 1 ? classes.find(({ name }) => isGeneratedName(name)) : undefined;
  if (renamed !== undefined) {
    throw new JobDeclarationException(
      `${where} stores the names of its classes, but "${renamed.name}" seems to come from a bundler or a minifier. Keep ` +
        "class names in your build, as esbuild's keepNames does. Let the stored jobs finish before you deploy that build.",
    );
  }
  return taggedCodec(classes);
}

function whyUnsupported(declaration: unknown): string {
  if (declaration === undefined || declaration === null) {
    return `got ${declaration}, probably because of a circular import. Move what it names to a separate file.`;
  }
  return typeof declaration === 'function' && declaration.prototype !== undefined
    ? `cannot copy instances of ${declaration.name}, because it is built in or has #private members. Pass a codec ` +
        'with encode() and decode() instead.'
    : 'needs Date, String, Number, Boolean, BigInt, Buffer, Object, a class, an enum, a codec with encode() and ' +
        `decode(), or a Standard Schema, but got ${describeType(declaration)}.`;
}

const CODECS = 'kinetis-queue:parameter-codecs';

/** The codecs that are declared on a class's own constructor, by parameter index. */
export function parameterCodecs(target: object): ReadonlyMap<number, Codec> {
  return (Reflect.getOwnMetadata(CODECS, target) as Map<number, Codec> | undefined) ?? new Map();
}

export function markParameter(
  target: Function,
  index: number,
  { codec, ...mark }: SensitiveMark & { readonly codec?: Codec },
): void {
  if (isSecret(mark)) assertMarkApplies(target, index);
  addMark(target, index, mark);
  if (codec !== undefined)
    Reflect.defineMetadata(CODECS, new Map(parameterCodecs(target)).set(index, codec), target);
}

/** A job's arguments are planned once, so a later mark would have no effect. */
function assertMarkApplies(target: Function, index: number): void {
  const start = `Class ${target.name}: constructor parameter ${index + 1} is marked as sensitive`;
  if (wereMarksRead(target)) {
    throw new JobDeclarationException(
      `${start} after a job that stores this class was declared. Apply @Sensitive() and @Arg() before that @Job().`,
    );
  }
  if (isJobClass(target)) {
    throw new JobDeclarationException(
      `${start}, but the class comes from defineJob(), which reads no decorators. Use defineJob(name, { sensitive: true }), ` +
        'or list the fields in that option.',
    );
  }
}
