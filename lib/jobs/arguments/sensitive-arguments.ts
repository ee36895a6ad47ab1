// Finds the arguments of a class that its marks, and those of its superclasses, apply to. A marked parameter makes secret
// whatever a subclass builds it from, and whatever is built from any of those. In doubt, an argument is sensitive.
import type { ParameterShape } from '../constructor/constructor-shape.js';
import { constructorOf, parseClass } from '../constructor/syntax.js';
import { type Flow, flowsOfChain, positionPlace, propertyPlace } from '../constructor/value-flows.js';
import { parameterCodecs } from './arg.decorator.js';
import type { ArgumentPlan } from './argument-plan.js';
import { classOfPrototype, isSecret, marksOf, prototypeChain, readHasSecrets } from './sensitive-marks.js';

export type Secrecy = Pick<ArgumentPlan, 'sensitive' | 'sensitiveFields'>;

export interface StoredParameter extends Pick<ParameterShape, 'sources'> {
  readonly property: string;
  /** The source shows that the property holds the parameter's value unchanged. */
  readonly isUnchanged: boolean;
}

/** Returns a function that says what is sensitive in each of the `count` arguments of a class. */
export function secrecyOfArguments(
  target: Function,
  count: number,
): (parameter: StoredParameter, index: number) => Secrecy {
  if (!readHasSecrets(target)) return () => ({ sensitive: false });
  const chain = prototypeChain(target.prototype);
  const marks = chain.flatMap((prototype, depth) =>
    marksOf(prototype)
      .filter(isSecret)
      .map((mark) => ({ ...mark, prototype, depth })),
  );
  const positions = Math.max(count, ...marks.map(({ index }) => index + 1));
  const flows = flowsOfChain(chain.map(classOfPrototype), positions);
  const traced = marks.map((mark) => {
    const origins = follow(
      flows,
      placesOfParameter(mark.prototype, mark.depth, mark.index, positions),
      'to',
      'from',
    );
    return { ...mark, places: follow(flows, origins, 'from', 'to') };
  });
  return (parameter, index) => {
    const applying = traced.filter(
      ({ places }) => places.has(positionPlace(0, index)) || places.has(propertyPlace(parameter.property)),
    );
    if (applying.length === 0) return { sensitive: false };
    const keepsFields = applying.every(
      (mark) => !mark.sensitive && mark.sensitiveFields && hasShapeOf(parameter, mark.prototype, mark.index),
    );
    if (!keepsFields) return { sensitive: true };
    return { sensitive: false, sensitiveFields: applying.flatMap((mark) => mark.sensitiveFields ?? []) };
  };
}

/** The decorator of a rest parameter gets only its first position, but applies to all of them. */
function placesOfParameter(prototype: object, depth: number, index: number, positions: number): string[] {
  const type = classOfPrototype(prototype);
  const node = type && parseClass(type);
  const isRest = node !== null && constructorOf(node)?.params[index]?.type === 'RestElement';
  return Array.from({ length: isRest ? positions - index : 1 }, (_, offset) =>
    positionPlace(depth, index + offset),
  );
}

/** Returns the places that can be reached from `start`, along the flows or against them. */
function follow(
  flows: readonly Flow[],
  start: Iterable<string>,
  near: keyof Flow,
  far: keyof Flow,
): Set<string> {
  const places = new Set(start);
  for (const place of places) {
    const next = flows.filter((flow) => flow[near].includes(place)).flatMap((flow) => flow[far]);
    for (const each of next) places.add(each);
  }
  return places;
}

/** Whether an argument is stored with the fields of a marked parameter. A subclass's codec or schema may rename them. */
function hasShapeOf({ isUnchanged, sources }: StoredParameter, prototype: object, position: number): boolean {
  const depth = sources.findIndex(
    ({ owner, index }) => Reflect.get(owner, 'prototype') === prototype && index === position,
  );
  if (!isUnchanged || depth === -1) return false;
  return sources.slice(0, depth).every(({ owner, index }) => !parameterCodecs(owner).get(index)?.isCustom);
}
