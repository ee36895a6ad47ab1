import type { AnyNode, Class, MethodDefinition, Pattern } from 'acorn';
import { type ConstructorWrites, type PropertyWrite, readConstructor } from './constructor-writes.js';
import { parseClass, passedParameter } from './syntax.js';

/** A parameter of a constructor in a chain of classes, for what its decorators and its type say. */
export interface ParameterSource {
  readonly owner: object;
  readonly index: number;
}

/** One constructor parameter: the property that holds it, or why there is none. */
export interface ParameterShape {
  /** For messages; a minifier may have shortened it. */
  readonly name: string;
  readonly property: string | null;
  readonly problem: string | null;
  readonly hasDefault: boolean;
  /** Its own class first, then the superclass's parameter that it is passed to. */
  readonly sources: readonly ParameterSource[];
}

/** null: the class's text cannot be read. */
export type ConstructorShape = readonly ParameterShape[] | null;

/** What a class and its own superclasses do with their constructor's parameters. Reads text, runs nothing. */
export function constructorShape(target: object): ConstructorShape {
  const parsed = parseClass(target);
  if (parsed === null) return isRootOfAllClasses(target) ? [] : null;
  const inherited = (): ConstructorShape => superShape(target, parsed.node);
  if (parsed.constructorMethod === null) return hideRedeclared(inherited(), parsed.node);
  const { value } = parsed.constructorMethod;
  const body = readConstructor(value);
  if (passesEverythingOn(parsed.constructorMethod, body)) {
    return hideRedeclared(hideRewritten(inherited(), body), parsed.node);
  }
  const passed = passedToSuper(body, inherited);
  const context = { body, fields: fieldNames(parsed.node) };
  return value.params.map((parameter, index) => {
    const read = readParameter(parameter, index);
    const superParameter = read.problem === null ? (passed.get(read.name) ?? null) : null;
    const resolved =
      read.problem === null
        ? resolveProperty(read.name, context, superParameter)
        : { property: null, problem: read.problem };
    return {
      name: read.name,
      property: resolved.property,
      problem: resolved.problem,
      hasDefault: read.hasDefault || resolved.defaulted === true,
      sources: [{ owner: target, index }, ...(superParameter?.sources ?? [])],
    };
  });
}

function superShape(target: object, node: Class): ConstructorShape {
  if (node.superClass == null) return [];
  const superclass: unknown = Object.getPrototypeOf(target);
  return typeof superclass === 'function' ? constructorShape(superclass) : null;
}

function isRootOfAllClasses(target: object): boolean {
  return target === Function.prototype || target === Object;
}

interface ReadParameter {
  readonly name: string;
  readonly hasDefault: boolean;
  readonly problem: string | null;
}

function readParameter(parameter: Pattern, index: number): ReadParameter {
  const hasDefault = parameter.type === 'AssignmentPattern';
  const pattern = hasDefault ? parameter.left : parameter;
  if (pattern.type === 'Identifier') return { name: pattern.name, hasDefault, problem: null };
  const problem = pattern.type === 'RestElement' ? 'is a rest parameter' : 'is destructured';
  return { name: `#${index + 1}`, hasDefault, problem };
}

/** `constructor(...args) { super(...args); … }` and `super(...arguments)`, as compilers write for class fields. */
function passesEverythingOn(method: MethodDefinition, body: ConstructorWrites): boolean {
  const [spread, ...others] = body.superArguments ?? [];
  if (spread?.type !== 'SpreadElement' || others.length > 0 || spread.argument.type !== 'Identifier')
    return false;
  const [rest, ...more] = method.value.params;
  if (rest === undefined) return spread.argument.name === 'arguments';
  return (
    more.length === 0 &&
    rest.type === 'RestElement' &&
    rest.argument.type === 'Identifier' &&
    rest.argument.name === spread.argument.name
  );
}

const TWICE = 'arrives more than once';

/** Which of the superclass's parameters each name is handed to as it is, or with a `??` default. */
function passedToSuper(
  body: ConstructorWrites,
  inherited: () => ConstructorShape,
): Map<string, ParameterShape> {
  const passed = new Map<string, ParameterShape>();
  const given = body.superArguments ?? [];
  const shape = given.length === 0 ? null : inherited();
  for (const [index, argument] of given.entries()) {
    // Behind a spread the places are unknown.
    if (argument.type === 'SpreadElement') break;
    const superParameter = shape?.[index];
    const name = passedName(argument);
    if (superParameter === undefined || name === null) continue;
    passed.set(
      name,
      passed.has(name) ? { ...superParameter, property: null, problem: TWICE } : superParameter,
    );
  }
  return passed;
}

function passedName(argument: AnyNode): string | null {
  return argument.type === 'Identifier' ? (passedParameter(argument)?.name ?? null) : null;
}

function fieldNames(node: Class): ReadonlySet<string> {
  const names = node.body.body.flatMap((member) => {
    if (member.type !== 'PropertyDefinition' || member.static || member.computed) return [];
    return member.key.type === 'Identifier' ? [member.key.name] : [];
  });
  return new Set(names);
}

/** A field of a subclass is initialized after the superclass's constructor assigned its own. */
function hideRedeclared(shape: ConstructorShape, node: Class): ConstructorShape {
  return hide(shape, fieldNames(node), 'is held by a field that a subclass declares again');
}

function hideRewritten(shape: ConstructorShape, body: ConstructorWrites): ConstructorShape {
  const rewritten = new Set(body.writes.map((write) => write.property));
  return hide(shape, rewritten, 'is held by a property that a subclass assigns again');
}

function hide(shape: ConstructorShape, names: ReadonlySet<string>, problem: string): ConstructorShape {
  if (shape === null || names.size === 0) return shape;
  return shape.map((parameter) =>
    parameter.property !== null && names.has(parameter.property)
      ? { ...parameter, property: null, problem }
      : parameter,
  );
}

/** The class around a parameter. */
export interface ParameterContext {
  readonly body: ConstructorWrites;
  /** Names of the class's own fields. */
  readonly fields: ReadonlySet<string>;
}

export interface ResolvedProperty {
  readonly property: string | null;
  readonly problem: string | null;
  /** It is assigned as `p ?? …`. */
  readonly defaulted?: boolean;
}

/** The one property that holds a parameter's value unchanged, of its own class or through `super(…)`. */
export function resolveProperty(
  name: string,
  context: ParameterContext,
  superParameter: ParameterShape | null,
): ResolvedProperty {
  const { body } = context;
  if (body.changed.has(name)) return problem('gets another value in the constructor');
  const own = body.writes.filter((write) => valueName(write) === name);
  const properties = new Set(own.map((write) => write.property));
  const inherited = superParameter?.property ?? null;
  if (properties.size > 1 || (properties.size === 1 && inherited !== null && !properties.has(inherited))) {
    return problem('is assigned to more than one property');
  }
  const [property] = properties;
  if (property === undefined) return fromSuper(context, superParameter);
  if (property.startsWith('#')) {
    return problem(`is assigned to the private ${property}, which cannot be read`);
  }
  if (property === '__proto__') return problem('is assigned to __proto__, which is no property');
  if (!own.some((write) => write.always)) return problem('is assigned only under a condition');
  if (!keeps(property, name, body))
    return problem(`is held by "${property}", which gets other values as well`);
  return { property, problem: null, defaulted: own.some(isDefaulted) };
}

function fromSuper(context: ParameterContext, superParameter: ParameterShape | null): ResolvedProperty {
  if (superParameter === null) return problem('is not assigned to a property as it is');
  const { property } = superParameter;
  if (property === null) {
    return problem(`is passed to a superclass, where it ${superParameter.problem ?? ''}`);
  }
  if (context.fields.has(property)) return problem('is held by a field that a subclass declares again');
  if (context.body.writes.some((write) => write.property === property)) {
    return problem('is held by a property that a subclass assigns again');
  }
  return { property, problem: null, defaulted: superParameter.hasDefault };
}

/** Before it a field's initializer may stand, which older targets make an assignment; after it nothing may. */
function keeps(property: string, name: string, body: ConstructorWrites): boolean {
  const writes = body.writes.filter((write) => write.property === property);
  return writes.every((write) => write.always) && valueName(writes.at(-1)) === name;
}

function valueName(write: PropertyWrite | undefined): string | null {
  return write?.value == null ? null : (passedParameter(write.value)?.name ?? null);
}

function isDefaulted(write: PropertyWrite): boolean {
  return write.value !== null && passedParameter(write.value)?.defaulted === true;
}

function problem(text: string): ResolvedProperty {
  return { property: null, problem: text };
}
