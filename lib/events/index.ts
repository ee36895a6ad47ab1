import type {
  FailureCause,
  MalformedJobSettledException,
  SettleOperation,
  StaleJobHandleException,
} from '../contract/index.js';

export type JobEventFields = Pick<JobEvent, keyof JobEvent>;

/** The application data of an event. It is read only when a listener asks for it. */
export type JobEventData = Partial<Pick<JobSucceeded, 'args' | 'result'>>;

/** The base class of all events about a delivery. */
export abstract class JobEvent {
  readonly id: string;
  /** The name under which the job is stored. */
  readonly class: string;
  readonly queue: string;
  readonly connection: string;
  /** The number of this attempt, starting at 1. */
  readonly attempts: number;
  /** The name of the worker. */
  readonly worker: string;

  constructor(fields: JobEventFields) {
    this.id = fields.id;
    this.class = fields.class;
    this.queue = fields.queue;
    this.connection = fields.connection;
    this.attempts = fields.attempts;
    this.worker = fields.worker;
  }
}

/**
 * A worker has fetched the job and is about to run it.
 *
 * @publicApi
 */
export class JobStarted extends JobEvent {}

/**
 * The handler returned, and the backend accepted the ack.
 *
 * @publicApi
 */
export class JobSucceeded extends JobEvent {
  readonly #data: JobEventData;

  constructor(
    fields: JobEventFields,
    readonly durationMs: number,
    data: JobEventData = {},
  ) {
    super(fields);
    this.#data = data;
  }

  /** The job's arguments, with the sensitive ones redacted. A logged or copied event leaves them out. */
  get args(): Readonly<Record<string, unknown>> {
    return this.#data.args ?? {};
  }

  /** What `handle()` returned. It is not redacted. A logged or copied event leaves it out. */
  get result(): unknown {
    return this.#data.result;
  }
}

/**
 * The handler threw, and the job will be retried after `delaySeconds`.
 *
 * @publicApi
 */
export class JobReleased extends JobEvent {
  readonly #data: Pick<JobEventData, 'args'>;

  constructor(
    fields: JobEventFields,
    readonly error: unknown,
    readonly delaySeconds: number,
    readonly durationMs: number,
    data: Pick<JobEventData, 'args'> = {},
  ) {
    super(fields);
    this.#data = data;
  }

  /** The job's arguments, with the sensitive ones redacted. A logged or copied event leaves them out. */
  get args(): Readonly<Record<string, unknown>> {
    return this.#data.args ?? {};
  }
}

/**
 * The job will run again without spending an attempt. `error` says why: the handler asked for it, the job is parked between
 * its steps, the deployed version cannot rebuild the job, or the worker is stopping.
 *
 * @publicApi
 */
export class JobDeferred extends JobEvent {
  constructor(
    fields: JobEventFields,
    readonly error: unknown,
    readonly delaySeconds: number,
  ) {
    super(fields);
  }
}

/**
 * The job failed permanently, and the backend accepted that. Sensitive `args` are redacted.
 *
 * @publicApi
 */
export class JobFailedPermanently extends JobEvent {
  constructor(
    fields: JobEventFields,
    readonly error: unknown,
    readonly cause: FailureCause,
    readonly args: Readonly<Record<string, unknown>>,
    readonly durationMs: number,
  ) {
    super(fields);
  }
}

/**
 * The backend ignored the result, because this worker had lost the job. Another worker may hold it or have settled it.
 * `error` is what the job threw, or null if the handler returned.
 *
 * @publicApi
 */
export class JobSettlementLost extends JobEvent {
  constructor(
    fields: JobEventFields,
    readonly operation: SettleOperation,
    readonly stale: StaleJobHandleException,
    readonly error: unknown,
  ) {
    super(fields);
  }
}

/**
 * The backend did not confirm the result, so the job may run again. `error` is what the job threw, or null if the handler
 * returned.
 *
 * @publicApi
 */
export class JobSettlementUnknown extends JobEvent {
  constructor(
    fields: JobEventFields,
    readonly operation: SettleOperation,
    readonly failure: Error,
    readonly error: unknown,
  ) {
    super(fields);
  }
}

/**
 * An item in a queue is not a valid job. `error.disposition` says what happened to it. There is no delivery, so only
 * providers of the default scope receive this event.
 *
 * @publicApi
 */
export class JobMalformed {
  readonly cause: FailureCause = 'undecodable';

  constructor(
    readonly queue: string,
    readonly connection: string,
    readonly worker: string,
    readonly error: MalformedJobSettledException,
  ) {}
}

/** Any event that a worker emits. */
export type AnyJobEvent =
  | JobStarted
  | JobSucceeded
  | JobReleased
  | JobDeferred
  | JobFailedPermanently
  | JobSettlementLost
  | JobSettlementUnknown
  | JobMalformed;

/** The class of an event. */
// oxlint-disable-next-line typescript/no-explicit-any
export type JobEventClass<E extends AnyJobEvent = AnyJobEvent> = new (...args: any[]) => E;

const LISTENERS = Symbol('kinetis-queue:job-event-listeners');

/** A method with `@OnJobEvent()`. */
export interface MarkedListener {
  readonly method: string | symbol;
  readonly events: readonly JobEventClass[];
}

/**
 * Calls the method for each event of these classes, in the scope of the delivery. An error in a listener is logged and
 * does not affect the job. The worker awaits listeners, so one that never ends keeps the job's slot.
 *
 * @publicApi
 */
export function OnJobEvent<const C extends readonly JobEventClass[]>(...events: C) {
  // A descriptor's type is invariant. The type parameter also admits async methods and methods without a parameter.
  return <Method extends (event: InstanceType<C[number]>) => unknown>(
    prototype: object,
    method: string | symbol,
    _descriptor: TypedPropertyDescriptor<Method>,
  ): void => {
    const value = [...markedListeners(prototype), { method, events }];
    Reflect.defineProperty(prototype, LISTENERS, { value, configurable: true });
  };
}

/** Returns the listeners of a class, including inherited ones. */
export function markedListeners(prototype: object): readonly MarkedListener[] {
  return (Reflect.get(prototype, LISTENERS) as readonly MarkedListener[] | undefined) ?? [];
}
