// The stored arguments of a job have `[encrypted]` in place of each sensitive value, and one more entry with all those values:
//
//   { "to": "ada@example.com", "token": "[encrypted]", "#encrypted": { "paths": [["token"]], "values": "<ciphertext>" } }
//
// A job with steps always has that entry. A string of 262,144 characters or more, outside an array, is in the entry's `texts`
// instead, and `values` has `[encrypted]` in its place.
//
// Whatever copies or drops the arguments thereby does the same with their ciphertext. Arguments are *locked* if they still have
// that entry after `openArguments()`.
import { randomUUID } from 'node:crypto';
import {
  encodeEnvelope,
  ENCRYPTED,
  ENCRYPTED_ARGUMENT,
  hasEncryptedArguments,
  type QueuedJob,
  type WireObject,
  type WireValue,
} from '../contract/index.js';
import { isWireObject, type Path, valueAt } from '../jobs/arguments/wire-value.js';
import { type JobDefinition, leavesOf, markedValues, noteDecrypted, withValuesAt } from '../jobs/index.js';
import {
  type Ciphertext,
  type DecryptionError,
  decryptionFailed,
  isDecryptionError,
  keyIdOf,
  type Keyring,
  tryDecrypt,
} from './keyring.js';

type Entry = {
  readonly paths: readonly Path[];
  /** The value at each path, and then any `Extras`. */
  readonly values: Ciphertext;
  /** The long strings inside those values. Each has its own ciphertext, which saves writing and parsing it as JSON. */
  readonly texts?: readonly Ciphertext[];
};

type TextEncoding = 'utf8' | 'base64';

interface Extras {
  /** Where the `texts` belong, and how their bytes become strings. */
  readonly textPaths?: readonly Path[];
  readonly encodings?: readonly TextEncoding[];
  readonly parts?: readonly string[];
}

/** What a job has got from the handler that pushes it. */
export interface CopiedSecrets {
  /** The unmarked values that hold a secret. */
  readonly paths: readonly Path[];
  /** The secrets that are not whole values, such as the token in a URL. The job's handler may cut them out. */
  readonly parts: readonly string[];
}

/** No job in the state store has a string this long, so only a message can require `LONG_TEXTS_FEATURE`. */
const LONG_TEXT = 256 * 1_024;
const BASE64_START = /^[A-Za-z\d+/]{256}/;

/** A job with steps always gets the entry, so that no worker without a key stores the values of its steps. */
export function encryptArguments(
  keyring: Keyring,
  definition: JobDefinition,
  args: WireObject,
  { paths: copied, parts }: CopiedSecrets = { paths: [], parts: [] },
): WireObject {
  const paths = [...markedValues(definition.args, args).map(({ path }) => path), ...copied];
  if (paths.length === 0 && definition.steps === undefined) return args;
  const long = paths
    .flatMap((path) => leavesOf(valueAt(args, path) as WireValue, path))
    .filter(({ value }) => typeof value === 'string' && value.length >= LONG_TEXT);
  const textPaths = long.map(({ path }) => path);
  const withoutTexts = withPlaceholders(args, textPaths);
  const texts = long.map(({ value }) => bytesOf(value as string));
  const encodings = texts.map(({ encoding }) => encoding);
  const extras: Extras[] = texts.length + parts.length === 0 ? [] : [{ textPaths, encodings, parts }];
  const entry: Entry = {
    paths,
    values: keyring.encrypt(purposeOf(paths), [
      ...paths.map((path) => valueAt(withoutTexts, path)),
      ...extras,
    ]) as Ciphertext,
    ...(long.length > 0 && {
      texts: texts.map(({ bytes }, index) => keyring.encryptBytes(purposeOfText(index), bytes)),
    }),
  };
  return withPlaceholders({ ...args, [ENCRYPTED_ARGUMENT]: entry }, paths);
}

/** A file is usually stored in base64, which would grow by another third. */
function bytesOf(text: string): { bytes: Buffer; encoding: TextEncoding } {
  const decoded = BASE64_START.test(text) ? Buffer.from(text, 'base64') : null;
  if (decoded?.toString('base64') === text) return { bytes: decoded, encoding: 'base64' };
  return { bytes: Buffer.from(text), encoding: 'utf8' };
}

function withPlaceholders(args: WireObject, paths: readonly Path[]): WireObject {
  return withValues(args, paths, () => ENCRYPTED);
}

function withValues(
  args: WireObject,
  paths: readonly Path[],
  valueFor: (path: Path, index: number) => WireValue,
): WireObject {
  if (paths.length === 0) return args;
  return withValuesAt(
    args,
    paths.map((path, index) => ({ path, value: valueFor(path, index) })),
  ) as WireObject;
}

/** Like `encodeEnvelope()`, for a new job. `JSON.stringify()` would search a long ciphertext for longer than the cipher has taken. */
export const encodeEncryptedEnvelope: typeof encodeEnvelope = (body, fields) => {
  const entry = body.args[ENCRYPTED_ARGUMENT] as Entry;
  if (entry.texts === undefined && entry.values.length < LONG_TEXT) return encodeEnvelope(body, fields);
  const gap = randomUUID();
  const withGaps = { ...entry, values: gap, ...(entry.texts && { texts: entry.texts.map(() => gap) }) };
  const args = { ...body.args, [ENCRYPTED_ARGUMENT]: withGaps };
  const { header, body: text } = encodeEnvelope({ ...body, args }, fields);
  const ciphertexts = [entry.values, ...(entry.texts ?? [])];
  return {
    header,
    body: text.split(gap).reduce((start, part, index) => start + ciphertexts[index - 1] + part),
  };
};

/** Returns the exact arguments. If they cannot be decrypted, it returns them locked, with `[encrypted]` for each sensitive value. */
export function openArguments(keyring: Keyring, stored: WireObject): WireObject {
  if (stored[ENCRYPTED_ARGUMENT] === undefined) return stored;
  const opened = tryDecrypt(() => decryptArguments(keyring, stored));
  if (!isDecryptionError(opened)) return opened;
  // A display or a copy of locked arguments leaves out the ciphertext.
  return Object.defineProperty({ ...stored }, ENCRYPTED_ARGUMENT, {
    value: stored[ENCRYPTED_ARGUMENT],
    enumerable: false,
  });
}

/** Opens `job.args`, and returns the same job. */
export function withOpenedArguments(keyring: Keyring, job: QueuedJob): QueuedJob {
  if (hasEncryptedArguments(job.body)) job.openedArgs = openArguments(keyring, job.body.args);
  return job;
}

/** Call it with the result of `openArguments()`. */
export function isLocked(args: WireObject): boolean {
  return args[ENCRYPTED_ARGUMENT] !== undefined;
}

/** Returns null unless the arguments are locked. */
export function whyLocked(keyring: Keyring, args: WireObject): DecryptionError | null {
  if (!isLocked(args)) return null;
  const error = tryDecrypt(() => decryptArguments(keyring, args));
  return isDecryptionError(error) ? error : null;
}

/** The id of the key with which a job was pushed, if its stored arguments are encrypted. */
export function keyIdOfArguments(stored: WireObject): string | undefined {
  const entry = stored[ENCRYPTED_ARGUMENT];
  return isWireObject(entry) && typeof entry['values'] === 'string' ? keyIdOf(entry['values']) : undefined;
}

/** Whether a push with a key would have encrypted one of these stored arguments, but none is encrypted. */
export function hasPlainSecrets({ args: plans }: JobDefinition, stored: WireObject): boolean {
  return stored[ENCRYPTED_ARGUMENT] === undefined && markedValues(plans, stored).length > 0;
}

function decryptArguments(keyring: Keyring, stored: WireObject): WireObject {
  const { [ENCRYPTED_ARGUMENT]: entry, ...args } = stored;
  const { paths, values, texts } = Object(entry) as Entry;
  if (typeof values !== 'string') throw decryptionFailed();
  // The paths need no check, because they are part of the associated data.
  const plain = keyring.decrypt<WireValue[]>(purposeOf(paths), values);
  const { textPaths = [], encodings = [], parts = [] } = (plain[paths.length] ?? {}) as Extras;
  const withoutTexts = withValues(args, paths, (_, index) => plain[index] as WireValue);
  const opened = withValues(withoutTexts, textPaths, (_, index) =>
    keyring.decryptBytes(purposeOfText(index), String(texts?.[index])).toString(encodings[index]),
  );
  return noteDecrypted(opened, { paths, parts });
}

function purposeOf(paths: readonly Path[]): string {
  return `arguments ${JSON.stringify(paths)}`;
}

function purposeOfText(index: number): string {
  return `text ${index} of the arguments`;
}
