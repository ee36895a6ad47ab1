import { isDeepStrictEqual, types } from 'node:util';
import {
  InvalidQueueArgumentException,
  type StoredResult,
  UnserializableResultException,
  type WireValue,
} from '../contract/index.js';
import { decryptResult, encryptResult, type Keyring, NO_KEYS, RESULT } from '../encryption/index.js';
import { dateCodec } from '../jobs/arguments/built-in-codecs.js';
import { taggedCodec } from '../jobs/arguments/tagged-codec.js';
import { InvalidValue, toWireValue, type WireFormat } from '../jobs/arguments/wire-value.js';
import {
  BudgetExceeded,
  type Redact,
  REDACTED,
  type Secrets,
  SizeBudget,
  UNREDACTED,
} from '../jobs/index.js';

/** The limits in bytes of JSON. Progress is smaller, because every poll of a running job reads it. */
const MAX_BYTES = { result: 256 * 1_024, progress: 16 * 1_024, piece: 256 * 1_024 } as const;

/** How many of the last lines of a job's log are kept. */
export const MAX_LOG_LINES = 200;

const ADVICE = {
  result:
    'Return plain objects and arrays, which may contain dates, bigints and buffers. Convert a value such as a Decimal to a string.',
  progress: 'Report JSON data or dates.',
  piece: 'Write a string or other JSON data. Decode bytes first, for example with TextDecoderStream.',
} as const;

const JSON_DATA: WireFormat = { tagger: null, repairsText: true };
const PROGRESS: WireFormat = { tagger: isoTextOf, repairsText: true };
const EXACT = taggedCodec([], true);

/** Stands for what a handler returned, if that is already in its stored form. It must not be redacted a second time. */
export class EarlierResult {
  constructor(readonly stored: StoredResult) {}
}

/** Stands for what an isolated handler returned, if its process has found that it cannot be stored. `copy` is for listeners. */
export class UnstorableResult {
  constructor(
    readonly copy: unknown,
    readonly error: unknown,
  ) {}

  /** Unlike `instanceof`, it runs no code of a proxy. */
  static is(value: unknown): value is UnstorableResult {
    return typeof value === 'object' && !types.isProxy(value) && value instanceof UnstorableResult;
  }
}

/** Copies a progress value as JSON data. Throws `UnserializableResultException`. */
export function storedProgress(job: string, value: unknown, redact: Redact): WireValue {
  try {
    const copy = toWireValue(value, new SizeBudget(MAX_BYTES.progress), PROGRESS);
    return withinLimit(displayed(copy, redact), MAX_BYTES.progress);
  } catch (error) {
    throw notStored('progress', job, error);
  }
}

/** Returns a piece of output as JSON. A lone surrogate stays, because the next piece may have the other half. */
export function storedPiece(value: unknown): string {
  try {
    toWireValue(value, new SizeBudget(MAX_BYTES.piece), JSON_DATA);
    const text = JSON.stringify(value);
    if (Buffer.byteLength(text) > MAX_BYTES.piece) throw new BudgetExceeded();
    return text;
  } catch (error) {
    throw new InvalidQueueArgumentException(
      `write(): the piece cannot be stored, because ${problemOf('piece', error)}`,
    );
  }
}

/**
 * Copies a result for display, and also exactly if that differs. An exact copy that holds a secret is encrypted. Throws
 * `UnserializableResultException`.
 */
export function storedResult(
  job: string,
  value: unknown,
  secrets?: Secrets,
  keyring = NO_KEYS,
): StoredResult {
  if (UnstorableResult.is(value)) throw value.error;
  try {
    if (value === undefined) return { result: undefined };
    if (value instanceof EarlierResult)
      return { result: value.stored.result, exactResult: value.stored.exactResult };
    const limit = MAX_BYTES.result;
    const exactOf = (given: unknown): WireValue =>
      withinLimit(EXACT.encode(given, new SizeBudget(limit), []), limit);
    const redact = secrets === undefined || secrets.isEmpty ? UNREDACTED : secrets.forStorage;
    const plain = asJsonData(value);
    if (plain === undefined) {
      const exactResult = exactOf(value);
      const shownWith = (hide: Redact): WireValue => displayed(EXACT.decode(exactResult, []), hide);
      const stored = { result: withinLimit(shownWith(redact), limit), exactResult };
      const mayHoldSecret = keyring.encrypts && redact !== UNREDACTED;
      return mayHoldSecret && !isDeepStrictEqual(stored.result, shownWith(UNREDACTED))
        ? encrypted(keyring, stored)
        : stored;
    }
    const result = redact === UNREDACTED ? plain : displayed(plain, redact);
    const text = result === plain ? null : JSON.stringify(result);
    if (text === null || text === JSON.stringify(plain)) return { result: withinLimit(plain, limit) };
    // `[redacted]` can be longer than the secret, which must not cost a value that fits.
    const shown = Buffer.byteLength(text) > limit ? REDACTED : result;
    return encrypted(keyring, { result: shown, exactResult: exactOf(plain) });
  } catch (error) {
    throw notStored('result', job, error);
  }
}

/** A record has room for two copies of the largest size. If the ciphertext is larger than that size, the other copy makes room. */
function encrypted(keyring: Keyring, stored: StoredResult): StoredResult {
  if (!keyring.encrypts) return stored;
  const { exactResult } = encryptResult(keyring, RESULT, { exactResult: stored.exactResult });
  const bytes = Buffer.byteLength(JSON.stringify([stored.result, exactResult]));
  return { result: bytes > 2 * MAX_BYTES.result ? REDACTED : stored.result, exactResult };
}

/**
 * Returns what the handler returned. If a job gets it, pass that job's secrets as `receiver`, which gain those of the result.
 *
 * @throws UnserializableResultException, MissingEncryptionKeyException or DecryptionFailedException
 */
export function exactResultOf(
  job: string,
  stored: StoredResult,
  keyring = NO_KEYS,
  receiver?: Secrets,
): unknown {
  const { result, exactResult } = decryptResult(keyring, RESULT, stored);
  try {
    if (exactResult === undefined) return result;
    const exact = EXACT.decode(exactResult, []);
    receiver?.receiveResult(exact, result);
    return exact;
  } catch {
    throw new UnserializableResultException(
      `The stored result of job ${job} cannot be read. Check whether another program writes to the state store.`,
    );
  }
}

/** Returns undefined if the value is not JSON data. */
function asJsonData(value: unknown): WireValue | undefined {
  try {
    return toWireValue(value, new SizeBudget(MAX_BYTES.result), JSON_DATA);
  } catch (error) {
    if (error instanceof InvalidValue) return undefined;
    throw error;
  }
}

function isoTextOf(value: unknown): string | null {
  if (!types.isDate(value)) return null;
  if (!Number.isNaN(Date.prototype.getTime.call(value))) return Date.prototype.toISOString.call(value);
  throw new InvalidValue('an invalid Date', 'Check the value that it was created from.');
}

function withinLimit(value: WireValue, limit: number): WireValue {
  if (Buffer.byteLength(JSON.stringify(value)) > limit) throw new BudgetExceeded();
  return value;
}

/** Turns a copy that the codec has checked into JSON data, with `[redacted]` in place of each secret. */
export function displayed(value: unknown, redact: Redact): WireValue {
  if (typeof value === 'string' || typeof value === 'bigint') return redact(String(value));
  if (typeof value === 'number' && redact(String(value)) === REDACTED) return REDACTED;
  if (typeof value !== 'object' || value === null) return value as WireValue;
  if (Array.isArray(value)) return value.map((each: unknown) => displayed(each, redact));
  const hasSecret = (text: string): boolean => redact(text) !== text;
  // A sensitive date is known by its stored form, and base64 would disguise a secret inside a buffer.
  if (types.isDate(value))
    return hasSecret(dateCodec.write(value, new SizeBudget(Infinity)))
      ? REDACTED
      : redact(value.toISOString());
  if (Buffer.isBuffer(value))
    return hasSecret(value.toString()) ? REDACTED : redact(value.toString('base64'));
  return Object.fromEntries(
    Object.entries(value).map(([key, each]) => [redact(key), displayed(each, redact)]),
  );
}

function notStored(what: keyof typeof MAX_BYTES, job: string, error: unknown): Error {
  return new UnserializableResultException(
    `The ${what} of job ${job} cannot be stored, because ${problemOf(what, error)}`,
  );
}

function problemOf(what: keyof typeof MAX_BYTES, error: unknown): string {
  // A proxy may throw anything.
  let problem = `it cannot be read. ${ADVICE[what]}`;
  if (Error.isError(error) && error instanceof BudgetExceeded)
    problem = `it has more than ${MAX_BYTES[what]} bytes. Store large data elsewhere and use a reference.`;
  if (Error.isError(error) && error instanceof InvalidValue) {
    const place = error.path === '' ? 'it' : `the value at ${error.path}`;
    // The codec's advice on `undefined` is about arrays.
    problem = `${place} is ${error.problem}. ${(error.path !== '' && error.advice) || ADVICE[what]}`;
  }
  return problem;
}
