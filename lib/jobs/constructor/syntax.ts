import {
  type AnyNode,
  type Class,
  type Expression,
  type Options,
  parseExpressionAt,
  type Pattern,
} from 'acorn';

/** The source text of a class or function as it runs: compiled, and perhaps bundled and minified. */
export function sourceOf(target: object): string {
  return Function.prototype.toString.call(target);
}

export function isNative(target: object): boolean {
  return /\{\s*\[native code\]\s*\}\s*$/.test(sourceOf(target));
}

/** A class and its superclasses. */
export function classChain(target: Function): readonly Function[] {
  const parent: unknown = Object.getPrototypeOf(target);
  // The chain ends at Function.prototype, which is a function too, but has no `prototype`.
  return typeof parent === 'function' && 'prototype' in parent ? [target, ...classChain(parent)] : [target];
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

/** Returns no parameters if the method's source cannot be parsed. */
export function parseMethodParameters(method: object): readonly Pattern[] {
  const literal = parse(`({${sourceOf(method)}})`);
  const property = literal?.type === 'ObjectExpression' ? literal.properties[0] : undefined;
  return property?.type === 'Property' && property.value.type === 'FunctionExpression'
    ? property.value.params
    : [];
}

function parse(text: string, options: Partial<Options> = {}): Expression | null {
  try {
    return parseExpressionAt(text, 0, { ecmaVersion: 'latest', ...options });
  } catch {
    return null;
  }
}

/** Returns null for a destructured parameter or a rest parameter. */
export function parameterName(parameter: Pattern | undefined): string | null {
  const pattern = parameter?.type === 'AssignmentPattern' ? parameter.left : parameter;
  return pattern?.type === 'Identifier' ? pattern.name : null;
}

/** Returns the property in `this.name`, `this['name']` or `this.#name`, and null for any other node. */
export function ownPropertyName(node: AnyNode): string | null {
  if (node.type !== 'MemberExpression' || node.object.type !== 'ThisExpression') return null;
  if (node.property.type === 'PrivateIdentifier') return `#${node.property.name}`;
  if (!node.computed) return node.property.type === 'Identifier' ? node.property.name : null;
  return stringValue(node.property);
}

export function stringValue(node: AnyNode | undefined): string | null {
  return node?.type === 'Literal' && typeof node.value === 'string' ? node.value : null;
}

/** The part of an expression that gives its value. For `(count(), x)` and `a = x`, it is `x`. */
export function lastValue(node: Expression): Expression {
  if (node.type === 'AssignmentExpression' && node.operator === '=') return lastValue(node.right);
  const last = node.type === 'SequenceExpression' ? node.expressions.at(-1) : undefined;
  return last === undefined ? node : lastValue(last);
}

/** The variables and member expressions that a pattern or a declaration assigns to. */
export function assignedTargets(node: AnyNode | null | undefined): AnyNode[] {
  switch (node?.type) {
    case undefined:
      return [];
    case 'VariableDeclaration':
      return node.declarations.flatMap((declarator) => assignedTargets(declarator.id));
    case 'ObjectPattern':
      return node.properties.flatMap(assignedTargets);
    case 'Property':
      return assignedTargets(node.value);
    case 'ArrayPattern':
      return node.elements.flatMap(assignedTargets);
    case 'AssignmentPattern':
      return assignedTargets(node.left);
    case 'RestElement':
      return assignedTargets(node.argument);
    default:
      return node == null ? [] : [node];
  }
}

/** The children of a node, in source order. */
export function childrenOf(node: AnyNode): AnyNode[] {
  return Object.values(node)
    .flat()
    .filter((value): value is AnyNode => typeof (value as Partial<AnyNode> | null)?.type === 'string');
}

/** A variable that is used unchanged, or with a `??` fallback. */
export interface PassedVariable {
  readonly name: string;
  readonly hasFallback: boolean;
}

/**
 * Recognises `p` and `p ?? …`, and what compilers emit for the latter on older targets:
 * `p !== null && p !== void 0 ? p : …` and `null == p ? … : p`.
 */
export function passedVariable(node: Expression): PassedVariable | null {
  if (node.type === 'Identifier') return { name: node.name, hasFallback: false };
  if (node.type === 'LogicalExpression' && node.operator === '??' && node.left.type === 'Identifier') {
    return { name: node.left.name, hasFallback: true };
  }
  if (node.type !== 'ConditionalExpression') return null;
  const test = nullTest(node.test);
  const kept = test?.isTrueIfSet ? node.consequent : node.alternate;
  return kept.type === 'Identifier' && kept.name === test?.name
    ? { name: kept.name, hasFallback: true }
    : null;
}

function nullTest(node: Expression): { readonly name: string; readonly isTrueIfSet: boolean } | null {
  if (node.type === 'LogicalExpression' && node.operator !== '??') {
    const left = nullTest(node.left);
    const right = nullTest(node.right);
    const agree = left !== null && left.name === right?.name && left.isTrueIfSet === right.isTrueIfSet;
    return agree && left.isTrueIfSet === (node.operator === '&&') ? left : null;
  }
  if (node.type !== 'BinaryExpression' || !/^[!=]==?$/.test(node.operator)) return null;
  const tested = isNullish(node.left) ? node.right : isNullish(node.right) ? node.left : null;
  return tested?.type === 'Identifier'
    ? { name: tested.name, isTrueIfSet: node.operator.startsWith('!') }
    : null;
}

function isNullish(node: AnyNode): boolean {
  if (node.type === 'Literal') return node.raw === 'null';
  if (node.type === 'Identifier') return node.name === 'undefined';
  return node.type === 'UnaryExpression' && node.operator === 'void' && node.argument.type === 'Literal';
}
