// An encrypted result, step value, signal or cursor has its ciphertext in `exactResult`, under a tag of the codec that writes that
// field. The codec wraps a user's object that has such a key, so data cannot imitate it. A version without encryption rejects the
// tag, and so never mistakes a redacted copy for the value.
import type { StoredResult } from '../contract/index.js';
import { isWireObject } from '../jobs/arguments/wire-value.js';
import { decryptionFailed, type Keyring } from './keyring.js';

const TAG = '$instance:Ciphertext';

/** The purpose of what a handler has returned. */
export const RESULT = 'result';

/** Encrypts both fields. A value that is empty or already encrypted stays as it is. */
export function encryptResult(keyring: Keyring, purpose: string, stored: StoredResult): StoredResult {
  if (!keyring.encrypts || isEmpty(stored) || ciphertextOf(stored) !== undefined) return stored;
  const { result, exactResult } = stored;
  return { exactResult: { [TAG]: keyring.encrypt(purpose, { result, exactResult }) as string } };
}

/**
 * Returns a value as it would be stored without a key.
 *
 * @throws MissingEncryptionKeyException or DecryptionFailedException
 */
export function decryptResult(keyring: Keyring, purpose: string, stored: StoredResult): StoredResult {
  const ciphertext = ciphertextOf(stored);
  if (ciphertext === undefined) return stored;
  if (typeof ciphertext !== 'string') throw decryptionFailed();
  return { result: stored.result, ...keyring.decrypt<StoredResult>(purpose, ciphertext) };
}

export function isEmpty({ result, exactResult }: StoredResult): boolean {
  return result === undefined && exactResult === undefined;
}

function ciphertextOf({ exactResult }: StoredResult): unknown {
  return isWireObject(exactResult) ? exactResult[TAG] : undefined;
}
