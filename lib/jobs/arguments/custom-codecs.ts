import type { WireValue } from '../../contract/index.js';
import { type Codec, decodePlain, encodePlain } from './built-in-codecs.js';
import { Refusal } from './wire-value.js';

/**
 * Carries a constructor argument that JSON cannot: `encode` at the push, `decode` at the rebuild. Both are synchronous;
 * `decode` refuses a value by throwing. It is given null too when null is pushed. A class with these two as static
 * methods is one as well.
 *
 * @publicApi
 */
export interface ArgCodec<T> {
  /** What it returns must be a wire value: null, boolean, finite number, string, arrays and plain objects of those. */
  encode(value: T): WireValue;
  decode(value: WireValue): T;
}

/**
 * The part of the Standard Schema specification, version 1, that `@Arg(schema)` needs; valibot, zod, arktype and others
 * implement it. Its own declaration, so that the package's types depend on no other package.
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

/** What a schema answers: a value, or issues. */
export type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * For `@Arg(codec)`. What the codec's own errors say is not repeated and they are no cause: they may quote the value.
 */
export function customCodec(codec: ArgCodec<unknown>): Codec {
  return {
    encode(value: unknown): WireValue | Refusal {
      let encoded: unknown;
      try {
        encoded = codec.encode(value);
      } catch (error) {
        return new Refusal(`a value that its codec did not encode (${errorName(error)})`);
      }
      const checked = encodePlain(encoded);
      return checked instanceof Refusal
        ? new Refusal(
            `a value that its codec encodes to ${checked.problem}`,
            'Encode to a wire value, synchronously.',
          )
        : checked;
    },
    decode(value: WireValue): unknown {
      const copy = decodePlain(value);
      if (copy instanceof Refusal) return copy;
      try {
        return codec.decode(copy);
      } catch (error) {
        return new Refusal(`a value that its codec did not decode (${errorName(error)})`);
      }
    },
  };
}

export function isArgCodec(value: unknown): value is ArgCodec<unknown> {
  if ((typeof value !== 'object' && typeof value !== 'function') || value === null) return false;
  return (
    typeof Reflect.get(value, 'encode') === 'function' && typeof Reflect.get(value, 'decode') === 'function'
  );
}

/** The class of an error, which is code; never its message, which may be data. */
export function errorName(error: unknown): string {
  if (!(error instanceof Error)) return 'it threw no Error';
  const { name } = error.constructor;
  return name === '' ? 'an Error' : name;
}

/**
 * For `@Arg(schema)`. The push checks and sends the value as it is; the rebuild hands the constructor what the schema
 * makes of it, so a schema may fill in defaults for what older code sent. Issues are told by number and place only.
 */
export function schemaCodec(schema: StandardSchema): Codec {
  return {
    encode(value: unknown): WireValue | Refusal {
      const encoded = encodePlain(value);
      if (encoded instanceof Refusal) return encoded;
      const result = validate(schema, encoded);
      return result instanceof Refusal ? result : encoded;
    },
    decode(value: WireValue): unknown {
      const copy = decodePlain(value);
      if (copy instanceof Refusal) return copy;
      const result = validate(schema, copy);
      return result instanceof Refusal ? result : result.value;
    },
  };
}

export function isStandardSchema(value: unknown): value is StandardSchema {
  if ((typeof value !== 'object' && typeof value !== 'function') || value === null) return false;
  const standard: unknown = Reflect.get(value, '~standard');
  return (
    typeof standard === 'object' &&
    standard !== null &&
    typeof Reflect.get(standard, 'validate') === 'function'
  );
}

function validate(schema: StandardSchema, value: unknown): { readonly value: unknown } | Refusal {
  let result: SchemaResult<unknown> | Promise<SchemaResult<unknown>>;
  try {
    result = schema['~standard'].validate(value);
  } catch (error) {
    return new Refusal(`a value on which its schema threw (${errorName(error)})`);
  }
  if (isThenable(result)) {
    // Nobody waits for it: its rejection would otherwise end the process.
    result.then(undefined, () => undefined);
    return new Refusal('a schema that answers asynchronously', 'Use a synchronous schema.');
  }
  return result.issues ? issuesRefusal(result.issues, value) : result;
}

function isThenable(value: object): value is Promise<unknown> {
  return 'then' in value && typeof value.then === 'function';
}

function issuesRefusal(issues: readonly SchemaIssue[], value: unknown): Refusal {
  const count = issues.length === 1 ? '1 issue' : `${issues.length} issues`;
  return new Refusal(`a value that its schema refuses (${count})`).within(placeOf(issues[0], value));
}

/** The first issue's path as a place: ordinals instead of keys; it ends where a key is missing. */
function placeOf(issue: SchemaIssue | undefined, value: unknown): string {
  let place = '';
  let current = value;
  for (const step of issue?.path ?? []) {
    if (typeof current !== 'object' || current === null) break;
    const key = typeof step === 'object' ? step.key : step;
    if (!Object.hasOwn(current, key)) break;
    place += Array.isArray(current) ? `[${String(key)}]` : `.{${Object.keys(current).indexOf(String(key))}}`;
    current = Reflect.get(current, key);
  }
  return place;
}
