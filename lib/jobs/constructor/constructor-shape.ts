import type { Class, FunctionExpression } from 'acorn';
import { ConstructorWrites } from './constructor-writes.js';
import { constructorOf, parameterName, parseClass } from './syntax.js';

/** The property that holds a parameter's value, or a phrase that says why there is none. */
type Assignment =
  | { readonly property: string; readonly problem: null; readonly hasDefault: boolean }
  | { readonly property: null; readonly problem: string; readonly hasDefault: boolean };

export type ParameterShape = Assignment & {
  /** For error messages. A minifier may have shortened it. It is null if the parameter is not a plain name. */
  readonly name: string | null;
  readonly isRest: boolean;
  /** Where its decorators and its type can be: on its own class, then on each superclass that it is passed to. */
  readonly sources: readonly { readonly owner: object; readonly index: number }[];
};

/** It is null if the source of the class or of a superclass cannot be read. */
export type ConstructorShape = readonly ParameterShape[] | null;

/** Finds the property that each constructor parameter is assigned to, by reading the source of the class. */
export function constructorShape(target: object): ConstructorShape {
  const node = parseClass(target);
  if (node === null) return target === Function.prototype || target === Object ? [] : null;
  const fields = fieldNames(node);
  const constructor = constructorOf(node);
  const body = constructor === null ? new ConstructorWrites() : ConstructorWrites.of(constructor);
  const inherited = superShape(target, node);
  if (constructor === null || forwardsAllArguments(constructor, body)) {
    return (
      inherited?.map((parameter) => ({ ...parameter, ...afterSubclass(parameter, fields, body) })) ?? null
    );
  }
  const passed = passedToSuper(body, inherited);
  return constructor.params.map((parameter, index) => {
    const name = parameterName(parameter);
    const isRest = parameter.type === 'RestElement';
    const inSuper = name === null ? undefined : passed.get(name);
    const assignment =
      name === null
        ? problem(isRest ? 'is a rest parameter' : 'is destructured')
        : assignmentOf(name, fields, body, inSuper);
    return {
      ...assignment,
      name,
      isRest,
      hasDefault: parameter.type === 'AssignmentPattern' || assignment.hasDefault,
      sources: [{ owner: target, index }, ...(inSuper?.sources ?? [])],
    };
  });
}

function superShape(target: object, node: Class): ConstructorShape {
  if (node.superClass == null) return [];
  const superclass: unknown = Object.getPrototypeOf(target);
  return typeof superclass === 'function' ? constructorShape(superclass) : null;
}

function fieldNames(node: Class): readonly string[] {
  return node.body.body.flatMap((member) => {
    if (member.type !== 'PropertyDefinition' || member.static || member.computed) return [];
    return member.key.type === 'Identifier' ? [member.key.name] : [];
  });
}

/** Compilers emit `constructor(...args) { super(...args); … }` or `super(...arguments)` for a class with fields. */
export function forwardsAllArguments(
  { params }: FunctionExpression,
  { superArguments }: ConstructorWrites,
): boolean {
  const [spread] = superArguments;
  if (
    superArguments.length !== 1 ||
    spread?.type !== 'SpreadElement' ||
    spread.argument.type !== 'Identifier'
  ) {
    return false;
  }
  const [rest] = params;
  if (rest === undefined) return spread.argument.name === 'arguments';
  return rest.type === 'RestElement' && parameterName(rest.argument) === spread.argument.name;
}

/** Maps each variable that is passed unchanged to `super(…)` to the superclass's parameter. */
function passedToSuper(body: ConstructorWrites, inherited: ConstructorShape): Map<string, ParameterShape> {
  const passed = new Map<string, ParameterShape>();
  for (const [index, argument] of body.superArguments.entries()) {
    // Positions after a spread are unknown.
    if (argument.type === 'SpreadElement') break;
    const parameter = inherited?.[index];
    if (parameter === undefined || argument.type !== 'Identifier') continue;
    const isRepeated = passed.has(argument.name);
    passed.set(
      argument.name,
      isRepeated ? { ...parameter, ...problem('arrives more than once') } : parameter,
    );
  }
  return passed;
}

/** Finds the one property that holds a parameter's value unchanged, in this class or through `super(…)`. */
function assignmentOf(
  name: string,
  fields: readonly string[],
  body: ConstructorWrites,
  inSuper: ParameterShape | undefined,
): Assignment {
  if (body.reassigned.has(name)) return problem('is reassigned in the constructor');
  const own = body.writes.filter((write) => write.value?.name === name);
  const property = own[0]?.property;
  if (property === undefined) {
    if (inSuper === undefined) return problem('is not assigned unchanged to a property');
    if (inSuper.property === null) return problem(`is passed to a superclass, where it ${inSuper.problem}`);
    const assignment = afterSubclass(inSuper, fields, body);
    return assignment.property === null ? problem(assignment.problem) : assignment;
  }
  if (own.some((write) => write.property !== property) || (inSuper?.property ?? property) !== property) {
    return problem('is assigned to more than one property');
  }
  if (property.startsWith('#'))
    return problem(`is assigned to the private field ${property}, which cannot be read`);
  if (property === '__proto__') return problem('is assigned to __proto__, which is not a property');
  if (!own.some((write) => write.always)) return problem('is assigned only under a condition');
  // An earlier write is allowed, because older targets compile a field's initializer to an assignment.
  const writes = body.writes.filter((write) => write.property === property);
  if (!writes.every((write) => write.always) || writes.at(-1)?.value?.name !== name) {
    return problem(`is assigned to "${property}", which gets other values too`);
  }
  return { property, problem: null, hasDefault: own.some((write) => write.value?.hasFallback) };
}

/** The fields and the constructor of a subclass run after the superclass's constructor, and can overwrite its work. */
function afterSubclass(inSuper: Assignment, fields: readonly string[], body: ConstructorWrites): Assignment {
  const { property, hasDefault } = inSuper;
  if (property !== null && fields.includes(property)) {
    return problem('is held by a field that a subclass declares again', hasDefault);
  }
  const isOverwritten = body.writes.some((write) => write.property === property);
  return isOverwritten ? problem('is held by a property that a subclass assigns again', hasDefault) : inSuper;
}

function problem(text: string, hasDefault = false): Assignment {
  return { property: null, problem: text, hasDefault };
}
