import { JobDeclarationException } from '../contract/index.js';
import type { ArgCheck } from '../jobs/arguments/arg.decorator.js';
import type { DeclarationMismatch } from '../jobs/job.decorator.js';
import { checkQueuedEvent, type EventName, type QueuedEventOptions } from './queued-event-options.js';

/** `unknown` when the options fit the listener's method, else a type that no class has. */
export type QueuedEventCheck<O, Method> = UnknownOptionCheck<O> & TypesCheck<O, Method>;

type UnknownOptionCheck<O> = [Exclude<keyof O, keyof QueuedEventOptions>] extends [never]
  ? unknown
  : DeclarationMismatch<`@OnQueuedEvent() has no option ${Exclude<keyof O, keyof QueuedEventOptions> & string}`>;

type TypesCheck<O, Method> = O extends { readonly types: infer Types extends readonly unknown[] }
  ? // oxlint-disable-next-line typescript/no-explicit-any -- any parameters at all
    Method extends (...values: infer Values extends any[]) => unknown
    ? TypesFit<Types, Required<Values>>
    : unknown
  : unknown;

type TypesFit<Types extends readonly unknown[], Values extends readonly unknown[]> = {
  [I in keyof Types]: I extends keyof Values ? TypeFit<Types[I], Values[I]> : TooMany;
}[number] extends infer Checks
  ? [Checks] extends [Fine]
    ? unknown
    : Exclude<Checks, Fine>
  : never;

/** Distinct from `unknown`, which would swallow the mismatches of the other types. */
interface Fine {
  readonly fits: true;
}

type TooMany = DeclarationMismatch<'types has more entries than the method has parameters'>;

type TypeFit<Type, Value> = Type extends null
  ? Fine
  : Type extends DateConstructor | StringConstructor | NumberConstructor | BooleanConstructor
    ? ArgFit<Type, Value>
    : // oxlint-disable-next-line typescript/no-explicit-any -- any class
      Type extends abstract new (...args: any[]) => infer Instance
      ? [NonNullable<Value>] extends [Instance]
        ? Fine
        : DeclarationMismatch<'types names a class that its parameter is not of'>
      : ArgFit<Type, Value>;

type ArgFit<Type, Value> = unknown extends ArgCheck<Type, Value> ? Fine : ArgCheck<Type, Value>;

/** One mark of a method: the event it listens to, and how. */
export interface QueuedEventMark {
  readonly method: string;
  readonly event: EventName;
  readonly options: QueuedEventOptions;
}

const MARKS = Symbol('kinetis-queue:queued-events');

/**
 * Makes a method of a provider a listener whose work is a job: whoever emits the event only pushes it, and a worker makes
 * the provider and calls the method, once an attempt. The application imports `KinetisQueueListenersModule` beside its
 * `EventEmitterModule`.
 *
 * The event's values are checked as a job's arguments are. An instance of a class travels where the parameter's type is that
 * class, and comes back as one; a parameter of type `QueuedEvent` gets the emitted name.
 *
 * @throws JobDeclarationException where an option cannot work
 * @publicApi
 */
export function OnQueuedEvent<const O extends QueuedEventOptions = QueuedEventOptions>(
  event: EventName,
  options?: O,
) {
  // Generic, for a descriptor's type is invariant.
  // oxlint-disable-next-line typescript/no-explicit-any -- any parameters at all
  return <Method extends (...values: any[]) => unknown>(
    prototype: object & QueuedEventCheck<O, Method>,
    method: string,
    _descriptor: TypedPropertyDescriptor<Method>,
  ): void => {
    const isStatic = typeof prototype === 'function';
    const owner = isStatic ? (prototype as Function).name : prototype.constructor.name;
    if (isStatic || typeof method !== 'string') {
      throw new JobDeclarationException(
        `Class ${owner}: @OnQueuedEvent() is on ${isStatic ? 'the static ' : ''}${String(method)}(). A worker calls a method ` +
          'of an instance, by its name. Make it one.',
      );
    }
    checkQueuedEvent(`${owner}.${method}()`, event, options ?? {});
    const mark: QueuedEventMark = { method, event, options: options ?? {} };
    Reflect.defineProperty(prototype, MARKS, { value: [...ownMarks(prototype), mark], configurable: true });
  };
}

/** The marks of a class's methods, its superclasses' included, but for methods that it marks anew. */
export function queuedEventMarks(prototype: object): readonly QueuedEventMark[] {
  const superclass = Reflect.getPrototypeOf(prototype);
  const inherited = superclass === null ? [] : queuedEventMarks(superclass);
  const own = ownMarks(prototype);
  return [...inherited.filter((mark) => own.every(({ method }) => method !== mark.method)), ...own];
}

function ownMarks(prototype: object): readonly QueuedEventMark[] {
  const own: unknown = Reflect.getOwnPropertyDescriptor(prototype, MARKS)?.value;
  return (own as readonly QueuedEventMark[] | undefined) ?? [];
}
