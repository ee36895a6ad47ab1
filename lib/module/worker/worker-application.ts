// The Nest application of `runWorker()`, which a worker and its children create in the same way.
import { type INestApplicationContext, Logger, type LoggerService, type LogLevel } from '@nestjs/common';
import { ModulesContainer, NestFactory } from '@nestjs/core';
import { QueueConfigurationException, type QueueTelemetry } from '../../contract/index.js';
import type { WorkerLog } from '../../worker/index.js';
import { QueueApplication } from '../queue-application.js';
import { defaultLogger } from './default-logger.js';
import { type AddWorkers, type ApplicationModule, WorkerRootModule } from './shutdown-order.js';

/**
 * Options of `runWorker()`.
 *
 * @publicApi
 */
export interface RunWorkerOptions {
  /** As in `NestFactory`. Defaults to JSON lines, or to readable lines on a terminal. */
  readonly logger?: LoggerService | LogLevel[] | false;
  /** As in `NestFactory`. Buffers log lines until `configure` has run. */
  readonly bufferLogs?: boolean;
  /** As in `NestFactory`, such as the `ObserveInstrument` of `@nestjs/observe`. */
  readonly instrument?: { instanceDecorator: (instance: unknown) => unknown } | undefined;
  /** Called after the application is initialized and before the worker starts, for example to call `app.useLogger()`. */
  configure?(app: INestApplicationContext): void | Promise<void>;
  /** The flags. Defaults to `process.argv.slice(2)`. */
  readonly argv?: readonly string[];
  /** The worker's environment variables. Defaults to `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** Ends the process. Defaults to `process.exit`. */
  exit?(code: number): void;
}

type LoggerOption = NonNullable<RunWorkerOptions['logger']>;

/** Lets the process log to the same place as Nest, before Nest's first line. Returns the logger for the application. */
export function useLogger({ logger = defaultLogger(), bufferLogs }: RunWorkerOptions): LoggerOption {
  Logger.overrideLogger(logger);
  if (bufferLogs) Logger.attachBuffer();
  return logger;
}

export function createApplication(
  module: ApplicationModule,
  { logger = defaultLogger(), bufferLogs = false, instrument }: RunWorkerOptions,
  addWorkers: AddWorkers,
): Promise<INestApplicationContext> {
  return NestFactory.createApplicationContext(WorkerRootModule.around(module, addWorkers), {
    logger,
    bufferLogs,
    abortOnError: false,
    ...(instrument && { instrument }),
  });
}

export function queueApplicationOf(app: INestApplicationContext): QueueApplication {
  try {
    return app.get(QueueApplication, { strict: false });
  } catch (error) {
    throw new QueueConfigurationException(
      'runWorker(): the module has no queues. Import KinetisQueueModule.forRoot() or forRootAsync() in it.',
      { cause: error },
    );
  }
}

/** Exports the last spans and metrics before the process exits. Never rejects. */
export async function flushTelemetry(
  telemetry: QueueTelemetry | null | undefined,
  log: WorkerLog,
): Promise<void> {
  try {
    await telemetry?.flush?.();
  } catch (error) {
    log.observerFailed('telemetry.flush', error, null);
  }
}

/** `process.exit()` drops the output that still waits for a slow reader. */
export async function flushOutput(): Promise<void> {
  const waiting = [process.stdout, process.stderr].filter((stream) => stream.writableLength > 0);
  await Promise.all(waiting.map((stream) => new Promise((resolve) => stream.write('', resolve))));
}

/** The part of `@nestjs/schedule`'s registry that is read here. The package itself is never imported. */
interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, { readonly isActive?: boolean; readonly running?: boolean }>;
  getIntervals(): readonly string[];
  getTimeouts(): readonly string[];
}

/** Counts the crons, intervals and timeouts that `@nestjs/schedule` runs in an initialized application. */
export function countNestSchedules(app: INestApplicationContext): number {
  let count = 0;
  for (const { providers } of app.get(ModulesContainer, { strict: false }).values()) {
    for (const { name, instance } of providers.values()) {
      if (name !== 'SchedulerRegistry' || !isRegistry(instance)) continue;
      // A disabled cron is registered, but not started. `running` was renamed to `isActive` in version 4 of `cron`.
      const crons = [...instance.getCronJobs().values()].filter((cron) => cron.isActive ?? cron.running);
      count += crons.length + instance.getIntervals().length + instance.getTimeouts().length;
    }
  }
  return count;
}

function isRegistry(instance: unknown): instance is SchedulerRegistry {
  const methods = ['getCronJobs', 'getIntervals', 'getTimeouts'];
  return methods.every((method) => typeof Reflect.get(Object(instance), method) === 'function');
}
