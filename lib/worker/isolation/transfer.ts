// Copies values between a worker and its child. The structured clone alone would throw for a function, would drop the
// class and the fields of an error, and would overflow the stack on a long chain of objects. So it gets a flat list of nodes.
import { types } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import * as nest from '@nestjs/common';
import * as contract from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { UNREDACTED } from '../../jobs/index.js';
import { cleanText } from '../../queue/index.js';

/** The result of `pack()`, which a channel can send. Channels use JSON, because that is faster for their usual messages. */
export type Packed = { readonly base64: string };

/** The largest copy of a result or an error. Each property counts `ENTRY_BYTES`, and strings and buffers add their length. */
export const MAX_COPY_MB = 5;
const MAX_COPY_BYTES = MAX_COPY_MB * 2 ** 20;
const ENTRY_BYTES = 50;
/** The room of each field of an error. A string or a list in it may use half of what is left, so that its neighbours fit too. */
const FIELD_BYTES = 512 * 1_024;
/** The error of an HTTP client or an ORM can refer to most of the process, so only this many of its levels are copied. */
const ERROR_DEPTH = 8;
/** These may be inherited or not enumerable. */
const ERROR_FIELDS = ['name', 'message', 'stack', 'code', 'cause', 'errors'];
/** The responses of HTTP clients inherit these as getters, and backoff functions read them. */
const RESPONSE_FIELDS = ['status', 'statusText', 'ok', 'url', 'headers'];
/** Listing the keys of a longer array would need much memory. */
const LONG_ARRAY = 10_000;
const EMPTY = {
  object: () => ({}),
  array: () => [],
  map: () => new Map(),
  set: () => new Set(),
  headers: () => new Headers(),
};

/** An error's own class, the nearest class that both processes know, and its fields that are not enumerable. */
type ErrorMark = { readonly own: string; readonly known: string; readonly hidden: readonly string[] };

/** One object. In its entries, `[index]` stands for another node. */
interface Node {
  readonly kind: keyof typeof EMPTY | ErrorMark;
  readonly entries: (readonly [key: unknown, value: unknown])[];
}

/** How many levels may follow a value, and the room that is left in the error's field that holds it. */
interface Place {
  readonly depth: number;
  readonly field: { bytes: number };
}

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
export function pack(value: unknown): Packed {
  return flatten(value, Infinity) as Packed;
}

/** Like `pack()`, but returns null for a value that is too large. A part of it would mislead. */
export function packResult(value: unknown): Packed | null {
  return flatten(value, MAX_COPY_BYTES);
}

/** Like `pack()`, but large strings and collections are shortened, and large buffers are left out. */
export function packError(error: unknown, redact = UNREDACTED): Packed {
  return flatten(error, MAX_COPY_BYTES, (text, length) => cleanText(text, length, redact)) as Packed;
}

/** Goes level by level, so the parts near the root get the room. Without `shorten`, it returns null if anything does not fit. */
function flatten(
  root: unknown,
  bytes: number,
  shorten?: (text: string, length: number) => string,
): Packed | null {
  const nodes = new Map<object, Node & Place & { readonly index: number }>();
  let isWhole = true;
  const roomIn = (field: Place['field']): number =>
    shorten ? Math.max(Math.floor(Math.min(field.bytes, bytes) / 2), ENTRY_BYTES) : bytes;
  const spend = (field: Place['field'], size: number): void => {
    field.bytes -= size;
    bytes -= size;
  };
  const refer = (value: unknown, { field, depth }: Place): unknown => {
    if (typeof value === 'function' || typeof value === 'symbol') return undefined;
    if (typeof value === 'object' && value !== null && !isClonedWhole(value)) {
      if (!nodes.has(value)) {
        if (depth === 0) return undefined;
        const kind = kindOf(value);
        const levels = typeof kind === 'string' ? depth : Math.min(depth, ERROR_DEPTH + 1);
        nodes.set(value, { kind, entries: [], index: nodes.size, depth: levels, field });
      }
      return [nodes.get(value)?.index];
    }
    const fits = sizeOf(value) <= roomIn(field);
    const kept = fits ? value : typeof value === 'string' ? shorten?.(value, roomIn(field)) : undefined;
    // This throws for a buffer that cannot be cloned, such as one that was transferred to a thread.
    if (isBuffer(kept)) serialize(kept);
    isWhole &&= fits;
    spend(field, sizeOf(kept));
    return kept;
  };
  const top = orUndefined(() => refer(root, { field: { bytes }, depth: Infinity }));
  for (const [source, { kind, entries, index, depth, field }] of nodes) {
    if (!isWhole && !shorten) break;
    const hasFields = shorten !== undefined && (index === 0 || typeof kind !== 'string');
    const maxEntries = (hasFields ? bytes / 2 : roomIn(field)) / ENTRY_BYTES;
    orUndefined(() => {
      for (const [key, value] of entriesOf(source, kind)) {
        const place = {
          field: hasFields ? { bytes: FIELD_BYTES } : field,
          depth: key === 'cause' ? depth : depth - 1,
        };
        if (Math.min(bytes, place.field.bytes) < 0 || entries.length >= maxEntries)
          return void (isWhole = false);
        spend(place.field, ENTRY_BYTES);
        entries.push([orUndefined(() => refer(key, place)), orUndefined(() => refer(value, place))]);
      }
    });
  }
  if (!isWhole && !shorten) return null;
  const list = [...nodes.values()].map(({ kind, entries }) => ({ kind, entries }));
  return { base64: serialize([top, list]).toString('base64') };
}

export function unpack({ base64 }: Packed): unknown {
  const [top, nodes] = deserialize(Buffer.from(base64, 'base64')) as [unknown, Node[]];
  const copies = nodes.map(({ kind }) => (typeof kind === 'string' ? EMPTY[kind]() : emptyError(kind)));
  const resolve = (value: unknown): unknown => (Array.isArray(value) ? copies[value[0] as number] : value);
  for (const [index, { kind, entries }] of nodes.entries()) {
    const copy = copies[index];
    for (const [key, each] of entries) {
      const value = resolve(each);
      const enumerable = typeof kind === 'string' || !kind.hidden.includes(key as string);
      if (copy instanceof Map) copy.set(resolve(key), value);
      else if (copy instanceof Set) copy.add(value);
      else if (kind === 'headers')
        orUndefined(() => (copy as Headers).append(key as string, value as string));
      // An assignment would run a setter, such as that of `__proto__`.
      else
        Object.defineProperty(copy, key as string, { value, enumerable, writable: true, configurable: true });
    }
  }
  return resolve(top);
}

function isBuffer(value: unknown): value is ArrayBuffer | ArrayBufferView {
  return types.isArrayBuffer(value) || ArrayBuffer.isView(value);
}

function isClonedWhole(value: object): boolean {
  return types.isDate(value) || types.isRegExp(value) || isBuffer(value);
}

function sizeOf(value: unknown): number {
  if (typeof value === 'string') return value.length;
  return isBuffer(value) ? value.byteLength : 0;
}

function kindOf(value: object): Node['kind'] {
  if (Error.isError(value) || value instanceof Error) return markOf(value);
  if (types.isMap(value)) return 'map';
  if (types.isSet(value)) return 'set';
  if (Reflect.get(value, Symbol.toStringTag) === 'Headers') return 'headers';
  return Array.isArray(value) ? 'array' : 'object';
}

function* entriesOf(source: object, kind: Node['kind']): Iterable<readonly [unknown, unknown]> {
  const isLong = Array.isArray(source) && source.length > LONG_ARRAY;
  if (isLong || kind === 'map' || kind === 'set' || kind === 'headers')
    return yield* (source as unknown[]).entries();
  for (const key of typeof kind === 'string' ? keysOf(source) : keysOfError(source))
    yield [key, orUndefined(() => Reflect.get(source, key) as unknown)];
}

function keysOf(source: object): string[] {
  return Object.keys(source).concat(
    RESPONSE_FIELDS.filter((key) => key in source && !Object.hasOwn(source, key)),
  );
}

/** Some HTTP clients make the response of their error a field that is not enumerable. */
function keysOfError(error: object): string[] {
  return [...new Set([...ERROR_FIELDS.filter((key) => key in error), ...Object.getOwnPropertyNames(error)])];
}

function markOf(error: Error): ErrorMark {
  let known = 'Error';
  let nearest: ErrorConstructor = Error;
  for (const [name, each] of knownErrorClasses())
    if (error instanceof each && each.prototype instanceof nearest) [known, nearest] = [name, each];
  const hidden = keysOfError(error).filter((key) => !Object.prototype.propertyIsEnumerable.call(error, key));
  return { own: String(error.constructor?.name), known, hidden };
}

/** It runs no constructor of the class. Logs and traces show the name of the class, so a stand-in carries that. */
function emptyError({ own, known }: ErrorMark): Error {
  const Known = knownErrorClasses().get(known) ?? Error;
  const Own =
    own === Known.name ? Known : Object.defineProperty(class extends Known {}, 'name', { value: own });
  return Reflect.construct(Error, [], Own);
}
