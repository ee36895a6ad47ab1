import type { AnyNode, AssignmentExpression, CallExpression, Expression, FunctionExpression } from 'acorn';
import { assignedTargets, childrenOf, declaredNames, ownPropertyName, stringValue } from './nodes.js';

interface PropertyWrite {
  readonly property: string;
  /** The variable that is assigned, or null if the property gets any other value. */
  readonly value: PassedVariable | null;
  /** The write happens every time the constructor runs. */
  readonly always: boolean;
}

/** The helper functions that compilers call to define a class field. */
const DEFINE_HELPERS = new Set(['_define_property', '_defineProperty', '__publicField', '__defNormalProp']);

/** The children of each node type that may not run. */
const CONDITIONAL_PARTS: { readonly [type: string]: readonly string[] } = {
  IfStatement: ['consequent', 'alternate'],
  ConditionalExpression: ['consequent', 'alternate'],
  LogicalExpression: ['right'],
  AssignmentPattern: ['right'],
  SwitchStatement: ['cases'],
  ForStatement: ['body', 'update'],
  ForInStatement: ['body', 'left'],
  ForOfStatement: ['body', 'left'],
  WhileStatement: ['body'],
  TryStatement: ['block', 'handler'],
};

/** Finds what a constructor writes by walking its syntax tree. Nothing is run. */
export class ConstructorWrites {
  readonly writes: PropertyWrite[] = [];
  /** The parameters that are assigned a new value. */
  readonly reassigned = new Set<string>();
  readonly #superCalls: CallExpression[] = [];

  static of(constructor: FunctionExpression): ConstructorWrites {
    const found = new ConstructorWrites();
    for (const parameter of constructor.params) {
      if (parameter.type === 'AssignmentPattern') found.#visit(parameter.right, false, []);
    }
    found.#visit(constructor.body, true, []);
    return found;
  }

  /** The arguments of `super(…)`. It is empty unless there is exactly one such call. */
  get superArguments(): readonly AnyNode[] {
    const [call, ...others] = this.#superCalls;
    return call === undefined || others.length > 0 ? [] : call.arguments;
  }

  /** `outer` has the names that enclosing blocks and functions declare. Minifiers reuse the parameters' names there. */
  #visit(node: AnyNode, always: boolean, outer: readonly string[]): void {
    const shadowed = [...outer, ...namesDeclaredBy(node)];
    switch (node.type) {
      case 'ClassDeclaration':
      case 'ClassExpression':
        // It has its own `this`. Its computed names and its `extends` clause are not examined.
        return;
      case 'FunctionDeclaration':
      case 'FunctionExpression': {
        // It has its own `this`, but can still reassign the constructor's parameters.
        const inner = new ConstructorWrites();
        inner.#visitChildren(node, false, shadowed);
        for (const name of inner.reassigned) this.reassigned.add(name);
        return;
      }
      case 'AssignmentExpression':
        this.#readAssignment(node, always, shadowed);
        break;
      case 'VariableDeclarator':
        if (node.init) this.#readTargets(node.id, always, shadowed);
        break;
      case 'UpdateExpression':
      case 'UnaryExpression':
        if (['++', '--', 'delete'].includes(node.operator))
          this.#readTargets(node.argument, always, shadowed);
        break;
      case 'ForInStatement':
      case 'ForOfStatement':
        this.#readTargets(node.left, false, shadowed);
        break;
      case 'CallExpression':
        this.#readCall(node, always);
        break;
      default:
    }
    this.#visitChildren(node, always && node.type !== 'ArrowFunctionExpression', shadowed);
  }

  #visitChildren(node: AnyNode, always: boolean, shadowed: readonly string[]): void {
    const conditional = (CONDITIONAL_PARTS[node.type] ?? []).flatMap((part): unknown =>
      Reflect.get(node, part),
    );
    for (const child of childrenOf(node))
      this.#visit(child, always && !conditional.includes(child), shadowed);
  }

  #readAssignment(node: AssignmentExpression, always: boolean, shadowed: readonly string[]): void {
    const property = ownPropertyName(node.left);
    if (property === null || node.operator !== '=') return this.#readTargets(node.left, always, shadowed);
    const value = passedVariable(lastValue(node.right));
    this.writes.push({
      property,
      value: value !== null && shadowed.includes(value.name) ? null : value,
      always,
    });
  }

  #readTargets(pattern: AnyNode, always: boolean, shadowed: readonly string[]): void {
    for (const target of assignedTargets(pattern)) {
      const property = ownPropertyName(target);
      if (property !== null) this.writes.push({ property, value: null, always });
      else if (target.type === 'Identifier' && !shadowed.includes(target.name))
        this.reassigned.add(target.name);
    }
  }

  /** Reads `super(…)`, `Object.defineProperty(this, 'x', { value })` and the compilers' helpers. */
  #readCall(node: CallExpression, always: boolean): void {
    if (node.callee.type === 'Super') this.#superCalls.push(node);
    const [object, name] = node.arguments;
    const property = stringValue(name);
    if (object?.type !== 'ThisExpression' || property === null) return;
    const value = definedValue(node);
    if (value === undefined || (value.type === 'UnaryExpression' && value.operator === 'void')) return;
    this.writes.push({ property, value: passedVariable(lastValue(value)), always });
  }
}

function definedValue({ callee, arguments: [, , given] }: CallExpression): Expression | undefined {
  const name = calleeName(callee);
  if (name === 'defineProperty' && given?.type === 'ObjectExpression') {
    const entries = given.properties.filter((entry) => entry.type === 'Property');
    return entries.find(({ key }) => key.type === 'Identifier' && key.name === 'value')?.value;
  }
  return DEFINE_HELPERS.has(name) && given?.type !== 'SpreadElement' ? given : undefined;
}

export function calleeName(callee: AnyNode): string {
  if (callee.type === 'Identifier') return callee.name;
  // Bundlers emit `(0, helpers._define_property)(…)`, and SWC emits `_define_property._(…)`.
  if (callee.type === 'SequenceExpression') return calleeName(lastValue(callee));
  if (callee.type !== 'MemberExpression') return '';
  if (callee.property.type === 'Identifier' && callee.property.name !== '_') return callee.property.name;
  return calleeName(callee.object);
}

/** The names that a block, loop, switch, catch clause or function declares for its own scope. */
function namesDeclaredBy(node: AnyNode): string[] {
  switch (node.type) {
    case 'BlockStatement':
      return node.body.flatMap(lexicalNames);
    case 'SwitchStatement':
      return node.cases.flatMap((branch) => branch.consequent).flatMap(lexicalNames);
    case 'ForStatement':
      return lexicalNames(node.init);
    case 'ForInStatement':
    case 'ForOfStatement':
      return lexicalNames(node.left);
    case 'CatchClause':
      return declaredNames(node.param);
    case 'FunctionDeclaration':
    case 'FunctionExpression':
    case 'ArrowFunctionExpression':
      return [...node.params.flatMap(declaredNames), ...varNames(node.body)];
    default:
      return [];
  }
}

function lexicalNames(node: AnyNode | null | undefined): string[] {
  if (node?.type === 'VariableDeclaration') return node.kind === 'var' ? [] : declaredNames(node);
  return node?.type === 'FunctionDeclaration' || node?.type === 'ClassDeclaration'
    ? declaredNames(node.id)
    : [];
}

/** The names that are declared with `var` at any depth, except in nested functions. */
function varNames(node: AnyNode): string[] {
  if (/Function|Class/.test(node.type)) return [];
  const own = node.type === 'VariableDeclaration' && node.kind === 'var' ? declaredNames(node) : [];
  return [...own, ...childrenOf(node).flatMap(varNames)];
}

/** The part of an expression that gives its value. For `(count(), x)` and `a = x`, it is `x`. */
function lastValue(node: Expression): Expression {
  if (node.type === 'AssignmentExpression' && node.operator === '=') return lastValue(node.right);
  const last = node.type === 'SequenceExpression' ? node.expressions.at(-1) : undefined;
  return last === undefined ? node : lastValue(last);
}

/** A variable that is used unchanged, or with a `??` fallback. */
interface PassedVariable {
  readonly name: string;
  readonly hasFallback: boolean;
}

/**
 * Recognises `p` and `p ?? …`, and what compilers emit for the latter on older targets:
 * `p !== null && p !== void 0 ? p : …` and `null == p ? … : p`.
 */
function passedVariable(node: Expression): PassedVariable | null {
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
