import * as v from 'valibot';
import { describe, describeType, printable } from './describe.js';
import { didYouMean } from './near-miss.js';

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

export interface Hints {
  /** Says what to use instead of an option of another library or backend. Without it, the error has the nearest name. */
  readonly adviceFor?: (key: string, offered: readonly string[]) => string | undefined;
  /** These keys pass, but the error does not offer them. The caller handles them. */
  readonly unlisted?: readonly string[];
}

/**
 * Rejects a value that is no object of options, and every key outside `names`. That includes a key whose value is
 * undefined, because its variable may be set only in production. It checks no values.
 */
export function knownOptions(
  names: readonly string[],
  { adviceFor, unlisted = [] }: Hints = {},
): Schema<object> {
  const known = new Set([...names, ...unlisted]);
  const offered = names.filter((name) => !unlisted.includes(name));
  const check = v.rawCheck<unknown>(({ dataset: { value }, addIssue }) => {
    // A promise, a `Map` or a `Date` has no keys, so it would count as no options.
    if (Object.prototype.toString.call(value) !== '[object Object]')
      return addIssue({ message: `expects an object of options, but got ${describeType(value)}.` });
    const key = Object.keys(value as object).find((each) => !known.has(each));
    if (key === undefined) return;
    const advice = adviceFor?.(key, offered) ?? didYouMean(key, offered).trim();
    const list = offered.length === 0 ? 'There are no options.' : `The options are ${offered.join(', ')}.`;
    addIssue({
      message: ['is an unknown option.', advice, list].filter(Boolean).join(' '),
      path: [
        { type: 'unknown', origin: 'key', input: value, key: printable(key.slice(0, 100)), value: undefined },
      ],
    });
  });
  return v.pipe(v.unknown(), check) as Schema<object>;
}

export type OptionsSchema<Entries extends v.ObjectEntries> = v.GenericSchema<
  // oxlint-disable-next-line typescript/no-explicit-any -- it can follow any other schema in a pipe
  any,
  v.InferOutput<v.ObjectSchema<Entries, undefined>>
> & { readonly entries: Entries };

/** The schema of an object of options. `v.object()` would drop an unknown key, which suits only stored data. */
export function strictOptions<const Entries extends v.ObjectEntries>(
  entries: Entries,
  hints?: Hints,
): OptionsSchema<Entries> {
  const values = v.object(entries) as v.GenericSchema<object>;
  return { ...v.pipe(knownOptions(Object.keys(entries), hints), values), entries } as OptionsSchema<Entries>;
}
