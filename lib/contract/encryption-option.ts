import * as v from 'valibot';
import { describeType } from '../internal/describe.js';
import { must, type Schema, strictOptions } from '../internal/options.js';

/**
 * Encrypts sensitive arguments, results that contain them, and all values of jobs with steps, before they are stored.
 *
 * @publicApi
 */
export interface EncryptionOptions {
  /**
   * Each key is 32 random bytes in base64, as `openssl rand -base64 32` prints them. The first key encrypts, and all keys
   * decrypt. The first key is required. A later entry is ignored if it is undefined or empty.
   */
  readonly keys: readonly (string | undefined)[];
  /**
   * Decrypts what is stored, but encrypts nothing new. It is the step between encryption and none, in either direction.
   * Defaults to false.
   */
  readonly decryptOnly?: boolean | undefined;
}

const KEY = /^[\w+/-]{43}=?$/;
const CREATE_KEY = `If you have no key yet, create one with: node -p "require('node:crypto').randomBytes(32).toString('base64')"`;

/** A key from a file often ends with a line break. */
function trimmed(entry: unknown): unknown {
  return typeof entry === 'string' ? entry.trim() : entry;
}

function isUnset(entry: unknown): boolean {
  return entry === undefined || entry === null || entry === '';
}

/** Names a key only by its position. */
function problemOf(entries: readonly unknown[]): string | null {
  if (isUnset(entries[0]))
    return `must begin with the key that encrypts, but the first entry is missing or empty. Check that its variable is set. ${CREATE_KEY}`;
  const index = entries.findIndex(
    (entry) => !isUnset(entry) && !(typeof entry === 'string' && KEY.test(entry)),
  );
  if (index === -1) return null;
  return `must hold keys of 32 bytes in base64, which have 44 characters, but entry ${index + 1} is ${describeType(entries[index])}. Check it for quotes, line breaks or a second key. ${CREATE_KEY}`;
}

/** Its output has only the keys that are set. */
export const ENCRYPTION_KEYS: Schema<readonly string[]> = v.pipe(
  must('an array of keys', v.array(v.unknown()), { secret: true }),
  v.transform((entries) => entries.map(trimmed)),
  v.check(
    (entries) => problemOf(entries) === null,
    ({ input }) => problemOf(input) ?? '',
  ),
  v.transform((entries) => entries.filter((entry) => !isUnset(entry)) as string[]),
);

/** In its output, `keys` is not enumerable, so that logging a backend or its options shows no key. */
export const ENCRYPTION: Schema<Omit<EncryptionOptions, 'keys'> & { readonly keys: readonly string[] }> =
  v.pipe(
    must(
      'an object such as { keys: [process.env.QUEUE_KEY] }',
      v.custom<object>(
        (input) => typeof input === 'object' && input !== null && !Array.isArray(input) && 'keys' in input,
      ),
      { secret: true, advice: 'Put the keys into an array named `keys`.' },
    ),
    strictOptions({
      keys: ENCRYPTION_KEYS,
      decryptOnly: v.optional(must('true or false', v.boolean(), { secret: true })),
    }),
    v.transform((settings) => Object.defineProperty({ ...settings }, 'keys', { enumerable: false })),
  );
