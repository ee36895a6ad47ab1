import { randomUUID } from 'node:crypto';
import { type DynamicModule, Module, type Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { type BackendFactory, QueueConfigurationException } from '../contract/index.js';
import { knownOptions, parseOptions } from '../internal/options.js';
import { installedVersion } from '../internal/peer.js';
import { adviceFor } from '../jobs/index.js';
import { METADATA_SOURCE } from '../queue/index.js';
import { invalid } from './connections.js';
import { applicationFactories, environmentNames } from './environment-connections.js';
import { WORKER_SETTING } from './queue-application.js';
import type {
  QueueConnectionsFactory,
  QueueInjection,
  QueueModuleAsyncOptions,
  QueueModuleOptions,
  QueueModuleSettings,
} from './queue-module-options.js';
import {
  CONNECTION_FACTORIES,
  CONNECTIONS_CLASS,
  exportedTokens,
  queueProviders,
} from './queue-providers.js';
import { unknownConnectionProviders } from './queue-token.js';
import { InAppWorkerModule } from './worker/in-app-worker.js';

/**
 * Adds queues to an application. Import it once, in the root module. Every module can then inject `Queue` and
 * `@InjectQueue(name)`.
 *
 * Boot fails with `QueueConfigurationException` for an invalid option, `DuplicateQueueModuleException` for a second import,
 * and `QueueUnavailableException` if the package of a backend is not installed.
 *
 * @publicApi
 */
@Module({})
export class KinetisQueueModule {
  /**
   * Registers the given backends. Without `connections`, it reads them from environment variables.
   *
   * @example KinetisQueueModule.forRoot({ connections: { default: memory() } })
   */
  static forRoot(options: QueueModuleOptions = {}): DynamicModule {
    parseOptions('KinetisQueueModule.forRoot()', OPTIONS, options, QueueConfigurationException);
    const { connections } = options;
    if (connections !== undefined) {
      return register(options, Object.keys(connections), [
        { provide: CONNECTION_FACTORIES, useValue: connections },
      ]);
    }
    // The names become providers, so they are read now. The other variables are read and validated at boot.
    const names = environmentNames(process.env);
    const factories = {
      provide: CONNECTION_FACTORIES,
      inject: [ModulesContainer],
      useFactory: (modules: ModulesContainer) => applicationFactories(names, modules),
    };
    return register(options, names, [factories], { fromEnvironment: true });
  }

  /**
   * Registers backends that depend on other providers.
   *
   * @example
   * KinetisQueueModule.forRootAsync({
   *   connections: ['default', 'ledger'],
   *   inject: [ConfigService],
   *   useFactory: (config) => ({ default: sql({ … }), ledger: memory() }),
   * })
   */
  static forRootAsync<
    const Names extends readonly string[],
    const Tokens extends readonly QueueInjection[] = [],
    Given extends Readonly<Record<Names[number], BackendFactory>> = never,
  >(options: QueueModuleAsyncOptions<Names, Tokens, Given>): DynamicModule {
    parseOptions('KinetisQueueModule.forRootAsync()', ASYNC_OPTIONS, options, QueueConfigurationException);
    const names: readonly string[] = options.connections;
    return register(options, names, asyncProviders(options), { imports: options.imports });
  }
}

const SETTINGS = [
  'captureMetadata',
  'connections',
  'isGlobal',
  'isolation',
  'middleware',
  'telemetry',
  'worker',
];
const ASYNC_SETTINGS = ['imports', 'inject', 'useClass', 'useExisting', 'useFactory', 'workerFactory'];

const OPTIONS = knownOptions(SETTINGS, {
  adviceFor: (key, offered) =>
    ASYNC_SETTINGS.includes(key) ? 'Use forRootAsync().' : adviceFor(key, offered),
});
const ASYNC_OPTIONS = knownOptions([...SETTINGS, ...ASYNC_SETTINGS], { adviceFor });

function register(
  options: QueueModuleSettings,
  connections: readonly string[],
  factories: Provider[],
  {
    imports = [],
    fromEnvironment = false,
  }: { imports?: DynamicModule['imports']; fromEnvironment?: boolean } = {},
): DynamicModule {
  const { captureMetadata, middleware = [], telemetry, isolation, isGlobal = true } = options;
  if (captureMetadata)
    parseOptions(
      'KinetisQueueModule: captureMetadata',
      METADATA_SOURCE,
      captureMetadata,
      QueueConfigurationException,
    );
  const providers = queueProviders({
    connections,
    fromEnvironment,
    captureMetadata,
    middleware,
    telemetry,
    isolation,
  }).concat(workerProvider(options));
  // Nest reads these while it scans, when every file of the application has been loaded.
  const all = () => [...factories, ...providers, ...unknownConnectionProviders(connections)];
  return {
    // Nest 10 merges modules whose options serialize alike, which would silently drop the connections of a second import.
    ...(installedVersion('@nestjs/core')?.startsWith('10.') ? { id: randomUUID() } : {}),
    module: KinetisQueueModule,
    global: isGlobal,
    imports: [...imports, InAppWorkerModule],
    get providers() {
      return all();
    },
    get exports() {
      return exportedTokens(all());
    },
  };
}

interface WorkerSource extends QueueModuleSettings {
  readonly inject?: readonly QueueInjection[];
  readonly useClass?: unknown;
  readonly useExisting?: QueueInjection;
  readonly workerFactory?: (...dependencies: unknown[]) => unknown;
}

function workerProvider({
  worker,
  workerFactory,
  inject = [],
  useClass,
  useExisting,
}: WorkerSource): Provider {
  if (workerFactory === undefined) return { provide: WORKER_SETTING, useValue: { worker } };
  if (typeof workerFactory !== 'function')
    throw invalid('workerFactory must be a function. Pass fixed options as worker.');
  if (worker !== undefined) throw invalid('both worker and workerFactory are set. Remove one.');
  const instance = useClass === undefined ? useExisting : CONNECTIONS_CLASS;
  return {
    provide: WORKER_SETTING,
    inject: instance === undefined ? [...inject] : [instance],
    useFactory: async (...dependencies: unknown[]) => ({ worker: await workerFactory(...dependencies) }),
  };
}

function asyncProviders<Names extends readonly string[], Tokens extends readonly QueueInjection[], Given>(
  options: QueueModuleAsyncOptions<Names, Tokens, Given>,
): Provider[] {
  if (options.useFactory !== undefined) {
    const { useFactory, inject } = options;
    return [{ provide: CONNECTION_FACTORIES, useFactory, inject: [...(inject ?? [])] }];
  }
  const create = (factory: QueueConnectionsFactory) => factory.createQueueConnections();
  if (options.useClass !== undefined) {
    return [
      { provide: CONNECTIONS_CLASS, useClass: options.useClass },
      { provide: CONNECTION_FACTORIES, useFactory: create, inject: [CONNECTIONS_CLASS] },
    ];
  }
  return [{ provide: CONNECTION_FACTORIES, useFactory: create, inject: [options.useExisting] }];
}
