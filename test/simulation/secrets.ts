// In a run with encryption, the application puts a marker into every value that must be encrypted. No server may ever see it.
import type { Process } from './clock.js';

export const MARKER = 'TopSecretMarker';
/** In a rotation, this worker has only the old key, until a deploy replaces it. */
export const OUTDATED_WORKER = 'worker1';

const [OLD_KEY, NEW_KEY] = ['old', 'new'].map((fill) => Buffer.alloc(32, fill).toString('base64'));
const SECRET = new RegExp(`${MARKER}\\([^)]*\\)`, 'g');
/** Base64 has three forms of a string, depending on its offset. Their ends depend on the bytes around it. */
const IN_BASE64 = ['', ' ', '  '].map((before) => btoa(before + MARKER).slice(4, -4));

/** The option `encryption` of a process. In a rotation, one producer still encrypts with the old key. */
export function encryptionOf({ name }: Process, keyCount?: number) {
  if (keyCount === undefined) return undefined;
  if (keyCount === 1 || name === OUTDATED_WORKER) return { keys: [OLD_KEY] };
  return { keys: name === 'web1' ? [OLD_KEY, NEW_KEY] : [NEW_KEY, OLD_KEY] };
}

/** Returns a secret that a request or a reply reveals. */
export const leakIn = (text: string) =>
  text.match(SECRET)?.[0] ?? [MARKER, ...IN_BASE64].find((form) => text.includes(form));

/** A result or an error message as a status shows it. */
export const redacted = (text: string) => text.replaceAll(SECRET, '[redacted]');
