import { metrics, trace } from '@opentelemetry/api';
import { QueueConfigurationException, type QueueTelemetry } from '../contract/index.js';
import { parseOptions } from '../internal/options.js';
import { checkPeer, type Peer } from '../internal/peer.js';
import { operationAttributes, SCOPE_NAME } from './attributes.js';
import { createInstruments, type Instruments } from './instruments.js';
import { type OpenTelemetryOptions, TELEMETRY_OPTIONS } from './open-telemetry.options.js';
import { QueueGauges } from './queue-gauges.js';
import { continueJobSpan, startJobSpan, startPushSpan, startStepSpan } from './spans.js';

const OPENTELEMETRY: Peer = {
  name: '@opentelemetry/api',
  supported: '^1.9',
  neededBy: 'openTelemetry()',
  Exception: QueueConfigurationException,
};

/**
 * Records traces and metrics that follow OpenTelemetry's messaging conventions. Start the SDK before you create the
 * application, so that its global providers and propagator are used.
 *
 * Throws `QueueConfigurationException` for an invalid option.
 *
 * @example KinetisQueueModule.forRoot({ connections, telemetry: openTelemetry() })
 * @publicApi
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): QueueTelemetry {
  checkPeer(OPENTELEMETRY);
  const settings = parseOptions('openTelemetry()', TELEMETRY_OPTIONS, options, QueueConfigurationException);
  // The global tracer is a proxy that finds the SDK later. Meters have no such proxy, so they are created on first use.
  const tracer = (settings.tracerProvider ?? trace.getTracerProvider()).getTracer(SCOPE_NAME);
  let createdInstruments: Instruments | undefined;
  let createdGauges: QueueGauges | undefined;
  const instruments = () => (createdInstruments ??= createInstruments(settings.meterProvider ?? undefined));
  const gauges = () => (createdGauges ??= new QueueGauges(instruments()));
  return {
    startPush: (push) => startPushSpan(tracer, instruments(), [push], false),
    startPushMany: (pushes) => startPushSpan(tracer, instruments(), pushes, true),
    startJob: (job, connection) => startJobSpan(tracer, instruments(), job, connection, settings),
    continueJob: (_job, carrier) => continueJobSpan(carrier),
    async flush() {
      const { tracerProvider, meterProvider } = settings;
      const providers = [
        tracerProvider ?? trace.getTracerProvider(),
        meterProvider ?? metrics.getMeterProvider(),
      ];
      await Promise.allSettled(providers.map(forceFlush));
    },
    startStep: (job, step) => startStepSpan(tracer, job, step),
    malformed({ queue, disposition }, connection) {
      const attributes = operationAttributes('process', connection, queue);
      instruments().malformed.add(1, { ...attributes, 'kinetis_queue.disposition': disposition });
    },
    openConnection(connection) {
      const queues = settings.measureQueues?.[connection.name];
      return queues === undefined ? undefined : gauges().observe(connection, queues);
    },
    startWorker: (connection, queues) =>
      settings.measureWatchedQueues ? gauges().observe(connection, queues) : undefined,
  };
}

/** The API has no way to flush, but the providers of the SDK do. The global tracer provider is a proxy for one of those. */
async function forceFlush(provider: object): Promise<void> {
  const given = provider as { getDelegate?(): object; forceFlush?(): Promise<void> };
  await (given.getDelegate ? forceFlush(given.getDelegate()) : given.forceFlush?.());
}
