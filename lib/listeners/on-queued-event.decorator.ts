import { JobDeclarationException } from '../contract/index.js';
import { parseOptions } from '../internal/options.js';
import type { ArgCheck, DeclarationMismatch, KnownOptions } from '../jobs/index.js';
import { markListener } from './discover-queued-listeners.js';
import {
  EVENT_NAME,
  ignoredOptions,
  type EventName,
  LISTENER_OPTIONS,
  type QueuedEventOptions,
} from './queued-event-options.js';

/* oxlint-disable typescript/no-explicit-any -- `unknown[]` would reject every typed method and constructor */

/**
 * Makes a method of a provider a queued listener. Emitting the event pushes a job, and a worker calls the method on each
 * attempt. The application must import `KinetisQueueListenersModule` and `EventEmitterModule`.
 *
 * The event's values are serialized like a job's arguments. An instance of a class is supported if the parameter has
 * exactly that class as its type. A parameter of type `QueuedEvent` gets the name that was emitted.
 *
 * @throws JobDeclarationException if the event name or an option is invalid
 * @publicApi
 */
export function OnQueuedEvent<const O extends QueuedEventOptions = QueuedEventOptions>(
  event: EventName,
  options?: O,
) {
  // It is generic because the type of a descriptor is invariant.
  return <Method extends (...values: any[]) => unknown>(
    prototype: object & KnownOptions<O, QueuedEventOptions, '@OnQueuedEvent()'> & TypesCheck<O, Method>,
    method: string,
    _descriptor: TypedPropertyDescriptor<Method>,
  ): void => {
    const isStatic = typeof prototype === 'function';
    const owner = isStatic ? (prototype as Function).name : prototype.constructor.name;
    if (isStatic || typeof method !== 'string') {
      throw new JobDeclarationException(
        `Class ${owner}: @OnQueuedEvent() is on ${isStatic ? 'static ' : ''}${String(method)}(). Put it on an instance ` +
          'method whose name is not a symbol.',
      );
    }
    const given = options ?? {};
    const title = `@OnQueuedEvent() of ${owner}.${method}()`;
    parseOptions(`${title}: event`, EVENT_NAME, event, JobDeclarationException);
    const settings = parseOptions(title, LISTENER_OPTIONS, given, JobDeclarationException);
    const ignored = ignoredOptions(given).join(', ');
    if (ignored !== '') {
      throw new JobDeclarationException(
        `${title}: an inline listener pushes no job, so it cannot apply ${ignored}. Remove these options, or remove inline.`,
      );
    }
    markListener(prototype, { method, event, settings });
  };
}

/** `unknown` if the option `types` matches the method's parameters, and otherwise a `DeclarationMismatch`. */
type TypesCheck<O, Method> = O extends { readonly types: infer Types extends readonly unknown[] }
  ? Method extends (...values: infer Values extends any[]) => unknown
    ? TypesFit<Types, Required<Values>>
    : unknown
  : unknown;

type TypesFit<Types extends readonly unknown[], Values extends readonly unknown[]> = {
  [I in keyof Types]: I extends keyof Values
    ? TypeFit<Types[I], Values[I]>
    : DeclarationMismatch<'types has more entries than the method has parameters'>;
}[number] extends infer Checks
  ? [Checks] extends [true]
    ? unknown
    : Exclude<Checks, true>
  : never;

/** A match is `true`, because in a union, `unknown` would swallow the mismatches of the other entries. */
type TypeFit<Type, Value> = Type extends null | ObjectConstructor
  ? true
  : Type extends DateConstructor | StringConstructor | NumberConstructor | BooleanConstructor
    ? ArgFit<Type, Value>
    : Type extends abstract new (...args: any[]) => infer Instance
      ? [NonNullable<Value>] extends [Instance]
        ? true
        : DeclarationMismatch<'types names a class that is not the type of its parameter'>
      : ArgFit<Type, Value>;

type ArgFit<Type, Value> = unknown extends ArgCheck<Type, Value> ? true : ArgCheck<Type, Value>;
