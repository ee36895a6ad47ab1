import * as v from 'valibot';
import { describe } from '../internal/describe.js';
import { integer, must, parseOptions, positive, type Schema, strictOptions } from '../internal/options.js';
import { InvalidQueueArgumentException } from './exceptions.js';

/** The rule of SQS standard queues. It is the strictest of all backends, so a valid name is portable. */
export const NAME_PATTERN = /^[A-Za-z0-9_-]{1,80}$/;

/** The id of a job or a batch. */
export const ID_PATTERN = /^[0-9a-f]{32}$/;

// A push outside this range is rejected, because clamping two priorities to one value would silently lose their order.
export const MIN_PRIORITY = -100;
export const MAX_PRIORITY = 100;
const MAX_UNIQUE_KEY_LENGTH = 255;
export const MAX_METADATA_BYTES = 4_096;
/** About 250,000 years. Added to today, it is still a valid `Date`. */
export const MAX_DELAY_SECONDS = 8_000_000_000_000;

export function isName(value: unknown): value is string {
  return typeof value === 'string' && NAME_PATTERN.test(value);
}

/** The name of a queue or a connection. */
export const NAME = must('a name of 1 to 80 letters, digits, "_" or "-"', v.custom<string>(isName));

/** The options of a call that can be narrowed to one queue. */
export const QUEUE_OPTION = strictOptions({ queue: v.optional(NAME) });

export const QUEUE_NAMES: Schema<readonly string[]> = v.pipe(
  must('an array of queue names', v.array(NAME)),
  v.check(
    (names) => firstRepeated(names) === undefined,
    ({ input }) => `must list each queue once, but "${firstRepeated(input)}" is listed twice.`,
  ),
);

export function firstRepeated(names: readonly string[]): string | undefined {
  return names.find((name, index) => names.indexOf(name) !== index);
}

export const DELAY_SECONDS = must(
  `a number of seconds from 0 to ${MAX_DELAY_SECONDS}`,
  v.pipe(v.number(), v.minValue(0), v.maxValue(MAX_DELAY_SECONDS)),
);

export const POSITIVE_SECONDS = positive('seconds', MAX_DELAY_SECONDS);

export const SECONDS_OPTION = strictOptions({ seconds: POSITIVE_SECONDS });

export const TIMEOUT_SECONDS = must(
  'a positive number of seconds, or 0 to wait forever',
  v.pipe(v.number(), v.finite(), v.minValue(0)),
);

export const MAX_ATTEMPTS = must(
  "an integer of 0 or more, or null for the worker's default",
  v.nullable(v.pipe(v.number(), v.safeInteger(), v.minValue(0))),
);

export const PRIORITY = integer(MIN_PRIORITY, MAX_PRIORITY);

export const LIMIT = integer(1);

/** An id must be a string, because a driver could interpret an object from a request as a query. */
export const JOB_ID = must('a job id, which is a string', v.string());

export const UNIQUE_KEY = must(
  `a string of 1 to ${MAX_UNIQUE_KEY_LENGTH} characters`,
  v.pipe(v.string(), v.nonEmpty(), v.maxLength(MAX_UNIQUE_KEY_LENGTH)),
  { secret: true },
);

export function plainObject(expected: string): Schema<Record<string, unknown>> {
  const isPlain = (value: unknown): boolean => Object.prototype.toString.call(value) === '[object Object]';
  return must(expected, v.custom<Record<string, unknown>>(isPlain));
}

/** An option by queue name. `v.record()` would skip a queue named `constructor`, so a `Map` is validated. */
export function byQueue<Value>(what: string, value: Schema<Value>): Schema<Readonly<Record<string, Value>>> {
  return v.pipe(
    plainObject(`a plain object that has the ${what} of each queue by name`),
    v.check(
      (values) => Object.keys(values).every(isName),
      ({ input }) =>
        'must have queue names of 1 to 80 letters, digits, "_" or "-" as its keys, but got ' +
        `${describe(Object.keys(input).find((key) => !isName(key)))}.`,
    ),
    v.transform((values) => new Map<unknown, unknown>(Object.entries(values))),
    v.map(v.string(), value),
    v.transform((values) => Object.fromEntries(values)),
  );
}

type Metadata = Readonly<Record<string, string>>;

/** Keys and values are application data, so errors show neither. `v.record()` would put the key in the path. */
export const METADATA: Schema<Metadata> = v.pipe(
  must(
    'an object',
    v.custom<Metadata>(
      (value) =>
        typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value),
    ),
    { secret: true },
  ),
  v.check(
    (metadata) => Object.values(metadata).every((value) => typeof value === 'string'),
    'must contain only strings. Convert other values with String() or JSON.stringify().',
  ),
  v.check(
    isSmallMetadata,
    `must have at most ${MAX_METADATA_BYTES} bytes of keys and values, but has more. Store large data elsewhere and ` +
      'pass a reference.',
  ),
  v.check(
    (metadata) =>
      Object.entries(metadata).every(([key, value]) => key.isWellFormed() && value.isWellFormed()),
    'must be well-formed Unicode, but contains a lone surrogate. Call toWellFormed() on its keys and values.',
  ),
);

/** It stops at the limit, and does not read a string whose length is already too much. */
function isSmallMetadata(metadata: Metadata): boolean {
  let left = MAX_METADATA_BYTES;
  return Object.keys(metadata).every((key) => {
    const text = key + metadata[key];
    left -= text.length > left ? text.length : Buffer.byteLength(text);
    return left >= 0;
  });
}

/** Validates an argument of a public method. `what` begins the error message, such as "pause(): queue". */
export function parseArgument<Output>(what: string, schema: Schema<Output>, value: unknown): Output {
  return parseOptions(what, schema, value, InvalidQueueArgumentException);
}
