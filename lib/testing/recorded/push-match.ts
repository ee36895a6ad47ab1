import { inspect, isDeepStrictEqual } from 'node:util';
import {
  type GroupName,
  InvalidQueueArgumentException,
  parseArgument,
  type StoredBackoff,
} from '../../contract/index.js';
import { didYouMean } from '../../internal/near-miss.js';
import { knownOptions } from '../../internal/options.js';
import { isPlainObject } from '../../jobs/arguments/wire-value.js';
import {
  encodeArguments,
  isJob,
  type JobDefinition,
  jobDefinitionOf,
  type JobInstance,
  type PushableJob,
  rebuildJob,
  redactArguments,
  hideUsualNames,
  REDACTED,
  redactFields,
} from '../../jobs/index.js';
import { hashUniqueKey } from '../../queue/index.js';
import type { PushRecord, RecordedPush } from './push-record.js';

/** A job of any class. */
export type AnyJob = JobInstance & { readonly [argument: string]: unknown };

/** The constructor arguments of a job, as its properties show them. */
export type JobArguments<J> = {
  readonly [Name in keyof J as J[Name] extends (...args: never[]) => unknown ? never : Name]?: J[Name];
};

/** A value whose objects may leave out fields, at any depth. */
type PartOf<Value> = Value extends Date | Uint8Array
  ? Value
  : Value extends object
    ? { readonly [Field in keyof Value]?: PartOf<Value[Field]> }
    : Value;

/**
 * Describes an expected push. A field that is left out matches anything.
 *
 * @publicApi
 */
export interface PushExpectation<J = AnyJob> {
  /** Properties of the job as a worker rebuilds it, compared deeply. */
  readonly args?: JobArguments<J>;
  /** A part of the data of a `defineJob()` job. Objects may leave out fields at any depth, but arrays must have every item. */
  readonly data?: PartOf<J['data' & keyof J]>;
  readonly connection?: string;
  readonly queue?: string;
  readonly delaySeconds?: number;
  readonly priority?: number;
  readonly maxAttempts?: number | null;
  /** The option as it was passed to the push, or null for none. */
  readonly backoff?: StoredBackoff | null;
  /** From the push or the job's class, or null for none. */
  readonly expiresInSeconds?: number | null;
  /** The key as it was passed to the push, or null for none. */
  readonly uniqueKey?: string | null;
  /** Null for none. */
  readonly group?: GroupName;
  /** Entries that must be present. Captured entries may be present too. */
  readonly metadata?: { readonly [key: string]: string };
}

/**
 * Selects pushes: by a job with equal arguments, by an expectation, or by a function that gets the rebuilt job.
 *
 * @publicApi
 */
export type PushMatch<J = AnyJob> =
  | (AnyJob extends J ? PushableJob : J)
  | PushExpectation<J>
  | ((job: J, push: RecordedPush) => boolean);

const KNOWN: readonly string[] = [
  'args',
  'data',
  'connection',
  'queue',
  'delaySeconds',
  'priority',
  'maxAttempts',
  'backoff',
  'expiresInSeconds',
  'uniqueKey',
  'group',
  'metadata',
] satisfies (keyof PushExpectation)[];

const EXPECTATION = knownOptions(KNOWN, {
  adviceFor: (key) =>
    `Put the arguments of the job in args, or the fields of a defineJob() in data.${didYouMean(key, KNOWN)}`,
});

export type PushTest = (push: RecordedPush, definition: JobDefinition) => boolean;

/** Compiles a match. `target` is the class of all candidate pushes, or null if they have several. */
export function testOf<J>(match: PushMatch<J>, target: JobDefinition | null, what: string): PushTest {
  if (typeof match === 'function') {
    const accepts = match as (job: unknown, push: RecordedPush) => boolean;
    return (push, definition) => accepts(rebuildJob(definition, push), push);
  }
  if (isJob(match)) {
    return (push, definition) =>
      jobDefinitionOf(match).target === definition.target &&
      isDeepStrictEqual(encodeArguments(definition, match as object).args, push.args);
  }
  const expected = match as PushExpectation;
  checkExpectation(expected, target, what);
  return (push, definition) => meets(push, definition, expected);
}

function checkExpectation(expected: PushExpectation, target: JobDefinition | null, what: string): void {
  parseArgument(what, EXPECTATION, expected);
  if (target === null) return;
  const names = target.args.map(({ property }) => property);
  if (expected.data !== undefined && !names.includes('data')) {
    throw new InvalidQueueArgumentException(
      `${what}: ${target.name} has no data, because it does not come from defineJob(). Use args instead.`,
    );
  }
  for (const name of Object.keys(expected.args ?? {})) {
    if (names.includes(name)) continue;
    throw new InvalidQueueArgumentException(
      `${what}: ${target.name} has no argument "${name}". It has ${names.join(', ') || 'none'}.`,
    );
  }
}

function meets(
  push: RecordedPush,
  definition: JobDefinition,
  { args, data, metadata, uniqueKey, group, ...plain }: PushExpectation,
): boolean {
  for (const [key, value] of Object.entries(plain)) {
    if (value !== undefined && !isDeepStrictEqual(Reflect.get(push, key) ?? null, asStored(value)))
      return false;
  }
  const hash = uniqueKey == null ? uniqueKey : hashUniqueKey(uniqueKey);
  if (hash !== undefined && push.uniqueKeyHash !== hash) return false;
  if (group !== undefined && push.group !== group?.toString()) return false;
  for (const [key, value] of Object.entries(metadata ?? {})) if (push.metadata[key] !== value) return false;
  if (args === undefined && data === undefined) return true;
  const job = rebuildJob(definition, push);
  if (data !== undefined && !hasPart(Reflect.get(job, 'data'), data)) return false;
  return Object.entries(args ?? {}).every(([name, value]) =>
    isDeepStrictEqual(Reflect.get(job, name), value),
  );
}

function hasPart(whole: unknown, part: unknown): boolean {
  if (Array.isArray(whole) && Array.isArray(part))
    return whole.length === part.length && part.every((item, index) => hasPart(whole[index], item));
  if (typeof whole === 'object' && whole !== null && isPlainObject(part))
    return Object.entries(part).every(([field, value]) => hasPart(Reflect.get(whole, field), value));
  return isDeepStrictEqual(whole, part);
}

/** A stored option has no undefined fields. */
function asStored(value: unknown): unknown {
  return typeof value === 'object' || value === 0 ? JSON.parse(JSON.stringify(value)) : value;
}

const MOST_LINES = 20;
const LONGEST_ARGUMENTS = 300;
const DEEPEST_SHOWN = 4;

/** Lists the pushes, one per line, with sensitive arguments redacted. */
export function describePushes(pushes: readonly RecordedPush[], record: PushRecord): string {
  if (pushes.length === 0) return 'Nothing was pushed.';
  const lines = pushes
    .slice(0, MOST_LINES)
    .map((push, index) => `  ${index + 1}. ${described(push, record)}`);
  const left = pushes.length - lines.length;
  const more = left > 0 ? `\n  … and ${left} more` : '';
  return `Pushed:\n${lines.join('\n')}${more}`;
}

function described(push: RecordedPush, record: PushRecord): string {
  const { connection, queue, delaySeconds, priority, maxAttempts, metadata, uniqueKeyHash, chain } = push;
  const args = redactArguments(record.definitionOf(push.job), push.args);
  const parts = [`${push.job}(${shownArguments(args)}) on "${queue}"`];
  if (connection !== 'default') parts.push(`connection "${connection}"`);
  if (delaySeconds > 0) parts.push(`delaySeconds ${delaySeconds}`);
  if (priority !== 0) parts.push(`priority ${priority}`);
  if (maxAttempts !== null) parts.push(`maxAttempts ${maxAttempts}`);
  if (push.backoff !== undefined) parts.push(`backoff ${shown(push.backoff)}`);
  if (push.expiresInSeconds !== undefined) parts.push(`expiresInSeconds ${push.expiresInSeconds}`);
  if (push.group !== undefined) parts.push(`group "${push.group}"`);
  if (uniqueKeyHash !== null) parts.push('with a unique key');
  if (Object.keys(metadata).length > 0) parts.push(`metadata ${shown(metadata)}`);
  if (chain.length > 0) parts.push(`then ${chain.map((link) => link.class).join(', then ')}`);
  return parts.join(', ');
}

function shownArguments(args: object): string {
  const entries = Object.entries(args).map(([name, value]) => `${name}: ${shown(value)}`);
  const text = entries.join(', ');
  return text.length > LONGEST_ARGUMENTS ? `${text.slice(0, LONGEST_ARGUMENTS)}…` : text;
}

/** It goes one level deeper only while the text is short, because each level can multiply the length. */
function shown(value: unknown, depth = 0): string {
  if (value === REDACTED) return REDACTED;
  const text = inspect(value, { breakLength: Infinity, depth });
  return depth === DEEPEST_SHOWN || text.length > LONGEST_ARGUMENTS ? text : shown(value, depth + 1);
}

/** Describes a match, such as " with delaySeconds 30". Sensitive arguments are redacted. */
export function describeMatch<J>(match: PushMatch<J> | undefined, target: JobDefinition | null): string {
  if (match === undefined) return '';
  if (typeof match === 'function') return ' that the function accepts';
  if (isJob(match) && target !== null) {
    return ` with the arguments (${shownArguments(redactArguments(target, encodeArguments(target, match as object).args))})`;
  }
  if (isJob(match)) return ` with the arguments of a ${jobDefinitionOf(match).name}`;
  const { args, data, ...options } = match as PushExpectation;
  const parts = Object.entries(options).map(
    ([key, value]) => `${key} ${typeof value === 'string' ? `"${value}"` : shown(value)}`,
  );
  if (args !== undefined) parts.push(`args { ${expectedArguments(args, target)} }`);
  if (data !== undefined) parts.push(expectedArguments({ data }, target));
  return parts.length === 0 ? '' : ` with ${parts.join(', ')}`;
}

/** Without a single class, any argument may be sensitive, so only names are shown. */
function expectedArguments(args: object, target: JobDefinition | null): string {
  const entries = Object.entries(args).map(([name, value]) => {
    const plan = target?.args.find(({ property }) => property === name);
    if (plan === undefined || plan.sensitive) return `${name}: ${REDACTED}`;
    const unmarked = plan.sensitiveFields ? redactFields(value, plan.sensitiveFields) : value;
    return `${name}: ${shown(hideUsualNames({ [name]: unmarked })[name])}`;
  });
  return entries.join(', ');
}
