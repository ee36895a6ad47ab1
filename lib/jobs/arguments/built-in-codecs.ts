import { types } from 'node:util';
import type { WireValue } from '../../contract/index.js';
import { flatText } from '../../internal/flat-text.js';
import type { Parse } from './schema-output.js';
import { BudgetExceeded, type SizeBudget } from './size-budget.js';
import { copyWireValue, InvalidValue, toWireValue, wrongType } from './wire-value.js';

/**
 * Converts one parameter's values. Both methods throw `InvalidValue`, and return nothing that is shared with their
 * input. Only the codec of an event class, which has arguments of its own, uses `undefinedArgs`.
 */
export interface Codec {
  encode(value: unknown, budget: SizeBudget, undefinedArgs: string[]): WireValue;
  decode(value: WireValue, undefinedArgs: readonly string[]): unknown;
  /** Returns the value that replaces undefined, or throws `InvalidValue`. Without it, undefined is always accepted. */
  whenMissing?(): unknown;
  /** The classes that `@Arg()` lists. Set only by `taggedCodec()`. */
  readonly classes?: readonly Function[];
  /** It runs a schema or a codec of the application, so the handler may get other data than is stored. */
  readonly isCustom?: boolean;
  /** Set only by `schemaCodec()`. `input` stores the value before the schema has seen it. */
  readonly schema?: {
    readonly input: Codec;
    readonly parse: Parse;
    /** Like `parse`, but its error always names the fields that the schema declares. */
    readonly check: Parse;
  };
}

/** For a parameter whose type is unknown at run time. It accepts any JSON value. */
export const plainCodec: Codec = {
  encode: (value, budget) => toWireValue(value, budget),
  decode: (value) => copyWireValue(value),
};

/** Every codec in this file accepts null, because without `strictNullChecks`, `string | null` is emitted as String. */
function primitiveCodec(type: 'string' | 'number' | 'boolean', advice: string): Codec {
  const checked = (value: unknown): unknown => {
    if (typeof value === type || value === null) return value;
    throw wrongType(value, `a ${type}`, advice);
  };
  return {
    encode: (value, budget) => toWireValue(checked(value), budget),
    decode: (value) => copyWireValue(checked(value)),
  };
}

const FROM_REQUEST = 'Route and query parameters are strings unless they go through a pipe such as';

export const stringCodec = primitiveCodec('string', 'Convert it to a string before you push the job.');
const numberCodec = primitiveCodec('number', `Convert it with Number(). ${FROM_REQUEST} ParseIntPipe.`);
export const booleanCodec = primitiveCodec('boolean', `Pass true or false. ${FROM_REQUEST} ParseBoolPipe.`);

/** A type that is stored as a string. */
interface TextFormat<T> {
  readonly name: string;
  /** How to get such a value from another one. */
  readonly convert: string;
  is(value: unknown): value is T;
  /** Throws `BudgetExceeded` instead of creating a text that is far too long. */
  write(value: T, budget: SizeBudget): string;
  /** Returns null if the text is invalid. */
  read(text: string): T | null;
}

export type TextCodec = Codec & Pick<TextFormat<unknown>, 'is' | 'write'>;

function textCodec<T>(format: TextFormat<T>): TextCodec {
  return {
    ...format,
    encode(value, budget) {
      if (value === null) return null;
      if (format.is(value)) return toWireValue(format.write(value, budget), budget);
      throw wrongType(value, `a ${format.name}`, `Convert it with ${format.convert}.`);
    },
    decode(value) {
      if (value === null) return null;
      if (typeof value !== 'string') throw wrongType(value, `a ${format.name} stored as a string`);
      const decoded = format.read(value);
      if (decoded === null) throw new InvalidValue(`a string that is not a valid ${format.name}`);
      return decoded;
    },
  };
}

const RFC3339_UTC = /^(\d{4}-\d\d-(\d\d)T\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z$/;

/** Writes RFC 3339 in UTC with six decimal places, of which a Date fills three. */
export const dateCodec = textCodec({
  name: 'Date',
  convert: 'new Date()',
  is: types.isDate,
  write(date) {
    // The second test accepts a Date of another realm, and a real Date while a test's fake clock replaces the class.
    const prototype = Object.getPrototypeOf(date) as object;
    if (prototype !== Date.prototype && !Object.hasOwn(prototype, 'toISOString')) {
      throw new InvalidValue('an instance of a subclass of Date', 'Convert it with new Date().');
    }
    if (Number.isNaN(Date.prototype.getTime.call(date))) {
      throw new InvalidValue('an invalid Date', 'Check the value that it was created from.');
    }
    const text = Date.prototype.toISOString.call(date);
    if (text.length !== 24) throw new InvalidValue('a Date outside the years 0 to 9999', 'Pass getTime().');
    return flatText(text.slice(0, 23), '000Z');
  },
  read(text) {
    const parts = RFC3339_UTC.exec(text);
    if (parts === null) return null;
    const date = new Date(`${parts[1]}.${`${parts[3] ?? ''}000`.slice(0, 3)}Z`);
    // February 30 parses as a day in March, and 24:00 as the next day.
    return date.getUTCDate() === Number(parts[2]) ? date : null;
  },
});

export const bigintCodec = textCodec<bigint>({
  name: 'bigint',
  convert: 'BigInt()',
  is: (value) => typeof value === 'bigint',
  write(value, budget) {
    // A digit holds less than 10 / 3 bits. Converting a huge bigint to find its length would take minutes.
    if (BigInt.asIntN(Math.ceil((budget.left * 10) / 3) + 1, value) !== value) throw new BudgetExceeded();
    return String(value);
  },
  read: (text) => (/^-?\d+$/.test(text) ? BigInt(text) : null),
});

export const bufferCodec = textCodec<Buffer>({
  name: 'Buffer',
  convert: 'Buffer.from()',
  is: (value) => Buffer.isBuffer(value),
  write(buffer, budget) {
    budget.assertRoom((buffer.length * 4) / 3);
    return buffer.toString('base64');
  },
  read(text) {
    // Buffer.from() skips invalid characters.
    const buffer = Buffer.from(text, 'base64');
    return buffer.toString('base64') === text ? buffer : null;
  },
});

/** An enum, or a constant object that is used as one. */
export type EnumObject = { readonly [member: string]: string | number };

function isEnumObject(value: unknown): value is EnumObject {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  const members = Object.values(value);
  return (
    members.length > 0 && members.every((member) => typeof member === 'string' || Number.isFinite(member))
  );
}

function enumCodec(enumeration: EnumObject): Codec {
  // TypeScript adds a reverse mapping for numbers, such as `Color[0] === 'Red'`. Those entries are not members.
  const members = new Set<unknown>(
    Object.entries(enumeration)
      .filter(([name, value]) => !(String(Number(name)) === name && enumeration[value] === Number(name)))
      .map(([, value]) => value),
  );
  const convert = (value: unknown): WireValue => {
    if (value === null || members.has(value)) return copyWireValue(value);
    throw new InvalidValue('not a member of its enum', 'Pass one of the members.');
  };
  return { encode: (value, budget) => toWireValue(convert(value), budget), decode: convert };
}

const CODECS = new Map<unknown, Codec>([
  [String, stringCodec],
  [Number, numberCodec],
  [Boolean, booleanCodec],
  [Date, dateCodec],
  [BigInt, bigintCodec],
  [Buffer, bufferCodec],
]);

/** Returns the codec for a type that the compiler emitted or that `@Arg()` names, or null if there is none. */
export function builtInCodec(type: unknown): Codec | null {
  // A test's fake clock may have replaced Date since this file was loaded.
  if (type === Date) return dateCodec;
  return CODECS.get(type) ?? (isEnumObject(type) ? enumCodec(type) : null);
}
