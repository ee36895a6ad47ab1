import type { ModulesContainer } from '@nestjs/core';
import { JobDeclarationException } from '../contract/index.js';
import { isUnstableName, type JobDefinition, unstableName } from '../jobs/index.js';
import { ownMetadataList } from '../jobs/metadata.js';
import {
  addJobSource,
  componentsOf,
  type JobSource,
  listenersOf,
  MethodPlan,
  checkMethod,
  type NestModule,
  type ProviderWrapper,
} from '../jobs/scope/index.js';
import { defineListenerJob, type ListenerMethod, readListenerMethod } from './listener-job.js';
import type { EventName, ListenerSettings } from './queued-event-options.js';

/** The token of the provider that subscribes the listeners. Its class would import `@nestjs/event-emitter` here. */
export const EVENT_SUBSCRIBER = Symbol('kinetis-queue:event-subscriber');

/** One use of `@OnQueuedEvent()`. */
interface ListenerMark {
  readonly method: string;
  readonly event: EventName;
  readonly settings: ListenerSettings;
}

/** A marked method of one of the application's providers. */
export interface QueuedListener extends ListenerMark, ListenerMethod {
  readonly id: string;
  readonly prototype: object;
  /** The listener's job, or null if the listener is inline. */
  readonly definition: JobDefinition | null;
  readonly wrapper: ProviderWrapper;
  readonly host: NestModule;
}

const MARKS = Symbol('kinetis-queue:queued-events');

export function markListener(prototype: object, mark: ListenerMark): void {
  Reflect.defineMetadata(MARKS, [...ownMetadataList(MARKS, prototype), mark], prototype);
  // This way, a worker runs the listener's jobs even if it does not import KinetisQueueListenersModule.
  addJobSource(prototype, listenerJobs);
}

/** Includes the marks of superclasses, except for methods that the class marks again. Those stay sensitive. */
export function queuedEventMarks(prototype: object): readonly ListenerMark[] {
  const superclass = Reflect.getPrototypeOf(prototype);
  const inherited = superclass === null ? [] : queuedEventMarks(superclass);
  const own = ownMetadataList<ListenerMark>(MARKS, prototype).map((mark) =>
    inherited.some(({ method, settings }) => method === mark.method && settings.sensitive)
      ? { ...mark, settings: { ...mark.settings, sensitive: true } }
      : mark,
  );
  return [...inherited.filter((mark) => own.every(({ method }) => method !== mark.method)), ...own];
}

/** The subscriber and the worker of one application must use the same job classes. */
const listenersByApplication = new WeakMap<ModulesContainer, readonly QueuedListener[]>();

/**
 * Finds the marked methods in all modules. Call it after all providers were created, in `onModuleInit` or later.
 *
 * @throws JobDeclarationException for a repeated id, a minified class name, or a parameter that is not serializable
 */
export function discoverQueuedListeners(modules: ModulesContainer): readonly QueuedListener[] {
  return listenersByApplication.getOrInsertComputed(modules, () => {
    const listeners = componentsOf(modules).flatMap(({ wrapper, host }) =>
      listenersOf(wrapper, queuedEventMarks).map((mark) => createListener(mark, wrapper, host)),
    );
    assertUniqueIds(listeners);
    return listeners;
  });
}

function createListener(
  mark: ListenerMark & Pick<QueuedListener, 'prototype'>,
  wrapper: ProviderWrapper,
  host: NestModule,
): QueuedListener {
  const { method, settings, prototype } = mark;
  const className = prototype.constructor.name;
  // Minifiers keep the method's name, because it is passed to the decorator as a string.
  const id = settings.id ?? `${className}.${method}`;
  if (settings.id === undefined && isUnstableName(className))
    throw unstableName(`Listener "${id}"`, id, "@OnQueuedEvent(event, { id: '…' })");
  const listener = readListenerMethod(prototype, method, settings.types, `Listener ${id}`);
  const definition = settings.inline ? null : defineListenerJob(id, listener, settings);
  return { ...mark, ...listener, id, definition, wrapper, host };
}

function assertUniqueIds(listeners: readonly QueuedListener[]): void {
  const places = new Map<string, string>();
  for (const { id, method, prototype, host } of listeners) {
    const place = `${prototype.constructor.name}.${method}() in ${host.name}`;
    if (places.has(id)) {
      throw new JobDeclarationException(
        `The queued listeners ${places.get(id)} and ${place} both have the id "${id}". Give one of them another with ` +
          "@OnQueuedEvent(event, { id: '…' }). If two modules provide the same class, provide it in one and export it.",
      );
    }
    places.set(id, place);
  }
}

const listenerJobs: JobSource = (modules) => ({
  plans: discoverQueuedListeners(modules).flatMap(({ definition, wrapper, host }) =>
    definition === null ? [] : new MethodPlan(definition, 'handle', [wrapper, 'delivery'], wrapper, host),
  ),
  warnings: checkListeners(modules),
});

export function checkListeners(modules: ModulesContainer): readonly string[] {
  const listeners = discoverQueuedListeners(modules);
  const warnings = listeners.flatMap(({ prototype, method }) => checkMethod(prototype, method));
  const isSubscribed = [...modules.values()].some(({ providers }) => providers.has(EVENT_SUBSCRIBER));
  if (isSubscribed || listeners.length === 0) return warnings;
  const unsubscribed =
    `Events that this process emits do not reach the queued listeners ${listeners.map(({ id }) => id).join(', ')}. ` +
    'Import KinetisQueueListenersModule from @kinetis/nestjs-queue/event-emitter.';
  return [unsubscribed, ...warnings];
}
