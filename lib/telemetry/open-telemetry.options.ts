import type { MeterProvider, TracerProvider } from '@opentelemetry/api';
import * as v from 'valibot';
import { QUEUE_NAMES } from '../contract/index.js';
import { BOOLEAN, type EntriesOf, must, oneOf, strictOptions } from '../internal/options.js';

/**
 * Options of `openTelemetry()`.
 *
 * @publicApi
 */
export interface OpenTelemetryOptions {
  /** Receives the spans. Defaults to the global provider. */
  readonly tracerProvider?: TracerProvider;
  /** Receives the metrics. Defaults to the provider that is global when the application's connections are created. */
  readonly meterProvider?: MeterProvider;
  /**
   * With `parent`, a job's span is a child of the span of its push. With `link`, it starts a new trace. It has a link to
   * the push in both cases. Defaults to `parent`.
   */
  readonly follows?: 'parent' | 'link';
  /**
   * Records the message, stack and causes of a job's error on its span, with `@Sensitive()` arguments redacted. A message
   * can still contain other parts of the payload. Defaults to false.
   */
  readonly recordExceptions?: boolean;
  /** Reports the size and age of the queues that a running worker in this process watches. Defaults to true. */
  readonly measureWatchedQueues?: boolean;
  /** Queues whose size and age are reported even without a worker, by connection name. */
  readonly measureQueues?: Readonly<Record<string, readonly string[]>>;
}

export const TELEMETRY_OPTIONS = strictOptions({
  tracerProvider: v.nullish(v.custom<TracerProvider>(() => true)),
  meterProvider: v.nullish(v.custom<MeterProvider>(() => true)),
  follows: v.optional(oneOf('parent', 'link'), 'parent'),
  recordExceptions: v.optional(BOOLEAN, false),
  measureWatchedQueues: v.optional(BOOLEAN, true),
  measureQueues: v.optional(
    must('an object that lists queues by connection name', v.record(v.string(), QUEUE_NAMES)),
  ),
} satisfies EntriesOf<OpenTelemetryOptions>);

export type TelemetrySettings = v.InferOutput<typeof TELEMETRY_OPTIONS>;
