import type {
  DeliveryOutcome,
  JobSpan,
  MalformedJobSettledException,
  ObservedConnection,
  PushSpan,
  QueuedJob,
  QueueTelemetry,
  StepDescription,
  StepSpan,
  StopObserving,
  StoreOutcome,
} from '../contract/index.js';
import type { JobDefinition } from '../jobs/index.js';

const MAX_CARRIER_BYTES = 4_096;

type Outcomes = readonly StoreOutcome[] | null;
type SpanContext = Pick<PushSpan, 'run'>;
type OnError = (hook: string, error: unknown, job: QueuedJob | null) => void;

/** The spans of one call that pushes: one for all of its jobs, or one for each. */
export interface PushSpans {
  of(index: number): PushSpan | null;
  /** Null if each job has its own span. */
  readonly shared: PushSpan | null;
  end(error: unknown, outcomes: Outcomes): void;
}

const NO_SPANS: PushSpans = { of: () => null, shared: null, end: () => undefined };

/** Calls the application's telemetry hooks. A hook that throws or rejects is passed to `onError`, and changes nothing. */
export class TelemetryGuard {
  readonly #hooks: QueueTelemetry;
  readonly #connection: string;
  readonly #onError: OnError;

  constructor(hooks: QueueTelemetry | null | undefined, connection: string, onError: OnError) {
    this.#hooks = hooks ?? {};
    this.#connection = connection;
    this.#onError = onError;
  }

  startPush(id: string, name: string, queue: string): PushSpans {
    if (this.#hooks.startPush === undefined) return NO_SPANS;
    const push = { id, class: name, queue, connection: this.#connection };
    return this.#spansOf(this.#guard('telemetry.startPush', () => this.#hooks.startPush?.(push)));
  }

  startPushMany(pushes: readonly { id: string; definition: JobDefinition; queue: string }[]): PushSpans {
    if (this.#hooks.startPushMany !== undefined) {
      const connection = this.#connection;
      const all = pushes.map(({ id, definition, queue }) => ({
        id,
        class: definition.name,
        queue,
        connection,
      }));
      return this.#spansOf(this.#guard('telemetry.startPushMany', () => this.#hooks.startPushMany?.(all)));
    }
    if (this.#hooks.startPush === undefined) return NO_SPANS;
    const spans = pushes.map(({ id, definition, queue }) => this.startPush(id, definition.name, queue));
    return {
      of: (index) => spans[index]?.shared ?? null,
      shared: null,
      end: (error, outcomes) => {
        for (const [index, span] of spans.entries()) {
          // A job that was stored does not share the error of the others.
          const outcome = outcomes?.[index];
          if (outcome === undefined) span.end(error, null);
          else span.end('error' in outcome ? outcome.error : undefined, [outcome]);
        }
      },
    };
  }

  startJob(job: QueuedJob): JobSpan | null {
    if (this.#hooks.startJob === undefined) return null;
    return this.#guard('telemetry.startJob', () => this.#hooks.startJob?.(job, this.#connection), job);
  }

  carrierOfJob(span: JobSpan | null, job: QueuedJob): Record<string, string> {
    return this.#guard('telemetry span.carrier', () => carrierOf(span), job) ?? {};
  }

  continueJob(job: QueuedJob, carrier: Readonly<Record<string, string>>): SpanContext | null {
    return this.#guard('telemetry.continueJob', () => this.#hooks.continueJob?.(job, carrier), job);
  }

  endJob(span: JobSpan, job: QueuedJob, error: unknown, outcome: DeliveryOutcome): void {
    this.#guard('telemetry span.end', () => span.end(error, outcome), job);
  }

  startStep(job: QueuedJob, step: StepDescription): StepSpan | null {
    return this.#guard('telemetry.startStep', () => this.#hooks.startStep?.(job, step), job);
  }

  endStep(span: StepSpan | null, job: QueuedJob, error: unknown): void {
    this.#guard('telemetry span.end', () => span?.end(error), job);
  }

  /** Calls `work` exactly once, in the span's context if possible, whatever the span does. */
  within<T>(span: SpanContext | null, job: QueuedJob | null, work: () => T): T {
    return span?.run === undefined ? work() : this.#runIn(span, job, work);
  }

  #runIn<T>(span: SpanContext, job: QueuedJob | null, work: () => T): T {
    let done: { readonly result: T } | { readonly error: unknown } | undefined;
    const once = (): T => {
      try {
        done ??= { result: work() };
      } catch (error) {
        done = { error };
      }
      if ('error' in done) throw done.error;
      return done.result;
    };
    const run = (): void => {
      // The caller gets the work's own promise, and handles its rejection.
      const returned = span.run?.(once);
      if (returned instanceof Promise) returned.catch(() => undefined);
    };
    this.#guard('telemetry span.run', run, job);
    return once();
  }

  malformed(error: MalformedJobSettledException): void {
    this.#guard('telemetry.malformed', () => this.#hooks.malformed?.(error, this.#connection));
  }

  openConnection(connection: ObservedConnection): StopObserving {
    return this.#observe('telemetry.openConnection', () => this.#hooks.openConnection?.(connection));
  }

  startWorker(connection: ObservedConnection, queues: readonly string[]): StopObserving {
    return this.#observe('telemetry.startWorker', () => this.#hooks.startWorker?.(connection, queues));
  }

  #observe(hook: string, start: () => StopObserving | undefined): StopObserving {
    const stop = this.#guard(hook, start);
    return () => {
      if (typeof stop === 'function') this.#guard(`${hook} (stop)`, stop);
    };
  }

  #spansOf(span: PushSpan | null): PushSpans {
    return {
      of: () => span,
      shared: span,
      end: (error, outcomes) => void this.#guard('telemetry span.end', () => span?.end(error, outcomes)),
    };
  }

  /** Returns null if the hook throws or returns nothing, which a hook written in JavaScript may do. */
  #guard<T>(hook: string, call: () => T | undefined, job: QueuedJob | null = null): T | null {
    try {
      const result = call();
      if (result instanceof Promise) result.catch((error: unknown) => this.#onError(hook, error, job));
      return result ?? null;
    } catch (error) {
      this.#onError(hook, error, job);
      return null;
    }
  }
}

/**
 * Returns the span's keys that are stored with a job's metadata. Short entries go first, so that long baggage never costs
 * a job its trace. Entries that are not strings, or that do not fit, are left out.
 */
export function carrierOf(span: PushSpan | JobSpan | null): Record<string, string> {
  const entries = Object.entries<unknown>(span?.carrier ?? {})
    .filter((entry): entry is [string, string] => entry.every(isWellFormed))
    .map(([key, value]) => ({ key, value, bytes: Buffer.byteLength(key + value) }))
    .sort((a, b) => a.bytes - b.bytes);
  const carrier: Record<string, string> = {};
  let left = MAX_CARRIER_BYTES;
  for (const { key, value, bytes } of entries) {
    left -= bytes;
    if (left < 0) break;
    carrier[key] = value;
  }
  return carrier;
}

function isWellFormed(value: unknown): boolean {
  return typeof value === 'string' && value.isWellFormed();
}
