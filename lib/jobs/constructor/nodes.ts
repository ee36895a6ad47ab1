import type { AnyNode } from 'acorn';

/** The children of a node, in source order. */
export function childrenOf(node: AnyNode): AnyNode[] {
  return Object.values(node)
    .flat()
    .filter((value): value is AnyNode => typeof (value as Partial<AnyNode> | null)?.type === 'string');
}

/** The variables and member expressions that a pattern or a declaration assigns to. */
export function assignedTargets(node: AnyNode | null | undefined): AnyNode[] {
  switch (node?.type) {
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

export function declaredNames(pattern: AnyNode | null | undefined): string[] {
  return assignedTargets(pattern).flatMap((target) => (target.type === 'Identifier' ? [target.name] : []));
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
