import { type Provider, Scope } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { jobDeliveryProvider, scopeProbeProviders } from '../jobs/scope/index.js';
import {
  ClearableQueue,
  ConnectionDirectory,
  DEFAULT_CONNECTION,
  Queue,
  QueueAdmin,
  QueueConsumer,
} from '../queue/index.js';
import { type ConnectionFactories, openConnections } from './connections.js';
import { QueueApplication, type QueueApplicationSettings } from './queue-application.js';
import { getQueueToken } from './queue-token.js';

/** The backends of the application by connection, as its options gave them. */
export const CONNECTION_FACTORIES = Symbol('kinetis-queue:connection-factories');

/** The provider that `useClass` makes. */
export const CONNECTIONS_CLASS = Symbol('kinetis-queue:connections-class');

/** What the registration of the module says, beside its backends. */
export const QUEUE_SETTINGS = Symbol('kinetis-queue:settings');

/** Providers that every registration of the module has, whichever way its backends come. */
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
      useFactory: (application: QueueApplication, factories: ConnectionFactories) =>
        openConnections(application, factories),
    },
    jobDeliveryProvider,
    ...scopeProbeProviders,
    // Also where "default" is missing: then the error at boot says so, and not that Queue is unknown.
    ...[...new Set([DEFAULT_CONNECTION, ...settings.connections])].flatMap(facadesOf),
  ];
}

/** What only the module itself and its worker ask for. */
const INTERNAL: ReadonlySet<unknown> = new Set([
  QueueApplication,
  QUEUE_SETTINGS,
  CONNECTION_FACTORIES,
  CONNECTIONS_CLASS,
  ...scopeProbeProviders.map(({ provide }) => provide),
]);

/** Tokens that the module exports. */
export function exportedTokens(providers: readonly Provider[]) {
  return providers.flatMap((provider) => {
    const token = typeof provider === 'function' ? provider : provider.provide;
    return INTERNAL.has(token) ? [] : [token];
  });
}

function facadesOf(connection: string): Provider[] {
  const queue = getQueueToken(connection);
  // Transient: made where something asks for one, so that only its consumer meets the backend's refusal; and made over
  // the provider of Queue, so that a test which overrides that one overrides these too.
  const view = (facade: typeof ClearableQueue | typeof QueueAdmin | typeof QueueConsumer): Provider => ({
    provide: getQueueToken(connection, facade),
    scope: Scope.TRANSIENT,
    inject: [queue],
    useFactory: (base: Queue) => new facade(base),
  });
  return [
    {
      provide: queue,
      inject: [ConnectionDirectory],
      useFactory: (directory: ConnectionDirectory) => new Queue(directory.get(connection), directory),
    },
    view(ClearableQueue),
    view(QueueAdmin),
    view(QueueConsumer),
  ];
}
