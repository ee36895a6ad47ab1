// Copies values between a worker and its child. The structured clone alone would throw for a function, and would drop the
// class and the fields of an error.
import { types } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import * as nest from '@nestjs/common';
import * as contract from '../../contract/index.js';

/** The result of `pack()`, which a channel can send. Channels use JSON, because that is faster for their usual messages. */
export type Packed = { readonly base64: string };

/** The error of an HTTP client or an ORM can refer to most of the process, so only this many of its levels are copied. */
const ERROR_DEPTH = 8;
const MAX_DEPTH = 200;
/** These may be inherited or not enumerable. */
const ERROR_FIELDS = ['name', 'message', 'stack', 'code', 'cause', 'errors'];
const ERROR_MARK = 'kinetis-queue:error';

/** An error's own class, the nearest class that both processes know, and its fields that are not enumerable. */
type ErrorMark = { readonly own: string; readonly known: string; readonly hidden: readonly string[] };
type Fields = Record<string, unknown>;

let errorClasses: ReadonlyMap<string, ErrorConstructor> | undefined;

function knownErrorClasses(): ReadonlyMap<string, ErrorConstructor> {
  const standard = {
    AggregateError,
    EvalError,
    RangeError,
    ReferenceError,
    SyntaxError,
    TypeError,
    URIError,
  };
  return (errorClasses ??= new Map(
    Object.entries<unknown>({ ...standard, ...nest, ...contract }).filter(
      (entry): entry is [string, ErrorConstructor] =>
        typeof entry[1] === 'function' && entry[1].prototype instanceof Error,
    ),
  ));
}

/** Never throws. Functions, symbols and whatever cannot be read become undefined, and instances become plain objects. */
export function pack(root: unknown): Packed {
  const copies = new Map<object, unknown>();
  // Level by level, so that an object which occurs twice is copied at the depth of its nearer occurrence.
  const unfilled: (() => void)[] = [];
  const copy = (value: unknown, depth: number): unknown => {
    if (typeof value === 'function' || typeof value === 'symbol') return undefined;
    if (typeof value !== 'object' || value === null || isClonedWhole(value)) return value;
    if (copies.has(value) || depth === 0) return copies.get(value);
    const isError = types.isNativeError(value) || value instanceof Error;
    const target = isError ? { [ERROR_MARK]: markOf(value) } : emptyLike(value);
    const copyPart = (part: unknown): unknown =>
      copy(part, Math.min(depth - 1, isError ? ERROR_DEPTH : Infinity));
    copies.set(value, target);
    unfilled.push(() => fill(target, value, copyPart, isError ? ERROR_FIELDS : []));
    return target;
  };
  const packed = orUndefined(() => copy(root, MAX_DEPTH));
  for (const fillNext of unfilled) orUndefined(fillNext);
  return { base64: orUndefined(() => encode(packed)) ?? encode(undefined) };
}

export function unpack({ base64 }: Packed): unknown {
  const copies = new Map<object, unknown>();
  const copy = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null || isClonedWhole(value)) return value;
    if (copies.has(value)) return copies.get(value);
    const mark = (value as Fields)[ERROR_MARK] as ErrorMark | undefined;
    const target = mark === undefined ? emptyLike(value) : emptyError(mark);
    copies.set(value, target);
    fill(target, value, copy, []);
    for (const key of mark?.hidden ?? []) Object.defineProperty(target, key, { enumerable: false });
    return target;
  };
  return copy(deserialize(Buffer.from(base64, 'base64')));
}

function encode(value: unknown): string {
  return serialize(value).toString('base64');
}

function isClonedWhole(value: object): boolean {
  return (
    types.isDate(value) || types.isRegExp(value) || types.isArrayBuffer(value) || ArrayBuffer.isView(value)
  );
}

function emptyLike(value: object): object {
  if (types.isMap(value)) return new Map();
  if (types.isSet(value)) return new Set();
  return Array.isArray(value) ? [] : {};
}

function fill(
  target: object,
  source: object,
  copy: (part: unknown) => unknown,
  alsoKeys: readonly string[],
): void {
  if (target instanceof Map)
    for (const [key, each] of source as typeof target) target.set(copy(key), copy(each));
  if (target instanceof Set) for (const each of source as typeof target) target.add(copy(each));
  for (const key of [...Object.keys(source), ...alsoKeys.filter((each) => each in source)]) {
    if (key === ERROR_MARK) continue;
    const value = orUndefined(() => copy((source as Fields)[key]));
    // An assignment would run a setter, such as that of `__proto__`.
    Object.defineProperty(target, key, { value, enumerable: true, writable: true, configurable: true });
  }
}

function markOf(error: Error): ErrorMark {
  let known = 'Error';
  let nearest: ErrorConstructor = Error;
  for (const [name, each] of knownErrorClasses())
    if (error instanceof each && each.prototype instanceof nearest) [known, nearest] = [name, each];
  const hidden = ERROR_FIELDS.filter((key) => key in error && !Object.keys(error).includes(key));
  return { own: String(error.constructor?.name), known, hidden };
}

/** It runs no constructor of the class. Logs and traces show the name of the class, so a stand-in carries that. */
function emptyError({ own, known }: ErrorMark): Error {
  const Known = knownErrorClasses().get(known) ?? Error;
  const Own =
    own === Known.name ? Known : Object.defineProperty(class extends Known {}, 'name', { value: own });
  return Reflect.construct(Error, [], Own);
}

function orUndefined<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
