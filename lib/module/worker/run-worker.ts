import {
  ConsoleLogger,
  type INestApplicationContext,
  Logger,
  type LoggerService,
  type LogLevel,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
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
import { errorText, type QueueConnection } from '../../queue/index.js';
import {
  type QueueWorker,
  type WorkerExitCode,
  WorkerHealthServer,
  WorkerLog,
  type WorkerResult,
} from '../../worker/index.js';
import { readWorkerEnvironment } from '../configuration/environment.js';
import { parseFlags } from '../configuration/flags.js';
import { workerHelp } from '../configuration/help.js';
import { inspectEnvironment } from '../configuration/inspect-environment.js';
import type { Environment } from '../configuration/variables.js';
import type { GivenWorkerOptions } from '../configuration/worker-options.js';
import { environmentNames } from '../environment-connections.js';
import { QueueApplication } from '../queue-application.js';
import { buildWorker, connectionOf, planWorker, workerNameOf } from './build-worker.js';
import { type ApplicationModule, WorkerDrain, WorkerRootModule } from './shutdown-order.js';

/**
 * What `runWorker` takes beside the application's module.
 *
 * @publicApi
 */
export interface RunWorkerOptions {
  /** As in `NestFactory`. Without it: JSON lines, or lines for people on a terminal. */
  readonly logger?: LoggerService | LogLevel[] | false;
  /** As in `NestFactory`: keeps log lines back until `configure` gave a logger. */
  readonly bufferLogs?: boolean;
  /** Called once the application is initialized and before the worker starts, such as for `app.useLogger(…)`. */
  configure?(app: INestApplicationContext): void | Promise<void>;
  /** The flags (`process.argv` from its third entry). */
  readonly argv?: readonly string[];
  /** Where the worker's variables are read (`process.env`). */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** Ends the process (`process.exit`). */
  exit?(code: number): void;
}

/**
 * Runs a worker for an application in a process of its own: `await runWorker(AppModule)`. It reads the flags and the
 * environment, serves until SIGTERM, SIGINT or a limit, closes the application and ends the process.
 *
 * Exit codes: 0 stopped or a limit reached, 1 forced or unknown, 64 flags, configuration or an older schema, 69 server
 * not reached, 70 internal. Where `exit` returns, as in tests, it resolves with the code.
 *
 * @publicApi
 */
export async function runWorker(module: ApplicationModule, options: RunWorkerOptions = {}): Promise<number> {
  const {
    argv = process.argv.slice(2),
    env = process.env,
    exit = (code: number) => process.exit(code),
  } = options;
  const code = await run(module, options, argv, env);
  exit(code);
  return code;
}

async function run(
  module: ApplicationModule,
  options: RunWorkerOptions,
  argv: readonly string[],
  env: NonNullable<RunWorkerOptions['env']>,
): Promise<number> {
  let given: GivenWorkerOptions;
  try {
    const flags = parseFlags(argv);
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
  return new WorkerProcess(module, options, given, env).run();
}

/** Mistakes of whoever wrote or started the worker: starting it again changes nothing. */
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

/** What a worker process that could not start ends with (the numbers are those of BSD's sysexits). */
export function exitCodeOf(error: unknown): WorkerExitCode {
  if (USAGE.some((type) => error instanceof type)) return 64;
  return error instanceof QueueServerException ? 69 : 1;
}

/** The loop counts as live when it turned within a lease; where there are none, within this. */
const LIVE_WITHIN_SECONDS = 90;
/** From the second signal to the end, whatever hangs; below the 4 s that are promised. */
const FORCED_END_MS = 3_500;
/** How long providers may take to be destroyed after a forced stop. */
const FORCED_CLOSE_MS = 1_000;

/** One run of `runWorker`, from the application's creation to its close. Resolves with the exit code. */
export class WorkerProcess {
  readonly #module: ApplicationModule;
  readonly #options: RunWorkerOptions;
  readonly #given: GivenWorkerOptions;
  readonly #environment: Environment;
  readonly #logger = new Logger('QueueWorker');
  readonly #log: WorkerLog;
  #worker: QueueWorker | null = null;
  #drain: WorkerDrain | null = null;
  #stopped = false;
  #forced = false;
  #endNow: (code: number) => void = () => undefined;

  constructor(
    module: ApplicationModule,
    options: RunWorkerOptions,
    given: GivenWorkerOptions,
    environment: Environment,
  ) {
    this.#module = module;
    this.#options = options;
    this.#given = given;
    this.#environment = environment;
    this.#log = new WorkerLog(this.#logger, connectionOf(given), workerNameOf(given));
  }

  async run(): Promise<number> {
    const ended = new Promise<number>((resolve) => (this.#endNow = resolve));
    const stopListening = onStopSignals({
      stop: (signal) => this.#stop(signal),
      force: (signal) => this.#force(signal),
    });
    try {
      return await Promise.race([this.#serve(), ended]);
    } finally {
      stopListening();
    }
  }

  async #serve(): Promise<number> {
    let app: INestApplicationContext | null = null;
    try {
      app = await this.#createApplication();
      const drain = app.get(WorkerDrain, { strict: false });
      this.#drain = drain;
      await this.#options.configure?.(app);
      this.#flushLogs();
      const result = await this.#work(app, drain);
      await this.#close(app, drain);
      // A second signal can arrive between the end of the worker and the start of the close.
      return this.#forced && result.exitCode === 0 ? 1 : result.exitCode;
    } catch (error) {
      const exitCode = exitCodeOf(error);
      this.#flushLogs();
      this.#log.worker('error', 'worker.not-started', { exitCode, error: textOf(error) });
      if (app !== null) await this.#close(app, this.#drain);
      return exitCode;
    }
  }

  /** A standalone application keeps buffered lines back for good where `configure` gave it no logger. */
  #flushLogs(): void {
    if (this.#options.bufferLogs === true) Logger.flush();
  }

  async #createApplication(): Promise<INestApplicationContext> {
    const { logger = defaultLogger(), bufferLogs = false } = this.#options;
    // Before Nest's own first line, and to the same place.
    Logger.overrideLogger(logger);
    if (bufferLogs) Logger.attachBuffer();
    const { used } = inspectEnvironment(this.#environment, environmentNames(this.#environment));
    this.#log.worker('log', 'worker.environment', { variables: used });
    return NestFactory.createApplicationContext(WorkerRootModule.around(this.#module), {
      logger,
      bufferLogs,
      abortOnError: false,
    });
  }

  async #work(app: INestApplicationContext, drain: WorkerDrain): Promise<WorkerResult> {
    const application = queueApplicationOf(app);
    const plan = planWorker(application, this.#given);
    plan.connection.assertDelivers();
    this.#warnOfUnserved(application, plan.connection);
    const worker = buildWorker(application, plan, this.#logger);
    const health = await this.#listen(worker, plan.connection.backend.leaseSeconds ?? LIVE_WITHIN_SECONDS);
    try {
      this.#worker = worker;
      const running = worker.run();
      drain.before(() => {
        worker.stop();
        return running;
      });
      if (this.#stopped) worker.stop();
      return await running;
    } finally {
      await health?.close();
    }
  }

  /** What is kept in this process is seen by no other, and this one serves a single connection. */
  #warnOfUnserved(application: QueueApplication, served: QueueConnection): void {
    for (const { name, backend } of application.connections.all()) {
      const { delivers, durable } = backend.capabilities;
      if (name === served.name || !delivers || durable) continue;
      this.#log.worker('warn', 'worker.unserved-connection', {
        connection: name,
        advice:
          'it keeps its jobs in this process, where no worker serves it: what is pushed to it here never runs',
      });
    }
  }

  async #listen(worker: QueueWorker, leaseSeconds: number): Promise<WorkerHealthServer | null> {
    const { healthPort } = this.#given;
    if (healthPort === undefined) return null;
    const server = new WorkerHealthServer(worker, { port: healthPort, leaseSeconds });
    try {
      this.#log.worker('log', 'worker.health', { port: await server.listen() });
    } catch (error) {
      throw new QueueConfigurationException(
        `--health-port: expected a port that is free, came ${healthPort}: ${textOf(error)}`,
        { cause: error },
      );
    }
    return server;
  }

  /** Where shutdown hooks of the application's own have begun to close it, only their end is waited for. */
  async #close(app: INestApplicationContext, drain: WorkerDrain | null): Promise<void> {
    // Hooks that got the same signal come to the root module within one turn.
    await new Promise((resolve) => setImmediate(resolve));
    const closing = drain?.begun === true ? drain.closed : app.close();
    const logged = closing.catch((error: unknown) => {
      this.#log.worker('error', 'worker.close-failed', { error: textOf(error) });
    });
    const longest = this.#forced ? AbortSignal.timeout(FORCED_CLOSE_MS) : null;
    await (longest === null
      ? logged
      : Promise.race([logged, new Promise((resolve) => longest.addEventListener('abort', resolve))]));
  }

  #stop(signal: NodeJS.Signals): void {
    this.#stopped = true;
    this.#log.worker('log', 'worker.stopping', { signal });
    this.#worker?.stop();
  }

  #force(signal: NodeJS.Signals): void {
    // Nest's own shutdown hooks send the signal once more when they are done.
    if (this.#forced || this.#drain?.isClosed === true) return;
    this.#forced = true;
    this.#log.worker('warn', 'worker.forced', { signal });
    setTimeout(() => this.#endNow(1), FORCED_END_MS).unref();
    if (this.#worker === null || this.#drain?.begun === true) this.#endNow(1);
    else void this.#worker.forceStop();
  }
}

function queueApplicationOf(app: INestApplicationContext): QueueApplication {
  try {
    return app.get(QueueApplication, { strict: false });
  } catch (error) {
    throw new QueueConfigurationException(
      'runWorker: expected a module that imports KinetisQueueModule.forRoot() or forRootAsync(), came one without.',
      { cause: error },
    );
  }
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : errorText(error).message;
}

/** A line for each message: JSON where something reads them, for people on a terminal. */
export function defaultLogger(): ConsoleLogger {
  return process.stdout.isTTY
    ? new ConsoleLogger({ compact: true, breakLength: Infinity })
    : new ConsoleLogger({ json: true });
}

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;

export interface SignalReactions {
  /** The first signal. */
  stop(signal: NodeJS.Signals): void;
  /** Each further one. */
  force(signal: NodeJS.Signals): void;
}

/**
 * Listens to the signals that end a process, and returns what stops the listening. Without listeners of its own a
 * process that is number 1 of a container would not react at all.
 */
export function onStopSignals(reactions: SignalReactions): () => void {
  let stopped = false;
  const listener = (signal: NodeJS.Signals): void => {
    if (stopped) return reactions.force(signal);
    stopped = true;
    reactions.stop(signal);
  };
  for (const signal of SIGNALS) process.on(signal, listener);
  return () => {
    for (const signal of SIGNALS) process.off(signal, listener);
  };
}
