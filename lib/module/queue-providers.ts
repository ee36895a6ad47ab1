import { type FactoryProvider, type Provider, Scope } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { ClearableQueue, Queue, QueueAdmin, QueueConsumer, QueueSchedules } from '../api/index.js';
import { jobDeliveryProvider, scopeProbeProviders } from '../jobs/scope/index.js';
import { ConnectionDirectory, DEFAULT_CONNECTION } from '../queue/index.js';
import { QueueApplication, type QueueApplicationSettings, WORKER_SETTING } from './queue-application.js';
import { getQueueToken } from './queue-token.js';
import { QueueWorkers } from './worker/queue-workers.js';

/** The backend factories of the application, by connection name. */
export const CONNECTION_FACTORIES = Symbol('kinetis-queue:connection-factories');

/** The instance of `useClass`. */
export const CONNECTIONS_CLASS = Symbol('kinetis-queue:connections-class');

/** The options of the module, other than its backends. */
export const QUEUE_SETTINGS = Symbol('kinetis-queue:settings');

/** The providers that `forRoot()` and `forRootAsync()` have in common. */
export function queueProviders(settings: QueueApplicationSettings): Provider[] {
  return [
    { provide: QUEUE_SETTINGS, useValue: settings },
    {
      provide: QueueApplication,
      inject: [ModuleRef, QUEUE_SETTINGS],
      useFactory: (moduleRef: ModuleRef, given: QueueApplicationSettings) =>
        new QueueApplication(moduleRef, given),
    },
    {
      provide: ConnectionDirectory,
      inject: [QueueApplication, CONNECTION_FACTORIES],
      useFactory: (application: QueueApplication, factories: unknown) =>
        application.openConnections(factories),
    },
    {
      provide: QueueWorkers,
      inject: [QueueApplication],
      useFactory: ({ workers }: QueueApplication) => new QueueWorkers(workers),
    },
    jobDeliveryProvider,
    ...scopeProbeProviders,
    // "default" is always included, so that a missing one gets our error and not Nest's.
    ...[...new Set([DEFAULT_CONNECTION, ...settings.connections])].flatMap(facadesOf),
  ];
}

const INTERNAL: ReadonlySet<unknown> = new Set([
  QueueApplication,
  QUEUE_SETTINGS,
  WORKER_SETTING,
  CONNECTION_FACTORIES,
  CONNECTIONS_CLASS,
  ...scopeProbeProviders.map(({ provide }) => provide),
]);

export function exportedTokens(providers: readonly Provider[]) {
  return providers.flatMap((provider) => {
    const token = typeof provider === 'function' ? provider : provider.provide;
    return INTERNAL.has(token) ? [] : [token];
  });
}

export function facadesOf(connection: string): FactoryProvider[] {
  const queue = getQueueToken(connection);
  // A view is transient, so that a backend that lacks it fails only where it is injected. It wraps the provider of Queue,
  // so that overriding Queue in a test overrides the view too.
  const views = [ClearableQueue, QueueAdmin, QueueConsumer, QueueSchedules].map((facade) => ({
    provide: getQueueToken(connection, facade),
    scope: Scope.TRANSIENT,
    inject: [queue],
    useFactory: (base: Queue) => new facade(base),
  }));
  return [
    {
      provide: queue,
      inject: [ConnectionDirectory],
      useFactory: (directory: ConnectionDirectory) => new Queue(directory.get(connection), directory),
    },
    ...views,
  ];
}
