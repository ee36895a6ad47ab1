import { QueueServerException } from '../../contract/index.js';
import { DemandMeter } from '../../features/demand/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import type { WorkerLog } from '../../worker/index.js';
import type { ManagedWorker } from './running-worker.js';
import type { WorkerGroup } from './worker-group.js';

const CHECK_INTERVAL_MS = 500;
const OUTAGE_BACKOFF = { firstMs: CHECK_INTERVAL_MS, longestMs: 10_000, jitter: true };

interface UntilEmptyOptions {
  readonly signal: AbortSignal;
  readonly log: WorkerLog;
  readonly maxConnectionFailures: number;
}

/**
 * Resolves when the workers of a process run nothing and nothing could start, or when the signal aborts. It waits out an
 * outage, and rejects after too many failures in a row or with an error that is not transient.
 */
export async function untilEmpty(group: WorkerGroup, options: UntilEmptyOptions): Promise<void> {
  const { signal, log, maxConnectionFailures } = options;
  let failures = 0;
  do {
    try {
      if (await staysEmpty(group, signal)) return;
      failures = 0;
    } catch (error) {
      if (signal.aborted) return;
      failures += 1;
      if (!(error instanceof QueueServerException) || failures >= maxConnectionFailures) throw error;
      if (failures === 1) log.observerFailed('--stop-when-empty', error, null);
    }
  } while (await sleep(failures === 0 ? CHECK_INTERVAL_MS : backoffMs(failures, OUTAGE_BACKOFF), signal));
}

/**
 * One count is not enough. It misses a job that is on its way from the server to this process, and a job that runs during
 * the count can push another to a queue that was counted already.
 */
async function staysEmpty(group: WorkerGroup, signal: AbortSignal): Promise<boolean> {
  const received = new Map(startedIn(group).map(({ worker }) => [worker, worker.received]));
  const isIdle = (): boolean =>
    startedIn(group).every(({ worker }) => worker.isIdle && worker.received === received.get(worker));
  const isEmpty = async (): Promise<boolean> => isIdle() && !(await couldStartWork(group)) && isIdle();
  return (await isEmpty()) && (await sleep(CHECK_INTERVAL_MS, signal)) && isEmpty();
}

async function couldStartWork(group: WorkerGroup): Promise<boolean> {
  for (const { connection, queues, isPaused } of startedIn(group)) {
    if (isPaused || queues.length === 0) continue;
    const meter = group.host.connections.get(connection).feature(DemandMeter);
    const demand = await meter.read({ queues, maxAgeSeconds: 0 });
    if (demand.background > 0 || Object.values(demand.queues).some(({ startable }) => startable > 0))
      return true;
  }
  return false;
}

function startedIn(group: WorkerGroup): ManagedWorker[] {
  return group.all().filter(({ isStarted }) => isStarted);
}
