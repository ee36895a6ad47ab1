import {
  type Class,
  type Expression,
  type FunctionExpression,
  type Options,
  parseExpressionAt,
  type Pattern,
} from 'acorn';
import { orUndefined } from '../../internal/or-undefined.js';

/** The source text of a class or function as it runs: compiled, and perhaps bundled and minified. */
export function sourceOf(target: object): string {
  return Function.prototype.toString.call(target);
}

export function isNative(target: object): boolean {
  return /\{\s*\[native code\]\s*\}\s*$/.test(sourceOf(target));
}

export function classChain(target: Function): readonly Function[] {
  const parent: unknown = Object.getPrototypeOf(target);
  // The chain ends at Function.prototype, which is a function too, but has no `prototype`.
  return typeof parent === 'function' && 'prototype' in parent ? [target, ...classChain(parent)] : [target];
}

/** The prototype in the chain that declares a method. */
export function ownerOf(prototype: object | null, key: string | symbol): object | null {
  return prototype === null || Object.hasOwn(prototype, key)
    ? prototype
    : ownerOf(Reflect.getPrototypeOf(prototype), key);
}

/** Returns null for native code, a bound function, or a class that was compiled to an ES5 function. */
export function parseClass(target: object): Class | null {
  const text = `(${sourceOf(target)})`;
  // A nested class may use the private names of the class around it.
  const options = { allowSuperOutsideMethod: true, checkPrivateFields: false };
  // A script may use names that are reserved in a module, and the other way round.
  const expression = parse(text, { ...options, sourceType: 'module' }) ?? parse(text, options);
  return expression?.type === 'ClassExpression' ? expression : null;
}

export function constructorOf(node: Class): FunctionExpression | null {
  const method = node.body.body.find(
    (member) => member.type === 'MethodDefinition' && member.kind === 'constructor',
  );
  return method?.type === 'MethodDefinition' ? method.value : null;
}

/** Returns no parameters if the method's source cannot be parsed. */
export function parseMethodParameters(method: object): readonly Pattern[] {
  const literal = parse(`({${sourceOf(method)}})`);
  const property = literal?.type === 'ObjectExpression' ? literal.properties[0] : undefined;
  return property?.type === 'Property' && property.value.type === 'FunctionExpression'
    ? property.value.params
    : [];
}

function parse(text: string, options: Partial<Options> = {}): Expression | null {
  return orUndefined(() => parseExpressionAt(text, 0, { ecmaVersion: 'latest', ...options })) ?? null;
}

/** Returns null for a destructured parameter or a rest parameter. */
export function parameterName(parameter: Pattern | undefined): string | null {
  const pattern = parameter?.type === 'AssignmentPattern' ? parameter.left : parameter;
  return pattern?.type === 'Identifier' ? pattern.name : null;
}
