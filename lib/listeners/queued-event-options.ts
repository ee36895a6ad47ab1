import {
  DELAY_SECONDS,
  InvalidQueueArgumentException,
  JobDeclarationException,
  parseArgument,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import type { ArgDeclaration, SharedJobOptions } from '../jobs/index.js';
import { checkOptions, JOB_OPTIONS } from '../jobs/job-options.js';

/** A class whose instances are emitted. */
// oxlint-disable-next-line typescript/no-explicit-any
export type EventClass = new (...args: any[]) => object;

/** How a parameter's value travels, as for `@Arg()`; a class for its instances; null for the type that was emitted. */
export type EventValueType = ArgDeclaration | EventClass | null;

/**
 * How a queued listener's jobs are pushed and run. Everything has a default.
 *
 * @publicApi
 */
export interface QueuedEventOptions extends SharedJobOptions {
  /** The name of its jobs on the wire; `Class.method` without it. Give one where names may be minified. */
  readonly id?: string;
  /** How long a job waits before it runs, in seconds; 0 without it. */
  readonly delaySeconds?: number;
  /** Runs inside `emit()`, in the process that emits: nothing is pushed (false). */
  readonly inline?: boolean;
  /**
   * How the values of the method's parameters travel, in order, where their types do not say it: `Date | null`, an enum, an
   * event class in a toolchain that emits no types. null leaves it to the type.
   */
  readonly types?: readonly EventValueType[];
  /** Shows every value of the event as `[redacted]` wherever arguments are told (false). */
  readonly sensitive?: boolean;
}

/** Those that are a job's as well: checked as there. */
export const SHARED_OPTIONS = [
  'aliases',
  'queue',
  'connection',
  'maxAttempts',
  'backoff',
  'priority',
  'leaseSeconds',
  'timeoutSeconds',
] as const satisfies readonly (keyof SharedJobOptions & keyof typeof JOB_OPTIONS)[];

/** Every option, for checks. */
export const QUEUED_EVENT_OPTIONS: readonly string[] = [
  'id',
  ...SHARED_OPTIONS,
  'delaySeconds',
  'inline',
  'types',
  'sensitive',
];

/** What EventEmitter2 takes as the name of an event: text, or its segments where wildcards are on. */
export type EventName = string | readonly string[];

/**
 * Refuses what cannot work, at decoration.
 *
 * @throws JobDeclarationException naming the method, the option, what was expected and what came
 */
export function checkQueuedEvent(place: string, event: unknown, options: QueuedEventOptions): void {
  const segments = Array.isArray(event) ? event : [event];
  if (segments.length === 0 || !segments.every((segment) => isText(segment))) {
    const came = segments.some((segment) => typeof segment === 'symbol')
      ? 'a symbol, which has no wire form'
      : describe(event);
    throw new JobDeclarationException(
      `${place}: @OnQueuedEvent(event): expected the name of an event, as text or as an array of its segments, came ${came}.`,
    );
  }
  const at = (option: string): string => `${place}: @OnQueuedEvent('…', { ${option} })`;
  const { id, delaySeconds, inline, types, sensitive, ...shared } = options;
  // With every name, so that a message of an unknown option lists all.
  checkOptions(shared, QUEUED_EVENT_OPTIONS, at);
  if (id !== undefined && !isText(id)) refuse(at('id'), 'a non-empty well-formed string', id);
  checkFlag(inline, at('inline'));
  checkFlag(sensitive, at('sensitive'));
  if (types !== undefined && !Array.isArray(types)) {
    refuse(at('types'), "an array of types, in the order of the method's parameters", types);
  }
  try {
    if (delaySeconds !== undefined) parseArgument(at('delaySeconds'), DELAY_SECONDS, delaySeconds);
  } catch (error) {
    if (error instanceof InvalidQueueArgumentException) throw new JobDeclarationException(error.message);
    throw error;
  }
}

function checkFlag(value: unknown, what: string): void {
  if (value !== undefined && typeof value !== 'boolean') refuse(what, 'true or false', value);
}

function isText(value: unknown): boolean {
  return typeof value === 'string' && value !== '' && value.isWellFormed();
}

function refuse(what: string, expected: string, came: unknown): never {
  throw new JobDeclarationException(`${what}: expected ${expected}, came ${describe(came)}.`);
}
