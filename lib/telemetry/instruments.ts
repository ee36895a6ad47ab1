import { type MeterProvider, metrics } from '@opentelemetry/api';
import { SCOPE_NAME } from './attributes.js';

/** The histogram buckets that the messaging conventions recommend, in seconds. */
const PUSH_BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10];
/** Jobs can take much longer than typical messages. */
const JOB_BUCKETS = [...PUSH_BUCKETS, 30, 60, 300, 900, 3_600];

export type Instruments = ReturnType<typeof createInstruments>;

export function createInstruments(provider: MeterProvider = metrics.getMeterProvider()) {
  const meter = provider.getMeter(SCOPE_NAME);
  return {
    meter,
    sent: meter.createCounter('messaging.client.sent.messages', {
      unit: '{message}',
      description: 'Jobs that were pushed, including failed pushes.',
    }),
    pushDuration: meter.createHistogram('messaging.client.operation.duration', {
      unit: 's',
      description: 'Duration of pushes.',
      advice: { explicitBucketBoundaries: PUSH_BUCKETS },
    }),
    consumed: meter.createCounter('messaging.client.consumed.messages', {
      unit: '{message}',
      description: 'Deliveries that ended, by outcome.',
    }),
    processDuration: meter.createHistogram('messaging.process.duration', {
      unit: 's',
      description: 'Duration of deliveries, from the start of the handler to the end of the settlement.',
      advice: { explicitBucketBoundaries: JOB_BUCKETS },
    }),
    lostSettlements: meter.createCounter('kinetis_queue.settlements.lost', {
      unit: '{settlement}',
      description: 'Settlements that were ignored because the worker had lost the job.',
    }),
    unknownSettlements: meter.createCounter('kinetis_queue.settlements.unknown', {
      unit: '{settlement}',
      description: 'Settlements that the server did not confirm.',
    }),
    malformed: meter.createCounter('kinetis_queue.items.malformed', {
      unit: '{item}',
      description: 'Messages that could not be decoded, by what was done with them.',
    }),
    waiting: meter.createObservableGauge('kinetis_queue.queue.waiting', {
      unit: '{job}',
      description: 'Jobs that are ready for a worker.',
    }),
    parked: meter.createObservableGauge('kinetis_queue.queue.parked', {
      unit: '{job}',
      description: 'Jobs that wait between their steps.',
    }),
    limited: meter.createObservableGauge('kinetis_queue.queue.limited', {
      unit: '{limit}',
      description: 'Is 1 while this limit holds back the ready jobs of the queue, and otherwise 0.',
    }),
    groups: meter.createObservableGauge('kinetis_queue.queue.groups', {
      unit: '{group}',
      description: 'Groups that have jobs.',
    }),
    groupWaiting: meter.createObservableGauge('kinetis_queue.group.waiting', {
      unit: '{job}',
      description: 'Ready and delayed jobs in each of the largest groups, by rank.',
    }),
    oldest: meter.createObservableGauge('kinetis_queue.queue.oldest_age', {
      unit: 's',
      description: 'How long the oldest waiting job has waited.',
    }),
  };
}
