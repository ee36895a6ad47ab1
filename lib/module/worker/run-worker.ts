import { type INestApplicationContext, Logger } from '@nestjs/common';
import {
  DuplicateQueueModuleException,
  InvalidQueueArgumentException,
  JobDeclarationException,
  QueueConfigurationException,
  QueueException,
  QueueNotConsumableException,
  QueueServerException,
  QueueUnavailableException,
  SchemaOutdatedException,
  UnresolvableJobParameterException,
} from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { knownOptions, parseOptions } from '../../internal/options.js';
import { sleep } from '../../internal/time.js';
import { errorText, type QueueConnection } from '../../queue/index.js';
import {
  errorFields,
  isIsolatedProcess,
  QUEUES_EMPTY,
  type WorkerExitCode,
  WorkerHealthServer,
  WorkerLog,
} from '../../worker/index.js';
import { readFlags } from '../configuration/flags.js';
import { inspectEnvironment } from '../configuration/inspect-environment.js';
import { withDefaults } from '../configuration/option.js';
import {
  type GivenWorkerOptions,
  readWorkerEnvironment,
  WORKER_OPTIONS,
  workerHelp,
} from '../configuration/worker-options.js';
import { environmentNames } from '../environment-connections.js';
import type { QueueApplication } from '../queue-application.js';
import type { QueueRuntime } from '../queue-runtime.js';
import {
  connectionOf,
  connectionsOf,
  entriesOf,
  namedConnections,
  planWorkers,
  warnOfUnserved,
  workerNameOf,
} from './build-worker.js';
import { NestWorkerLogger } from './default-logger.js';
import { StoppedSchedulesModule } from './nest-schedules.js';
import { killTimeoutSeconds, mainScript } from './pm2.js';
import { CLOSE_MARGIN_SECONDS, ProcessStop } from './process-stop.js';
import { runChild } from './run-child.js';
import type { ApplicationModule } from './shutdown-order.js';
import { untilEmpty } from './until-empty.js';
import {
  createApplication,
  flushOutput,
  flushTelemetry,
  queueApplicationOf,
  type RunWorkerOptions,
  useLogger,
} from './worker-application.js';
import type { WorkerGroup } from './worker-group.js';

/**
 * Runs a worker process for an application: `await runWorker(AppModule)`. It reads flags and environment variables, runs
 * jobs until SIGTERM, SIGINT, PM2's shutdown message or a limit, closes the application and exits. The worker runs the same file again for
 * each process of its isolated jobs, and there this function runs only those.
 *
 * The exit code is 0 after a stop or a limit, 1 after a forced stop, an unhandled rejection or an unknown error, 64 for
 * invalid configuration or an outdated schema, 69 if the server is unreachable, and 70 for an internal error. If `exit`
 * returns, as in tests, the promise resolves with the code.
 *
 * @publicApi
 */
export async function runWorker(module: ApplicationModule, options: RunWorkerOptions = {}): Promise<number> {
  const { exit = (code: number) => process.exit(code) } = options;
  const code = await run(module, options);
  exit(code);
  return code;
}

const OPTIONS = knownOptions(['logger', 'bufferLogs', 'instrument', 'configure', 'argv', 'env', 'exit'], {
  adviceFor: (key) =>
    Object.hasOwn(WORKER_OPTIONS, key) ? 'Set it with a flag or a variable, which --help lists.' : undefined,
});

async function run(module: ApplicationModule, options: RunWorkerOptions): Promise<number> {
  const { argv = mainScript().args, env = process.env } = options;
  let given: GivenWorkerOptions;
  try {
    parseOptions('runWorker()', OPTIONS, options, QueueConfigurationException);
    const flags = readFlags(WORKER_OPTIONS, argv);
    if (flags.help) {
      process.stdout.write(workerHelp());
      return 0;
    }
    given = { ...readWorkerEnvironment(env), ...flags.given };
  } catch (error) {
    if (!(error instanceof QueueException)) throw error;
    process.stderr.write(`${error.message}\n`);
    return exitCodeOf(error);
  }
  const log = new WorkerLog(new NestWorkerLogger(), connectionOf(given), workerNameOf(given));
  return isIsolatedProcess()
    ? runChild(module, options, given, log)
    : new WorkerProcess(module, options, given, log).run();
}

/** Errors in code or configuration, which a restart does not fix. */
const USAGE = [
  DuplicateQueueModuleException,
  InvalidQueueArgumentException,
  JobDeclarationException,
  QueueConfigurationException,
  QueueNotConsumableException,
  QueueUnavailableException,
  SchemaOutdatedException,
  UnresolvableJobParameterException,
];

/** The exit code of a worker that could not start. The numbers come from BSD's sysexits. */
export function exitCodeOf(error: unknown): WorkerExitCode {
  if (USAGE.some((type) => error instanceof type)) return 64;
  return error instanceof QueueServerException ? 69 : 1;
}

/** A worker is live if it polled within one lease, or within this time if the backend has no leases. */
const LIVE_WITHIN_SECONDS = 90;
/** How long providers may take to be destroyed after a forced stop. */
const FORCED_CLOSE_MS = 1_000;
/** How long the last spans, metrics and lines of the log may take to leave the process. */
const FLUSH_MS = 3_000;
/** How much longer than the shutdown timeout a process manager should wait. */
const KILL_MARGIN_SECONDS = CLOSE_MARGIN_SECONDS + 2;

/** One run of `runWorker()`, from creating the application to closing it. */
class WorkerProcess {
  readonly #module: ApplicationModule;
  readonly #options: RunWorkerOptions;
  readonly #given: GivenWorkerOptions;
  readonly #log: WorkerLog;
  readonly #shutdownTimeoutSeconds: number;
  readonly #stop: ProcessStop;
  /** When a worker of the flags stops fetching, they all do, so the process restarts instead of serving only some queues. */
  readonly #stopping = new AbortController();

  constructor(
    module: ApplicationModule,
    options: RunWorkerOptions,
    given: GivenWorkerOptions,
    log: WorkerLog,
  ) {
    this.#module = module;
    this.#options = options;
    this.#given = given;
    this.#log = log;
    this.#shutdownTimeoutSeconds = withDefaults(WORKER_OPTIONS, given).shutdownTimeoutSeconds;
    this.#stop = new ProcessStop(log, this.#shutdownTimeoutSeconds, () => this.#flushLogs());
  }

  run(): Promise<number> {
    return this.#stop.during(() => this.#serve());
  }

  async #serve(): Promise<number> {
    let app: INestApplicationContext | null = null;
    try {
      app = await this.#createApplication();
      const application = queueApplicationOf(app);
      this.#stop.shutdown = application.shutdown;
      await this.#options.configure?.(app);
      if (this.#given.nestSchedules === undefined) app.get(StoppedSchedulesModule).assertNone();
      this.#flushLogs();
      const exitCode = await this.#work(application);
      await this.#close(app);
      if (!this.#stop.isForced)
        await endsWithin(
          FLUSH_MS,
          flushTelemetry(application.settings.telemetry, this.#log).then(flushOutput),
        );
      // A second signal can arrive between the end of the worker and the start of the close.
      return this.#stop.isForced && exitCode === 0 ? 1 : exitCode;
    } catch (error) {
      const exitCode = exitCodeOf(error);
      this.#flushLogs();
      this.#log.worker('error', 'worker.not-started', { exitCode, error: textOf(error) });
      await this.#stop.unmanaged.stop();
      if (app !== null) await this.#close(app);
      return exitCode;
    }
  }

  /** Nest never flushes the buffer of a standalone application unless `configure` sets a logger. */
  #flushLogs(): void {
    if (this.#options.bufferLogs === true) Logger.flush();
  }

  #createApplication(): Promise<INestApplicationContext> {
    const { env = process.env } = this.#options;
    const logger = useLogger(this.#options);
    const { used } = inspectEnvironment(env, environmentNames(env));
    this.#log.worker('log', 'worker.environment', { variables: used });
    return createApplication(
      this.#module,
      { ...this.#options, logger },
      (application) => this.#addWorkers(application),
      this.#given.nestSchedules === 'run',
    );
  }

  #addWorkers(application: QueueRuntime): void {
    const { workers } = application;
    const plans = planWorkers(application, this.#given);
    for (const { connection } of plans) connection.assertDelivers();
    workers.add(plans, this.#stopping);
    workers.unmanaged = this.#stop.unmanaged;
    this.#stopping.signal.addEventListener('abort', () => workers.stopFetching());
    // The restart must not wait for longer than the shutdown timeout.
    workers.onFailure = () => void workers.stop();
  }

  async #work(application: QueueApplication): Promise<WorkerExitCode> {
    const { workers, connections } = application;
    const served = workers.all().map(({ connection }) => connections.get(connection));
    this.#warnOfUnserved(application, served);
    this.#warnOfEarlyKill();
    const leases = served.map(({ backend }) => backend.leaseSeconds ?? LIVE_WITHIN_SECONDS);
    const health = await this.#listen(workers, Math.max(...leases));
    try {
      const startedAt = performance.now();
      workers.start();
      this.#stop.noteStarted(workers);
      const exitCode = this.#given.stopWhenEmpty ? await this.#stopWhenEmpty(workers, startedAt) : 0;
      await workers.ended();
      const { unmanaged } = this.#stop;
      // A limit stops the workers of the BullMQ classes last, because a native job may wait for them.
      await unmanaged.drain();
      return workers.failure?.exitCode ?? (unmanaged.wasForced ? 1 : exitCode);
    } finally {
      await health?.close();
    }
  }

  /** Resolves when the workers have stopped fetching, for this or any other reason. */
  async #stopWhenEmpty(workers: WorkerGroup, startedAt: number): Promise<WorkerExitCode> {
    const { signal } = this.#stopping;
    const { maxConnectionFailures = Infinity, maxTimeSeconds = Infinity } = this.#given;
    const endsAt = startedAt + maxTimeSeconds * 1_000;
    try {
      await untilEmpty(workers, { signal, log: this.#log, maxConnectionFailures, endsAt });
      if (!signal.aborted) this.#log.worker('log', 'worker.empty');
      this.#stopping.abort(QUEUES_EMPTY);
      return 0;
    } catch (error) {
      this.#log.worker('error', 'worker.demand-failed', errorFields(error));
      return exitCodeOf(error);
    } finally {
      this.#stopping.abort();
    }
  }

  #warnOfUnserved(application: QueueApplication, served: readonly QueueConnection[]): void {
    const named = namedConnections(application);
    const unserved = application.connections.all().filter((connection) => {
      const { delivers, durable } = connection.backend.capabilities;
      // No other process sees jobs in this one's memory.
      return !served.includes(connection) && delivers && (!durable || named.includes(connection));
    });
    // The connections of `QueueWorkers` stay out of the flag, which would give them a second worker.
    const names = [...connectionsOf(this.#given), ...unserved.map(({ name }) => name)];
    // A bare queue keeps its connection only if that comes first in the flag.
    const first = entriesOf(this.#given).flatMap(({ connection, isBare }) => (isBare ? connection : []));
    const list = [...new Set([...first, ...names])].join();
    for (const connection of unserved) {
      const remedy = this.#given.once
        ? `start another worker with --connection=${connection.name}`
        : `pass --connection=${list}, or set QUEUE_CONNECTION_NAME to that list`;
      warnOfUnserved(this.#log, connection, remedy);
    }
  }

  #warnOfEarlyKill(): void {
    const shutdownTimeoutSeconds = this.#shutdownTimeoutSeconds;
    if (killTimeoutSeconds() > shutdownTimeoutSeconds) return;
    this.#log.worker('warn', 'worker.killed-early', {
      reason:
        `PM2 waits ${killTimeoutSeconds()} s, and the worker's shutdown timeout is ${shutdownTimeoutSeconds} s. Set ` +
        `PM2's kill_timeout to ${(shutdownTimeoutSeconds + KILL_MARGIN_SECONDS) * 1_000}.`,
    });
  }

  async #listen(worker: WorkerGroup, leaseSeconds: number): Promise<WorkerHealthServer | null> {
    const { healthPort } = this.#given;
    if (healthPort === undefined) return null;
    const server = new WorkerHealthServer(worker, { port: healthPort, leaseSeconds });
    try {
      this.#log.worker('log', 'worker.health', { port: await server.listen() });
    } catch (error) {
      throw new QueueConfigurationException(
        `Cannot listen on the health port ${healthPort} (${textOf(error)}). Choose a free port with --health-port.`,
        { cause: error },
      );
    }
    return server;
  }

  /** If the application's own shutdown hooks are already closing it, this only waits for them. */
  async #close(app: INestApplicationContext): Promise<void> {
    this.#stop.noteClosing();
    // Hooks that got the same signal report the drain within one event loop iteration.
    await new Promise((resolve) => setImmediate(resolve));
    const { shutdown } = this.#stop;
    const closing = shutdown?.hasDrained === true ? shutdown.closed : app.close();
    const logged = closing.catch((error: unknown) => {
      this.#log.worker('error', 'worker.close-failed', { error: textOf(error) });
    });
    await (this.#stop.isForced ? Promise.race([logged, sleep(FORCED_CLOSE_MS)]) : logged);
  }
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : errorText(error).message;
}
