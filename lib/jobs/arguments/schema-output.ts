// A job stores its schema's input, and its handler gets the output. These functions compare the two.
import { inspect, isDeepStrictEqual, types } from 'node:util';
import { orUndefined } from '../../internal/or-undefined.js';
import { findAtAnyTime } from '../../internal/past-clock.js';
import { isPlainObject, type Path, valueAt } from './wire-value.js';

export const REDACTED = '[redacted]';

/** Runs a schema, and throws if it rejects the input. */
export type Parse = (input: unknown) => unknown;

/** A record with arbitrary keys has no end of paths. Later ones get a short check at each push. */
const MAX_CHECKED_PATHS = 100;
/** A random choice among a few values is often the same twice. */
const REPEATS = 12;

/** Finds out whether a schema generates values, such as ids or times. Each attempt would then see other data. */
export class StabilityCheck {
  readonly #stable = new Set<string>();

  constructor(readonly parse: Parse) {}

  /** Most calls only compare. The schema runs again, on a `copy` of the input, until a change to a field has proved stable. */
  generatesValue(input: unknown, output: unknown, copy: () => unknown): boolean {
    const paths = changedPaths(input, output, '', []).filter((path) => !this.#stable.has(path));
    if (paths.length === 0) return false;
    const isThorough = this.#stable.size < MAX_CHECKED_PATHS;
    const differs = findAtAnyTime(() => {
      for (let left = isThorough ? REPEATS : 1; left > 0; left -= 1) {
        const next = this.parse(copy());
        // Two functions are never equal, but they print alike.
        if (!isDeepStrictEqual(output, next) && printed(output) !== printed(next)) return true;
      }
      return undefined;
    });
    if (differs) return true;
    if (isThorough) for (const path of paths.slice(0, MAX_CHECKED_PATHS)) this.#stable.add(path);
    return false;
  }
}

/** The fields that a schema looks for in vain. In its output, they hold defaults, and not what a transform has computed. */
function missingFields(parse: Parse, input: unknown): ReadonlySet<PropertyKey> {
  const missing = new Set<PropertyKey>();
  const has = (target: object, key: PropertyKey): boolean => {
    if (!(key in target)) missing.add(key);
    return key in target;
  };
  const get = (target: object, key: PropertyKey): unknown =>
    has(target, key) ? Reflect.get(target, key) : undefined;
  try {
    if (isPlainObject(input)) parse(new Proxy(input, { has, get }));
  } catch {
    // A schema that clones its input may reject a Proxy.
  }
  return missing;
}

function changedPaths(input: unknown, output: unknown, path: string, paths: string[]): string[] {
  if (isContainer(input) && isContainer(output)) {
    for (const key of Object.keys(output)) {
      if (input[key] !== output[key])
        changedPaths(input[key], output[key], Array.isArray(output) ? `${path}[]` : `${path}.${key}`, paths);
    }
  } else if (!isDeepStrictEqual(input, output)) {
    // A schema may keep a field's value, and generate one only if it is missing or empty.
    paths.push(input ? path : `${path}=${String(input)}`);
  }
  return paths;
}

function printed(value: unknown): string {
  return inspect(value, { depth: 8, maxArrayLength: null, maxStringLength: null });
}

/** The sensitive `fields` of an output, and every value that a transform has added, because it may be computed from them. */
export function secretParts(
  parse: Parse,
  input: unknown,
  output: unknown,
  fields: readonly Path[],
): unknown[] {
  if (typeof output !== 'object' || output === null) return [output];
  const named = fields.map((path) => valueAt(output, path));
  if (!isPlainObject(input)) return named;
  const added = Object.entries(output).filter(([key]) => !(key in input));
  if (added.length === 0) return named;
  const open = partsOf(Object.entries(input).filter(([key]) => !fields.some(([first]) => first === key)));
  const defaults = missingFields(parse, input);
  const computed = added
    .filter(([key, value]) => !defaults.has(key) || named.some((secret) => contains(value, secret)))
    .map(([, value]): unknown => value);
  return [...named, ...[...partsOf(computed)].filter((part) => !isContainer(part) && !open.has(part))];
}

/**
 * Reduces an input to what its output has too. A schema may strip or mask a secret, but it may also decrypt or add one, so
 * neither of the two is safe to show by itself.
 */
export function commonPart(input: unknown, output: unknown, fields: readonly Path[] = []): unknown {
  if (isDeepStrictEqual(input, output)) return input;
  // An older job may have a sensitive field under another name.
  const secrets = partsOf(fields.flatMap((path) => [valueAt(input, path), valueAt(output, path)]));
  /** `moved` has the values that the output holds in a new place. */
  const reduce = (stored: unknown, got: unknown, moved: ReadonlySet<unknown>): unknown => {
    if (typeof stored === 'string' && secrets.has(stored)) return got === undefined ? undefined : REDACTED;
    if (!isContainer(stored)) {
      // A stripped flag or small number may equal a default by chance.
      const isDistinct = got !== undefined || typeof stored === 'string' || Number(stored) > 100;
      return isDistinct && moved.has(stored) && !secrets.has(stored) ? stored : commonValue(stored, got);
    }
    const target = (typeof got === 'object' && got !== null ? got : {}) as Record<string, unknown>;
    const added = isPlainObject(got)
      ? Object.keys(got)
          .filter((key) => !(key in stored))
          .map((key) => target[key])
      : got;
    const within = got === undefined ? moved : partsOf(added);
    const entries = Object.entries(stored)
      .map(([key, value]) => [key, reduce(value, target[key], within)] as const)
      .filter(([, value]) => value !== undefined);
    if (entries.length === 0 && got === undefined) return undefined;
    return Array.isArray(stored) ? entries.map(([, value]) => value) : Object.fromEntries(entries);
  };
  const common = reduce(input, output, new Set());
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

/** Returns a value and everything in it. An output can have cycles, a getter in it is not called, and a proxy may throw. */
export function partsOf(value: unknown): Set<unknown> {
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part !== 'object' || part === null || ArrayBuffer.isView(part)) continue;
    if (types.isMap(part) || types.isSet(part)) for (const each of part.values()) parts.add(each);
    else for (const each of orUndefined(() => dataValuesOf(part)) ?? []) parts.add(each);
  }
  return parts;
}

function dataValuesOf(object: object): unknown[] {
  return Object.keys(object).map((key): unknown => Object.getOwnPropertyDescriptor(object, key)?.value);
}
