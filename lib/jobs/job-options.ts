import {
  InvalidQueueArgumentException,
  isName,
  JobDeclarationException,
  MAX_ATTEMPTS,
  NAME,
  parseArgument,
  POSITIVE_SECONDS,
  PRIORITY,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import type { JobDefinition } from './job-definition.js';

/** Grows from `base` seconds by `factor` an attempt up to `max`; `jitter` (0…1) takes away up to that share at random. */
export interface ExponentialBackoff {
  readonly base: number;
  readonly factor?: number;
  readonly max?: number;
  readonly jitter?: number;
}

/**
 * Seconds to wait after a failed attempt: a number, a list by attempt (the last repeats), an exponential rule, or a
 * function of the attempt (from 1), the error and the job.
 *
 * @publicApi
 */
export type Backoff<J = object> =
  number | readonly number[] | ExponentialBackoff | ((attempt: number, error: unknown, job: J) => number);

/**
 * What a job class declares. Everything has a default.
 *
 * @publicApi
 */
export interface JobOptions {
  /** The name on the wire; the class's name without it. Give one to keep it through renames and minifiers. */
  readonly name?: string;
  /** Former wire names that are still answered to. */
  readonly aliases?: readonly string[];
  /** Where a push without `queue` goes: 1 to 80 of A-Z a-z 0-9 _ -; `default` without it. */
  readonly queue?: string;
  /** The connection that the job belongs to; without it whichever queue pushes it. */
  readonly connection?: string;
  /** An integer of 0 or more, or null for the worker's default. 0 and 1: a single attempt. */
  readonly maxAttempts?: number | null;
  /** Seconds between attempts; 0 without it. */
  // oxlint-disable-next-line typescript/no-explicit-any -- the job's class is known only where this is applied
  readonly backoff?: Backoff<any>;
  /** An integer from −100 to 100, higher first; 0 without it. */
  readonly priority?: number;
  /** How long a worker may be silent before another takes the job over, in seconds; the connection's without it. */
  readonly leaseSeconds?: number;
  /** How many seconds the job may take, including its middleware. There is no limit by default. */
  readonly timeoutSeconds?: number;
  /**
   * The properties that hold the constructor's arguments, in the parameters' order. Needed only where they cannot be
   * read from the constructor itself.
   */
  readonly args?: readonly string[];
  /** Tokens for the parameters of `handle()`, in order, for toolchains that emit no types. */
  readonly inject?: readonly unknown[];
}

/** Every option, for checks. */
export const JOB_OPTIONS: { readonly [Option in keyof JobOptions]-?: true } = {
  name: true,
  aliases: true,
  queue: true,
  connection: true,
  maxAttempts: true,
  backoff: true,
  priority: true,
  leaseSeconds: true,
  timeoutSeconds: true,
  args: true,
  inject: true,
};

/** Refuses what is no backoff. A function is taken as it is: what it answers is checked where it is asked. */
export function checkBackoff(backoff: unknown, what: string): void {
  if (typeof backoff === 'function') return;
  if (Array.isArray(backoff)) {
    if (backoff.length === 0) refuse(what, 'at least one number of seconds', backoff);
    for (const seconds of backoff) checkSeconds(seconds, `${what}, entry`);
    return;
  }
  if (typeof backoff === 'object' && backoff !== null) {
    checkExponential(backoff, what);
    return;
  }
  checkSeconds(backoff, what);
}

function checkExponential(rule: object, what: string): void {
  const known = ['base', 'factor', 'max', 'jitter'];
  const unknown = Object.keys(rule).find((key) => !known.includes(key));
  if (unknown !== undefined) refuse(what, `${known.join(', ')} only`, unknown);
  const { base, factor = 2, max = 0, jitter = 0 } = rule as { readonly [key: string]: unknown };
  checkSeconds(base, `${what}, base`);
  checkSeconds(max, `${what}, max`);
  if (!isFinite(factor) || factor < 1) refuse(`${what}, factor`, 'a number of 1 or more', factor);
  if (!isFinite(jitter) || jitter < 0 || jitter > 1)
    refuse(`${what}, jitter`, 'a number from 0 to 1', jitter);
}

function checkSeconds(value: unknown, what: string): void {
  if (!isFinite(value) || value < 0) refuse(what, '0 or a positive finite number of seconds', value);
}

function isFinite(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value);
}

function refuse(what: string, expected: string, came: unknown): never {
  throw new JobDeclarationException(`${what}: expected ${expected}, came ${describe(came)}.`);
}

/**
 * Refuses options that cannot work.
 *
 * @throws JobDeclarationException naming the class, the option, what was expected and what came
 */
export function checkJobOptions(target: Function, options: JobOptions): void {
  checkOptions(
    options,
    Object.keys(JOB_OPTIONS),
    (option) => `Job class ${target.name}: @Job({ ${option} })`,
  );
}

/** The same for a decorator that takes some of a job's options beside its own. */
export function checkOptions(options: JobOptions, known: readonly string[], at: At): void {
  const unknown = Object.keys(options).find((option) => !known.includes(option));
  if (unknown !== undefined) {
    throw new JobDeclarationException(`${at(unknown)} is no option. Known are ${known.join(', ')}.`);
  }
  checkNames(options, at);
  try {
    if (options.queue !== undefined) parseArgument(at('queue'), NAME, options.queue);
    if (options.maxAttempts !== undefined)
      parseArgument(at('maxAttempts'), MAX_ATTEMPTS, options.maxAttempts);
    if (options.priority !== undefined) parseArgument(at('priority'), PRIORITY, options.priority);
    if (options.leaseSeconds !== undefined)
      parseArgument(at('leaseSeconds'), POSITIVE_SECONDS, options.leaseSeconds);
    if (options.timeoutSeconds !== undefined)
      parseArgument(at('timeoutSeconds'), POSITIVE_SECONDS, options.timeoutSeconds);
  } catch (error) {
    if (error instanceof InvalidQueueArgumentException) throw new JobDeclarationException(error.message);
    throw error;
  }
  if (options.backoff !== undefined) checkBackoff(options.backoff, at('backoff'));
  if (options.args !== undefined) checkList(options.args, at('args'), 'names of properties');
  if (options.inject !== undefined) checkList(options.inject, at('inject'), 'tokens');
}

/** Where an option is, for messages. */
type At = (option: string) => string;

function checkNames(options: JobOptions, at: At): void {
  if (options.name !== undefined && !isWireName(options.name)) {
    refuse(at('name'), 'a non-empty well-formed string', options.name);
  }
  if (options.connection !== undefined && !isName(options.connection)) {
    refuse(at('connection'), '1 to 80 of the characters A-Z a-z 0-9 _ -', options.connection);
  }
  if (options.aliases === undefined) return;
  checkList(options.aliases, at('aliases'), 'former names');
  for (const alias of options.aliases) {
    if (!isWireName(alias)) refuse(at('aliases'), 'non-empty well-formed strings', alias);
  }
}

function isWireName(value: unknown): boolean {
  return typeof value === 'string' && value !== '' && value.isWellFormed();
}

function checkList(value: unknown, what: string, of: string): void {
  if (!Array.isArray(value)) refuse(what, `an array of ${of}`, value);
}
/** What a job may declare whatever its class looks like. */
export type SharedJobOptions = Pick<
  JobOptions,
  | 'aliases'
  | 'queue'
  | 'connection'
  | 'maxAttempts'
  | 'backoff'
  | 'priority'
  | 'leaseSeconds'
  | 'timeoutSeconds'
>;

/** The part of a definition that follows from these options, with the default of each. */
export function declaredOptions(
  name: string,
  options: SharedJobOptions,
): Pick<JobDefinition, 'name' | keyof SharedJobOptions> {
  return {
    name,
    aliases: [...new Set(options.aliases)].filter((alias) => alias !== name),
    queue: options.queue ?? 'default',
    connection: options.connection ?? null,
    maxAttempts: options.maxAttempts ?? null,
    backoff: options.backoff ?? 0,
    priority: options.priority ?? 0,
    leaseSeconds: options.leaseSeconds ?? null,
    timeoutSeconds: options.timeoutSeconds ?? null,
  };
}
