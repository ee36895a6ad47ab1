import type { FailureCause, QueueTelemetry } from '../contract/index.js';
import type { JobEventFields, MarkedListener } from '../events/index.js';
import type { DeliveryScopes, JobDefinition, JobRegistry, ProviderRef } from '../jobs/index.js';
import { DEFAULT_CONNECTION, type Feature, type HeldDelivery, type QueueConnection } from '../queue/index.js';
import type { Postponements } from './delivery/postponements.js';
import type { StopSignal } from './delivery/stop-signal.js';
import type { ChildPool } from './isolation/child-pool.js';
import type { WorkerLog, WorkerLogger } from './report/log.js';

/** The options that can change while a worker runs. Read them when they are needed, and keep no copy. */
export interface LiveOptions {
  readonly queues: readonly string[];
  readonly concurrency: number;
  /** The queues that have their own concurrency within the total. */
  readonly concurrencyByQueue?: ReadonlyMap<string, number> | undefined;
  /** The total that the user allows, if `concurrency` is only the sum of the queues. */
  readonly maxConcurrency?: number;
  readonly isPaused?: boolean;
}

/** The validated options of a worker. `lib/module/configuration` has their schemas, defaults and descriptions. */
export interface WorkerOptions extends LiveOptions {
  readonly name: string;
  /** The user gave no list of queues, so their order is not a priority. */
  readonly queuesTakeTurns?: boolean;
  /** The connection on which it expects the jobs that name none. Defaults to `default`. */
  readonly defaultConnection?: string;
  /** The most jobs that may be reserved beyond the free slots. */
  readonly prefetch?: number;
  readonly maxAttempts: number;
  readonly pollTimeoutSeconds: number;
  readonly shutdownTimeoutSeconds: number;
  readonly maxConnectionFailures: number;
  readonly maxJobs: number;
  readonly maxTimeSeconds: number;
  readonly maxMemoryMb: number;
  readonly once: boolean;
  readonly renewLeases: boolean;
  readonly timeoutGraceSeconds: number;
  readonly crashAllowance: number;
  readonly schemaGraceSeconds: number;
}

/** A provider's method with `@OnJobEvent()`. */
export interface JobEventListener extends MarkedListener {
  readonly provider: ProviderRef;
}

/** What a feature knows of a worker. */
export interface WorkerContext {
  readonly options: WorkerOptions;
  readonly registry: JobRegistry;
  readonly log: WorkerLog;
  readonly reporter: {
    failedUndelivered(job: UndeliveredJob, error: Error, cause: FailureCause): Promise<void>;
  };
  readonly postponements: Postponements;
  /** Aborts when the worker stops fetching. */
  readonly stopping: AbortSignal;
  /** Aborts when the worker has stopped. */
  readonly stopped: AbortSignal;
  readonly stopSignal?: StopSignal | undefined;
  /** Whether the running jobs have only the shutdown timeout left. */
  isShuttingDown(): boolean;
  /** The deliveries that have a slot. */
  running(): readonly HeldDelivery[];
}

export type UndeliveredJob = Omit<JobEventFields, 'attempts' | 'worker'>;

/** A feature that keeps something for each worker. */
export interface WorkerFeature extends Feature {
  /** Returns the hooks that one worker calls in place of the feature's own. */
  inWorker?(worker: WorkerContext): Feature;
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
  /** Features of this worker only. Their hooks run after those of the connection. */
  readonly features?: readonly Feature[];
  /** Workers that share it stop fetching together. */
  readonly stopping?: AbortController | undefined;
  /** @internal Without it, isolated jobs run in this process, as tests need. */
  readonly children?: ChildPool | undefined;
  /** @internal Without it, a program that a stop signal has ended fails its job. */
  readonly stopSignal?: StopSignal | undefined;
  readonly telemetry: QueueTelemetry | null;
  readonly logger: WorkerLogger;
}

/**
 * Why a worker ended, as the exit code of its process.
 *
 * - 0: the worker was stopped, or reached a limit.
 * - 1: the stop was forced, or timed-out handlers hold all slots.
 * - 64: the configuration or the database schema must be fixed.
 * - 69: the server could not be reached.
 * - 70: an internal error.
 */
export type WorkerExitCode = 0 | 1 | 64 | 69 | 70;

/** How a worker ended. */
export interface WorkerResult {
  readonly exitCode: WorkerExitCode;
  /** For the last log entry. */
  readonly reason: string;
  readonly error?: unknown;
}

/** The registered jobs of a connection. */
export function jobsOn(
  registry: JobRegistry,
  connectionName: string,
  defaultName = DEFAULT_CONNECTION,
): JobDefinition[] {
  return registry.definitions().filter(({ connection }) => (connection ?? defaultName) === connectionName);
}

/**
 * Returns the queues that a worker watches by default: those of the connection's registered jobs, alphabetically, with
 * `default` last. A job that declares no connection belongs to `defaultName`.
 */
export function watchedQueues(registry: JobRegistry, connectionName: string, defaultName: string): string[] {
  const queues = new Set(jobsOn(registry, connectionName, defaultName).map(({ queue }) => queue));
  const hasDefault = queues.delete('default');
  return [...[...queues].sort(), ...(hasDefault ? ['default'] : [])];
}

/** The abort reason with which `--stop-when-empty` stops the workers. */
export const QUEUES_EMPTY: Error = new DOMException('its queues are empty (stopWhenEmpty)', 'AbortError');
