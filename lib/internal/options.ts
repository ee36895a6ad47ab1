import * as v from 'valibot';
import { describe, describeType } from './describe.js';
import { nearestKey } from './near-miss.js';

export type Schema<Output> = v.GenericSchema<unknown, Output>;

/** One schema for every key of an options type. Use it with `satisfies`, so that no option is forgotten. */
export type EntriesOf<Options> = { readonly [Key in keyof Options]-?: v.GenericSchema };

/** Gives a schema its error message: "must be <expected>, but got <value>. <advice>". A secret is never shown. */
export function must<Output>(
  expected: string,
  schema: Schema<Output>,
  { secret = false, advice = '' } = {},
): Schema<Output> {
  const show = secret ? describeType : describe;
  return v.message(schema, ({ input }) => `must be ${expected}, but got ${show(input)}. ${advice}`.trimEnd());
}

export const BOOLEAN = must('true or false', v.boolean());

/** Accepts the digits of an environment variable. */
export const DIGITS = v.pipe(
  v.unknown(),
  v.transform((value) => (typeof value === 'string' && /^\s*\d+\s*$/.test(value) ? Number(value) : value)),
);

export function integer(min: number, max = Number.MAX_SAFE_INTEGER): Schema<number> {
  const range = max === Number.MAX_SAFE_INTEGER ? `of ${min} or more` : `from ${min} to ${max}`;
  return must(`an integer ${range}`, v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max)));
}

export function finite(expected: string, min: number, max = Number.MAX_VALUE): Schema<number> {
  return must(expected, v.pipe(v.number(), v.minValue(min), v.maxValue(max)));
}

/** A finite number above 0. `unit` is a plural, such as "seconds". */
export function positive(unit: string, max = Number.MAX_VALUE): Schema<number> {
  const limit = max === Number.MAX_VALUE ? '' : ` up to ${max}`;
  return must(`a positive number of ${unit}${limit}`, v.pipe(v.number(), v.gtValue(0), v.maxValue(max)));
}

export function oneOf<const Value extends string>(...values: Value[]): Schema<Value> {
  return must(`one of ${values.map((value) => `"${value}"`).join(', ')}`, v.picklist(values));
}

/** An application may register its own valibot messages, which show values. They do not apply to this language. */
const CONFIG: v.Config<v.BaseIssue<unknown>> = {
  abortEarly: true,
  lang: 'kinetis-queue',
  message: ({ input, expected, path }) =>
    path === undefined ? `must be of type ${expected}, but got ${describeType(input)}.` : 'is required.',
};

/**
 * Returns the options with their defaults, or throws `Exception` for the first invalid one. `owner` begins the message, as
 * in "redis(): leaseSeconds must be …". For a single value, `owner` includes its name, as in "pause(): queue".
 */
export function parseOptions<Output>(
  owner: string,
  schema: Schema<Output>,
  input: unknown,
  Exception: new (message: string) => Error,
): Output {
  const result = v.safeParse(schema, input, CONFIG);
  if (result.success) return result.output;
  const [issue] = result.issues;
  const path = v.getDotPath(issue);
  throw new Exception(`${path === null ? owner : `${owner}: ${path}`} ${issue.message}`);
}

/**
 * Returns a warning for each key that an object schema, or one nested in it, does not list. An unknown key is not an
 * error, because released programs may pass one. Values are never shown.
 */
export function unknownOptions(
  owner: string,
  schema: v.GenericSchema,
  options: unknown,
  adviceByPath: Readonly<Record<string, string>> = {},
  path = '',
): string[] {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) return [];
  const entries = entriesOf(schema, options);
  if (entries === null) return [];
  return Object.entries(options).flatMap(([key, value]) => {
    const nested = Object.hasOwn(entries, key) ? entries[key] : undefined;
    if (value === undefined) return [];
    if (nested !== undefined) return unknownOptions(owner, nested, value, adviceByPath, `${path}${key}.`);
    const names = Object.keys(entries);
    const meant = nearestKey(key, names);
    const usual = meant === null ? `The options are ${names.join(', ')}.` : `Did you mean "${path}${meant}"?`;
    const advice = Object.hasOwn(adviceByPath, path + key) ? adviceByPath[path + key] : usual;
    return `${owner}: the option "${path}${key}" is unknown and is ignored. ${advice}`;
  });
}

function entriesOf(schema: object, input: unknown): Record<string, v.GenericSchema> | null {
  if ('wrapped' in schema) return entriesOf(schema.wrapped as object, input);
  if ('getter' in schema && typeof schema.getter === 'function')
    return entriesOf(schema.getter(input), input);
  return 'entries' in schema ? (schema.entries as Record<string, v.GenericSchema>) : null;
}

/** An options object that rejects unknown keys. Use it only where a release already rejected them. */
export function strictOptions<const Entries extends v.ObjectEntries>(
  entries: Entries,
): v.StrictObjectSchema<Entries, v.ErrorMessage<v.StrictObjectIssue>> {
  return v.strictObject(entries, ({ input, path, expected }) => {
    if (path === undefined) return `expects an object of options, but got ${describeType(input)}.`;
    const problem = expected === 'never' ? 'is an unknown option' : 'is required';
    return `${problem}. The options are ${Object.keys(entries).join(', ')}.`;
  });
}
