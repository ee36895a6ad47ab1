import type { InjectionToken, ModuleMetadata, OptionalFactoryDependency, Type } from '@nestjs/common';
import type { BackendFactory, QueueTelemetry } from '../contract/index.js';
import type { JobMiddleware } from '../jobs/index.js';
import type { CaptureMetadata } from '../queue/index.js';

/** Backends by connection name. Injecting the class `Queue` gives the one named `default`. */
export interface QueueConnections {
  readonly default: BackendFactory;
  readonly [name: string]: BackendFactory;
}

/** The options that `forRoot()` and `forRootAsync()` have in common. */
export interface QueueModuleSettings {
  /** Runs a worker inside this application, from its bootstrap to its close. A list runs one for each entry. */
  readonly worker?: InAppWorkerOptions | readonly InAppWorkerOptions[];
  /** Called at each push. It returns metadata that is stored with the job, such as a tenant or a correlation id. */
  readonly captureMetadata?: CaptureMetadata;
  /**
   * Middleware that runs around each delivery. The first is the outermost. Each class must be a provider of some module.
   */
  readonly middleware?: readonly Type<JobMiddleware>[];
  /** Hooks around pushes and deliveries. */
  readonly telemetry?: QueueTelemetry;
  /** The child processes that run isolated jobs. */
  readonly isolation?: IsolationOptions;
  /** Whether every module can inject the queues without importing this module. Defaults to true. */
  readonly isGlobal?: boolean;
}

/**
 * Options of the child processes that run the jobs with `isolated`.
 *
 * @publicApi
 */
export interface IsolationOptions {
  /**
   * The compiled file that a child runs, which must call `runWorker()`. A relative path starts at the working directory. Defaults
   * to the worker's own file. A worker inside a web application needs this option.
   */
  readonly entry?: string | URL;
  /** The most children of one worker process. Defaults to the available cores. */
  readonly maxProcesses?: number;
  /** A child ends after this long without a job. Defaults to 60 seconds. */
  readonly idleSeconds?: number;
  /** A child ends after this many jobs. With 1, each job gets a new process. Defaults to no limit. */
  readonly maxJobsPerProcess?: number;
}

/**
 * Options of `KinetisQueueModule.forRoot()`. Without `connections`, the variable `QUEUE_CONNECTION` selects the backend.
 *
 * @publicApi
 */
export interface QueueModuleOptions extends QueueModuleSettings {
  readonly connections?: QueueConnections;
}

/** What `inject` may hold. */
export type QueueInjection = InjectionToken | OptionalFactoryDependency;

/** The types of the injected values. A class gives its instance, and a string or symbol gives `any`. */
export type InjectedValues<Tokens extends readonly QueueInjection[]> = {
  -readonly [Index in keyof Tokens]: InjectedValue<Tokens[Index]>;
};

// A string token has no type, so the factory declares it.
/* oxlint-disable typescript/no-explicit-any */
type InjectedValue<Token> = Token extends abstract new (...args: any[]) => infer Instance
  ? Instance
  : Token extends { token: infer Inner; optional: true }
    ? InjectedValue<Inner> | undefined
    : Token extends { token: infer Inner }
      ? InjectedValue<Inner>
      : any;
/* oxlint-enable typescript/no-explicit-any */

/** Exactly the backends that `Names` lists. A missing or extra one does not compile. */
export type ExactConnections<Names extends readonly string[], Given> = Given & {
  readonly [Name in Exclude<keyof Given, Names[number]>]: never;
};

/**
 * A provider that creates the backends, for `useClass` or `useExisting` of `forRootAsync()`.
 *
 * @publicApi
 */
export interface QueueConnectionsFactory<Name extends string = string> {
  /** Returns the backends of the connections. It is called while the application starts. */
  createQueueConnections():
    | Promise<Readonly<Record<Name, BackendFactory>>>
    | Readonly<Record<Name, BackendFactory>>;
}

/** The names of the connections, which must include `default`. */
export type ConnectionNames<Names extends readonly string[]> = 'default' extends Names[number]
  ? Names
  : readonly ['the connection "default" is missing'];

/** The value of `worker`, or false or undefined for no worker. */
type WorkerSetting = QueueModuleSettings['worker'] | false;

interface WorkerFromInstance {
  /** Returns the option `worker`, or false for none. It gets the instance of `useClass` or `useExisting`. */
  workerFactory?(factory: unknown): Promise<WorkerSetting> | WorkerSetting;
}

interface AsyncBase<Names extends readonly string[]> extends QueueModuleSettings {
  /** The names of the connections. Each one becomes a provider, so they are needed before the factory runs. */
  readonly connections: Names & ConnectionNames<Names>;
  readonly imports?: ModuleMetadata['imports'];
}

interface ByFactory<
  Names extends readonly string[],
  Tokens extends readonly QueueInjection[],
  Given,
> extends AsyncBase<Names> {
  /** Providers that `useFactory` and `workerFactory` get, in order. */
  readonly inject?: Tokens;
  useFactory(
    ...dependencies: InjectedValues<NoInfer<Tokens>>
  ): Promise<ExactConnections<Names, Given>> | ExactConnections<Names, Given>;
  /** Returns the option `worker`, or false for none. */
  workerFactory?(...dependencies: InjectedValues<NoInfer<Tokens>>): Promise<WorkerSetting> | WorkerSetting;
  readonly useClass?: never;
  readonly useExisting?: never;
}

interface ByClass<Names extends readonly string[]> extends AsyncBase<Names>, WorkerFromInstance {
  readonly useClass: Type<QueueConnectionsFactory<Names[number]>>;
  readonly inject?: never;
  readonly useFactory?: never;
  readonly useExisting?: never;
}

interface ByExisting<Names extends readonly string[]> extends AsyncBase<Names>, WorkerFromInstance {
  readonly useExisting: Type<QueueConnectionsFactory<Names[number]>> | string | symbol;
  readonly inject?: never;
  readonly useFactory?: never;
  readonly useClass?: never;
}

/**
 * Options of `KinetisQueueModule.forRootAsync`.
 *
 * @publicApi
 */
export type QueueModuleAsyncOptions<
  Names extends readonly string[],
  Tokens extends readonly QueueInjection[],
  Given,
> = ByFactory<Names, Tokens, Given> | ByClass<Names> | ByExisting<Names>;

/**
 * Options of a worker inside the application. An option that is left out is read from the environment, or gets its default.
 *
 * @publicApi
 */
export interface InAppWorkerOptions {
  /** The connection to serve. Defaults to `default`. */
  readonly connection?: string;
  /**
   * The queues to watch, highest priority first. `'mail:10'` gives a queue its own concurrency. Defaults to every queue that
   * the connection's jobs name, in rotation.
   */
  readonly queues?: readonly string[];
  /** How many jobs run at once. Defaults to 1, or to the sum of the concurrencies in `queues`. */
  readonly concurrency?: number;
  /** Gives each queue this many slots of its own, so that no queue waits for another. A number in `queues` wins. */
  readonly concurrencyPerQueue?: number;
  /**
   * How many jobs may be reserved beyond the free slots, which speeds up short jobs. If the process crashes, those jobs wait
   * for their leases to expire and lose an attempt. Defaults to 0.
   */
  readonly prefetch?: number;
  /** The max attempts of a job that sets none. Defaults to 0, which means a single attempt. */
  readonly maxAttempts?: number;
  /** The longest wait of one poll. Defaults to 5 seconds. */
  readonly pollTimeoutSeconds?: number;
  /** How long running jobs get to finish when the application closes. Defaults to 25 seconds. */
  readonly shutdownTimeoutSeconds?: number;
  /** The worker stops after this many connection failures in a row. Defaults to no limit. */
  readonly maxConnectionFailures?: number;
  /**
   * Whether leases are renewed while jobs run. Defaults to true. Without renewal, a job that outlasts its lease may also
   * run on another worker. Its signal aborts when the lease ends.
   */
  readonly renewLeases?: boolean;
  /** How long a handler that timed out keeps its slot. Defaults to 5 seconds. */
  readonly timeoutGraceSeconds?: number;
  /** Extra attempts for a job whose worker crashes while running it. Defaults to 3. `Infinity` means no limit. */
  readonly crashAllowance?: number;
  /**
   * How long a job that this code cannot rebuild waits for a deploy, without spending an attempt. Defaults to 600 seconds.
   * With 0, the attempt fails at once.
   */
  readonly schemaGraceSeconds?: number;
  /** The worker's name in log lines and events. Defaults to the host name and process id. */
  readonly name?: string;
}
