import { limitsOf } from '../../contract/index.js';
import { jobsOn, type WorkerDependencies, type WorkerOptions } from '../options.js';
import type { WorkerLog } from '../report/log.js';

/** A rate counts a job when it joins its chunk, so the calls of one window can have jobs of the window before. */
export function warnOfChunksUnderRates(
  { registry, connection, scopes }: WorkerDependencies,
  { queues, defaultConnection }: WorkerOptions,
  log: WorkerLog,
): void {
  for (const job of jobsOn(registry, connection.name, defaultConnection)) {
    const { size = 1, waitSeconds = 0 } = scopes.chunkHandlers?.get(job) ?? {};
    const { rate, perGroup } = limitsOf(connection.settings.limits, job.queue) ?? {};
    if (size > 1 && waitSeconds > 0 && queues.includes(job.queue) && (rate?.pace ?? perGroup?.rate?.pace))
      log.worker('warn', 'worker.chunks-exceed-rate', { queue: job.queue, job: job.name });
  }
}
