import * as v from 'valibot';
import {
  FailJobException,
  type FailureCause,
  InvalidStepException,
  StepFailedException,
  StepsDeadlineException,
  type StepType,
  type StoredResult,
  UnserializableResultException,
  type WireValue,
} from '../../contract/index.js';
import { type Ciphertext, NO_KEYS } from '../../encryption/index.js';
import { must, type Schema } from '../../internal/options.js';
import { isPlainObject } from '../../jobs/arguments/wire-value.js';
import { REDACTED, type Secrets } from '../../jobs/index.js';
import { exactResultOf, failureOf, storable, storedResult, summaryOf } from '../../queue/index.js';
import type { Leftovers } from '../tracking/index.js';

const MAX_SHOWN_LENGTH = 200;
const MAX_ERROR_FIELDS = 20;
/** `failureOf()` cuts no message or stack to less than this. */
const UNCUT_LENGTH = 8_000;

/** What may be displayed of a step. Times are milliseconds since 1970 on the store's clock. */
export interface ShownStep {
  readonly name: string;
  readonly type: StepType;
  readonly state: 'running' | 'waiting' | 'succeeded' | 'failed';
  readonly startedAt: number;
  readonly finishedAt?: number | undefined;
  readonly attempts?: number | undefined;
  readonly until?: number | undefined;
  readonly signals?: readonly string[] | undefined;
  readonly child?: string | undefined;
  readonly shown?: WireValue | undefined;
  /** With a key, this holds the shown value, and `shown` is `[encrypted]`. */
  readonly encryptedShown?: Ciphertext | undefined;
  readonly error?: { readonly name: string; readonly message: string } | undefined;
}

/** A step in the journal. `value` and `thrown` are not redacted. With a key, they are encrypted. */
export interface StoredStep extends ShownStep {
  readonly value?: StoredResult | undefined;
  readonly thrown?: StoredError | Ciphertext | undefined;
  /** The step has failed in a way that no retry fixes. If that fails the job, its cause is `fatal`. */
  readonly isFatal?: true | undefined;
  readonly hasUndo?: true | undefined;
  /** The step has an undo and may have taken effect, but no value is stored. */
  readonly isUncertain?: true | undefined;
  readonly isSensitive?: true | undefined;
  /** Since when no worker has been able to start this undo. */
  readonly blockedAt?: number | undefined;
  /** The child ended at this time, and its next push resumes it. */
  readonly resumes?: number | undefined;
  readonly leftovers?: Leftovers | undefined;
  /** The id of the signal that the step has taken. */
  readonly signal?: string | undefined;
  readonly isPushed?: true | undefined;
  /** The journal's last place when a `run` began. Any other step is stored when it begins. */
  readonly after?: number | undefined;
}

/** An entry of the journal with an error, or a cursor. */
export interface Quoting {
  /** The secrets in it, if the job has received some from other jobs. */
  readonly quotedSecrets?: readonly string[] | Ciphertext;
}

/** A step after decryption. */
export type PlainStep = StoredStep & { readonly thrown?: StoredError | undefined };

export type StoredError = Readonly<Record<string, WireValue>>;

/** Why a job fails. It is stored before the first undo. */
export interface Failure {
  readonly cause: FailureCause;
  readonly thrown: StoredError | Ciphertext;
  /** The step whose failure has caused it. */
  readonly step: string | undefined;
  /** The job starts afresh after its undos. */
  readonly startsAfresh?: true;
}

/** The fields of a step whose value is sensitive. */
export const HIDDEN = { isSensitive: true, shown: REDACTED, encryptedShown: undefined } as const;

export const STEP_NAME: Schema<string> = must(
  'a string of 1 to 100 bytes without control characters',
  v.pipe(v.string(), v.maxLength(100), v.maxBytes(100), v.regex(/^[^\p{Cc}\p{Cs}]+$/u)),
  { secret: true },
);

/** No name has a line break, so an undo has a key of its own. */
export function stepKeyOf({ name, type }: Pick<ShownStep, 'name' | 'type'>): string {
  return type === 'undo' ? `\n${name}` : name;
}

/** The fields of a step that has succeeded with a value. */
export function succeeded({ result, exactResult }: StoredResult) {
  const isShort = result !== undefined && JSON.stringify(result).length <= MAX_SHOWN_LENGTH;
  const value: StoredResult = exactResult === undefined ? { result } : { exactResult };
  return { state: 'succeeded', value, shown: isShort ? result : undefined, error: undefined } as const;
}

/** The fields of a step that has failed. */
export function failed(thrown: unknown, secrets: Secrets) {
  const { name, message } = summaryOf(thrown, secrets);
  const error = { name, message: storable(message, 2 * MAX_SHOWN_LENGTH) };
  // A step whose value cannot be stored has taken effect, and a retry would repeat that.
  const isFatal = thrown instanceof FailJobException || thrown instanceof UnserializableResultException;
  return {
    state: 'failed',
    error,
    thrown: storedError(thrown, secrets),
    isFatal: isFatal || undefined,
  } as const;
}

/** The message of a step's error, for the worker's log. */
export function shownMessageOf(thrown: unknown, secrets: Secrets): string {
  return storable(failureOf(thrown, 'fatal', secrets.forDisplay).message, 2 * MAX_SHOWN_LENGTH);
}

/** Copies the data of a signal or a cursor. Returns null if it is not serializable or is too large. */
export function smallValue(value: unknown, maxBytes: number): StoredResult | null {
  try {
    const stored = succeeded(storedResult('', value)).value;
    return Buffer.byteLength(JSON.stringify(stored.exactResult ?? stored.result ?? 0)) > maxBytes
      ? null
      : stored;
  } catch (error) {
    if (error instanceof UnserializableResultException) return null;
    throw error;
  }
}

/** Returns a new copy each time, because a handler may change it. */
export function valueOf(job: string, stored: StoredResult = {}, receiver?: Secrets): unknown {
  const value = stored.exactResult ?? stored.result;
  return exactResultOf(job, typeof value === 'object' ? structuredClone(stored) : stored, NO_KEYS, receiver);
}

/** The name, the message, the stack and the simple fields of an error. They are not redacted, unless a text had to be cut. */
export function storedError(thrown: unknown, secrets?: Secrets): StoredError {
  const exact = failureOf(thrown, 'fatal');
  const { error: name } = exact;
  // A later redaction would not recognize a secret that was cut in two.
  const textOf = (field: 'message' | 'stack'): string => {
    const text = exact[field] ?? '';
    return text.length < UNCUT_LENGTH ? text : (failureOf(thrown, 'fatal', secrets?.forStorage)[field] ?? '');
  };
  const isSimple = (value: unknown): boolean =>
    typeof value === 'boolean' ||
    Number.isFinite(value) ||
    (typeof value === 'string' && value.length <= 1_000);
  const hasFields = thrown instanceof Error || isPlainObject(thrown);
  const fields = Object.entries<PropertyDescriptor>(hasFields ? Object.getOwnPropertyDescriptors(thrown) : {})
    .filter(([key, { value, enumerable }]) => enumerable && key.length <= 100 && isSimple(value))
    .slice(0, MAX_ERROR_FIELDS)
    .map(([key, { value }]) => [key, value as WireValue] as const);
  // A subclass often leaves its name as "Error".
  const className = name === 'Error' && thrown instanceof Error && thrown.constructor.name;
  return {
    ...Object.fromEntries(fields),
    name: className || name,
    message: textOf('message'),
    stack: textOf('stack'),
  };
}

/** Only the error of a child with steps has a stored cause. */
function errorFrom({ cause, ...fields }: StoredError = {}): Error {
  const isNested = typeof cause === 'object' && cause !== null;
  return Object.assign(
    new Error(),
    fields,
    cause !== undefined && { cause: isNested ? errorFrom(cause as StoredError) : cause },
  );
}

export function errorOfStep({ name, thrown }: PlainStep): StepFailedException {
  const error = new StepFailedException(name, errorFrom(thrown));
  // Its own frames are those of this package.
  if (error.cause.stack) error.stack += `\nCaused by: ${error.cause.stack}`;
  return error;
}

export function failureFrom(error: unknown, cause: FailureCause, secrets?: Secrets): Failure {
  let origin = error;
  for (
    let depth = 0;
    depth < 10 && origin instanceof Error && !(origin instanceof StepFailedException);
    depth += 1
  )
    origin = origin.cause;
  return {
    cause,
    thrown: storedError(error, secrets),
    step: origin instanceof StepFailedException ? origin.step : undefined,
  };
}

/** Rebuilds the error of a job after its undos. Only the errors of this feature keep their class. */
export function errorOfFailure(thrown: StoredError, step: PlainStep | undefined): Error {
  if (step !== undefined && thrown['name'] === StepFailedException.name) return errorOfStep(step);
  const Class =
    [InvalidStepException, StepsDeadlineException].find(({ name }) => name === thrown['name']) ?? Error;
  return Object.assign(new Class(''), thrown);
}
