import { type Redact, Secrets } from '../../lib/jobs/index.js';

/** Redacts these strings, as a job does whose sensitive argument holds them. */
export function redactor(secrets: readonly string[]): Redact {
  return Secrets.of(null, { secrets }).forStorage;
}
