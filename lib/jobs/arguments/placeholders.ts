import { ENCRYPTED } from '../../contract/index.js';
import { CodecFailure } from './custom-codecs.js';
import { REDACTED } from './schema-output.js';

/** Throws if a secret was copied from a display. A job would sign a request with the placeholder, or send it as a password. */
export function assertNoPlaceholder(secrets: unknown): void {
  if (!hasPlaceholder(secrets)) return;
  throw new CodecFailure(
    `sensitive, and holds the placeholder "${ENCRYPTED}" or "${REDACTED}" instead of its value`,
    'Pass the real value. To read it from a stored job, the connection needs the key that encrypted that job.',
  );
}

/** A longer string may quote a placeholder on purpose. */
export function hasPlaceholder(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return value === ENCRYPTED || value === REDACTED;
  if (Array.isArray(value)) return value.some(hasPlaceholder);
  for (const key in value) if (hasPlaceholder(value[key as keyof object])) return true;
  return false;
}
