// Where the values of a constructor's arguments can go, as far as the source shows. Nothing is run. The order of statements
// and the scopes of names are ignored, so a flow may be found that never happens.
import type { AnyNode, CallExpression, Class, FunctionExpression } from 'acorn';
import { forwardsAllArguments } from './constructor-shape.js';
import { calleeName, ConstructorWrites } from './constructor-writes.js';
import { assignedTargets, childrenOf, declaredNames, ownPropertyName, stringValue } from './nodes.js';
import { constructorOf, parseClass } from './syntax.js';

/** Each place in `to` may get a value that is built from those in `from`. A place is a position, a variable or a property. */
export interface Flow {
  readonly from: readonly string[];
  readonly to: readonly string[];
}

/** An argument of the constructor that is `depth` classes above the first one. */
export function positionPlace(depth: number, index: number): string {
  return `${depth}[${index}]`;
}

export function propertyPlace(name: string): string {
  return `this.${name}`;
}

/** `chain` has a class and then its superclasses, with null for an unknown one. It covers at least `minPositions` arguments. */
export function flowsOfChain(chain: readonly (Function | null)[], minPositions: number): readonly Flow[] {
  const classes = chain.map((type) => type && parseClass(type));
  const constructors = classes.flatMap((node) => (node && constructorOf(node)) ?? []);
  const lengths = constructors.flatMap((each) => [
    each.params.length,
    ...superCallsIn(each).map((call) => call.arguments.length),
  ]);
  const count = Math.max(minPositions, ...lengths);
  const positionsAt = (depth: number): string[] =>
    Array.from({ length: count }, (_, index) => positionPlace(depth, index));
  return classes.flatMap((node, depth) => {
    const [own, inherited] = [positionsAt(depth), positionsAt(depth + 1)];
    // A constructor that cannot be read may pass any argument in any position.
    if (node === null) return { from: own, to: inherited };
    const constructor = constructorOf(node);
    const flows =
      constructor === null
        ? passedInOrder(own, inherited)
        : new ConstructorFlows(constructor, depth, own, inherited).all();
    return [...flows, ...memberFlows(node)];
  });
}

function passedInOrder(own: readonly string[], inherited: readonly string[]): Flow[] {
  return own.map((position, index) => ({ from: [position], to: inherited.slice(index, index + 1) }));
}

/** A getter, a method or a field is built from the properties that it reads. */
function memberFlows(node: Class): Flow[] {
  return node.body.body.flatMap((member) => {
    if (member.type === 'StaticBlock' || member.static || member.value == null) return [];
    const name = member.key.type === 'PrivateIdentifier' ? `#${member.key.name}` : keyName(member);
    if (name === null || name === 'constructor') return [];
    const read = nodesIn(member.value).flatMap((each) => ownPropertyName(each) ?? []);
    return { from: read.map(propertyPlace), to: [propertyPlace(name)] };
  });
}

class ConstructorFlows {
  readonly #locals: ReadonlySet<string>;
  readonly #variables: ReadonlySet<string>;

  constructor(
    private readonly source: FunctionExpression,
    private readonly depth: number,
    private readonly own: readonly string[],
    private readonly inherited: readonly string[],
  ) {
    const declarations = nodesIn(source.body).filter(
      (node) => node.type === 'VariableDeclarator' || node.type === 'FunctionDeclaration',
    );
    this.#locals = new Set(declarations.flatMap(({ id }) => declaredNames(id)));
    this.#variables = new Set(['arguments', ...source.params.flatMap(declaredNames), ...this.#locals]);
  }

  all(): Flow[] {
    const inBody = nodesIn(this.source).flatMap((node) => this.#flowsOf(node));
    return [...this.#intoParameters(), ...inBody, ...this.#intoSuper(inBody)];
  }

  #intoParameters(): Flow[] {
    const flows = this.source.params.flatMap((parameter, index) => {
      const isRest = parameter.type === 'RestElement';
      return { from: this.own.slice(index, isRest ? undefined : index + 1), to: this.#assigned(parameter) };
    });
    return [...flows, { from: this.own, to: [this.#variable('arguments')] }];
  }

  #intoSuper(inBody: readonly Flow[]): Flow[] {
    const calls = superCallsIn(this.source);
    const passed = calls.flatMap((call) => this.#read(call));
    const isChanged = inBody.some(({ to }) => to.some((place) => passed.includes(place)));
    if (!isChanged && forwardsAllArguments(this.source, ConstructorWrites.of(this.source)))
      return passedInOrder(this.own, this.inherited);
    // esbuild moves a conditional super() into an arrow function, whose own arguments it passes on.
    const arrows = nodesIn(this.source).filter(({ type }) => type === 'ArrowFunctionExpression');
    if (arrows.some((arrow) => superCallsIn(arrow).length > 0))
      return [{ from: this.own, to: this.inherited }];
    return calls.flatMap((call) => {
      const spread = call.arguments.findIndex(({ type }) => type === 'SpreadElement');
      return call.arguments.map((argument, index) => ({
        from: this.#read(argument),
        // Positions after a spread are unknown.
        to:
          spread === -1 || index < spread
            ? this.inherited.slice(index, index + 1)
            : this.inherited.slice(spread),
      }));
    });
  }

  #flowsOf(node: AnyNode): Flow[] {
    switch (node.type) {
      case 'AssignmentExpression':
      case 'AssignmentPattern':
      case 'ForInStatement':
      case 'ForOfStatement':
        return [{ from: this.#read(node.right), to: this.#assigned(node.left) }];
      case 'VariableDeclarator':
        return node.init ? [{ from: this.#read(node.init), to: this.#assigned(node.id) }] : [];
      case 'FunctionDeclaration':
        return node.id ? [{ from: this.#read(node.body), to: this.#assigned(node.id) }] : [];
      case 'ExpressionStatement':
        return discardedCalls(node.expression).flatMap((call) => this.#effectsOf(call));
      default:
        return [];
    }
  }

  /** A call whose result is not used changes something: its receiver, a local variable, or the target of `Object.assign()`. */
  #effectsOf(call: CallExpression): Flow[] {
    if (call.callee.type === 'Super') return [];
    const [first, ...others] = call.arguments;
    const isAssign = calleeName(call.callee) === 'assign';
    if (first?.type === 'ThisExpression') {
      // `Object.defineProperty()` and the helpers of compilers take the property's name next.
      const name = stringValue(others[0]);
      if (name !== null) return [{ from: this.#read(call), to: [propertyPlace(name)] }];
      if (isAssign) return others.flatMap((source) => this.#assignedToThis(source));
    }
    const from = this.#read(call);
    const locals = [...this.#locals]
      .map((name) => this.#variable(name))
      .filter((place) => from.includes(place));
    const receiver = call.callee.type === 'MemberExpression' ? call.callee.object : undefined;
    return [{ from, to: [...locals, ...this.#assigned(isAssign ? first : receiver)] }];
  }

  #assignedToThis(source: AnyNode): Flow[] {
    const entries = source.type === 'ObjectExpression' ? source.properties : [];
    return entries.flatMap((entry) => {
      const name = entry.type === 'Property' ? keyName(entry) : null;
      return name === null ? [] : { from: this.#read(entry), to: [propertyPlace(name)] };
    });
  }

  /** The places that an assignment changes. `options.token = …` changes `options`. */
  #assigned(pattern: AnyNode | undefined): string[] {
    return assignedTargets(pattern).flatMap((target) => {
      const isNested = target.type === 'MemberExpression' && ownPropertyName(target) === null;
      return isNested ? this.#assigned(target.object) : this.#read(target);
    });
  }

  /** The places that an expression mentions. */
  #read(node: AnyNode): string[] {
    if (node.type === 'Identifier') return this.#variables.has(node.name) ? [this.#variable(node.name)] : [];
    const property = ownPropertyName(node);
    if (property !== null) return [propertyPlace(property)];
    if (node.type === 'MemberExpression' && !node.computed) return this.#read(node.object);
    if (node.type === 'Property' && !node.computed) return this.#read(node.value);
    return childrenOf(node).flatMap((child) => this.#read(child));
  }

  #variable(name: string): string {
    return `${this.depth}.${name}`;
  }
}

/** Minifiers join statements with commas and `&&`. */
function discardedCalls(node: AnyNode): CallExpression[] {
  if (node.type === 'CallExpression') return [node];
  const joining = ['SequenceExpression', 'LogicalExpression', 'ConditionalExpression', 'ChainExpression'];
  return joining.includes(node.type) ? childrenOf(node).flatMap(discardedCalls) : [];
}

function superCallsIn(node: AnyNode): CallExpression[] {
  return nodesIn(node).filter(
    (each): each is CallExpression => each.type === 'CallExpression' && each.callee.type === 'Super',
  );
}

/** A node and all nodes below it, apart from nested classes, which have their own `this` and `super`. */
function nodesIn(node: AnyNode): AnyNode[] {
  return node.type.startsWith('Class') ? [] : [node, ...childrenOf(node).flatMap(nodesIn)];
}

function keyName({ key, computed }: { readonly key: AnyNode; readonly computed: boolean }): string | null {
  return key.type === 'Identifier' && !computed ? key.name : stringValue(key);
}
