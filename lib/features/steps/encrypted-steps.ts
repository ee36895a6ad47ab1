// With a key, everything that a handler passes to its steps is encrypted, marked or not. A journal keeps its entries as they are
// stored, so a process without the key can still read, copy and end it. Each value is decrypted where it is used.
import { ENCRYPTED, type StoredResult, type WireValue } from '../../contract/index.js';
import {
  decryptResult,
  encryptResult,
  isDecryptionError,
  type Keyring,
  tryDecrypt,
} from '../../encryption/index.js';
import type { JournalEntry } from './journal.js';
import type { Run } from './run-record.js';
import type { Failure, PlainStep, ShownStep, StoredError, StoredStep } from './stored-step.js';

export const PURPOSES = {
  value: (step: string) => `value of the step ${step}`,
  shown: (step: string) => `shown value of the step ${step}`,
  thrown: (step: string) => `error of the step ${step}`,
  signal: (name: string) => `signal ${name}`,
  cursor: 'cursor',
  failure: 'failure',
  childError: 'error of a child',
  childSecrets: 'secrets of a child',
  quotedSecrets: 'secrets that a step quotes',
} as const;

/** What is already encrypted stays as it is. */
export function encryptEntry(keyring: Keyring, entry: JournalEntry): JournalEntry {
  if (!keyring.encrypts || 'retry' in entry) return entry;
  if ('failure' in entry)
    return { failure: { ...entry.failure, thrown: keyring.encrypt(PURPOSES.failure, entry.failure.thrown) } };
  const { name, value, thrown } = entry;
  return {
    ...entry,
    value: value && encryptResult(keyring, PURPOSES.value(name), value),
    thrown: thrown && keyring.encrypt(PURPOSES.thrown(name), thrown),
    ...encryptedShown(keyring, entry),
  };
}

/** Only a `run` shows its value. That copy has its own ciphertext, because the job's status keeps it without the value. */
function encryptedShown(keyring: Keyring, step: StoredStep): Partial<StoredStep> | undefined {
  const { name, type, shown, isSensitive } = step;
  if (type !== 'run' || shown === undefined || isSensitive || step.encryptedShown !== undefined)
    return undefined;
  return { shown: ENCRYPTED, encryptedShown: keyring.encrypt(PURPOSES.shown(name), [shown]) as string };
}

/** @throws MissingEncryptionKeyException or DecryptionFailedException */
export function decryptStep(keyring: Keyring, step: StoredStep): PlainStep {
  const { name, value, thrown } = step;
  return {
    ...step,
    value: value && decryptResult(keyring, PURPOSES.value(name), value),
    thrown: thrown === undefined ? thrown : keyring.decrypt(PURPOSES.thrown(name), thrown),
  };
}

/** A value that cannot be decrypted stays `[encrypted]`. */
export function withPlainShown<Step extends ShownStep>(keyring: Keyring, step: Step): Step {
  const { name, encryptedShown: ciphertext } = step;
  if (ciphertext === undefined) return step;
  const plain = tryDecrypt(() => keyring.decrypt<[WireValue]>(PURPOSES.shown(name), ciphertext));
  return isDecryptionError(plain) ? step : { ...step, shown: plain[0], encryptedShown: undefined };
}

/** @throws MissingEncryptionKeyException or DecryptionFailedException */
export function decryptFailure(keyring: Keyring, { thrown }: Failure): StoredError {
  return keyring.decrypt(PURPOSES.failure, thrown);
}

/** @throws MissingEncryptionKeyException or DecryptionFailedException */
export function decryptCursors(keyring: Keyring, run: Run | null): Record<string, StoredResult> | undefined {
  const entries = run?.cursors && Object.entries(run.cursors);
  return (
    entries &&
    Object.fromEntries(entries.map(([key, each]) => [key, decryptResult(keyring, PURPOSES.cursor, each)]))
  );
}
