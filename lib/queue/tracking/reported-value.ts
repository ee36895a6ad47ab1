import { type QueuedJob, UnserializableResultException, type WireValue } from '../../contract/index.js';
import { InvalidValue, isWireObject, toWireValue } from '../../jobs/arguments/wire-value.js';
import { redactor } from '../failure-of.js';

/** The limits in bytes of JSON. Progress is smaller, because every poll of a running job reads it. */
const MAX_BYTES = { result: 256 * 1_024, progress: 16 * 1_024 } as const;

/**
 * Copies a result or a progress value for a job's record, with `[redacted]` in place of each secret.
 *
 * @throws UnserializableResultException
 */
export function reportedValue(
  what: keyof typeof MAX_BYTES,
  job: QueuedJob,
  value: unknown,
  secrets: readonly string[],
): WireValue {
  const invalid = (problem: string): Error =>
    new UnserializableResultException(`The ${what} of job ${job.class} cannot be stored, because ${problem}`);
  let copy: WireValue;
  try {
    copy = toWireValue(value);
  } catch (error) {
    // A proxy may throw anything.
    if (!(error instanceof InvalidValue)) throw invalid('it cannot be read. Use plain JSON data.');
    const place = error.path === '' ? 'it' : `the value at ${error.path}`;
    throw invalid(`${place} is ${error.problem}. ${error.advice ?? 'Use plain JSON data.'}`);
  }
  if (secrets.length > 0) copy = redacted(copy, redactor(secrets));
  const bytes = Buffer.byteLength(JSON.stringify(copy));
  if (bytes <= MAX_BYTES[what]) return copy;
  throw invalid(
    `it has ${bytes} bytes and the limit is ${MAX_BYTES[what]}. Store large data elsewhere and use a reference.`,
  );
}

function redacted(value: WireValue, redact: (text: string) => string): WireValue {
  if (typeof value === 'string') return redact(value);
  if (Array.isArray(value)) return value.map((each: WireValue) => redacted(each, redact));
  if (!isWireObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, each]) => [redact(key), redacted(each, redact)]),
  );
}
