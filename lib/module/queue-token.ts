import { Inject, type Provider, Scope } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../contract/index.js';
import { ClearableQueue, DEFAULT_CONNECTION, Queue, QueueAdmin, QueueConsumer } from '../queue/index.js';

/** What can be injected for a connection. */
export type QueueFacade = typeof Queue | typeof ClearableQueue | typeof QueueAdmin | typeof QueueConsumer;

/** A provider's token: a class for `default`, a text for any other connection. */
export type QueueToken = QueueFacade | string;

/** What a token stands for. */
export interface TokenMeaning {
  readonly connection: string;
  readonly facade: QueueFacade;
}

/**
 * Every text that was made into a token in this process, and nothing else: which connections there are is each
 * application's own. Nest answers an unknown token before any code of ours could, so that a module has to know what may
 * be asked for, to answer with the names that exist.
 */
const meanings = new Map<string, TokenMeaning>();

/**
 * The token of a connection's provider, for `overrideProvider`, `inject` and `moduleRef.get`. For `default` it is the
 * class itself.
 *
 * @publicApi
 */
export function getQueueToken(
  connection: string = DEFAULT_CONNECTION,
  facade: QueueFacade = Queue,
): QueueToken {
  if (connection === DEFAULT_CONNECTION) return facade;
  const token = `${facade.name}(${connection})`;
  meanings.set(token, { connection, facade });
  return token;
}

/** What a token of `getQueueToken` stands for, null for any other token. */
export function meaningOf(token: unknown): TokenMeaning | null {
  return typeof token === 'string' ? (meanings.get(token) ?? null) : null;
}

/** Tokens that were asked for and name none of these connections. */
export function unknownTokens(connections: readonly string[]): readonly (readonly [string, TokenMeaning])[] {
  return [...meanings].filter(([, { connection }]) => !connections.includes(connection));
}

/**
 * Injects a connection's queue, or one of the less common views of it:
 * `@InjectQueue('ledger') queue: Queue`, `@InjectQueue('ledger', QueueAdmin) admin: QueueAdmin`.
 *
 * @publicApi
 */
export function InjectQueue(
  connection: string,
  facade: QueueFacade = Queue,
): PropertyDecorator & ParameterDecorator {
  return Inject(getQueueToken(connection, facade));
}

/** Where Nest keeps the tokens that decorators name: on the class for its constructor and for its properties. */
const PARAMETERS = 'self:paramtypes';
const PROPERTIES = 'self:properties_metadata';

/** Refuses an `@InjectQueue` of a connection that does not exist, wherever in the application. */
export function assertKnownConnections(modules: ModulesContainer, known: readonly string[]): void {
  for (const { providers, controllers, injectables } of modules.values()) {
    for (const wrapper of [...providers.values(), ...controllers.values(), ...injectables.values()]) {
      const target = wrapper.isNotMetatype ? null : wrapper.metatype;
      for (const token of [...namedTokens(target), ...(wrapper.inject ?? [])]) {
        const meaning = meaningOf(token);
        if (meaning === null || known.includes(meaning.connection)) continue;
        throw unknownConnection(meaning.connection, known, wrapper.name);
      }
    }
  }
}

/**
 * Answers for connections that do not exist. Whatever asks for one may be made before `assertKnownConnections` ran; it
 * then gets the same error, and not Nest's, which could not say which connections there are.
 */
export function unknownConnectionProviders(known: readonly string[]): Provider[] {
  return unknownTokens(known).map(([token, { connection }]) => ({
    provide: token,
    scope: Scope.TRANSIENT,
    useFactory: () => {
      throw unknownConnection(connection, known, '@InjectQueue');
    },
  }));
}

function unknownConnection(connection: string, known: readonly string[], where: string): Error {
  const names = known.map((name) => `"${name}"`).join(', ');
  return new QueueConfigurationException(
    `${where}: expected the name of a connection, came "${connection}". Known: ${names}. Add it to \`connections\` of ` +
      'KinetisQueueModule.',
  );
}

function namedTokens(target: unknown): unknown[] {
  if (typeof target !== 'function') return [];
  const parameters = metadata<{ param: unknown }>(PARAMETERS, target).map(({ param }) => param);
  const properties = metadata<{ type: unknown }>(PROPERTIES, target).map(({ type }) => type);
  return [...parameters, ...properties];
}

function metadata<Entry>(key: string, target: object): readonly Entry[] {
  const found: unknown = Reflect.getMetadata(key, target);
  return Array.isArray(found) ? found : [];
}
