import { hostname } from 'node:os';
import { firstRepeated, QueueConfigurationException } from '../../contract/index.js';
import { Scheduler } from '../../features/schedules/index.js';
import { DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';
import {
  QueueWorker,
  watchedQueues,
  WorkerLog,
  type WorkerLogger,
  type WorkerOptions,
} from '../../worker/index.js';
import { withDefaults } from '../configuration/option.js';
import { type GivenWorkerOptions, QUEUE_ENTRY, WORKER_OPTIONS } from '../configuration/worker-options.js';
import { quoted } from '../connections.js';
import type { QueueApplication } from '../queue-application.js';

export interface WorkerPlan {
  readonly connection: QueueConnection;
  readonly options: WorkerOptions;
  /** Queues that the connection's jobs name, but that this worker does not watch. */
  readonly unwatched: readonly string[];
}

export function connectionOf({ connection }: GivenWorkerOptions): string {
  return connection ?? DEFAULT_CONNECTION;
}

export function workerNameOf({ name }: GivenWorkerOptions): string {
  return name ?? `${hostname()}:${process.pid}`;
}

interface QueueEntry {
  readonly connection: string;
  readonly queue: string;
  readonly concurrency: number | undefined;
}

/**
 * Plans a worker for each connection that the options name. A queue without a connection belongs to the first of
 * `connection`. Throws `QueueConfigurationException` if a worker has nothing to watch.
 */
export function planWorkers(application: QueueApplication, given: GivenWorkerOptions): WorkerPlan[] {
  const listed = connectionOf(given).split(/, */);
  const entries = (given.queues ?? []).map((text): QueueEntry => {
    const [, connection = listed[0] as string, queue = text, concurrency] = QUEUE_ENTRY.exec(text) ?? [];
    return { connection, queue, concurrency: concurrency === undefined ? undefined : Number(concurrency) };
  });
  const usesListed = given.connection !== undefined || entries.length === 0;
  const names = new Set([...(usesListed ? listed : []), ...entries.map(({ connection }) => connection)]);
  if (given.once === true && names.size > 1) {
    throw new QueueConfigurationException(
      `--once runs a single job, so it cannot serve the connections ${quoted([...names])}. Run it for one at a time.`,
    );
  }
  if (given.prefetch && given.crashAllowance === 0) {
    throw new QueueConfigurationException(
      'With prefetch and a crash allowance of 0, one crash would fail jobs that never ran. Raise crashAllowance or ' +
        'QUEUE_CRASH_ALLOWANCE, or turn prefetch off.',
    );
  }
  return [...names].map((name) => planWorker(application, given, name, entries));
}

function planWorker(
  application: QueueApplication,
  given: GivenWorkerOptions,
  name: string,
  allEntries: readonly QueueEntry[],
): WorkerPlan {
  const entries = allEntries.filter(({ connection }) => connection === name);
  if (!application.settings.connections.includes(name)) {
    throw new QueueConfigurationException(
      `The worker's connection "${name}" does not exist. Use one of ${quoted(application.settings.connections)} in ` +
        '--connection, QUEUE_CONNECTION_NAME or worker.connection, and before the "/" of a queue.',
    );
  }
  const connection = application.connections.get(name);
  const { registry } = application.jobs;
  // A schedule may push a registered job to a queue that no job class names.
  const scheduled = [...connection.feature(Scheduler).declared.values()]
    .filter(({ definition }) => registry.definitions().includes(definition))
    .map(({ queue }) => queue);
  const listed = [...new Set([...watchedQueues(registry, name, DEFAULT_CONNECTION), ...scheduled])];
  const queues = entries.length === 0 ? listed : entries.map(({ queue }) => queue);
  const repeated = firstRepeated(queues);
  if (repeated !== undefined) {
    throw new QueueConfigurationException(
      `The worker lists the queue "${repeated}" of the connection "${name}" twice. Remove one.`,
    );
  }
  if (queues.length === 0) {
    throw new QueueConfigurationException(
      `The worker has no queue to watch, because no job of the connection "${name}" is registered. Add ` +
        'provideJobs(…) to the module that has the dependencies of your jobs, or name queues with --queue.',
    );
  }
  // Every poll begins with a reserve, so a shorter timeout would undo the backend's longer wait.
  const idlePollSeconds = given.once === true ? 0 : (connection.backend.idlePollSeconds ?? 0);
  return {
    connection,
    unwatched: listed.filter((queue) => !queues.includes(queue)),
    options: {
      ...withDefaults(WORKER_OPTIONS, given),
      ...concurrencyOf(entries, given.concurrency),
      pollTimeoutSeconds:
        given.pollTimeoutSeconds ?? Math.max(WORKER_OPTIONS.pollTimeoutSeconds.default, idlePollSeconds),
      queues,
      queuesTakeTurns: entries.length === 0,
      name: workerNameOf(given),
    },
  };
}

/** Without a total, a queue without a number gets the default concurrency. With one, it may use all of it. */
function concurrencyOf(entries: readonly QueueEntry[], total: number | undefined) {
  if (entries.every(({ concurrency }) => concurrency === undefined)) return {};
  const fallback = total ?? WORKER_OPTIONS.concurrency.default;
  const concurrencyByQueue = new Map(
    entries.map(({ queue, concurrency = fallback }) => [queue, concurrency]),
  );
  const sum = [...concurrencyByQueue.values()].reduce((a, b) => a + b);
  return { concurrency: Math.min(total ?? sum, sum), concurrencyByQueue };
}

/** Workers that share `stopping` stop fetching together. */
export function buildWorker(
  application: QueueApplication,
  plan: WorkerPlan,
  logger: WorkerLogger,
  stopping?: AbortController,
): QueueWorker {
  const { connection, options, unwatched } = plan;
  if (unwatched.length > 0) {
    new WorkerLog(logger, connection.name, options.name).worker('warn', 'worker.unwatched-queues', {
      reason: 'Registered jobs use these queues, but this worker does not watch them.',
      queues: unwatched,
    });
  }
  const dependencies = application.workerDependencies({ joinsTransaction: false });
  return new QueueWorker({ ...dependencies, connection, logger, stopping }, options);
}
