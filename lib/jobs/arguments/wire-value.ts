import { types } from 'node:util';
import type { ReconstructionReason, WireObject, WireValue } from '../../contract/index.js';
import type { SizeBudget } from './size-budget.js';

/** How deeply the arrays and objects of one argument may be nested. */
const MAX_LEVELS = 32;

/** A longer path is shown without its middle. */
const MAX_PATH_SEGMENTS = 8;

/** Thrown by a codec. `planArgument()` turns it into a public exception. It never contains a payload key or value. */
export class InvalidValue extends Error {
  readonly #segments: string[] = [];

  constructor(
    /** Completes the sentence "The value is …". */
    readonly problem: string,
    readonly advice: string | null = null,
    readonly reason: ReconstructionReason = 'argument-refused',
  ) {
    super(problem);
  }

  /** For example `[3].{0}`. An object's entry is identified by its position, because its key is application data. */
  get path(): string {
    const segments = this.#segments;
    return (
      segments.length <= MAX_PATH_SEGMENTS ? segments : [...segments.slice(0, 3), '…', ...segments.slice(-2)]
    ).join('');
  }

  within(segment: string): this {
    this.#segments.unshift(segment);
    return this;
  }
}

export function wrongType(value: unknown, expected: string, advice: string | null = null): InvalidValue {
  return new InvalidValue(`${kindOf(value)} instead of ${expected}`, advice, 'argument-type');
}

/** Unlike `describeType()`, this does not reveal even a length. */
function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== 'object') return `a ${typeof value}`;
  if (types.isDate(value)) return 'a Date';
  if (Buffer.isBuffer(value)) return 'a Buffer';
  if (Array.isArray(value)) return isPlainArray(value) ? 'an array' : 'an instance of a subclass of Array';
  return isPlainObject(value) ? 'an object' : 'an instance of a class';
}

/**
 * Returns the tag and the content to store `value` as `{ [tag]: content }`, a string to store in its place, or null to store
 * it as plain JSON. It must not spend the budget, but may check it before it creates a long text.
 */
export type Tagger = (
  value: unknown,
  budget: SizeBudget,
) => readonly [tag: string, content: string | object] | string | null;

export interface WireFormat {
  readonly tagger: Tagger | null;
  /** Replaces a lone surrogate with U+FFFD, instead of rejecting it. */
  readonly repairsText: boolean;
}

const PLAIN: WireFormat = { tagger: null, repairsText: false };

/**
 * Copies a value for storage. It drops undefined properties and turns -0 into 0, and throws `InvalidValue` for anything
 * else that JSON would change. It never calls a getter or a `toJSON()` of a plain object. It throws `BudgetExceeded` as soon
 * as the copy is too large.
 */
export function toWireValue(value: unknown, budget: SizeBudget, format = PLAIN, level = 0): WireValue {
  if (typeof value === 'string') return textToWire(value, 'a string', budget, format);
  if (typeof value === 'number') {
    budget.spend(budget.isLarge ? lengthOfNumber(value) : 1);
    return finiteNumber(value);
  }
  if (value === null || typeof value === 'boolean') {
    budget.spend(4);
    return value;
  }
  return budget.isLarge ? copyOnce(value, budget, format, level) : otherToWire(value, budget, format, level);
}

/** Inside `toWireValue()`, this closure would cost an allocation for every value. */
function copyOnce(value: unknown, budget: SizeBudget, format: WireFormat, level: number): WireValue {
  return budget.once(value, format, level, () => otherToWire(value, budget, format, level));
}

function otherToWire(value: unknown, budget: SizeBudget, format: WireFormat, level: number): WireValue {
  const tagged = format.tagger?.(value, budget);
  if (typeof tagged === 'string') return toWireValue(tagged, budget);
  if (tagged) {
    const [tag, content] = tagged;
    const inner = nextLevel(level);
    budget.spend(tag.length + 5);
    if (typeof content === 'string') return { [tag]: toWireValue(content, budget) };
    return { [tag]: objectToWire(content, budget, format, nextLevel(inner)) };
  }
  if (isPlainArray(value)) return arrayToWire(value, budget, format, nextLevel(level));
  if (isPlainObject(value)) return objectToWire(value, budget, format, nextLevel(level));
  throw new InvalidValue(kindOf(value), value === undefined ? 'Use null in an array.' : null);
}

/** Reading property descriptors would make the check of an array three times slower. */
// oxlint-disable-next-line typescript/unbound-method -- called on each array
const getterOf = Reflect.get(Object.prototype, '__lookupGetter__') as (this: object, key: number) => unknown;

/** An array that grows reserves room for this many elements. */
const RESERVED_ELEMENTS = 16;
/** Listing the keys of a longer array would create too many strings. */
const MAX_LISTED_KEYS = 1_000;

function arrayToWire(
  array: readonly unknown[],
  budget: SizeBudget,
  format: WireFormat,
  level: number,
): WireValue {
  const { length } = array;
  // The hole at the start of `new Array(n)` has a more helpful error than its size.
  const counted = 0 in array ? length : 0;
  budget.assertRoom(2 * counted);
  budget.spend(counted + 1);
  const copy: WireValue[] = [];
  try {
    for (let index = 0; index < length; index += 1) {
      if (getterOf.call(array, index) !== undefined) throw new InvalidValue('a getter', 'Pass its value.');
      copy.push(toWireValue(array[index], budget, format, level));
    }
  } catch (error) {
    throw error instanceof InvalidValue ? error.within(`[${copy.length}]`) : error;
  }
  if ((length > MAX_LISTED_KEYS ? Object.values(array) : Object.keys(array)).length !== length) {
    throw new InvalidValue('an array with extra properties', 'Pass an object that contains the array.');
  }
  assertNothingHidden(array);
  return budget.isLarge && length < RESERVED_ELEMENTS ? copy.slice() : copy;
}

function objectToWire(object: object, budget: SizeBudget, format: WireFormat, level: number): WireValue {
  const copy: Record<string, WireValue> = {};
  budget.spend(1);
  // Reflect.ownKeys() is twenty times slower.
  const keys = Object.getOwnPropertyNames(object);
  for (const key of keys) {
    try {
      const entry = Object.getOwnPropertyDescriptor(object, key);
      if (entry === undefined || !('value' in entry)) throw new InvalidValue('a getter', 'Pass its value.');
      if (!entry.enumerable) throw new InvalidValue('not enumerable', 'Pass a copy, such as { ...value }.');
      if (entry.value === undefined) {
        budget.skip();
        continue;
      }
      budget.spend(2);
      putOwn(copy, textToWire(key, 'a key', budget, format), toWireValue(entry.value, budget, format, level));
    } catch (error) {
      throw error instanceof InvalidValue ? error.within(`.{${keys.indexOf(key)}}`) : error;
    }
  }
  assertNothingHidden(object);
  return copy;
}

/** The length comes first, because reading a string that was built by `repeat()` or `+` allocates all of it. */
function textToWire(text: string, what: string, budget: SizeBudget, format: WireFormat): string {
  budget.spend(text.length + 2);
  if (text.isWellFormed()) return text;
  if (format.repairsText) return text.toWellFormed();
  throw new InvalidValue(`${what} with a lone surrogate`, 'Call toWellFormed() on it.');
}

/** It may lack a sign and the last decimal. */
function lengthOfNumber(value: number): number {
  const isInteger = Number.isSafeInteger(value);
  // Formatting is slow, and most fractions are amounts with one or two decimals.
  const isAmount = Math.abs(value) < 1e13 && Math.round(value * 100) / 100 === value;
  if (!isInteger && !isAmount) return String(value).length;
  let length = isInteger ? 1 : '0.1'.length;
  for (let power = 10; power <= Math.abs(value); power *= 10) length += 1;
  return length;
}

/** An own `toJSON` was already rejected as a function. This finds an inherited one, which would replace the value. */
function assertNothingHidden(container: { readonly toJSON?: unknown } | readonly unknown[]): void {
  if (Object.getOwnPropertySymbols(container).length > 0)
    throw new InvalidValue('an object with a symbol key');
  if (typeof Reflect.get(container, 'toJSON') === 'function') {
    throw new InvalidValue('an object with a toJSON() method', 'Pass what toJSON() returns.');
  }
}

/**
 * Copies a stored value, so that a job that changes its arguments does not change the delivery. Throws `InvalidValue`
 * for a value that no push could have stored.
 */
export function copyWireValue(value: unknown, level = 0): WireValue {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
  // JSON.parse() turns 1e400 into Infinity.
  if (typeof value === 'number') return finiteNumber(value);
  if (typeof value !== 'object') throw new InvalidValue(kindOf(value));
  const inner = nextLevel(level);
  if (Array.isArray(value)) return value.map((element) => copyWireValue(element, inner));
  // A spread copies rows of one shape several times faster than adding their properties does.
  const copy: Record<string, unknown> = { ...value };
  for (const key in copy) {
    const field = copy[key];
    if (isStoredAsItIs(field) || !Object.hasOwn(copy, key)) continue;
    // The property is an own one, so this is safe for `__proto__` too.
    copy[key] = copyWireValue(field, inner);
  }
  return copy as WireObject;
}

function isStoredAsItIs(value: unknown): boolean {
  if (typeof value === 'number') return value !== 0 && Number.isFinite(value);
  return value === null || typeof value === 'string' || typeof value === 'boolean';
}

function finiteNumber(value: number): number {
  if (!Number.isFinite(value)) throw new InvalidValue('NaN or infinite', 'Pass a finite number or null.');
  return value === 0 ? 0 : value;
}

function nextLevel(level: number): number {
  if (level < MAX_LEVELS) return level + 1;
  throw new InvalidValue(
    `circular, or nested more than ${MAX_LEVELS} levels deep`,
    'Pass ids instead of objects.',
  );
}

/** The keys that lead to a nested value. */
export type Path = readonly string[];

export function valueAt(value: unknown, path: Path): unknown {
  return path.reduce((outer, key) => Reflect.get(Object(outer), key), value);
}

/** Sets an own property. Assigning to `__proto__` would change the prototype instead. */
export function putOwn<Value>(object: Record<string, Value>, key: string, value: Value): void {
  if (key === '__proto__') defineOwn(object, key, value);
  else object[key] = value;
}

/** Sets an own property without calling a setter. Returns false if the object does not allow it. */
export function defineOwn(object: object, key: string, value: unknown): boolean {
  return Reflect.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
}

export function isWireObject(value: WireValue | undefined): value is WireObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Accepts objects of any realm, because Jest runs tests in their own. It does not trust a `constructor` key. */
export function isPlainObject(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  const prototype = Reflect.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || isObjectPrototype(prototype);
}

function isPlainArray(value: unknown): value is readonly unknown[] {
  if (!Array.isArray(value)) return false;
  const prototype = Reflect.getPrototypeOf(value);
  if (prototype === Array.prototype) return true;
  return (
    Array.isArray(prototype) &&
    Object.hasOwn(prototype, 'flatMap') &&
    isObjectPrototype(Object.getPrototypeOf(prototype) as object)
  );
}

function isObjectPrototype(prototype: object): boolean {
  return (
    Object.getPrototypeOf(prototype) === null &&
    Object.hasOwn(prototype, 'isPrototypeOf') &&
    Object.hasOwn(prototype, 'propertyIsEnumerable')
  );
}
