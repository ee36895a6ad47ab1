import { JobDeclarationException } from '../../contract/index.js';
import { type NamedParameter, namedParameters } from '../constructor/named-parameters.js';
import type { ArgumentPlan } from '../job-definition.js';
import { emittedTypes, isMarkedOptional, parameterMarks } from './arg.decorator.js';
import { type PlanSubject, planValue } from './argument-plan.js';
import { plainCodec } from './built-in-codecs.js';
import { codecForDeclaration, codecForEmittedType } from './choose-codec.js';

/** How the instances of a class that TypeScript emitted for an argument relate to what a push can carry. */
export type ClassFit =
  /** Nothing is known of what comes: an interface, a union, a list, a function, an import type. */
  | 'unknown'
  /** Instances are refused, but a plain object of the same shape fits the type, and travels. */
  | 'plain-object'
  /** Nothing that fits the type has a wire form. */
  | 'none';

/** Types without methods to tell by, no value of which JSON carries. */
const NEVER_WIRE: ReadonlySet<unknown> = new Set([BigInt, Symbol]);

/** Reads it off the class's methods: TypeScript asks a plain object for each, and no wire value has one. */
export function classFit(type: unknown): ClassFit {
  if (typeof type !== 'function') return 'unknown';
  if (NEVER_WIRE.has(type)) return 'none';
  const prototype: unknown = type.prototype;
  if (typeof prototype !== 'object' || prototype === null || isRoot(prototype)) return 'unknown';
  return hasMethods(prototype) ? 'none' : 'plain-object';
}

/** The prototype of Array or Object, of any realm (Jest gives tests one of their own). */
function isRoot(prototype: object): boolean {
  return Array.isArray(prototype) || Object.getPrototypeOf(prototype) === null;
}

function hasMethods(prototype: object): boolean {
  let level = prototype;
  while (!isRoot(level)) {
    if (Object.getOwnPropertyNames(level).some((name) => isMethod(level, name))) return true;
    level = Object.getPrototypeOf(level) as object;
  }
  return false;
}

/** `toString()` and its like do not count: a plain object has them too. */
function isMethod(prototype: object, name: string): boolean {
  return (
    !(name in Object.prototype) &&
    typeof Object.getOwnPropertyDescriptor(prototype, name)?.value === 'function'
  );
}

const UNTYPED_MEND =
  'No types were emitted for its constructor: TypeScript emits them for a class with a decorator only. Put @Arg(Date) on a ' +
  'Date, @Arg(codec) on an instance of a class, or pass plain values.';

/**
 * Plans how a class's constructor arguments travel, once, at decoration.
 *
 * @throws JobDeclarationException where an argument cannot be read back from the instance
 */
export function planArguments(
  target: Function,
  args: readonly string[] | null,
  subject: PlanSubject,
): readonly ArgumentPlan[] {
  const parameters = namedParameters(target, args, subject);
  const properties = parameters.map((parameter) => parameter.property);
  const twice = properties.find((property, index) => properties.indexOf(property) !== index);
  if (twice !== undefined) {
    throw new JobDeclarationException(
      `${subject.declared}: two constructor parameters are assigned to "${twice}". Assign each to a property of its own.`,
    );
  }
  return parameters.map((parameter, index) => planArgument(subject, parameter, index));
}

function planArgument(subject: PlanSubject, parameter: NamedParameter, index: number): ArgumentPlan {
  const { property, sources } = parameter;
  const where = `${subject.declared}, argument "${property}"`;
  const marks = sources.map((source) => parameterMarks(source.owner, source.index));
  const declaration = marks.find((mark) => mark?.declaration)?.declaration;
  const emitted = declaration ? undefined : emittedTypeOf(parameter);
  const codec = declaration ? codecForDeclaration(declaration.of, where) : codecForEmittedType(emitted);
  const sensitive = marks.some((mark) => mark?.sensitive === true);
  return {
    index,
    parameter: property,
    property,
    sensitive,
    warning: codec === plainCodec ? checkEmittedClass(emitted, where, subject) : null,
    optional: parameter.hasDefault || sources.some((source) => isMarkedOptional(source.owner, source.index)),
    ...planValue(
      subject,
      { name: property, sensitive, of: 'constructor', ...adviceFor(subject, parameter) },
      codec,
    ),
  };
}

/** A job class has a decorator; any other class may look as if its types were known. */
function adviceFor({ argsOption }: PlanSubject, parameter: NamedParameter): { readonly mend?: string } {
  const isTyped = parameter.sources.some(({ owner }) => emittedTypes(owner) !== null);
  return argsOption !== null || isTyped ? {} : { mend: UNTYPED_MEND };
}

/** A warning where instances of the class are refused at the push and plain objects are not. */
function checkEmittedClass(type: unknown, where: string, subject: PlanSubject): string | null {
  const fit = classFit(type);
  if (fit === 'unknown') return null;
  const name = (type as Function).name || 'a class without a name';
  if (fit === 'none') {
    const provider =
      subject.argsOption === null ? '' : ', or, where a provider is meant, make it a parameter of handle()';
    throw new JobDeclarationException(
      `${where}: expected a type that has a wire form, came ${name}. Pass what identifies it (an id, a plain object), ` +
        `give the parameter a codec with @Arg(codec)${provider}.`,
    );
  }
  return (
    `${where}: its type is a class, ${name}, an instance of which is refused at the push; a plain object travels, ` +
    'and comes back as one. Make the type an interface, or give the parameter a codec or a schema with @Arg().'
  );
}

function emittedTypeOf(parameter: NamedParameter): unknown {
  for (const source of parameter.sources) {
    const types = emittedTypes(source.owner);
    if (types !== null) return types[source.index];
  }
  return undefined;
}
