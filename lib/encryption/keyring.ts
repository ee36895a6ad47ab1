// A ciphertext is `<key id>:<nonce and tag>:<encrypted bytes>`, the last two in base64. Its purpose is the associated data, so a value
// cannot be decrypted as another one. Purposes are part of the stored format, and must never change.
import {
  type CipherGCM,
  createCipheriv,
  createDecipheriv,
  createHmac,
  createSecretKey,
  type DecipherGCM,
  type KeyObject,
  randomBytes,
} from 'node:crypto';
import { DecryptionFailedException, MissingEncryptionKeyException } from '../contract/index.js';

const ALGORITHM = 'aes-256-gcm';
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const PIECE_BYTES = 64 * 1_024;
const CIPHER_OPTIONS = { authTagLength: TAG_BYTES };
/** The key's id, and then exactly the 28 bytes of a nonce and a whole tag. */
const START = /^([\da-f]{8}):([A-Za-z\d+/]{38}==):/;

/** Each decryption reuses these, because creating them takes a fifth of its time. */
const HEAD = Buffer.alloc(NONCE_BYTES + TAG_BYTES);
const [HEAD_NONCE, HEAD_TAG] = [HEAD.subarray(0, NONCE_BYTES), HEAD.subarray(NONCE_BYTES)];

/** How long a job waits for a process with its key, if no grace applies. */
export const MISSING_KEY_DELAY_SECONDS = 30;

export type Ciphertext = string;

/** The keys of one connection. Without keys, or with `decryptOnly`, it stores values as they are. */
export class Keyring {
  /** By id. */
  readonly #keys = new Map<string, KeyObject>();
  readonly #encrypting: readonly [id: string, key: KeyObject] | undefined;

  constructor(keys: readonly string[] = [], decryptOnly = false) {
    for (const text of keys) {
      const key = createSecretKey(Buffer.from(text, 'base64'));
      this.#keys.set(idOf(key), key);
    }
    if (!decryptOnly) [this.#encrypting] = this.#keys;
  }

  /** Whether it can decrypt anything. */
  get hasKeys(): boolean {
    return this.#keys.size > 0;
  }

  /** Whether new values are encrypted. */
  get encrypts(): boolean {
    return this.#encrypting !== undefined;
  }

  /** The id of the key that encrypts new values. */
  get encryptingId(): string | undefined {
    return this.#encrypting?.[0];
  }

  /** The ids reveal nothing about the keys. */
  get ids(): string[] {
    return [...this.#keys.keys()];
  }

  /** The fields with which a worker reports its keys. */
  get report(): { readonly keyIds?: readonly string[]; readonly decryptOnly?: true } {
    if (!this.hasKeys) return {};
    return this.encrypts ? { keyIds: this.ids } : { keyIds: this.ids, decryptOnly: true };
  }

  /** Returns the value itself if no key encrypts, or if it is already encrypted. */
  encrypt<Value extends object>(purpose: string, value: Value | Ciphertext): Value | Ciphertext {
    if (!this.encrypts || typeof value === 'string') return value;
    return this.encryptBytes(purpose, Buffer.from(JSON.stringify(value)));
  }

  /** Overwrites `data`. Call it only if `encrypts` is true. */
  encryptBytes(purpose: string, data: Buffer): Ciphertext {
    const [id, key] = this.#encrypting as readonly [string, KeyObject];
    // A nonce that is used twice breaks the cipher, and a copy of this process would share any bytes that were fetched ahead.
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(ALGORITHM, key, nonce, CIPHER_OPTIONS).setAAD(Buffer.from(purpose));
    applyInPlace(cipher, data);
    return `${id}:${Buffer.concat([nonce, cipher.getAuthTag()]).toString('base64')}:${data.toString('base64')}`;
  }

  /**
   * Returns the value itself if it is not encrypted.
   *
   * @throws MissingEncryptionKeyException or DecryptionFailedException
   */
  decrypt<Value extends object>(purpose: string, stored: Value | Ciphertext): Value {
    return typeof stored === 'string'
      ? (JSON.parse(this.decryptBytes(purpose, stored).toString()) as Value)
      : stored;
  }

  /** @throws MissingEncryptionKeyException or DecryptionFailedException */
  decryptBytes(purpose: string, stored: Ciphertext): Buffer {
    const [start, id = '', nonceAndTag = ''] = START.exec(stored) ?? [];
    if (start === undefined) throw decryptionFailed();
    const key = this.#keys.get(id);
    if (key === undefined) throw missingKey(id);
    try {
      HEAD.write(nonceAndTag, 'base64');
      const decipher = createDecipheriv(ALGORITHM, key, HEAD_NONCE, CIPHER_OPTIONS);
      decipher.setAAD(Buffer.from(purpose)).setAuthTag(HEAD_TAG);
      const data = Buffer.from(stored.slice(start.length), 'base64');
      applyInPlace(decipher, data);
      return data;
    } catch {
      throw decryptionFailed();
    }
  }
}

/** One call for a large buffer would allocate two more of its size. */
function applyInPlace(cipher: CipherGCM | DecipherGCM, data: Buffer): void {
  for (let at = 0; at < data.length; at += PIECE_BYTES)
    cipher.update(data.subarray(at, at + PIECE_BYTES)).copy(data, at);
  // It returns no further bytes. It computes the tag, or throws unless the tag matches.
  cipher.final();
}

export const NO_KEYS = new Keyring();

export function keyIdOf(ciphertext: Ciphertext): string | undefined {
  return START.exec(ciphertext)?.[1];
}

export function missingKey(id: string): MissingEncryptionKeyException {
  return new MissingEncryptionKeyException(
    `The job's data is encrypted with the key ${id}, which this process does not have. Add that key to the connection's ` +
      '`encryption.keys`, or to QUEUE_ENCRYPTION_KEYS. `npx kinetis-queue doctor` shows the ids of the keys that it is given.',
  );
}

/** Reads the key's id back from the stored message of `missingKey()`. */
export function missingKeyIdIn(message = ''): string | undefined {
  return /encrypted with the key ([\da-f]{8})/.exec(message)?.[1];
}

export function decryptionFailed(): DecryptionFailedException {
  return new DecryptionFailedException(
    "The job's encrypted data has been changed or damaged since it was stored, so it cannot be decrypted. Check whether " +
      'another program writes to the server, and push the job again.',
  );
}

export type DecryptionError = MissingEncryptionKeyException | DecryptionFailedException;

export function isDecryptionError(error: unknown): error is DecryptionError {
  return error instanceof MissingEncryptionKeyException || error instanceof DecryptionFailedException;
}

/** Returns what `decrypt` returns, or why it could not decrypt a value. */
export function tryDecrypt<Value>(decrypt: () => Value): Value | DecryptionError {
  try {
    return decrypt();
  } catch (error) {
    if (isDecryptionError(error)) return error;
    throw error;
  }
}

function idOf(key: KeyObject): string {
  return createHmac('sha256', key).update('kinetis-queue key id').digest().toString('hex', 0, 4);
}
