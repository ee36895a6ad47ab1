import { QueueServerException } from '../../contract/index.js';
import { DemandMeter } from '../../features/demand/index.js';
import { Inbox } from '../../features/inbox/index.js';
import { backoffMs, sleep, unlessAborted } from '../../internal/time.js';
import type { WorkerLog } from '../../worker/index.js';
import { unmanagedWorkers, type WatchedWorker } from './unmanaged-workers.js';
import type { WorkerGroup } from './worker-group.js';

const CHECK_INTERVAL_MS = 500;
/** On SQL a check reads the backlog. So a long backlog that waits for its rate is checked less often. */
const REST = { msPerJob: 0.1, longestMs: 10_000 };
const OUTAGE_BACKOFF = { firstMs: CHECK_INTERVAL_MS, longestMs: 10_000, jitter: true };

interface UntilEmptyOptions {
  readonly signal: AbortSignal;
  readonly log: WorkerLog;
  readonly maxConnectionFailures: number;
  /** When `--max-time` ends, on the clock of `performance.now()`. */
  readonly endsAt: number;
}

/**
 * Resolves when the workers of a process run nothing and nothing could start, or when the signal aborts. It waits out an
 * outage, but rejects after too many failures in a row, if the time ends first, or with an error that is not transient.
 */
export async function untilEmpty(group: WorkerGroup, options: UntilEmptyOptions): Promise<void> {
  const { signal, log, maxConnectionFailures, endsAt } = options;
  let failures = 0;
  while (!signal.aborted) {
    try {
      if (await unlessAborted(staysEmpty(group, signal), signal)) return;
      failures = 0;
      await sleep(CHECK_INTERVAL_MS, signal);
    } catch (error) {
      failures += 1;
      if (!(error instanceof QueueServerException) || failures >= maxConnectionFailures) throw error;
      if (failures === 1) log.observerFailed('--stop-when-empty', error, null);
      await sleep(backoffMs(failures, OUTAGE_BACKOFF), signal);
      if (performance.now() >= endsAt) throw error;
    }
  }
}

/**
 * One count is not enough. It misses a job that is on its way from the server to this process, and a job that runs during
 * the count can push another to a queue that was counted already.
 */
async function staysEmpty(group: WorkerGroup, signal: AbortSignal): Promise<boolean> {
  const workers = workersOf(group).filter((each) => each !== null);
  for (const { worker } of workers) if (worker.outage !== undefined) throw worker.outage;
  const received = new Map(workers.map(({ worker }) => [worker, worker.received]));
  const isIdle = (): boolean =>
    workersOf(group).every(
      (each) => each?.worker.isIdle && each.worker.received === received.get(each.worker),
    );
  const isEmpty = async (): Promise<boolean> => {
    if (!isIdle()) return false;
    const backlog = await findBacklog(workers);
    if (backlog > 0) await sleep(Math.min(backlog * REST.msPerJob, REST.longestMs), signal);
    return backlog === 0 && isIdle();
  };
  return (await isEmpty()) && (await sleep(CHECK_INTERVAL_MS, signal)) && isEmpty();
}

/** Returns the size of the first backlog from which work could start, or 0 if there is none. */
async function findBacklog(workers: readonly WatchedWorker[]): Promise<number> {
  for (const { connection, queues, isPaused, jobNames = [] } of workers) {
    if (isPaused || queues.length === 0) continue;
    if (await connection.feature(Inbox).hasRowsFor(jobNames)) return 1;
    const demand = await connection.feature(DemandMeter).readWithoutInbox(queues);
    const moving = Object.values(demand.queues).find(({ startable }) => startable > 0);
    if (moving !== undefined) return moving.startable + moving.held;
    if (demand.background > 0) return demand.background;
  }
  return 0;
}

function workersOf(group: WorkerGroup): (WatchedWorker | null)[] {
  const managed = group
    .all()
    .filter(({ isStarted }) => isStarted)
    .map(({ worker, connection, queues, isPaused }) => ({
      worker,
      connection: group.host.connections.get(connection),
      queues,
      isPaused,
      jobNames: group.host.jobs.registry.names() ?? [],
    }));
  return [...managed, ...[...unmanagedWorkers.values()].map((read) => read())];
}
