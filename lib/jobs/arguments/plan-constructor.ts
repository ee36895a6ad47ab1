import 'reflect-metadata';
import { firstRepeated, JobDeclarationException } from '../../contract/index.js';
import {
  type ConstructorShape,
  constructorShape,
  type ParameterShape,
} from '../constructor/constructor-shape.js';
import { classChain, isNative, sourceOf } from '../constructor/syntax.js';
import { EMITTED_TYPES, OPTIONAL_PARAMETERS, ownMetadataList } from '../metadata.js';
import { parameterCodecs } from './arg.decorator.js';
import { type ArgumentPlan, planArgument } from './argument-plan.js';
import { builtInCodec, type Codec, plainCodec } from './built-in-codecs.js';
import { type Secrecy, secrecyOfArguments, type StoredParameter } from './sensitive-arguments.js';
import { hasSecrets } from './sensitive-marks.js';
import { isDataClass } from './tagged-codec.js';

type NamedParameter = StoredParameter & Pick<ParameterShape, 'hasDefault'>;

interface ClassSubject {
  /** Begins an error message, such as "Job class SendMail". */
  readonly title: string;
  /** False for an event class, which has neither `@Job({ args })` nor `handle()`. */
  readonly isJob: boolean;
  /** The job's name, for error messages. */
  readonly job: string;
  /** What precedes each property in `undefinedArgs`, such as `payload.`. */
  readonly prefix: string;
  /** The whole instance is sensitive, whatever its class marks. */
  readonly isInSecret?: boolean;
}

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
  const parameters = namedParameters(target, args, subject);
  const secrecyOf = secrecyOfArguments(target, parameters.length);
  return parameters.map((parameter, index) => planParameter(parameter, secrecyOf(parameter, index), subject));
}

/** Returns the constructor's parameters with their properties, which come from `args` or else from the class's source. */
function namedParameters(
  target: Function,
  args: readonly string[] | null,
  subject: ClassSubject,
): readonly NamedParameter[] {
  const shape = constructorShape(target);
  if (args !== null) {
    const problem = argsProblem(target, args, shape);
    if (problem !== null) throw new JobDeclarationException(`${subject.title}: @Job({ args }) ${problem}`);
    return args.map((property, index) => ({
      property,
      isUnchanged: shape?.[index]?.property === property,
      hasDefault: shape?.[index]?.hasDefault ?? (shape === null && index >= target.length),
      sources: shape?.[index]?.sources ?? [{ owner: target, index }],
    }));
  }
  if (shape === null) {
    throw new JobDeclarationException(
      `${subject.title}: the constructor cannot be read, because the class or a superclass is native code or was ` +
        `compiled to ES5. ${advice(target, [], subject)}`,
    );
  }
  const problems = shape.flatMap(({ name, property, problem }, index) =>
    property === null ? [`parameter ${index + 1}${name === null ? '' : ` (${name})`} ${problem}`] : [],
  );
  if (problems.length > 0) {
    throw new JobDeclarationException(
      `${subject.title}: the constructor's arguments cannot be read from an instance, because ` +
        `${problems.join(', and ')}. ${advice(target, shape, subject)}`,
    );
  }
  const named = shape.filter((parameter) => parameter.property !== null);
  const repeated = firstRepeated(named.map(({ property }) => property));
  if (repeated === undefined) return named.map((parameter) => ({ ...parameter, isUnchanged: true }));
  throw new JobDeclarationException(
    `${subject.title}: two constructor parameters are assigned to "${repeated}". Give each its own property.`,
  );
}

function advice(target: Function, shape: readonly ParameterShape[], { isJob }: ClassSubject): string {
  const assign = 'Assign each parameter unchanged to one property, as in "readonly email: string"';
  const marks = hasSecrets(target) ? ' An argument that reaches a sensitive parameter stays sensitive.' : '';
  if (!isJob) return `${assign}.${marks}`;
  const names = shape.map(({ property, name }, index) => `'${property ?? name ?? `property${index + 1}`}'`);
  return `${assign}, or list the properties in order with @Job({ args: [${names.join(', ') || "'first', …"}] }).${marks}`;
}

function argsProblem(target: Function, args: readonly string[], shape: ConstructorShape): string | null {
  const unreadable = args.find((name) => name === '__proto__' || name.startsWith('#'));
  if (unreadable !== undefined)
    return `lists "${unreadable}", which cannot be read. List a getter that returns it.`;
  const repeated = firstRepeated(args);
  if (repeated !== undefined) return `lists "${repeated}" twice. List each property once.`;
  const missing = args.find((name) => !mayHaveProperty(target, name));
  if (missing !== undefined) {
    return `lists "${missing}", but the class has no such property. Correct the name, or add a property or a getter.`;
  }
  if (shape === null || shape.at(-1)?.isRest || shape.length === args.length) return null;
  return `must list ${shape.length} properties, one for each constructor parameter, but lists ${args.length}.`;
}

/** When `this` is passed to a function or indexed, the source does not show which properties it gets. */
const ESCAPING_THIS = /\bthis\s*[,)[]/;

/** Returns false only if it is certain that instances have no such property. */
function mayHaveProperty(target: Function, name: string): boolean {
  if (name in (target.prototype as object)) return true;
  return classChain(target).some(
    (type) => isNative(type) || sourceOf(type).includes(name) || ESCAPING_THIS.test(sourceOf(type)),
  );
}

function planParameter(
  { property, sources, hasDefault }: NamedParameter,
  secrecy: Secrecy,
  subject: ClassSubject,
): ArgumentPlan {
  const typed = sources.find(({ owner }) => Reflect.hasOwnMetadata(EMITTED_TYPES, owner));
  const type = typed && ownMetadataList(EMITTED_TYPES, typed.owner)[typed.index];
  const codec = declaredCodecOf(sources) ?? builtInCodec(type);
  return planArgument({
    job: subject.job,
    property,
    parameter: subject.prefix + property,
    codec: codec ?? plainCodec,
    type,
    ...secrecy,
    isInSecret: subject.isInSecret,
    optional:
      hasDefault ||
      sources.some(({ owner, index }) => ownMetadataList(OPTIONAL_PARAMETERS, owner).includes(index)),
    warning: codec === null && isClass(type) ? checkClassType(type, property, subject) : null,
  });
}

function declaredCodecOf(sources: ParameterShape['sources']): Codec | undefined {
  return sources.map(({ owner, index }) => parameterCodecs(owner).get(index)).find(Boolean);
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
