import type { LoggerService } from '@nestjs/common';
import * as v from 'valibot';
import { ClearableQueue, Queue, QueueAdmin, QueueSchedules } from '../api/index.js';
import { type BackendFactory, QueueConfigurationException, type QueueTelemetry } from '../contract/index.js';
import { type EntriesOf, must, parseOptions, strictOptions } from '../internal/options.js';
import { FunctionHandlers, type RegisterHandler } from '../jobs/function-handlers.js';
import { jobDefinition } from '../jobs/index.js';
import { type CaptureMetadata, DEFAULT_CONNECTION, METADATA_SOURCE } from '../queue/index.js';
import { jobsOn } from '../worker/index.js';
import type { Environment } from './configuration/variables.js';
import { assertConnectionNames } from './connections.js';
import type { QueueConnections } from './queue-module-options.js';
import { QueueRuntime } from './queue-runtime.js';
import type { HostDependencies } from './worker/build-worker.js';
import { defaultLogger, NestWorkerLogger } from './worker/default-logger.js';
import { QueueWorkers } from './worker/queue-workers.js';
import type { ManagedWorker } from './worker/running-worker.js';

/**
 * Options of `connectQueue()`.
 *
 * @publicApi
 */
export interface ConnectQueueOptions {
  /** A logger such as `console`, or false for none. Defaults to the format of a worker process, without debug entries. */
  readonly logger?: LoggerService | false;
  /** Called at each push. It returns metadata that is stored with the job. */
  readonly captureMetadata?: CaptureMetadata;
  /** Hooks around pushes and deliveries. */
  readonly telemetry?: QueueTelemetry;
}

/**
 * The classes that a Nest application would inject. Reading one that the backend does not support throws.
 *
 * @publicApi
 */
export interface QueueClient {
  readonly queue: Queue;
  readonly admin: QueueAdmin;
  readonly clearable: ClearableQueue;
  readonly schedules: QueueSchedules;
  readonly workers: QueueWorkers;
  /** Registers a function as the handler of a job class, for all workers of this client. */
  readonly handle: RegisterHandler;
  /** Stops the workers gracefully, and then closes the connections. */
  close(): Promise<void>;
}

const CALL = 'connectQueue()';
const SECRET = { secret: true };
const BACKENDS = must(
  'a backend such as redis({ url }), or an object of backends that has `default`',
  v.objectWithRest({ default: v.function() }, v.function()),
  SECRET,
);
const LOGGER = v.object({ log: v.function(), warn: v.function(), error: v.function() });
const OPTIONS = strictOptions({
  logger: v.optional(
    must('false, or an object with log(), warn() and error()', v.union([v.literal(false), LOGGER])),
  ),
  captureMetadata: v.optional(METADATA_SOURCE),
  telemetry: v.optional(v.unknown()),
} satisfies EntriesOf<ConnectQueueOptions>);

/**
 * Opens a backend in a process without a Nest application. It needs no running server, and keeps no socket open before its
 * first use. Pass several by name if the default one has its state store or outbox on another.
 *
 * @example const client = await connectQueue(redis({ url }));
 * @publicApi
 */
export function connectQueue(
  backend: BackendFactory | QueueConnections,
  options: ConnectQueueOptions = {},
): Promise<QueueClient> {
  return openQueueClient(backend, options, process.env);
}

/** The connections must agree with the variables of `environment`. */
export async function openQueueClient(
  backend: BackendFactory | QueueConnections,
  options: ConnectQueueOptions,
  environment: Environment,
): Promise<QueueClient> {
  const factories = typeof backend === 'function' ? { default: backend } : backend;
  parseOptions(`${CALL}: backend`, BACKENDS, factories, QueueConfigurationException);
  parseOptions(CALL, OPTIONS, options, QueueConfigurationException);
  const connections = Object.keys(factories);
  assertConnectionNames(connections);
  const { captureMetadata, telemetry } = options;
  const logger = new NestWorkerLogger(loggerOf(options));
  const runtime = new StandaloneRuntime({ connections, captureMetadata, telemetry }, logger, logger);
  try {
    await runtime.openConnections(factories, environment);
    await runtime.checkSchemaDiffs();
  } catch (error) {
    await runtime.closeConnections();
    throw error;
  }
  await runtime.prepareForTransactions();
  runtime.workers.open();
  runtime.workers.start();
  const queue = new Queue(runtime.connections.get(DEFAULT_CONNECTION), runtime.connections);
  let closing: Promise<void> | undefined;
  return {
    queue,
    get admin() {
      return new QueueAdmin(queue);
    },
    get clearable() {
      return new ClearableQueue(queue);
    },
    get schedules() {
      return new QueueSchedules(queue);
    },
    workers: new QueueWorkers(runtime.workers),
    handle: runtime.handle.bind(runtime),
    close: () => (closing ??= runtime.workers.stop().then(() => runtime.closeConnections())),
  };
}

function loggerOf({ logger }: ConnectQueueOptions): LoggerService {
  if (logger) return logger;
  const created = defaultLogger();
  created.setLogLevels(logger === false ? [] : ['log', 'warn', 'error']);
  return created;
}

class StandaloneRuntime extends QueueRuntime {
  readonly #handlers = new FunctionHandlers();
  readonly jobs = { registry: this.#handlers.registry, scopes: this.#handlers };

  handle(target: unknown, handler: unknown, options: unknown = {}): void {
    const definition = jobDefinition(target);
    this.assertConnection(definition);
    this.assertStateStore(definition);
    const { queue } = definition;
    const hasJobOn = ({ connection, defaultConnection }: ManagedWorker): boolean =>
      jobsOn(this.jobs.registry, connection, defaultConnection).some((job) => job.queue === queue);
    const withoutQueue = this.workers.all().filter((worker) => worker.followsJobs && !hasJobOn(worker));
    this.#handlers.add(definition, handler, options);
    for (const worker of withoutQueue.filter(hasJobOn)) {
      worker
        .watch(queue)
        .catch((error: unknown) =>
          this.reporter.error(`The worker cannot watch the queue "${queue}".`, error),
        );
    }
  }

  workerDependencies(): HostDependencies {
    return { ...this.jobs, listeners: [], telemetry: this.settings.telemetry ?? null };
  }

  protected providedTransactions(): never[] {
    return [];
  }

  protected resolve(): never {
    throw new QueueConfigurationException(
      `${CALL}: the backend asks for a Nest provider, but there is no application. Give it its connection settings.`,
    );
  }
}
