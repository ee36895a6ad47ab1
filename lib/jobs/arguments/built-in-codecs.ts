import { types } from 'node:util';
import type { WireValue } from '../../contract/index.js';
import { checkWireValue, copyWireValue, kindOf, Refusal } from './wire-value.js';

/** How one parameter's values travel. Refusals are returned, the argument's plan turns them into named errors. */
export interface Codec {
  encode(value: unknown): WireValue | Refusal;
  /** What it returns shares nothing with `value`. */
  decode(value: WireValue): unknown;
}

/** For parameters of which nothing is known: any wire value. */
export const plainCodec: Codec = { encode: encodePlain, decode: decodePlain };

/**
 * The value itself when JSON carries it: it becomes text at once, so that no copy is needed. Only a −0 makes one.
 */
export function encodePlain(value: unknown): WireValue | Refusal {
  const checked = checkWireValue(value);
  if (checked === null) return value as WireValue;
  return checked instanceof Refusal ? checked : (copyWireValue(value) ?? new Refusal('no wire value'));
}

/** A copy, so that a job that changes its arguments changes nothing of the delivery. */
export function decodePlain(value: WireValue): WireValue | Refusal {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value;
  const copy = copyWireValue(value);
  return copy === undefined ? new Refusal('a value that no push could have stored') : copy;
}

type Primitive = 'string' | 'number' | 'boolean';

/**
 * For parameters that TypeScript emitted as String, Number or Boolean. null passes: without strictNullChecks
 * `string | null` is emitted as String as well.
 */
function primitiveCodec(primitive: Primitive): Codec {
  const misfit = (value: unknown): Refusal =>
    new Refusal(`${kindOf(value)} where a ${primitive} is expected`, null, 'argument-type');
  return {
    encode: (value) => (typeof value === primitive || value === null ? encodePlain(value) : misfit(value)),
    decode: (value: WireValue) => {
      if (typeof value !== primitive && value !== null) return misfit(value);
      if (typeof value === 'number') return decodeNumber(value);
      return value;
    },
  };
}

function decodeNumber(value: number): number | Refusal {
  // JSON.parse makes Infinity of 1e400.
  if (!Number.isFinite(value)) return new Refusal('a number beyond the range of doubles');
  return value === 0 ? 0 : value;
}

export const stringCodec = primitiveCodec('string');
export const numberCodec = primitiveCodec('number');
export const booleanCodec = primitiveCodec('boolean');

/** RFC 3339 in UTC. What is written always has six digits of a second; a Date keeps three. */
const RFC3339_UTC = /^(\d{4}-\d\d-(\d\d)T\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z$/;

/** For parameters that are a Date, by emitted metadata or by `@Arg(Date)`. null passes, for `Date | null`. */
export const dateCodec: Codec = {
  encode(value: unknown): WireValue | Refusal {
    if (value === null) return null;
    if (typeof value !== 'object') return misfit(value);
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype === Date.prototype) return write(value);
    if (!types.isDate(value)) return misfit(value);
    // Date of another realm, or the real one while a test's clock stands in for it.
    if (Object.hasOwn(prototype as object, 'toISOString')) return write(value);
    return new Refusal('an instance of a subclass of Date', 'Pass a Date, or give the parameter a codec.');
  },
  decode(value: WireValue): unknown {
    if (value === null) return null;
    if (typeof value !== 'string') {
      return new Refusal(`${kindOf(value)} where the text of a Date is expected`, null, 'argument-type');
    }
    return read(value);
  },
};

function misfit(value: unknown): Refusal {
  return new Refusal(`${kindOf(value)} where a Date is expected`, null, 'argument-type');
}

function write(date: object): string | Refusal {
  const time = Date.prototype.getTime.call(date);
  if (Number.isNaN(time)) return new Refusal('an invalid Date');
  const text = Date.prototype.toISOString.call(date);
  if (text.length !== 24) return new Refusal('a Date outside the years 0 to 9999');
  return `${text.slice(0, 23)}000Z`;
}

function read(text: string): Date | Refusal {
  const parts = RFC3339_UTC.exec(text);
  if (parts !== null) {
    const date = new Date(`${parts[1]}.${`${parts[3] ?? ''}000`.slice(0, 3)}Z`);
    // The 30th of February parses, as a day in March, and 24:00 as the next day.
    if (date.getUTCDate() === Number(parts[2])) return date;
  }
  return new Refusal('text that is no time in RFC 3339, UTC');
}

/** An enum as a value, or a constant object used like one. */
export type EnumObject = { readonly [member: string]: string | number };

/** For an enum's members: they travel as their values. null passes, for `Status | null`. */
export function enumCodec(enumeration: EnumObject): Codec {
  const members: ReadonlySet<unknown> = new Set(enumMembers(enumeration));
  const check = (value: unknown): WireValue | Refusal =>
    value === null || members.has(value)
      ? ((Object.is(value, -0) ? 0 : value) as WireValue)
      : new Refusal(`a value that is none of the ${members.size} members of its enum`);
  return { encode: check, decode: check };
}

/** Whether an object can be an enum: at least one entry, strings and numbers only. */
export function isEnumObject(value: unknown): value is EnumObject {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  const entries = Object.values(value);
  return (
    entries.length > 0 &&
    entries.every((entry) => typeof entry === 'string' || Number.isFinite(entry as number))
  );
}

/** The values, without the reverse mapping (`Color[0] === 'Red'`) that TypeScript adds for numbers. */
function enumMembers(enumeration: EnumObject): (string | number)[] {
  return Object.entries(enumeration)
    .filter(([name, value]) => !(String(Number(name)) === name && enumeration[value] === Number(name)))
    .map(([, value]) => value);
}
