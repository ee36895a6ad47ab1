import { Inject, type Provider, Scope } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { ClearableQueue, Queue, QueueAdmin, QueueConsumer, type QueueSchedules } from '../api/index.js';
import { isName, QueueConfigurationException } from '../contract/index.js';
import { INJECTED_PARAMETERS, INJECTED_PROPERTIES } from '../jobs/metadata.js';
import { DEFAULT_CONNECTION } from '../queue/index.js';
import { unknownConnection } from './connections.js';

/** What can be injected for a connection. */
export type QueueFacade =
  | typeof Queue
  | typeof ClearableQueue
  | typeof QueueAdmin
  | typeof QueueConsumer
  | typeof QueueSchedules;

/** The token of a provider: the class for `default`, and a string for any other connection. */
export type QueueToken = QueueFacade | string;

/**
 * Every string token that was created in this process. Nest rejects an unknown token before our code runs, so the module
 * must know which ones may be injected to report them with a useful error.
 */
const connectionsByToken = new Map<unknown, string>();

/**
 * Returns the token of a connection's provider, for `overrideProvider`, `inject` and `moduleRef.get`. For `default` it is
 * the class itself.
 *
 * @publicApi
 */
export function getQueueToken(connection = DEFAULT_CONNECTION, facade: QueueFacade = Queue): QueueToken {
  if (connection === DEFAULT_CONNECTION) return facade;
  const token = `${facade.name}(${connection})`;
  connectionsByToken.set(token, connection);
  return token;
}

/**
 * Injects the queue of a connection, or another view of it: `@InjectQueue('ledger') queue: Queue` or
 * `@InjectQueue('ledger', QueueAdmin) admin: QueueAdmin`.
 *
 * @publicApi
 */
export function InjectQueue(
  connection: string,
  facade: QueueFacade = Queue,
): PropertyDecorator & ParameterDecorator {
  return Inject(getQueueToken(connection, facade));
}

/** The names that `@InjectQueue()` and `getQueueToken()` have got in this process. */
export function injectedConnections(): string[] {
  return [...connectionsByToken.values()];
}

/** Rejects any `@InjectQueue` of a connection that does not exist. */
export function assertKnownConnections(modules: ModulesContainer, known: readonly string[]): void {
  for (const { providers, controllers, injectables } of modules.values()) {
    for (const wrapper of [...providers.values(), ...controllers.values(), ...injectables.values()]) {
      const target = wrapper.isNotMetatype ? null : wrapper.metatype;
      for (const token of [...namedTokens(target), ...(wrapper.inject ?? [])]) {
        const connection = connectionsByToken.get(token);
        if (connection === undefined || known.includes(connection)) continue;
        // The name of a provider can be a symbol, as is that of a job's handler.
        throw unknownInjection(wrapper.name?.description ?? wrapper.name, connection, known);
      }
    }
  }
}

/**
 * Providers that throw for connections that do not exist. A consumer may be created before `assertKnownConnections` runs,
 * and it should get the same error rather than Nest's.
 */
export function unknownConnectionProviders(known: readonly string[]): Provider[] {
  const unknown = [...connectionsByToken].filter(([, connection]) => !known.includes(connection));
  return unknown.map(([token, connection]) => ({
    provide: String(token),
    scope: Scope.TRANSIENT,
    useFactory: () => {
      throw unknownInjection('@InjectQueue', connection, known);
    },
  }));
}

function unknownInjection(consumer: string, name: string, known: readonly string[]): Error {
  return new QueueConfigurationException(
    `${unknownConnection(`${consumer} injects`, name, known)} Unlike in BullMQ, @InjectQueue() names a connection, not a ` +
      `queue. To choose a queue, inject Queue without a decorator, and declare the job with @Job({ queue: '${isName(name) ? name : '…'}' }).`,
  );
}

function namedTokens(target: unknown): unknown[] {
  if (typeof target !== 'function') return [];
  const entries = [INJECTED_PARAMETERS, INJECTED_PROPERTIES].flatMap(
    (key) => Reflect.getMetadata(key, target) ?? [],
  );
  // A parameter's token is its `param`, and a property's is its `type`.
  return entries.map(({ param, type }) => param ?? type);
}
