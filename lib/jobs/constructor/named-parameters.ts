import { firstRepeated, JobDeclarationException } from '../../contract/index.js';
import { type ConstructorShape, constructorShape, type ParameterShape } from './constructor-shape.js';
import { classChain, isNative, sourceOf } from './syntax.js';

/** A constructor parameter whose property is known. */
export interface NamedParameter extends Pick<ParameterShape, 'hasDefault' | 'sources'> {
  readonly property: string;
}

export interface ClassSubject {
  /** Begins an error message, such as "Job class SendMail". */
  readonly title: string;
  /** False for an event class, which has neither `@Job({ args })` nor `handle()`. */
  readonly isJob: boolean;
  /** The job's name, for error messages. */
  readonly job: string;
  /** What precedes each property in `undefinedArgs`, such as `payload.`. */
  readonly prefix: string;
}

/**
 * Returns the constructor's parameters with their properties, which come from `args` or else from the class's source.
 *
 * @throws JobDeclarationException if a parameter has no property of its own
 */
export function namedParameters(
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
      hasDefault: shape?.[index]?.hasDefault ?? (shape === null && index >= target.length),
      sources: shape?.[index]?.sources ?? [{ owner: target, index }],
    }));
  }
  if (shape === null) {
    throw new JobDeclarationException(
      `${subject.title}: the constructor cannot be read, because the class or a superclass is native code or was ` +
        `compiled to ES5. ${advice([], subject)}`,
    );
  }
  const problems = shape.flatMap(({ name, property, problem }, index) =>
    property === null ? [`parameter ${index + 1}${name === null ? '' : ` (${name})`} ${problem}`] : [],
  );
  if (problems.length > 0) {
    throw new JobDeclarationException(
      `${subject.title}: the constructor's arguments cannot be read from an instance, because ` +
        `${problems.join(', and ')}. ${advice(shape, subject)}`,
    );
  }
  const named = shape.filter((parameter) => parameter.property !== null);
  const repeated = firstRepeated(named.map(({ property }) => property));
  if (repeated === undefined) return named;
  throw new JobDeclarationException(
    `${subject.title}: two constructor parameters are assigned to "${repeated}". Give each its own property.`,
  );
}

function advice(shape: readonly ParameterShape[], { isJob }: ClassSubject): string {
  const assign = 'Assign each parameter unchanged to one property, as in "readonly email: string"';
  if (!isJob) return `${assign}.`;
  const names = shape.map(({ property, name }, index) => `'${property ?? name ?? `property${index + 1}`}'`);
  return `${assign}, or list the properties in order with @Job({ args: [${names.join(', ') || "'first', …"}] }).`;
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
