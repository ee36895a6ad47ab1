import { InvalidQueueArgumentException, METADATA, parseArgument } from '../contract/index.js';
import { describe } from '../internal/describe.js';

/**
 * Called on each push. It returns metadata to store with the job, such as a tenant or a correlation id. The option
 * `captureMetadata` also accepts values that are undefined or null, and leaves them out.
 */
export type CaptureMetadata<Value = string> = () => Readonly<Record<string, Value>> | undefined;

/** The option `captureMetadata`. */
export type MetadataSource = CaptureMetadata<string | null | undefined>;

type Metadata = Readonly<Record<string, string>>;

/** Calls the option, and leaves out the missing values. The others are checked by `withCaptured()`. */
export function captureFrom(
  source: MetadataSource | undefined,
  connection: { warnOnce(message: string): void },
): Metadata | undefined {
  const captured = source?.();
  if (!captured) return undefined;
  // These are not errors, because released programs may return them.
  if (typeof captured !== 'object' || Symbol.iterator in captured || typeof captured['then'] === 'function') {
    connection.warnOnce(
      'captureMetadata() did not return a plain object, so jobs are stored without the intended metadata. Return an ' +
        'object such as { tenant }, and not a promise, a Map or a single value.',
    );
    // Nobody awaits a promise, and its rejection would end the process.
    if (captured instanceof Promise) captured.catch(() => undefined);
    if (typeof captured === 'string' || Array.isArray(captured)) return undefined;
  }
  const present: [string, string][] = [];
  for (const [key, value] of Object.entries(captured))
    if (value !== undefined && value !== null) present.push([key, value]);
  return Object.fromEntries(present);
}

/** Merges the metadata of a push over the captured metadata. A captured value that is overridden may be invalid. */
export function withCaptured(call: string, captured: Metadata | undefined, own?: Metadata): Metadata {
  if (captured === undefined && own === undefined) return {};
  const merged = { ...captured, ...own };
  try {
    return parseArgument('the metadata', METADATA, merged);
  } catch (error) {
    const valid = parseArgument(`${call}: metadata`, METADATA, { ...own });
    const key = faultyKeyOf(Object.entries(merged).filter(([each]) => !Object.hasOwn(valid, each)));
    throw new InvalidQueueArgumentException(
      `${call}: the value that captureMetadata() returned for the key ${describe(key)} cannot be stored: ${(error as Error).message}`,
    );
  }
}

/** The first key with an invalid value. If there is none, the metadata is too large, so it is the longest entry's key. */
function faultyKeyOf(entries: readonly [string, unknown][]): string | undefined {
  const invalid = entries.find(
    ([key, value]) => typeof value !== 'string' || !key.isWellFormed() || !value.isWellFormed(),
  );
  return (invalid ?? entries.toSorted((a, b) => b.join('').length - a.join('').length)[0])?.[0];
}
