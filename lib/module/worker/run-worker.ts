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
import { endsWithin, LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { knownOptions, parseOptions } from '../../internal/options.js';
import { onStopSignals } from '../../internal/signals.js';
import { sleep } from '../../internal/time.js';
import { errorText, type QueueConnection } from '../../queue/index.js';
import {
  errorFields,
  isIsolatedProcess,
  QUEUES_EMPTY,
  rejectionFields,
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
import { killTimeoutSeconds, mainScript, onShutdownMessage } from './pm2.js';
import { onFatalRejection } from './rejections.js';
import { runChild } from './run-child.js';
import type { ApplicationModule, ShutdownProgress } from './shutdown-order.js';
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
/** The process exits this long after a second signal, whatever hangs. The docs promise 4 seconds. */
const FORCED_END_MS = 3_500;
/** How long providers may take to be destroyed after a forced stop. */
const FORCED_CLOSE_MS = 1_000;
/** How long the last spans, metrics and lines of the log may take to leave the process. */
const FLUSH_MS = 3_000;
/** A forced stop and the close of the application may take this long after the shutdown timeout. */
const CLOSE_MARGIN_SECONDS = 8;
/** How much longer than the shutdown timeout a process manager should wait. */
const KILL_MARGIN_SECONDS = CLOSE_MARGIN_SECONDS + 2;

/** One run of `runWorker()`, from creating the application to closing it. */
class WorkerProcess {
  readonly #module: ApplicationModule;
  readonly #options: RunWorkerOptions;
  readonly #given: GivenWorkerOptions;
  readonly #log: WorkerLog;
  readonly #shutdownTimeoutSeconds: number;
  #worker: WorkerGroup | null = null;
  /** When a worker of the flags stops fetching, they all do, so the process restarts instead of serving only some queues. */
  readonly #stopping = new AbortController();
  #shutdown: ShutdownProgress | null = null;
  #stopped = false;
  /** The next signal forces the stop. That is not so after PM2's message, which an application may turn into a signal. */
  #wasSignalled = false;
  #forced = false;
  #hadRejection = false;
  #isClosing = false;
  #deadline: NodeJS.Timeout | undefined;
  readonly #earlyExit = Promise.withResolvers<number>();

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
  }

  async run(): Promise<number> {
    // Without its own listener, a process that is PID 1 in a container ignores these signals.
    const stopListening = onStopSignals((signal) => this.#onSignal(signal));
    const stopReceiving = onShutdownMessage(() => this.#stop('shutdown'));
    const stopReporting = onFatalRejection((error, promise) => this.#onRejection(error, promise));
    process.on('exit', this.#onExit);
    try {
      const exitCode = await Promise.race([this.#serve(), this.#earlyExit.promise]);
      return exitCode === 0 && this.#hadRejection ? 1 : exitCode;
    } finally {
      stopListening();
      stopReceiving();
      stopReporting();
      clearTimeout(this.#deadline);
      process.off('exit', this.#onExit);
    }
  }

  /** Some libraries exit on the signal that starts the shutdown, as Puppeteer does. The stack shows which one. */
  readonly #onExit = (): void => {
    const running = this.#worker?.status.jobs ?? [];
    if (!this.#stopped || running.length === 0) return;
    this.#log.worker('error', 'worker.exited', { running, stack: new Error('process.exit()').stack });
  };

  async #serve(): Promise<number> {
    let app: INestApplicationContext | null = null;
    try {
      app = await this.#createApplication();
      const application = queueApplicationOf(app);
      this.#shutdown = application.shutdown;
      await this.#options.configure?.(app);
      if (this.#given.nestSchedules === undefined) app.get(StoppedSchedulesModule).assertNone();
      this.#flushLogs();
      const exitCode = await this.#work(application);
      await this.#close(app);
      if (!this.#forced)
        await endsWithin(
          FLUSH_MS,
          flushTelemetry(application.settings.telemetry, this.#log).then(flushOutput),
        );
      // A second signal can arrive between the end of the worker and the start of the close.
      return this.#forced && exitCode === 0 ? 1 : exitCode;
    } catch (error) {
      const exitCode = exitCodeOf(error);
      this.#flushLogs();
      this.#log.worker('error', 'worker.not-started', { exitCode, error: textOf(error) });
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
      this.#worker = workers;
      const startedAt = performance.now();
      workers.start();
      if (this.#stopped || this.#hadRejection) void workers.stop();
      const exitCode = this.#given.stopWhenEmpty ? await this.#stopWhenEmpty(workers, startedAt) : 0;
      await workers.ended();
      return workers.failure?.exitCode ?? exitCode;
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
    this.#isClosing = true;
    this.#startDeadline();
    // Hooks that got the same signal report the drain within one event loop iteration.
    await new Promise((resolve) => setImmediate(resolve));
    const closing = this.#shutdown?.hasDrained === true ? this.#shutdown.closed : app.close();
    const logged = closing.catch((error: unknown) => {
      this.#log.worker('error', 'worker.close-failed', { error: textOf(error) });
    });
    await (this.#forced ? Promise.race([logged, sleep(FORCED_CLOSE_MS)]) : logged);
  }

  #onSignal(signal: NodeJS.Signals): void {
    if (this.#wasSignalled) return this.#force(signal);
    this.#wasSignalled = true;
    this.#stop(signal);
  }

  #stop(signal: string): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#log.worker('log', 'worker.stopping', { signal });
    this.#startDeadline();
    void this.#worker?.stop();
  }

  /** The workers limit the time of their jobs. This limits the rest: a boot or a shutdown hook that never ends. */
  #startDeadline(bootSeconds = this.#shutdownTimeoutSeconds): void {
    // A worker of `QueueWorkers` can have a longer timeout than that of the flags.
    const timeouts = this.#worker?.all().map((each) => each.shutdownTimeoutSeconds) ?? [];
    const longest = Math.max(this.#shutdownTimeoutSeconds, ...timeouts);
    const seconds = this.#isBooting ? bootSeconds : longest + CLOSE_MARGIN_SECONDS;
    this.#deadline ??= setTimeout(() => this.#giveUp(seconds), Math.min(seconds * 1_000, LONGEST_TIMER_MS));
  }

  get #isBooting(): boolean {
    return this.#worker === null && !this.#isClosing;
  }

  #giveUp(seconds: number): void {
    const [event, phase, hooks] = this.#isBooting
      ? (['worker.not-started', 'booting', 'factory, onModuleInit() or onApplicationBootstrap()'] as const)
      : (['worker.close-failed', 'closing', 'shutdown hook'] as const);
    this.#log.worker('error', event, {
      exitCode: 1,
      error: `The application is still ${phase} ${seconds} s after the stop began. Look for a ${hooks} that hangs.`,
    });
    this.#flushLogs();
    this.#earlyExit.resolve(1);
  }

  /** Stops as a signal does. But a signal that follows is still the first, and does not force the stop. */
  #onRejection(error: unknown, promise: object): void {
    const running = this.#worker?.all().flatMap(({ worker }) => worker.running) ?? [];
    this.#log.worker('error', 'worker.unhandled-rejection', rejectionFields(error, promise, running));
    this.#flushLogs();
    this.#hadRejection = true;
    // The error may have cut off something for which the boot waits.
    this.#startDeadline(FORCED_END_MS / 1_000);
    void this.#worker?.stop();
  }

  #force(signal: NodeJS.Signals): void {
    // Nest's own shutdown hooks send the signal once more when they are done.
    if (this.#forced || this.#shutdown?.isClosed === true) return;
    this.#forced = true;
    this.#log.worker('warn', 'worker.forced', { signal });
    setTimeout(() => this.#earlyExit.resolve(1), FORCED_END_MS).unref();
    if (this.#worker === null || this.#shutdown?.hasDrained === true) this.#earlyExit.resolve(1);
    else void this.#worker.forceStop();
  }
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : errorText(error).message;
}
