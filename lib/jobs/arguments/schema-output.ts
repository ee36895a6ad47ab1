// A job stores its schema's input, and its handler gets the output. These functions compare the two.
import { inspect, isDeepStrictEqual, types } from 'node:util';
import { isPlainObject } from './wire-value.js';

export const REDACTED = '[redacted]';

/** A record with arbitrary keys has no end of paths. Later ones are checked at each push, without the pause. */
const MAX_CHECKED_PATHS = 100;
const DAY_MS = 86_400_000;

/** Finds out whether a schema generates values, such as ids or times. Each attempt would then see other data. */
export class StabilityCheck {
  isUnstable = false;
  readonly #checked = new Set<string>();

  /** Most calls only compare. The schema runs `again` the first time that it changes a certain field. */
  check(input: unknown, output: unknown, again: () => unknown): void {
    if (this.isUnstable) return;
    const changes = changesOf(input, output, '', []).filter(({ path }) => !this.#checked.has(path));
    if (changes.length === 0) return;
    if (this.#checked.size < MAX_CHECKED_PATHS) {
      for (const { path } of changes.slice(0, MAX_CHECKED_PATHS)) this.#checked.add(path);
      // Date.now() must advance, and a push serializes its job synchronously.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1.1);
    }
    const second = again();
    this.isUnstable =
      // Two functions are never equal, but they print alike.
      (!isDeepStrictEqual(output, second) && printed(output) !== printed(second)) ||
      (changes.some(({ added }) => hasCurrentTime(added)) && !hasCurrentTime(input));
  }
}

interface Change {
  readonly path: string;
  readonly added: unknown;
}

function changesOf(input: unknown, output: unknown, path: string, changes: Change[]): Change[] {
  if (isContainer(input) && isContainer(output)) {
    for (const key of Object.keys(output)) {
      if (input[key] !== output[key])
        changesOf(input[key], output[key], Array.isArray(output) ? `${path}[]` : `${path}.${key}`, changes);
    }
  } else if (!isDeepStrictEqual(input, output)) {
    // A schema may keep a field's value, and generate one only if it is missing or empty.
    changes.push(input ? { path, added: undefined } : { path: `${path}=${String(input)}`, added: output });
  }
  return changes;
}

function printed(value: unknown): string {
  return inspect(value, { depth: 8, maxArrayLength: null, maxStringLength: null });
}

/** A time in seconds or days does not change during the check, so it is recognized by its value. */
function hasCurrentTime(value: unknown): boolean {
  return [...partsOf(value)].some((part) => {
    if (typeof part === 'number') return isNearNow(part) || isNearNow(part * 1_000);
    if (typeof part === 'string') return /^\d{4}-\d\d-\d\d/.test(part) && isNearNow(Date.parse(part));
    return types.isDate(part) && isNearNow(part.getTime());
  });
}

function isNearNow(ms: number): boolean {
  return Math.abs(ms - Date.now()) < 2 * DAY_MS;
}

/** Divides an output into the values that come from the sensitive `fields` of the input, and the others. */
export function splitOutput(
  input: unknown,
  output: unknown,
  fields: readonly string[] = [],
): { secret: unknown[]; open: unknown[] } {
  if (fields.length === 0) return { secret: [], open: [output] };
  if (typeof output !== 'object' || output === null) return { secret: [output], open: [] };
  const given = new Map(Object.entries(Object(input)));
  const isRenamed = fields.some((field) => given.has(field) && !(field in output));
  const secret = fields.map((field): unknown => Reflect.get(output, field));
  const open: unknown[] = [];
  for (const [key, value] of Object.entries(output)) {
    if (fields.includes(key)) continue;
    const isDerived =
      !given.has(key) &&
      (isRenamed || fields.some((field) => contains(value, given.get(field)))) &&
      ![...given].some(([name, other]) => !fields.includes(name) && isDeepStrictEqual(value, other));
    (isDerived ? secret : open).push(value);
  }
  return { secret, open };
}

/**
 * Reduces an input to what its output has too. A schema may strip or mask a secret, but it may also decrypt or add one, so
 * neither of the two is safe to show by itself.
 */
export function commonPart(input: unknown, output: unknown, fields?: readonly string[]): unknown {
  if (isDeepStrictEqual(input, output)) return input;
  const kept = partsOf(splitOutput(input, output, fields).open);
  const reduce = (stored: unknown, got: unknown): unknown => {
    if (!isContainer(stored)) return kept.has(stored) ? stored : commonValue(stored, got);
    const target = (typeof got === 'object' && got !== null ? got : {}) as Record<string, unknown>;
    // Otherwise the schema has only stripped the missing fields.
    const mayHaveMoved = !isPlainObject(got) || Object.keys(got).some((key) => !(key in stored));
    const entries = Object.entries(stored)
      .filter(([key]) => key in target || mayHaveMoved)
      .map(([key, value]) => [key, reduce(value, target[key])] as const)
      .filter(([, value]) => value !== undefined);
    if (entries.length === 0 && got === undefined) return undefined;
    return Array.isArray(stored) ? entries.map(([, value]) => value) : Object.fromEntries(entries);
  };
  const common = reduce(input, output);
  return common === undefined ? REDACTED : common;
}

function commonValue(stored: unknown, got: unknown): unknown {
  if (got === undefined) return undefined;
  if (!stored || types.isDate(got) || isDeepStrictEqual(stored, got) || contains(got, stored)) return stored;
  return (typeof got === 'string' || typeof got === 'number') && contains(stored, got) ? got : REDACTED;
}

function contains(whole: unknown, part: unknown): boolean {
  const text = textOf(part);
  return text !== '' && textOf(whole).includes(text);
}

function textOf(value: unknown): string {
  if (value === undefined || value === null || isPlainObject(value)) return '';
  return (types.isDate(value) ? value.toJSON() : String(value)).trim().toLowerCase();
}

function isContainer(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || isPlainObject(value);
}

/** Returns a value and everything in it. An output can have cycles, and a getter in it is not called. */
export function partsOf(value: unknown): Set<unknown> {
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part !== 'object' || part === null || ArrayBuffer.isView(part)) continue;
    if (types.isMap(part) || types.isSet(part)) for (const each of part.values()) parts.add(each);
    else for (const key of Object.keys(part)) parts.add(Object.getOwnPropertyDescriptor(part, key)?.value);
  }
  return parts;
}
