// The stored arguments of a job have `[encrypted]` in place of each sensitive value, and one more entry with all those values:
//
//   { "to": "ada@example.com", "token": "[encrypted]", "#encrypted": { "paths": [["token"]], "values": "<ciphertext>" } }
//
// Whatever copies or drops the arguments thereby does the same with their ciphertext. Arguments are *locked* if they still have
// that entry after `openArguments()`.
import {
  ENCRYPTED,
  ENCRYPTED_ARGUMENT,
  hasEncryptedArguments,
  type QueuedJob,
  type WireObject,
  type WireValue,
} from '../contract/index.js';
import type { ArgumentPlan } from '../jobs/arguments/argument-plan.js';
import { withDecryptedSecrets } from '../jobs/arguments/redact.js';
import { TAG } from '../jobs/arguments/tagged-codec.js';
import { isWireObject, putOwn } from '../jobs/arguments/wire-value.js';
import type { JobDefinition } from '../jobs/index.js';
import {
  type Ciphertext,
  type DecryptionError,
  decryptionFailed,
  isDecryptionError,
  keyIdOf,
  type Keyring,
  tryDecrypt,
} from './keyring.js';

type Path = readonly string[];

interface SensitiveValue {
  readonly path: Path;
  readonly value: WireValue;
}

/** A job with steps always gets the entry, so that no worker without a key stores the values of its steps. */
export function encryptArguments(keyring: Keyring, definition: JobDefinition, args: WireObject): WireObject {
  if (!keyring.encrypts) return args;
  const found = sensitiveArguments(definition.args, args);
  if (found.length === 0 && definition.steps === undefined) return args;
  const paths = found.map(({ path }) => path);
  const values = keyring.encrypt(
    purposeOf(paths),
    found.map(({ value }) => value),
  );
  const stored = { ...args, [ENCRYPTED_ARGUMENT]: { paths, values } };
  for (const path of paths) setValue(stored, path, ENCRYPTED);
  return stored;
}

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
  return stored[ENCRYPTED_ARGUMENT] === undefined && sensitiveArguments(plans, stored).length > 0;
}

function decryptArguments(keyring: Keyring, stored: WireObject): WireObject {
  const { [ENCRYPTED_ARGUMENT]: entry, ...args } = stored;
  const { paths, values } = Object(entry) as { paths: readonly Path[]; values: Ciphertext };
  if (typeof values !== 'string') throw decryptionFailed();
  // The paths need no check, because they are part of the associated data.
  const plain = keyring.decrypt<WireValue[]>(purposeOf(paths), values);
  paths.forEach((path, index) => setValue(args, path, plain[index] as WireValue));
  return withDecryptedSecrets(args, plain);
}

function purposeOf(paths: readonly Path[]): string {
  return `arguments ${JSON.stringify(paths)}`;
}

/** Changes only `copy` itself. The objects inside it are shared with the original, so they are copied on the way. */
function setValue(copy: Record<string, WireValue>, [name, ...rest]: Path, value: WireValue): WireObject {
  const key = name as string;
  const inner = copy[key];
  putOwn(
    copy,
    key,
    rest.length === 0 ? value : setValue(isWireObject(inner) ? { ...inner } : {}, rest, value),
  );
  return copy;
}

/** Finds the values that `redactArguments()` hides because they are marked. */
function sensitiveArguments(
  plans: readonly ArgumentPlan[],
  args: WireObject,
  above: Path = [],
): SensitiveValue[] {
  const found: SensitiveValue[] = [];
  for (const { property, sensitive, sensitiveFields, parts } of plans) {
    if (!(sensitive || sensitiveFields || parts) || !Object.hasOwn(args, property)) continue;
    const [path, value] = [[...above, property], args[property] as WireValue];
    if (sensitive) found.push({ path, value });
    else if (sensitiveFields) found.push(...sensitiveFieldsOf(value, sensitiveFields, path));
    else if (parts && isWireObject(value)) found.push(...sensitiveArguments(parts, value, path));
  }
  return found;
}

/** A value that is not an object has an unexpected shape, so all of it counts. A tag wraps the object that has the fields. */
function sensitiveFieldsOf(value: WireValue, fields: readonly string[], path: Path): SensitiveValue[] {
  if (!isWireObject(value)) return [{ path, value }];
  return Object.entries(value).flatMap(([key, field]) => {
    if (fields.includes(key)) return { path: [...path, key], value: field };
    return TAG.test(key) ? sensitiveFieldsOf(field, fields, [...path, key]) : [];
  });
}
