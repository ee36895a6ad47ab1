import * as v from 'valibot';
import { firstRepeated, QueueConfigurationException } from '../../contract/index.js';
import { describe } from '../../internal/describe.js';
import {
  BOOLEAN,
  integer,
  must,
  oneOf,
  parseOptions,
  positive,
  type Schema,
} from '../../internal/options.js';

/** A flag or an environment variable. Validation, `--help` and the tables in the docs all come from this one definition. */
export interface Option<Value = unknown> {
  /** The flag without its dashes. */
  readonly flag?: string;
  /** The environment variable. If each connection has its own, `<NAME>` marks the place of the connection's name. */
  readonly variable?: string;
  /** Another name of the variable, which is read if `variable` is not set. */
  readonly alias?: string;
  /** The module's `worker` option accepts it too, under its key in the table. */
  readonly inModule?: boolean;
  /** The placeholder for the value in `--help`. A flag without one is a switch, which inverts the default. */
  readonly takes?: string;
  /** The flag can be repeated to add to a list. */
  readonly repeatable?: boolean;
  readonly summary: string;
  readonly default?: NoInfer<Value>;
  /** Describes the default, if `default` is absent or does not explain itself. */
  readonly defaultText?: string;
  /** The value may be a URL. In any other server variable, a URL is rejected as misplaced. */
  readonly acceptsUrl?: boolean;
  /** Converts the text of a flag or a variable. Text that it cannot convert is passed on for the schema to reject. */
  readonly parse?: (text: string) => unknown;
  readonly schema: Schema<Value>;
}

export type OptionTable = Readonly<Record<string, Option>>;

type ValueOf<Row extends Option> = v.InferOutput<Row['schema']>;

/** The validated values of the options that the user set. */
export type Given<Table extends OptionTable> = { readonly [Key in keyof Table]?: ValueOf<Table[Key]> };

/** The values of all options, with defaults. */
export type Settings<Table extends OptionTable> = {
  readonly [Key in keyof Table]: Table[Key] extends { default: unknown }
    ? ValueOf<Table[Key]>
    : ValueOf<Table[Key]> | undefined;
};

export function withDefaults<Table extends OptionTable>(table: Table, given: Given<Table>): Settings<Table> {
  const entries = Object.entries(table).map(([key, option]) => [key, given[key] ?? option.default]);
  return Object.fromEntries(entries) as Settings<Table>;
}

export function describeDefault(option: Option): string {
  return option.defaultText ?? (option.default === Infinity ? 'no limit' : String(option.default ?? 'none'));
}

/** Validates a value. `source` names the flag, variable or option in the error message. */
export function checkOption<Value>(option: Option<Value>, source: string, value: unknown): Value {
  return parseOptions(source, option.schema, value, QueueConfigurationException);
}

/** Converts and validates the text of a flag or a variable. */
export function readOption<Value>(option: Option<Value>, source: string, text: string): Value {
  return checkOption(option, source, option.parse === undefined ? text : option.parse(text));
}

/** `Number()` alone would read an empty string as 0 and "0x10" as 16. */
function parseNumber(text: string): unknown {
  return /^(-?\d+(\.\d+)?|Infinity)$/.test(text.trim()) ? Number(text) : text;
}

function parseBoolean(text: string): unknown {
  const word = text.toLowerCase();
  return word === 'true' || word === 'false' ? word === 'true' : text;
}

// The kinds of options. Spread one into a row of a table.

export const TEXT = { schema: must('a non-empty string', v.pipe(v.string(), v.nonEmpty())) };
/** Any text is valid, so no error can show it. */
export const SECRET = { acceptsUrl: true, schema: v.string() };
export const TRUE_OR_FALSE = { parse: parseBoolean, schema: BOOLEAN };
export const SWITCH = { default: false, defaultText: 'off', schema: BOOLEAN };
export const COUNT = numeric(integer(1));
export const SECONDS = numeric(positive('seconds'), 'seconds');
export const PORT = numeric(integer(1, 65_535), 'port');

export function numeric(schema: Schema<number>, takes = 'number') {
  return { takes, parse: parseNumber, schema };
}

export function matching(pattern: RegExp, expected: string) {
  return { schema: must(expected, v.pipe(v.string(), v.regex(pattern))) };
}

/** A comma-separated list of distinct values. `items` describes them in the plural. */
export function listOf(pattern: RegExp, items: string) {
  const isInvalid = (item: unknown): boolean => typeof item !== 'string' || !pattern.test(item);
  const schema: Schema<readonly string[]> = v.pipe(
    must(
      `a non-empty list of ${items}`,
      v.custom<string[]>((list) => Array.isArray(list) && list.length > 0),
    ),
    v.check(
      (list) => !list.some(isInvalid),
      ({ input }) => `must list ${items}, but got ${describe(input.find(isInvalid))}.`,
    ),
    v.check(
      (list) => firstRepeated(list) === undefined,
      ({ input }) => `lists ${describe(firstRepeated(input))} twice. Remove one.`,
    ),
  );
  return { parse: (text: string) => text.split(',').map((item) => item.trim()), schema };
}

/** One of the keys of `spellings`. Case is ignored, and the listed alternative spellings are accepted too. */
export function choiceOf<Value extends string>(spellings: Readonly<Record<Value, readonly string[]>>) {
  const values = Object.keys(spellings) as Value[];
  const parse = (text: string): string => {
    const word = text.toLowerCase();
    return values.find((value) => value === word || spellings[value].includes(word)) ?? text;
  };
  return { parse, schema: oneOf<Value>(...values) };
}
