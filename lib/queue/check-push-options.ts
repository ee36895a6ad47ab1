import {
  DELAY_SECONDS,
  InvalidQueueArgumentException,
  MAX_ATTEMPTS,
  METADATA,
  NAME,
  parseArgument,
  PRIORITY,
  type QueueBackend,
  UNIQUE_KEY,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import type { JobEntry, PushOptions } from './push-options.js';
import { sentence } from './sentence.js';

const KNOWN: ReadonlySet<string> = new Set([
  'queue',
  'delaySeconds',
  'maxAttempts',
  'priority',
  'uniqueKey',
  'metadata',
  'transaction',
] satisfies (keyof PushOptions)[]);

/** What a push without options has: nothing to check. */
export const NO_OPTIONS: PushOptions = Object.freeze({});

/** Refuses what is wrong in itself, whatever the backend. `undefined` counts as left out. */
export function checkPushOptions(options: PushOptions, what: string): void {
  if (options === NO_OPTIONS) return;
  if (typeof options !== 'object' || options === null) {
    throw new InvalidQueueArgumentException(
      `${what}: expected an object of options, came ${describe(options)}.`,
    );
  }
  for (const key of Object.keys(options)) {
    if (!KNOWN.has(key)) {
      throw new InvalidQueueArgumentException(
        `${what}: unknown option "${key}". Known: ${[...KNOWN].join(', ')}.`,
      );
    }
  }
  if (options.queue !== undefined) parseArgument(`${what}: queue`, NAME, options.queue);
  if (options.delaySeconds !== undefined)
    parseArgument(`${what}: delaySeconds`, DELAY_SECONDS, options.delaySeconds);
  if (options.maxAttempts !== undefined)
    parseArgument(`${what}: maxAttempts`, MAX_ATTEMPTS, options.maxAttempts);
  if (options.priority !== undefined) parseArgument(`${what}: priority`, PRIORITY, options.priority);
  if (options.uniqueKey !== undefined) parseArgument(`${what}: uniqueKey`, UNIQUE_KEY, options.uniqueKey);
  if (options.metadata !== undefined) checkMetadata(options.metadata, `${what}: metadata`);
}

/** The entries of a `Map` or of `Headers` are not properties, so they would be lost. */
function checkMetadata(metadata: unknown, what: string): void {
  if (!(Symbol.iterator in parseArgument(what, METADATA, metadata))) return;
  throw new InvalidQueueArgumentException(
    `${what}: expected a plain object, got ${describe(metadata)}. Convert it with Object.fromEntries().`,
  );
}

/** Checks the second argument of `pushMany` or `chain`. */
export function checkDefaults(defaults: PushOptions, what: string): void {
  checkPushOptions(defaults, what);
  if (defaults.uniqueKey === undefined) return;
  throw new InvalidQueueArgumentException(
    `${what}: uniqueKey cannot be a default, because every entry after the first would be a duplicate. ` +
      'Give each entry of pushMany() its own key, as in { job, uniqueKey }.',
  );
}

/** Checks the options of an entry, and fills in those that it leaves out from the checked `defaults`. */
export function optionsOfEntry(entry: JobEntry, defaults: PushOptions, what: string): PushOptions {
  const { job: _job, ...own }: { job: unknown; [key: string]: unknown } = { ...entry };
  // As in push(), an option may be inherited or a getter.
  for (const key of KNOWN) own[key] = Reflect.get(entry, key);
  checkPushOptions(own, what);
  for (const key of KNOWN) if (own[key] === undefined) own[key] = Reflect.get(defaults, key);
  if (entry.metadata !== undefined) own.metadata = { ...defaults.metadata, ...entry.metadata };
  if (defaults.transaction !== undefined) assertSameTransaction(own, defaults.transaction, what);
  return own;
}

/** One call is one write to the backend, so it cannot be inside a transaction for only some of its jobs. */
export function assertSameTransaction(options: PushOptions, transaction: unknown, what: string): void {
  if (options.transaction === transaction) return;
  throw new InvalidQueueArgumentException(
    `${what}: transaction: all jobs of one call must use the same transaction, or none. Nothing was stored. ` +
      'Pass the transaction only in the second argument, or make separate calls.',
  );
}

/** What a push asks of a backend, after defaults. */
export interface PushDemands {
  readonly delaySeconds: number;
  readonly priority: number;
  readonly unique: boolean;
  readonly transactional: boolean;
}

/**
 * Refuses what this backend cannot do. A backend that runs the job in the push itself (sync) accepts everything but a
 * transaction: there is nothing to wait for, to order or to keep apart.
 */
export function checkBackendCan(
  demands: PushDemands,
  { driver, capabilities, whyNot }: Pick<QueueBackend, 'driver' | 'capabilities' | 'whyNot'>,
  what: string,
): void {
  if (demands.transactional && !capabilities.transactionalPush) {
    throw lacks(what, 'transaction', driver, 'join a transaction of the application');
  }
  if (!capabilities.delivers) return;
  if (demands.delaySeconds > capabilities.maxPushDelaySeconds) {
    throw new InvalidQueueArgumentException(
      `${what}: delaySeconds: expected at most ${capabilities.maxPushDelaySeconds} on the backend "${driver}", ` +
        `came ${demands.delaySeconds}.`,
    );
  }
  if (demands.priority !== 0 && capabilities.priorityLevels === 'none') {
    throw lacks(what, 'priority', driver, 'order jobs by priority', whyNot?.priority);
  }
  if (demands.unique && !capabilities.unique) {
    throw lacks(what, 'uniqueKey', driver, 'refuse duplicates');
  }
}

function lacks(
  what: string,
  option: string,
  driver: string,
  ability: string,
  because?: string,
): InvalidQueueArgumentException {
  return new InvalidQueueArgumentException(
    `${what}: ${option}: the backend "${driver}" cannot ${ability}. ${sentence(because)}Leave the option out, or ` +
      'use a connection that can.',
  );
}
