import 'reflect-metadata';
import { JobDeclarationException } from '../../contract/index.js';
import { type ClassSubject, type NamedParameter, namedParameters } from '../constructor/named-parameters.js';
import { EMITTED_TYPES, OPTIONAL_PARAMETERS, ownMetadataList } from '../metadata.js';
import { parameterMarks } from './arg.decorator.js';
import { type ArgumentPlan, planArgument } from './argument-plan.js';
import { builtInCodec, plainCodec } from './built-in-codecs.js';
import { isDataClass } from './tagged-codec.js';

/**
 * Plans how the constructor arguments of a job class or an event class are serialized.
 *
 * @throws JobDeclarationException if an argument cannot be read from an instance, or its type is not serializable
 */
export function planConstructor(
  target: Function,
  args: readonly string[] | null,
  subject: ClassSubject,
): readonly ArgumentPlan[] {
  return namedParameters(target, args, subject).map((parameter) => planParameter(parameter, subject));
}

function planParameter(
  { property, sources, hasDefault }: NamedParameter,
  subject: ClassSubject,
): ArgumentPlan {
  const marks = sources.map(({ owner, index }) => parameterMarks(owner).get(index));
  const typed = sources.find(({ owner }) => Reflect.hasOwnMetadata(EMITTED_TYPES, owner));
  const type = typed && ownMetadataList(EMITTED_TYPES, typed.owner)[typed.index];
  const codec = marks.find((mark) => mark?.codec)?.codec ?? builtInCodec(type);
  return planArgument({
    job: subject.job,
    property,
    parameter: subject.prefix + property,
    codec: codec ?? plainCodec,
    sensitive: marks.some((mark) => mark?.sensitive),
    optional:
      hasDefault ||
      sources.some(({ owner, index }) => ownMetadataList(OPTIONAL_PARAMETERS, owner).includes(index)),
    warning: codec === null && isClass(type) ? checkClassType(type, property, subject) : null,
  });
}

/** A plain object satisfies a class that has no methods, and can be pushed. So such a class gets only a warning. */
function checkClassType(type: Function, property: string, { title, isJob }: ClassSubject): string {
  const start = `${title}: argument "${property}" has the type ${type.name || 'of an anonymous class'}`;
  const fix = isDataClass(type)
    ? `declare the parameter as "@Arg(${type.name}) readonly ${property}: ${type.name}"`
    : 'give the parameter a codec with @Arg(codec)';
  if (type !== Symbol && !hasMethods(type.prototype as object)) {
    return `${start}, so pushing an instance of that class will fail. To allow instances, ${fix}. If you push only plain objects, use an interface.`;
  }
  const provider = isJob ? ' If it is a provider, make it a parameter of handle().' : '';
  throw new JobDeclarationException(
    `${start}, which is not serializable. Pass an id instead, or ${fix}.${provider}`,
  );
}

/** False for what the compiler emits for an interface, a union, an array, a function or an `import type`. */
export function isClass(type: unknown): type is Function {
  const prototype: unknown = typeof type === 'function' ? type.prototype : null;
  return typeof prototype === 'object' && prototype !== null && !isRoot(prototype);
}

/** Whether it is the prototype of Array or Object in any realm. Jest runs tests in their own realm. */
function isRoot(prototype: object): boolean {
  return Array.isArray(prototype) || Object.getPrototypeOf(prototype) === null;
}

/** Methods such as `toString()` do not count, because a plain object has them too. */
function hasMethods(prototype: object): boolean {
  if (isRoot(prototype)) return false;
  const members = Object.entries(Object.getOwnPropertyDescriptors(prototype));
  return (
    members.some(([name, { value }]) => typeof value === 'function' && !(name in Object.prototype)) ||
    hasMethods(Object.getPrototypeOf(prototype) as object)
  );
}
