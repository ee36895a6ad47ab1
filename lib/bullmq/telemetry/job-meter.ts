import { MetricNames, TelemetryAttributes as Attribute } from '../names/constants.js';
import { warnOnce } from '../names/errors.js';
import type { JobsAddedMetricAttributes, Meter } from './telemetry-types.js';
import type { TracedJob } from './tracing.js';

/** A retry with a backoff counts as `delayed`. */
const COUNTERS = {
  completed: MetricNames.JobsCompleted,
  failed: MetricNames.JobsFailed,
  retried: MetricNames.JobsRetried,
  delayed: MetricNames.JobsDelayed,
  waiting: MetricNames.JobsWaiting,
};

export type AttemptEnd = keyof typeof COUNTERS;

/** Records BullMQ's metrics with the meter of the option `telemetry`. An error in a metric fails no job and no add. */
export class JobMeter {
  constructor(
    private readonly meter: Meter,
    private readonly onError: (error: unknown) => void,
  ) {}

  countAdded(jobs: readonly TracedJob[], extra: JobsAddedMetricAttributes | undefined): void {
    const options = { description: 'Added jobs', unit: '1' };
    for (const { queueName, name, data, opts } of jobs) {
      try {
        const own = typeof extra === 'function' ? extra({ name, data, opts }) : extra;
        const attributes = { ...own, [Attribute.QueueName]: queueName, [Attribute.JobName]: name };
        this.meter.createCounter(MetricNames.JobsAdded, options).add(1, attributes);
      } catch (error) {
        this.onError(error);
      }
    }
  }

  countAttempt({ queueName, name, processedOn }: TracedJob, end: AttemptEnd): void {
    const attributes = {
      [Attribute.QueueName]: queueName,
      [Attribute.JobName]: name,
      [Attribute.JobState]: end,
      // The dashboards of BullMQ 5 use this name.
      [Attribute.JobStatus]: end,
    };
    try {
      this.meter
        .createCounter(COUNTERS[end], { description: `Attempts that ended as ${end}`, unit: '1' })
        .add(1, attributes);
      if (!processedOn) return;
      this.meter
        .createHistogram(MetricNames.JobDuration, { description: 'The duration of attempts', unit: 'ms' })
        .record(Date.now() - processedOn, attributes);
    } catch (error) {
      this.onError(error);
    }
  }

  recordCounts(queue: string, counts: Record<string, number>): void {
    const gauge = this.meter.createGauge?.(MetricNames.QueueJobsCount, {
      description: 'Jobs by state',
      unit: '{jobs}',
    });
    if (gauge === undefined)
      return warnOnce(
        'recordJobCountsMetric() records nothing, because the meter has no gauges. Update bullmq-otel.',
      );
    for (const [state, count] of Object.entries(counts))
      gauge.record(count, { [Attribute.QueueName]: queue, [Attribute.QueueJobsState]: state });
  }
}
