import { hostname } from 'node:os';
import { QueueConfigurationException } from '../../contract/index.js';
import { DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';
import {
  QueueWorker,
  watchedQueues,
  WorkerLog,
  type WorkerLogger,
  type WorkerOptions,
} from '../../worker/index.js';
import { withDefaults } from '../configuration/option.js';
import { type GivenWorkerOptions, WORKER_OPTIONS } from '../configuration/worker-options.js';
import { quoted } from '../connections.js';
import type { QueueApplication } from '../queue-application.js';

/** The connection and options of a worker. */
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

/** Fills in the defaults. Throws `QueueConfigurationException` if there is nothing to watch. */
export function planWorker(application: QueueApplication, given: GivenWorkerOptions): WorkerPlan {
  const name = connectionOf(given);
  if (!application.settings.connections.includes(name)) {
    throw new QueueConfigurationException(
      `The worker's connection "${name}" does not exist. Set --connection, QUEUE_CONNECTION_NAME or worker.connection ` +
        `to one of ${quoted(application.settings.connections)}.`,
    );
  }
  const connection = application.connections.get(name);
  const listed = watchedQueues(application.jobs.registry, name, DEFAULT_CONNECTION);
  const queues = given.queues ?? listed;
  if (queues.length === 0) {
    throw new QueueConfigurationException(
      `The worker has no queue to watch, because no job of the connection "${name}" is registered. Add ` +
        'provideJobs(…) to the module that has the dependencies of your jobs, or name queues with --queue.',
    );
  }
  return {
    connection,
    unwatched: listed.filter((queue) => !queues.includes(queue)),
    options: {
      ...withDefaults(WORKER_OPTIONS, given),
      queues,
      queuesTakeTurns: given.queues === undefined,
      name: workerNameOf(given),
    },
  };
}

export function buildWorker(
  application: QueueApplication,
  plan: WorkerPlan,
  logger: WorkerLogger,
): QueueWorker {
  const { connection, options, unwatched } = plan;
  const { registry, scopes, listeners, middleware } = application.jobs;
  if (unwatched.length > 0) {
    new WorkerLog(logger, connection.name, options.name).worker('warn', 'worker.unwatched-queues', {
      reason: 'Registered jobs use these queues, but this worker does not watch them.',
      queues: unwatched,
    });
  }
  return new QueueWorker(
    {
      connection,
      registry,
      scopes,
      listeners,
      middleware,
      telemetry: application.settings.telemetry ?? null,
      logger,
      ...application.deliveryContext({ joinsTransaction: false }),
    },
    options,
  );
}
