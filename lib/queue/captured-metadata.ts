import { types } from 'node:util';
import * as v from 'valibot';
import {
  InvalidQueueArgumentException,
  METADATA,
  parseArgument,
  QueueConfigurationException,
} from '../contract/index.js';
import { describe, describeType } from '../internal/describe.js';
import { must } from '../internal/options.js';
import { isPlainObject } from '../jobs/arguments/wire-value.js';
import { isGenerator } from '../jobs/index.js';

/** Called on each push. It returns metadata to store with the job, such as a tenant. Undefined and null values are left out. */
export type CaptureMetadata = () => Readonly<Record<string, string | null | undefined>> | undefined;

type Metadata = Readonly<Record<string, string>>;

const ADVICE =
  'Return an object such as { tenant } at once. Load the values before the push, and read them from a store such as ' +
  'AsyncLocalStorage.';

/** A push reads the metadata before it awaits anything. */
export const METADATA_SOURCE = must(
  'a function that is neither async nor a generator',
  v.custom<CaptureMetadata>(
    (source) => typeof source === 'function' && !types.isAsyncFunction(source) && !isGenerator(source),
  ),
  { advice: ADVICE },
);

/** Calls the option, and leaves out the missing values. The others are checked by `withCaptured()`. */
export function captureFrom(source: CaptureMetadata | undefined): Metadata | undefined {
  const captured = source?.();
  if (!captured) return undefined;
  if (!hasMetadataInFields(captured)) {
    // Nobody awaits a promise, and its rejection would end the process.
    if (types.isPromise(captured)) captured.catch(() => undefined);
    throw new QueueConfigurationException(
      `captureMetadata() must return a plain object or undefined, but got ${describeType(captured)}. ${ADVICE}`,
    );
  }
  return Object.fromEntries(Object.entries(captured).filter(([, value]) => value != null)) as Metadata;
}

/** It is false for a promise, a Map, or an instance that has nothing but getters. */
function hasMetadataInFields(captured: unknown): boolean {
  if (typeof captured !== 'object' || captured === null) return false;
  const isThenable = typeof Reflect.get(captured, 'then') === 'function';
  if (isThenable || Symbol.iterator in captured || isGenerator(captured)) return false;
  if (isPlainObject(captured) || Object.keys(captured).length > 0) return true;
  const inherited = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(captured));
  return Object.values(inherited).every((member) => 'value' in member);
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
