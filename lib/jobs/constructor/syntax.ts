import {
  type AnyNode,
  type Class,
  type Expression,
  type MethodDefinition,
  parseExpressionAt,
  type Pattern,
} from 'acorn';

/** A class from its own text, as the running JavaScript has it: compiled, bundled and minified as it may be. */
export interface ParsedClass {
  readonly node: Class;
  /** null: the superclass's constructor is inherited. */
  readonly constructorMethod: MethodDefinition | null;
}

/** null where the text is no class: native code, a bound function, a class transpiled down to a function. */
export function parseClass(target: object): ParsedClass | null {
  const expression = parseText(`(${Function.prototype.toString.call(target)})`);
  if (expression?.type !== 'ClassExpression') return null;
  const constructorMethod = expression.body.body.find(
    (member): member is MethodDefinition =>
      member.type === 'MethodDefinition' && member.kind === 'constructor',
  );
  return { node: expression, constructorMethod: constructorMethod ?? null };
}

function parseText(text: string): Expression | null {
  // A class of a script may use names that a module reserves, and the other way round.
  for (const sourceType of ['module', 'script'] as const) {
    try {
      return parseExpressionAt(text, 0, {
        ecmaVersion: 'latest',
        sourceType,
        allowAwaitOutsideFunction: sourceType === 'module',
        allowSuperOutsideMethod: true,
        // A nested class may use the private names of the one around it.
        checkPrivateFields: false,
      });
    } catch {
      continue;
    }
  }
  return null;
}

/** The names of a method's parameters as they are in its source, for messages; null for one that has none. */
export function parameterNames(method: object): readonly (string | null)[] {
  return parametersOf(method).map(nameOf);
}

/** Whether the last parameter of a method gathers all that are left. */
export function hasRestParameter(method: object): boolean {
  return parametersOf(method).at(-1)?.type === 'RestElement';
}

function parametersOf(method: object): readonly Pattern[] {
  if (typeof method !== 'function') return [];
  try {
    const literal = parseExpressionAt(`({${Function.prototype.toString.call(method)}})`, 0, {
      ecmaVersion: 'latest',
    });
    if (literal.type !== 'ParenthesizedExpression' && literal.type !== 'ObjectExpression') return [];
    const object = literal.type === 'ObjectExpression' ? literal : literal.expression;
    const property = object.type === 'ObjectExpression' ? object.properties[0] : undefined;
    if (property?.type !== 'Property' || property.value.type !== 'FunctionExpression') return [];
    return property.value.params;
  } catch {
    // Native or decorated beyond recognition: a message without names still has the positions.
    return [];
  }
}

function nameOf(parameter: Pattern): string | null {
  if (parameter.type === 'Identifier') return parameter.name;
  return parameter.type === 'AssignmentPattern' ? nameOf(parameter.left) : null;
}

/** The property's name in `this.name` or `this['name']`, null for all else; `#name` for a private one. */
export function ownPropertyName(node: AnyNode): string | null {
  if (node.type !== 'MemberExpression' || node.object.type !== 'ThisExpression') return null;
  if (node.property.type === 'PrivateIdentifier') return `#${node.property.name}`;
  if (!node.computed) return node.property.type === 'Identifier' ? node.property.name : null;
  return stringValue(node.property);
}

export function stringValue(node: AnyNode | undefined): string | null {
  return node?.type === 'Literal' && typeof node.value === 'string' ? node.value : null;
}

/** What an expression comes to when nothing is done to its value: `(count(), x)` and `a = x` are x. */
export function lastValue(node: Expression): Expression {
  if (node.type === 'ParenthesizedExpression') return lastValue(node.expression);
  if (node.type === 'AssignmentExpression' && node.operator === '=') return lastValue(node.right);
  const last = node.type === 'SequenceExpression' ? node.expressions.at(-1) : undefined;
  return last === undefined ? node : lastValue(last);
}

/** What a pattern, or a declaration, assigns to: names and member expressions. */
export function assignedTargets(node: AnyNode | null): AnyNode[] {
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

/** The children of a node, in the order of the text. */
export function childrenOf(node: AnyNode): AnyNode[] {
  const children: AnyNode[] = [];
  for (const value of Object.values(node)) {
    if (Array.isArray(value)) children.push(...value.filter(isNode));
    else if (isNode(value)) children.push(value);
  }
  return children;
}

function isNode(value: unknown): value is AnyNode {
  return typeof value === 'object' && value !== null && 'type' in value && typeof value.type === 'string';
}

/** A parameter as it is, or with a default for a missing one. */
export interface PassedParameter {
  readonly name: string;
  readonly defaulted: boolean;
}

/**
 * Reads `p` and `p ?? …`, and what compilers make of the second for older targets:
 * `p !== null && p !== void 0 ? p : …`, `null == p ? … : p`. null for all else.
 */
export function passedParameter(node: Expression): PassedParameter | null {
  if (node.type === 'Identifier') return { name: node.name, defaulted: false };
  if (node.type === 'LogicalExpression' && node.operator === '??') return defaulted(node.left);
  if (node.type !== 'ConditionalExpression') return null;
  const test = nullTest(node.test);
  if (test === null) return null;
  const kept = defaulted(test.present ? node.consequent : node.alternate);
  return kept?.name === test.name ? kept : null;
}

function defaulted(node: Expression): PassedParameter | null {
  return node.type === 'Identifier' ? { name: node.name, defaulted: true } : null;
}

interface NullTest {
  readonly name: string;
  /** The test holds when the name has a value. */
  readonly present: boolean;
}

function nullTest(node: Expression): NullTest | null {
  if (node.type === 'LogicalExpression' && node.operator !== '??') {
    const left = nullTest(node.left);
    const right = nullTest(node.right);
    const agree = left !== null && left.name === right?.name && left.present === right.present;
    return agree && left.present === (node.operator === '&&') ? left : null;
  }
  if (node.type !== 'BinaryExpression' || !/^[!=]==?$/.test(node.operator)) return null;
  const name = isNothing(node.left) ? node.right : isNothing(node.right) ? node.left : null;
  return name?.type === 'Identifier' ? { name: name.name, present: node.operator.startsWith('!') } : null;
}

function isNothing(node: AnyNode): boolean {
  if (node.type === 'Literal') return node.value === null && node.raw === 'null';
  if (node.type === 'Identifier') return node.name === 'undefined';
  return node.type === 'UnaryExpression' && node.operator === 'void' && node.argument.type === 'Literal';
}
