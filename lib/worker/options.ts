import type { QueueTelemetry } from '../contract/index.js';
import type { MarkedListener } from '../events/index.js';
import type { DeliveryScopes, JobRegistry, ProviderRef } from '../jobs/index.js';
import type { QueueConnection } from '../queue/index.js';
import type { WorkerLogger } from './report/log.js';

/** The validated options of a worker. `lib/module/configuration` has their schemas and defaults. Infinity is no limit. */
export interface WorkerOptions {
  /** At least one, in the order of their priority. */
  readonly queues: readonly string[];
  /** The user gave no list of queues, so their order is not a priority. */
  readonly queuesTakeTurns?: boolean;
  readonly concurrency: number;
  /** For jobs that do not set their own. 0 and 1 both mean no retries. */
  readonly maxAttempts: number;
  /** How long one poll waits for a job. */
  readonly pollTimeoutSeconds: number;
  /** How long a stop waits for running jobs before it is forced. */
  readonly shutdownTimeoutSeconds: number;
  /** The worker stops after this many consecutive failures to reach the server. */
  readonly maxConnectionFailures: number;
  /** The worker stops after this many deliveries, this many seconds, or above this much resident memory. */
  readonly maxJobs: number;
  readonly maxTimeSeconds: number;
  readonly maxMemoryMb: number;
  /** The worker stops after one delivery, or after one poll without any. */
  readonly once: boolean;
  /** Without renewals, a job that outlasts its lease may run in another worker at the same time. */
  readonly renewLeases: boolean;
  /** How long a handler may take to end after its timeout, before the worker settles the job without it. */
  readonly timeoutGraceSeconds: number;
  /** How many attempts beyond its max attempts a job gets if its workers crash. */
  readonly crashAllowance: number;
  /** How long a job that cannot be rebuilt waits for a deploy before that counts as a failure. */
  readonly schemaGraceSeconds: number;
  /** Appears in logs and events. */
  readonly name: string;
}

/** A provider's method with `@OnJobEvent()`. */
export interface JobEventListener extends MarkedListener {
  readonly provider: ProviderRef;
}

export interface WorkerDependencies {
  readonly connection: QueueConnection;
  readonly registry: JobRegistry;
  readonly scopes: DeliveryScopes;
  readonly listeners: readonly JobEventListener[];
  /** The first is the outermost. */
  readonly middleware?: readonly ProviderRef[];
  /** Runs a whole delivery, with its middleware, listeners and hooks, in a new context, such as an ORM's. */
  readonly inContext?: <T>(run: () => T) => T;
  readonly telemetry: QueueTelemetry | null;
  readonly logger: WorkerLogger;
}

/**
 * - 0: the worker was stopped, or reached a limit.
 * - 1: the stop was forced, or timed-out handlers hold all slots.
 * - 64: the configuration or the database schema must be fixed.
 * - 69: the server could not be reached.
 * - 70: an internal error.
 */
export type WorkerExitCode = 0 | 1 | 64 | 69 | 70;

export interface WorkerResult {
  readonly exitCode: WorkerExitCode;
  /** For the last log entry. */
  readonly reason: string;
  readonly error?: unknown;
}

/**
 * Returns the queues that a worker watches by default: those of the connection's registered jobs, alphabetically, with
 * `default` last. A job that declares no connection belongs to `defaultName`.
 */
export function watchedQueues(registry: JobRegistry, connectionName: string, defaultName: string): string[] {
  const queues = new Set<string>();
  for (const definition of registry.definitions()) {
    if ((definition.connection ?? defaultName) === connectionName) queues.add(definition.queue);
  }
  const hasDefault = queues.delete('default');
  return [...[...queues].sort(), ...(hasDefault ? ['default'] : [])];
}
