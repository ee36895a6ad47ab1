// A step such as `() => db.insert(…)` returns an instance of a driver's class. Its write has happened by then, so the step keeps
// the instance's data instead of failing.
import { types } from 'node:util';
import { isDataClass } from '../../jobs/arguments/tagged-codec.js';
import { defineOwn, isPlainObject } from '../../jobs/arguments/wire-value.js';
import { ownerOf, parseClass } from '../../jobs/constructor/syntax.js';

/** A deeper value or a longer array cannot be stored anyway. */
const MAX_LEVELS = 32;
const MAX_ELEMENTS = 256 * 1_024;

/** By prototype, because parsing a class is slow. */
const checkedPrototypes = new WeakMap<object, boolean>();

/**
 * Replaces each instance in a value with a plain object of its data fields, and `undefined` in an array with null. A part with
 * getters or hidden state stays as it is, so that the codec rejects it and says where it is. So does one that stands for a primitive.
 */
export function dataFieldsOf(root: unknown): unknown {
  const copies = new Map<object, object>();
  const copy = (value: unknown, level: number): unknown => {
    if (!isInspectable(value) || level > MAX_LEVELS) return value;
    if (copies.has(value)) return copies.get(value);
    const entries = Array.isArray(value) ? elementsOf(value) : fieldsOf(value);
    if (entries === null) return value;
    const target = Array.isArray(value) ? [] : {};
    copies.set(value, target);
    for (const [key, field] of entries) defineOwn(target, key, copy(field, level + 1));
    return target;
  };
  return copy(root, 0);
}

type Field = readonly [key: string, value: unknown];

function elementsOf(array: readonly unknown[]): Field[] | null {
  if (array.length > MAX_ELEMENTS || hasGettersOrSymbols(array)) return null;
  if (!isPostgresJsResult(array) && !hasDataClass(array)) return null;
  return Object.entries(array).map(([key, element]) => [key, element ?? null]);
}

function fieldsOf(object: object): Field[] | null {
  if (isMysqlColumn(object)) return Object.entries(object.inspect());
  if (!hasDataClass(object) || hasGettersOrSymbols(object) || standsForPrimitive(object)) return null;
  const fields = Object.entries(object);
  if (fields.length < Object.getOwnPropertyNames(object).length) return null;
  if (isPlainObject(object)) return fields;
  // An internal field with functions, such as `_parsers` of pg, is part of the driver. One such as `_id` is data.
  const data = fields.filter(([key, field]) => !hasFunction(field, key.startsWith('_') ? 3 : 0));
  // An instance that has only functions keeps its state in their closures.
  return data.length === 0 && fields.length > 0 ? null : data;
}

/** Its elements are the rows. From version 4 on, its details are getters. */
function isPostgresJsResult(array: readonly unknown[]): boolean {
  return ['count', 'command', 'columns', 'statement'].every((detail) => detail in array);
}

/** mysql2 returns these next to its rows. Their getters only decode the column's names, which `inspect()` returns too. */
function isMysqlColumn(object: object): object is { inspect(): object } {
  const prototype = Reflect.getPrototypeOf(object);
  return Object.hasOwn(object, '_orgTableStart') && prototype !== null && Object.hasOwn(prototype, 'inspect');
}

function isInspectable(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !types.isProxy(value) && !ArrayBuffer.isView(value);
}

function hasFunction(value: unknown, levels: number): boolean {
  // A Decimal of big.js has a function in the field `constructor`, but must not be dropped like a part of a driver.
  if (levels === 0 || !isInspectable(value) || standsForPrimitive(value)) return typeof value === 'function';
  return descriptorsOf(value).some((field) => hasFunction(field.value, levels - 1));
}

/** Such as a Decimal. Its copy would turn into NaN or "[object Object]" wherever the handler uses it. */
function standsForPrimitive(object: object): boolean {
  // Only `Object.prototype` has no prototype. It is not compared, because Jest has its own.
  const owner = ownerOf(object, 'valueOf');
  const isOverridden = owner !== null && Reflect.getPrototypeOf(owner) !== null;
  const valueOf: unknown = isOverridden && Reflect.getOwnPropertyDescriptor(owner, 'valueOf')?.value;
  return typeof valueOf === 'function' || ownerOf(object, Symbol.toPrimitive) !== null;
}

function hasGettersOrSymbols(object: object): boolean {
  return hasGetters(object) || Object.getOwnPropertySymbols(object).length > 0;
}

function hasGetters(object: object): boolean {
  return descriptorsOf(object).some((field) => !('value' in field));
}

function descriptorsOf(object: object): PropertyDescriptor[] {
  return Object.values(Object.getOwnPropertyDescriptors(object));
}

/** Whether an object inherits nothing but methods. */
function hasDataClass(object: object): boolean {
  const prototype = Reflect.getPrototypeOf(object);
  // The prototype of a plain array is an array itself.
  if (prototype === null || isPlainObject(object) || Array.isArray(prototype)) return true;
  if (!checkedPrototypes.has(prototype))
    checkedPrototypes.set(prototype, addsOnlyMethods(prototype) && hasDataClass(prototype));
  return checkedPrototypes.get(prototype) === true;
}

function addsOnlyMethods(prototype: object): boolean {
  const type: unknown = Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value;
  // An instance with `then()` is a query that has not run.
  if (typeof type !== 'function' || hasGetters(prototype) || 'then' in prototype) return false;
  const members = parseClass(type)?.body.body ?? [];
  if (members.some((member) => 'key' in member && !member.static && member.key.type === 'PrivateIdentifier'))
    return false;
  return isDataClass(type) || Array.isArray(Reflect.getPrototypeOf(prototype));
}
