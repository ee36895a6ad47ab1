import type { WireValue } from '../../contract/index.js';
import { type Codec, plainCodec } from './built-in-codecs.js';
import { StabilityCheck } from './schema-output.js';
import type { SizeBudget } from './size-budget.js';
import { copyWireValue, InvalidValue, toWireValue } from './wire-value.js';

/**
 * Converts a constructor argument to JSON when the job is pushed, and back in the worker. Both methods are synchronous,
 * may throw to reject a value, and also receive null. A class with these two static methods is a codec too.
 *
 * @publicApi
 */
export interface ArgCodec<T> {
  /** Must return null, a boolean, a finite number, a string, or arrays and plain objects of those. */
  encode(value: T): WireValue;
  /** Rebuilds the argument from the value that `encode()` returned. */
  decode(value: WireValue): T;
}

/**
 * The part of Standard Schema, version 1, that `@Arg(schema)` uses. Valibot, Zod, ArkType and others implement it. It is
 * declared here so that the types of this package depend on no other package.
 *
 * @publicApi
 */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

export function isSchema(value: unknown): value is StandardSchema {
  return typeof (value as Partial<StandardSchema> | null | undefined)?.['~standard']?.validate === 'function';
}

/** Returns the codec for an application's schema or `ArgCodec`, or null if the declaration is neither. */
export function customCodec(declaration: unknown): Codec | null {
  if (isSchema(declaration)) return schemaCodec(declaration, plainCodec);
  const given = declaration as Partial<ArgCodec<unknown>> | null | undefined;
  const isCodec = typeof given?.encode === 'function' && typeof given.decode === 'function';
  return isCodec ? argCodec(given as ArgCodec<unknown>) : null;
}

function argCodec(codec: ArgCodec<unknown>): Codec {
  const encode = (value: unknown, budget: SizeBudget): WireValue => {
    const encoded = callApplication('codec', () => codec.encode(value));
    try {
      return toWireValue(encoded, budget);
    } catch (error) {
      if (!(error instanceof InvalidValue)) throw error;
      const problem = `encoded by its codec to something that is ${error.problem}`;
      throw new InvalidValue(problem, 'Make encode() return JSON data synchronously.');
    }
  };
  return {
    isCustom: true,
    encode: (value, budget) =>
      budget.isLarge ? budget.once(value, codec, 0, () => encode(value, budget)) : encode(value, budget),
    decode(value) {
      const copy = copyWireValue(value);
      return callApplication('codec', () => codec.decode(copy));
    },
  };
}

/**
 * Stores the schema's input and gives the constructor its output, so a schema can add defaults to older jobs. At the push,
 * the schema sees the copy that a worker will see. With `isWholeJob`, it checks missing data too, and errors name its fields.
 */
export function schemaCodec(schema: StandardSchema, input: Codec, isWholeJob = false): Codec {
  const parse = (value: unknown): unknown => validate(schema, value, isWholeJob);
  const stability = new StabilityCheck(parse);
  const check = (value?: unknown, stored?: WireValue): unknown => {
    const copy = (): unknown => (stored === undefined ? stored : input.decode(stored, []));
    // Plain data needs no decoding, and what a schema changes in place is stored.
    const output = parse(input === plainCodec ? stored : copy());
    if (!stability.generatesValue(value, output, copy)) return output;
    throw new CodecFailure(
      'given a new value by its schema each time, such as an id or the current time',
      "A job stores its schema's input, so each attempt would see other data. Create the value before the push, and pass it in.",
    );
  };
  return {
    isCustom: true,
    schema: { input, parse, check: (value) => validate(schema, value, true) },
    encode(value, budget, undefinedArgs) {
      const encoded = input.encode(value, budget, undefinedArgs);
      if (!budget.onlyMeasures) check(value, encoded);
      return encoded;
    },
    decode: (value) => parse(input.decode(value, [])),
    ...(isWholeJob && { whenMissing: check }),
  };
}

function validate(schema: StandardSchema, value: unknown, namesFields: boolean): unknown {
  const result = callApplication('schema', () => schema['~standard'].validate(value));
  if ('then' in result) {
    // An unhandled rejection would end the process.
    result.then(undefined, () => undefined);
    throw explainPromise(schema, value);
  }
  if (!result.issues) return result.value;
  // An issue's message may quote the value, so only the count and the path are shown.
  const count = result.issues.length === 1 ? '1 issue' : `${result.issues.length} issues`;
  const invalid = new InvalidValue(
    `rejected by its schema (${count})`,
    'Pass a value that the schema accepts.',
  );
  throw invalid.within(pathOf(result.issues[0], value, namesFields ? schema : undefined));
}

/**
 * Converts an issue's path to positions, because a key may be a secret. It ends at the first key that is missing. A field
 * that an object schema of Zod or Valibot declares is part of the code, so it is named.
 */
function pathOf(issue: SchemaIssue | undefined, value: unknown, schema: unknown): string {
  let path = '';
  let current = value;
  for (const segment of issue?.path ?? []) {
    const key = typeof segment === 'object' ? segment.key : segment;
    const { shape, entries = shape, element, item = element } = withoutWrappers(schema);
    const isDeclared = Object.hasOwn(Object(entries), key);
    schema = isDeclared ? Reflect.get(Object(entries), key) : item;
    if (isDeclared) path += `.${String(key)}`;
    else if (typeof current !== 'object' || current === null || !Object.hasOwn(current, key)) break;
    else
      path += Array.isArray(current) ? `[${String(key)}]` : `.{${Object.keys(current).indexOf(String(key))}}`;
    current = Reflect.get(Object(current), key);
  }
  return path;
}

/** Returns the schema inside `optional()`, `nullable()` or a default. */
function withoutWrappers(schema: unknown): Readonly<Record<string, unknown>> {
  const { _def: definition, wrapped = definition?.innerType } = Object(schema);
  return wrapped === undefined ? Object(schema) : withoutWrappers(wrapped);
}

/** The application's error is neither quoted nor kept as a cause, because it may contain the value. */
function callApplication<T>(what: 'codec' | 'schema', call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw thrownBy(what, error);
  }
}

/** A problem that reveals nothing of the value, so it is also shown for a sensitive argument. */
export class CodecFailure extends InvalidValue {}

function thrownBy(what: 'codec' | 'schema', error: unknown): CodecFailure {
  const problem = `rejected by its ${what}, which threw ${errorName(error)}`;
  return new CodecFailure(problem, `Pass a value that the ${what} accepts.`);
}

/** Zod also returns a promise if a synchronous check throws. Its `safeParse()` throws that error. */
function explainPromise(
  schema: object & { async?: unknown; safeParse?: Function },
  value: unknown,
): CodecFailure {
  let isAsync = schema.async === true;
  try {
    schema.safeParse?.(value);
  } catch (error) {
    isAsync = /during synchronous parse/.test(Object(error).message);
    if (!isAsync) return thrownBy('schema', error);
  }
  if (isAsync) return new CodecFailure('checked by an asynchronous schema', 'Use a synchronous schema.');
  return new CodecFailure(
    'checked by a schema that threw or is asynchronous',
    'Pass a value that the schema accepts, and use a synchronous schema.',
  );
}

/** Names the class of an error. Its message may contain payload data. */
export function errorName(error: unknown): string {
  return error instanceof Error ? error.constructor.name || 'Error' : 'something that is not an Error';
}
