// The stored arguments of a job have `[encrypted]` in place of each sensitive value, and one more entry with all those values:
//
//   { "to": "ada@example.com", "token": "[encrypted]", "#encrypted": { "paths": [["token"]], "values": "<ciphertext>" } }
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
import { isWireObject, type Path } from '../jobs/arguments/wire-value.js';
import {
  type JobDefinition,
  markedValues,
  unmarkedValues,
  withEncryptedPaths,
  withValuesAt,
} from '../jobs/index.js';
import {
  type Ciphertext,
  type DecryptionError,
  decryptionFailed,
  isDecryptionError,
  keyIdOf,
  type Keyring,
  tryDecrypt,
} from './keyring.js';

const LONG_CIPHERTEXT = 64 * 1_024;

/**
 * Encrypts the marked values, and any others for which `isSecret` is true. A job with steps always gets the entry, so that no
 * worker without a key stores the values of its steps.
 */
export function encryptArguments(
  keyring: Keyring,
  definition: JobDefinition,
  args: WireObject,
  isSecret?: (value: WireValue) => boolean,
): WireObject {
  const marked = markedValues(definition.args, args);
  const found = isSecret
    ? [...marked, ...unmarkedValues(args, marked).filter(({ value }) => isSecret(value))]
    : marked;
  if (found.length === 0 && definition.steps === undefined) return args;
  const paths = found.map(({ path }) => path);
  const values = keyring.encrypt(
    purposeOf(paths),
    found.map(({ value }) => value),
  );
  const placeholders = paths.map((path) => ({ path, value: ENCRYPTED }));
  return withValuesAt({ ...args, [ENCRYPTED_ARGUMENT]: { paths, values } }, placeholders) as WireObject;
}

/** Like `encodeEnvelope()`, for a new job. `JSON.stringify()` would search a long ciphertext for longer than the cipher has taken. */
export const encodeEncryptedEnvelope: typeof encodeEnvelope = (body, fields) => {
  const entry = body.args[ENCRYPTED_ARGUMENT] as { paths: Path[]; values: Ciphertext };
  if (entry.values.length < LONG_CIPHERTEXT) return encodeEnvelope(body, fields);
  const gap = randomUUID();
  const args = { ...body.args, [ENCRYPTED_ARGUMENT]: { ...entry, values: gap } };
  const { header, body: text } = encodeEnvelope({ ...body, args }, fields);
  const [before, after] = text.split(gap);
  return { header, body: `${before}${entry.values}${after}` };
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
  const { paths, values } = Object(entry) as { paths: readonly Path[]; values: Ciphertext };
  if (typeof values !== 'string') throw decryptionFailed();
  // The paths need no check, because they are part of the associated data.
  const plain = keyring.decrypt<WireValue[]>(purposeOf(paths), values);
  const decrypted = paths.map((path, index) => ({ path, value: plain[index] as WireValue }));
  return withEncryptedPaths(withValuesAt(args, decrypted) as WireObject, paths);
}

function purposeOf(paths: readonly Path[]): string {
  return `arguments ${JSON.stringify(paths)}`;
}
