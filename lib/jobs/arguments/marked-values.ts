// Which of a job's stored arguments are sensitive. Encryption, redaction and the checks of a push all ask here.
import { ENCRYPTED_ARGUMENT, type WireObject, type WireValue } from '../../contract/index.js';
import { nearMiss } from '../../internal/near-miss.js';
import { TAG } from './tagged-codec.js';
import { isWireObject, type Path, putOwn } from './wire-value.js';

/** What the plan of an argument says about its secrets. */
interface Marks {
  readonly property: string;
  readonly sensitive: boolean;
  readonly sensitiveFields?: readonly string[] | undefined;
  readonly parts?: readonly this[] | undefined;
}

export interface MarkedValue {
  /** It never leads into an array. */
  readonly path: Path;
  readonly value: WireValue;
}

export function markedValues(plans: readonly Marks[], args: WireObject, above: Path = []): MarkedValue[] {
  const found: MarkedValue[] = [];
  for (const { property, sensitive, sensitiveFields, parts } of plans) {
    if (!(sensitive || sensitiveFields || parts) || !Object.hasOwn(args, property)) continue;
    const [path, value] = [[...above, property], args[property] as WireValue];
    if (sensitive) found.push({ path, value });
    else if (sensitiveFields) markedFields(value, sensitiveFields, path).forEach((each) => found.push(each));
    else if (parts && isWireObject(value))
      markedValues(parts, value, path).forEach((each) => found.push(each));
  }
  return found;
}

/**
 * Returns the values that `fields` name, such as `token` or `card.number`. A name that leads nowhere must not leave a secret in
 * the clear. So a key that differs by a typo counts too, and so does the name's last part at any depth. A value that is not
 * an object counts as a whole, and so does an array.
 */
export function markedFields(value: WireValue, fields: readonly string[], path: Path = []): MarkedValue[] {
  if (!isWireObject(value) || fields.includes('')) return [{ path, value }];
  const keys = Object.keys(value);
  // This is the usual case, and each push asks twice.
  if (fields.every((field) => Object.hasOwn(value, field)) && !keys.some((key) => TAG.test(key)))
    return keys
      .filter((key) => fields.includes(key))
      .map((key) => ({ path: [...path, key], value: value[key] as WireValue }));
  /** What is sensitive under each key. An empty name stands for all of it. */
  const below = new Map<string, string[]>();
  const lost: string[] = [];
  for (const field of fields) {
    const [first, rest] = Object.hasOwn(value, field) ? [field, ''] : splitField(field);
    const key = Object.hasOwn(value, first) ? first : misspelled(first, keys);
    if (key !== first) lost.push(field);
    if (key !== undefined) below.getOrInsert(key, []).push(rest);
  }
  const lastParts = lost.flatMap((field) => partsOfField(field).slice(-1));
  return keys.flatMap((key) => {
    const inner = value[key] as WireValue;
    // A tag wraps the object that has the fields.
    if (TAG.test(key)) return markedFields(inner, fields, [...path, key]);
    if (lastParts.includes(key)) return { path: [...path, key], value: inner };
    const names = [...(below.get(key) ?? []), ...lastParts.filter((name) => hasKey(inner, name))];
    return names.length === 0 ? [] : markedFields(inner, names, [...path, key]);
  });
}

/** Where the fields are in the decoded value, and where a schema may add them. */
export function fieldPathsIn(value: WireValue, fields: readonly string[]): Path[] {
  const found = markedFields(value, fields).map(({ path }) => withoutTags(path));
  return [...found, ...fields.map(partsOfField)];
}

function withoutTags(path: Path): Path {
  return path.filter((key) => !TAG.test(key));
}

/** People also write `items[].token` and `items[0].token`. */
export function partsOfField(field: string): string[] {
  return field.split(/[.[\]]/).filter((part) => part.trim() !== '');
}

function splitField(field: string): [first: string, rest: string] {
  const [first = field, ...rest] = partsOfField(field);
  return [first, rest.join('.')];
}

function misspelled(name: string, keys: readonly string[]): string | undefined {
  const plain = (text: string): string => text.toLowerCase().replaceAll(/[-_\s]/g, '');
  const wanted = plain(name);
  // Another first letter makes another word, as in `code` and `mode`.
  const alike = keys.filter((key) => key[0] === name[0]);
  return keys.find((key) => plain(key) === wanted) ?? nearMiss(name, alike, 1) ?? undefined;
}

function hasKey(value: WireValue, name: string): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return (
    (isWireObject(value) && Object.hasOwn(value, name)) ||
    Object.values(value).some((each) => hasKey(each, name))
  );
}

/** Returns the values inside nested objects. An array is one value, and so is an object for which `isWhole` is true. */
export function leavesOf(
  value: WireValue,
  path: Path,
  isWhole?: (object: WireObject) => boolean,
): MarkedValue[] {
  if (!isWireObject(value) || isWhole?.(value)) return [{ path, value }];
  return Object.entries(value).flatMap(([key, inner]) => leavesOf(inner, [...path, key], isWhole));
}

/** Returns a copy with each of `replacements` at its path. It shares everything else with the original. */
export function withValuesAt(
  original: WireValue,
  replacements: readonly MarkedValue[],
  depth = 0,
): WireValue {
  const whole = replacements.find(({ path }) => path.length === depth);
  if (whole !== undefined) return whole.value;
  const copy: Record<string, WireValue> = isWireObject(original) ? { ...original } : {};
  for (const [key, inside] of Map.groupBy(replacements, ({ path }) => path[depth] as string))
    putOwn(copy, key, withValuesAt(copy[key] ?? null, inside, depth + 1));
  return copy;
}

/** What was encrypted in a job's arguments. */
export interface Decrypted {
  readonly paths: readonly Path[];
  /** The secrets that are only parts of those values. */
  readonly parts: readonly string[];
}

const DECRYPTED = Symbol('kinetis-queue:decrypted');
const NOTHING: Decrypted = { paths: [], parts: [] };

export function noteDecrypted(args: WireObject, decrypted: Decrypted): WireObject {
  return decrypted.paths.length === 0 ? args : Object.defineProperty(args, DECRYPTED, { value: decrypted });
}

export function decryptedIn(args: WireObject): Decrypted {
  return (Reflect.get(args, DECRYPTED) as Decrypted | undefined) ?? NOTHING;
}

/** Whether some of these arguments are sensitive, or may be. They can be encrypted or decrypted. */
export function mayHaveSecrets(plans: readonly Marks[], args: WireObject = {}): boolean {
  return (
    plans.some((plan) => plan.sensitive || plan.sensitiveFields || plan.parts) ||
    decryptedIn(args).paths.length > 0 ||
    Object(args[ENCRYPTED_ARGUMENT]).paths?.length > 0
  );
}

/** What the producer has encrypted is sensitive, even if the class in this process does not mark it. */
export function withProducersMarks<Plan extends Marks>(
  plans: readonly Plan[],
  args: WireObject,
): readonly Plan[] {
  return withMarksAt(plans, decryptedIn(args).paths);
}

function withMarksAt<Plan extends Marks>(plans: readonly Plan[], paths: readonly Path[]): readonly Plan[] {
  if (paths.length === 0) return plans;
  return plans.map((plan) => {
    const inside = paths.filter(([name]) => name === plan.property).map((path) => withoutTags(path.slice(1)));
    if (plan.sensitive || inside.length === 0) return plan;
    if (inside.some((path) => path.length === 0)) return { ...plan, sensitive: true };
    if (plan.parts) return { ...plan, parts: withMarksAt(plan.parts, inside) };
    // A key with a dot or a bracket can only be named at the top.
    const fields = inside.map((path) => (/[.[\]]/.test(path.join('')) ? String(path[0]) : path.join('.')));
    return { ...plan, sensitiveFields: [...new Set([...(plan.sensitiveFields ?? []), ...fields])] };
  });
}
