// The types of BullMQ's option `telemetry`. The declarations of `bullmq-otel` import them by these names.
import type { JobsOptions } from '../jobs/job-options.js';
import type { SpanKind } from '../names/constants.js';
import type { Untyped } from '../names/untyped.js';

/** An adapter for spans and metrics, such as `new BullMQOtel()`. */
export interface Telemetry<Context = Untyped> {
  tracer: Tracer<Context>;
  contextManager: ContextManager;
  /** A `Meter`. It is untyped, because no type fits those of both BullMQ 5 and 6. */
  meter?: Untyped;
}

/** Starts spans. */
export interface Tracer<Context = Untyped> {
  startSpan(name: string, options?: SpanOptions, parent?: Context): Span;
}

/** The options of a new span. */
export interface SpanOptions {
  kind: SpanKind;
}

/** One traced call or attempt. */
export interface Span<Context = Untyped> {
  setSpanOnContext(context: Context): Context;
  setAttribute(name: string, value: AttributeValue): void;
  setAttributes(attributes: Attributes): void;
  addEvent(name: string, attributes?: Attributes): void;
  recordException(error: Exception, time?: Time): void;
  end(): void;
}

/** Activates a context, and converts it to and from the string that is stored with a job. */
export interface ContextManager<Context = Untyped> {
  active(): Context;
  root?(): Context;
  with<Work extends (...args: Untyped[]) => Untyped>(context: Context, work: Work): ReturnType<Work>;
  getMetadata(context: Context): string;
  fromMetadata(base: Context, metadata: string): Context;
}

/** Creates the instruments of metrics. Early adapters have no gauges. */
export interface Meter {
  createCounter(name: string, options?: MetricOptions): Counter;
  createHistogram(name: string, options?: MetricOptions): Histogram;
  createGauge?(name: string, options?: MetricOptions): Gauge;
}

/** Describes a metric. */
export interface MetricOptions {
  description?: string;
  unit?: string;
}

/** A metric that sums its values. */
export interface Counter {
  add(value: number, attributes?: Attributes): void;
}

/** A metric that keeps the distribution of its values. */
export interface Histogram {
  record(value: number, attributes?: Attributes): void;
}

/** A metric that keeps its last value. */
export type Gauge = Histogram;

type OneOrMany<Value> = Value | (Value | null | undefined)[];

/** The value of an attribute. */
export type AttributeValue = OneOrMany<string> | OneOrMany<number> | OneOrMany<boolean>;
/** The attributes of a span, an event or a measurement. */
export type Attributes = Record<string, AttributeValue | undefined>;
/** Anything that was thrown. */
export type Exception = Untyped;
/** A date, milliseconds, or a pair of seconds and nanoseconds. */
export type Time = Date | number | [number, number];
/** Further attributes for the metric `bullmq.jobs.added`. */
export type JobsAddedMetricAttributes =
  | Attributes
  | ((job: { name: string; data: Untyped; opts?: JobsOptions }) => Attributes);
