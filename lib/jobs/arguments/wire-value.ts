import { types } from 'node:util';
import type { ReconstructionReason, WireValue } from '../../contract/index.js';

/** How many steps to a place are shown. */
const MAX_STEPS = 8;

/**
 * Why a value has no wire form, or a wire value does not fit its parameter. A value, not an error: the way to the
 * place is put together while the check returns, so that a check that finds nothing allocates nothing.
 */
export class Refusal {
  /** From the innermost outwards. */
  readonly #steps: string[] = [];

  constructor(
    /** What was expected or found, in words that hold no value. */
    readonly problem: string,
    /** What to do about it. */
    readonly mend: string | null = null,
    readonly reason: ReconstructionReason = 'argument-refused',
  ) {}

  /**
   * `[3].{0}`: list indexes, and ordinals of an object's entries; never a key, which is application data. Where it is
   * long, as in a cycle, the middle is left out.
   */
  get place(): string {
    const steps = this.#steps.toReversed();
    if (steps.length <= MAX_STEPS) return steps.join('');
    return `${steps.slice(0, 3).join('')}…${steps.slice(-2).join('')}`;
  }

  within(step: string): this {
    this.#steps.push(step);
    return this;
  }
}

/** What a value is, without a single character of it: unlike numbers in a log, a payload may be a secret. */
export function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (Array.isArray(value)) return 'an array';
  if (typeof value === 'object') return types.isDate(value) ? 'a Date' : 'an object';
  if (typeof value === 'number') return Number.isFinite(value) ? 'a number' : 'NaN or an infinity';
  return `a ${typeof value}`;
}

/**
 * True for `{}` of any realm (Jest gives tests one of their own) and for objects without a prototype. Decided by the
 * prototype, never by a `constructor` key, which is data.
 */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return true;
  return isRootPrototype(prototype as object);
}

/** True for an array of any realm, not for a subclass of Array. */
export function isPlainArray(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Array.prototype) return true;
  return (
    Array.isArray(prototype) &&
    Object.hasOwn(prototype, 'flatMap') &&
    isRootPrototype(Object.getPrototypeOf(prototype) as object)
  );
}

function isRootPrototype(prototype: object): boolean {
  return (
    Object.getPrototypeOf(prototype) === null &&
    Object.hasOwn(prototype, 'isPrototypeOf') &&
    Object.hasOwn(prototype, 'propertyIsEnumerable')
  );
}

/** How many arrays and objects may be nested in each other. */
export const MAX_WIRE_LEVELS = 32;

/** The value is fine but for a −0 somewhere, which is stored as 0. */
export const HOLDS_NEGATIVE_ZERO = Symbol('holds -0');

/** null: JSON carries the value and gives it back equal. */
export type WireCheck = null | typeof HOLDS_NEGATIVE_ZERO | Refusal;

const CODEC_MEND =
  'Pass what identifies it (an id, a plain object), or give the parameter a codec with @Arg(codec).';
const DATE_MEND =
  'A Date as a whole argument travels when its parameter is a Date or has @Arg(Date); inside a value pass ' +
  'toISOString(), or give the parameter a codec with @Arg(codec).';

const GETTER_MEND = 'Pass its value.';

/** Checks a value of any kind. Reads data properties only: no getter and no toJSON is ever called. */
export function checkWireValue(value: unknown, level = 0): WireCheck {
  switch (typeof value) {
    case 'string':
      return value.isWellFormed() ? null : new Refusal('text that holds a lone surrogate');
    case 'number':
      return checkNumber(value);
    case 'boolean':
      return null;
    case 'object':
      if (value === null) return null;
      return checkContainer(value, level + 1);
    case 'undefined':
      return new Refusal('undefined', 'Leave the entry out or pass null.');
    case 'bigint':
      return new Refusal('a bigint', 'Pass it as a string, or give the parameter a codec with @Arg(codec).');
    default:
      return new Refusal(`a ${typeof value}`, CODEC_MEND);
  }
}

function checkNumber(value: number): WireCheck {
  if (!Number.isFinite(value)) return new Refusal('NaN or an infinity');
  return Object.is(value, -0) ? HOLDS_NEGATIVE_ZERO : null;
}

function checkContainer(value: object, level: number): WireCheck {
  if (level > MAX_WIRE_LEVELS) {
    return new Refusal(`a value nested deeper than ${MAX_WIRE_LEVELS} levels, or a cycle`);
  }
  if (Array.isArray(value)) {
    return isPlainArray(value)
      ? checkArray(value, level)
      : new Refusal('an instance of a subclass of Array', CODEC_MEND);
  }
  if (isPlainObject(value)) return checkObject(value, level);
  return types.isDate(value)
    ? new Refusal('a Date', DATE_MEND)
    : new Refusal('an instance of a class', CODEC_MEND);
}

/** A third of the cost of a property descriptor, which on arrays is what a check would mostly spend. */
// oxlint-disable-next-line typescript/unbound-method -- called on each array
const getterOf = Reflect.get(Object.prototype, '__lookupGetter__') as (this: object, key: number) => unknown;

function checkArray(array: readonly unknown[], level: number): WireCheck {
  let outcome: WireCheck = null;
  for (let index = 0; index < array.length; index += 1) {
    const checked =
      getterOf.call(array, index) === undefined
        ? checkElement(array, index, level)
        : new Refusal('an accessor', GETTER_MEND);
    if (checked === null) continue;
    if (checked instanceof Refusal) return checked.within(`[${index}]`);
    outcome = checked;
  }
  if (Object.keys(array).length !== array.length) {
    return new Refusal('an array with properties of its own', 'Pass an object that holds both.');
  }
  return checkRest(array) ?? outcome;
}

function checkElement(array: readonly unknown[], index: number, level: number): WireCheck {
  const value = array[index];
  if (value === undefined && !Object.hasOwn(array, index))
    return new Refusal('a hole in an array', 'Fill it with null.');
  return checkWireValue(value, level);
}

function checkObject(object: object, level: number): WireCheck {
  let outcome: WireCheck = null;
  let ordinal = 0;
  // Not Reflect.ownKeys, which takes twenty times as long.
  for (const key of Object.getOwnPropertyNames(object)) {
    const checked = checkEntry(object, key, level);
    if (checked instanceof Refusal) return checked.within(`.{${ordinal}}`);
    outcome = checked ?? outcome;
    ordinal += 1;
  }
  return checkRest(object) ?? outcome;
}

function checkEntry(object: object, key: string, level: number): WireCheck {
  if (!key.isWellFormed()) return new Refusal('a key that holds a lone surrogate');
  const entry = Object.getOwnPropertyDescriptor(object, key);
  if (entry === undefined || !('value' in entry)) return new Refusal('an accessor', GETTER_MEND);
  if (entry.enumerable !== true)
    return new Refusal('a hidden property', 'Make it enumerable or leave it out.');
  return checkWireValue(entry.value, level);
}

function checkRest(container: object): Refusal | null {
  if (Object.getOwnPropertySymbols(container).length > 0) return new Refusal('a symbol as a key');
  return callsToJson(container);
}

/** A toJSON would replace the value; an own one is a function and refused as such, this finds an inherited one. */
function callsToJson(value: object): Refusal | null {
  return typeof (value as { readonly toJSON?: unknown }).toJSON === 'function'
    ? new Refusal('a value with toJSON', 'Pass what it returns.')
    : null;
}

/**
 * A copy that shares no array and no object with `value`; −0 becomes 0. undefined when the value is none that a push
 * could have made: nested too deep, a number beyond JSON's range, no JSON at all.
 */
export function copyWireValue(value: unknown, level = 0): WireValue | undefined {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return value;
    case 'number':
      if (!Number.isFinite(value)) return undefined;
      return value === 0 ? 0 : value;
    case 'object':
      if (value === null) return null;
      if (level === MAX_WIRE_LEVELS) return undefined;
      return Array.isArray(value) ? copyArray(value, level + 1) : copyObject(value, level + 1);
    default:
      return undefined;
  }
}

function copyArray(array: readonly unknown[], level: number): WireValue | undefined {
  const copy: WireValue[] = [];
  for (const element of array) {
    const copied = copyWireValue(element, level);
    if (copied === undefined) return undefined;
    copy.push(copied);
  }
  return copy;
}

function copyObject(object: object, level: number): WireValue | undefined {
  const copy: { [key: string]: WireValue } = {};
  for (const key of Object.keys(object)) {
    const copied = copyWireValue(Reflect.get(object, key), level);
    if (copied === undefined) return undefined;
    putOwn(copy, key, copied);
  }
  return copy;
}

/** Sets an own data property under any key: plain assignment of `__proto__` would change the prototype. */
export function putOwn<V>(object: { [key: string]: V }, key: string, value: V): void {
  if (key === '__proto__') {
    Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
  } else {
    object[key] = value;
  }
}
