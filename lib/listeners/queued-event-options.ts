import * as v from 'valibot';
import { DELAY_SECONDS, type GroupName } from '../contract/index.js';
import { BOOLEAN, type EntriesOf, must } from '../internal/options.js';
import {
  type ArgDeclaration,
  jobOptions,
  SHARED_JOB_OPTIONS,
  type SharedJobOptions,
  STORED_NAME,
} from '../jobs/index.js';

/** The name of an event. With wildcards enabled, EventEmitter2 also accepts an array of the name's segments. */
export type EventName = string | readonly string[];

/** A class whose instances are emitted. */
// oxlint-disable-next-line typescript/no-explicit-any -- `unknown[]` would reject every typed constructor
export type EventClass = new (...args: any[]) => object;

/** An entry of `types`: a declaration as for `@Arg()`, an event class, or null to use the parameter's type. */
export type EventValueType = ArgDeclaration | EventClass | null;

/**
 * The options of `@OnQueuedEvent()`.
 *
 * @publicApi
 */
export interface QueuedEventOptions extends SharedJobOptions {
  /** The name under which the listener's jobs are stored. Defaults to `Class.method`, which a minifier changes. */
  readonly id?: string;
  /** Returns the group of an event's job, or null or undefined for none. It gets the emitted values. */
  // oxlint-disable-next-line typescript/no-explicit-any -- `unknown[]` would reject every typed function
  readonly group?: (...values: any[]) => GroupName | undefined;
  /** How many seconds each job waits before it runs. Defaults to 0. */
  readonly delaySeconds?: number;
  /** Null stores the job even if the transaction in which the event is emitted rolls back. By default, the job joins it. */
  readonly transaction?: null;
  /** Runs the listener inside `emit()` instead of pushing a job. Defaults to false. */
  readonly inline?: boolean;
  /**
   * Declares how each parameter is serialized, in order, when its type is not enough. Use `Date` for `Date | null`, and
   * `Object` for a value that contains dates, bigints or buffers. Defaults to the emitted types.
   */
  readonly types?: readonly EventValueType[];
  /** Shows every value of the event as `[redacted]` in logs, events and the dashboard. Defaults to false. */
  readonly sensitive?: boolean;
}

export const EVENT_NAME = must(
  "a non-empty string, or an array of the name's segments",
  v.union([STORED_NAME, v.pipe(v.array(STORED_NAME), v.nonEmpty())]),
);

export const QUEUED_EVENT_OPTIONS = {
  id: v.optional(STORED_NAME),
  ...SHARED_JOB_OPTIONS,
  delaySeconds: v.optional(DELAY_SECONDS, 0),
  transaction: v.optional(must('null', v.null())),
  inline: v.optional(BOOLEAN, false),
  types: v.optional(must('an array with a type for each parameter', v.array(v.unknown())), []),
  sensitive: v.optional(BOOLEAN, false),
} satisfies EntriesOf<QueuedEventOptions>;

export const LISTENER_OPTIONS = jobOptions(QUEUED_EVENT_OPTIONS);

export type ListenerSettings = v.InferOutput<typeof LISTENER_OPTIONS>;

/** The options that are set although they have no effect, because the listener is inline. */
export function ignoredOptions(options: QueuedEventOptions): readonly string[] {
  const ofJobs = [...Object.keys(SHARED_JOB_OPTIONS), 'delaySeconds', 'transaction'];
  return options.inline === true ? ofJobs.filter((name) => Reflect.get(options, name) !== undefined) : [];
}
