import type { QueueBaseOptions } from '../connection/connection.js';
import type { FinishedStatus, JobType } from '../connection/queue-binding.js';
import { rangeOf } from '../jobs/list-jobs.js';
import type { Untyped } from '../names/untyped.js';
import { counting, type Metrics, reportsOf } from '../running/worker-report.js';
import { QueueGetters } from './queue-getters.js';

/** The result of `getMeta()`. `max` and `duration` are the global rate limit. */
export type QueueMeta = { version?: string; paused?: boolean } & Partial<Record<MetaNumber, number>>;
type MetaNumber = 'concurrency' | 'max' | 'duration' | 'maxLenEvents';

/** The members of `Queue` that health checks and dashboards read. */
export abstract class QueueMonitoring<
  JobOfQueue,
  Events extends Record<keyof Events, Untyped>,
> extends QueueGetters<JobOfQueue, Events> {
  /** Bull Board recognizes a queue by this version, which is the one that these classes follow. */
  readonly metaValues = { version: 'bullmq:6.9.14' };
  /** @internal Bull Board reads `client` unless this method exists, so only a queue that is not on Redis has it. */
  getBackend: (() => undefined) | undefined = undefined;

  constructor(name: string, opts: QueueBaseOptions) {
    super(name, opts);
    this.useBinding(({ connection }) => {
      if (connection.driver !== 'redis') this.getBackend = () => undefined;
    }).catch(() => undefined);
  }

  async getVersion(): Promise<string> {
    return this.metaValues.version;
  }

  async getMeta(): Promise<QueueMeta> {
    const reads = [this.isPaused(), this.getGlobalConcurrency(), this.getGlobalRateLimit()] as const;
    const [paused, concurrency, rate] = await Promise.all(reads);
    return { ...this.metaValues, maxLenEvents: 10_000, paused, ...(concurrency && { concurrency }), ...rate };
  }

  /** Returns the counts in the text format of Prometheus. Each sample also gets `labels`. */
  async exportPrometheusMetrics(labels: Record<string, string> = {}): Promise<string> {
    const reads = [this.getJobCounts(), this.getMetrics('completed'), this.getMetrics('failed')] as const;
    const [counts, completed, failed] = await Promise.all(reads);
    const labelsOf = (own = {}): string =>
      Object.entries({ queue: this.name, ...own, ...labels })
        .map(([key, value]) => `${key}="${String(value).replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`)
        .join(', ');
    return [
      '# HELP bullmq_job_count Number of jobs in the queue by state',
      '# TYPE bullmq_job_count gauge',
      ...Object.entries(counts).map(([state, count]) => `bullmq_job_count{${labelsOf({ state })}} ${count}`),
      ...Object.entries({ completed, failed }).flatMap(([state, { meta }]) => [
        `# HELP bullmq_job_${state}_total Total number of ${state} jobs`,
        `# TYPE bullmq_job_${state}_total counter`,
        `bullmq_job_${state}_total{${labelsOf()}} ${meta.count}`,
      ]),
    ].join('\n');
  }

  /** Like `getJobCounts()`. It also records the counts with the meter of the option `telemetry`. */
  async recordJobCountsMetric(...types: JobType[]): Promise<Record<string, number>> {
    const counts = await this.getJobCounts(...types);
    this.jobMeter?.recordCounts(this.name, counts);
    return counts;
  }

  /** `addr` is a host name and a process id. A worker that has crashed stays listed for up to 30 seconds. */
  getWorkers(): Promise<Record<string, string>[]> {
    return this.readBinding(async (binding) => {
      const workers: Record<string, string>[] = [];
      await reportsOf(binding).workers.forEach(binding.queue, (id, { value }) => {
        if (value === null) return;
        const age = String(Math.max(Math.floor((Date.now() - value.since) / 1_000), 0));
        workers.push({ id, name: this.name, rawname: value.rawname, addr: value.addr, age });
      });
      return workers;
    });
  }

  async getWorkersCount(): Promise<number> {
    return (await this.getWorkers()).length;
  }

  /** Only workers with the option `metrics` count their jobs. Those of other processes do so once a second. */
  getMetrics(type: FinishedStatus, start = 0, end = -1): Promise<Metrics> {
    return this.readBinding(async (binding) => {
      for (const report of counting) if (report.binding.queue === binding.queue) await report.flush();
      const { totals, minutes } = reportsOf(binding);
      const meta = (await totals.read(type)).value ?? { count: 0, prevTS: 0, prevCount: 0 };
      const data = (await minutes.read(type)).value?.data ?? [];
      return { meta, data: rangeOf(data, start, end), count: data.length };
    });
  }
}
