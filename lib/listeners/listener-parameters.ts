import 'reflect-metadata';
import { JobDeclarationException } from '../contract/index.js';
import { parseMethodParameters } from '../jobs/constructor/syntax.js';
import { JobDelivery } from '../jobs/index.js';
import { EMITTED_TYPES } from '../jobs/metadata.js';

/**
 * Describes the event that a queued listener is handling. Declare a parameter of this type, at any position, to get it.
 *
 * @publicApi
 */
export class QueuedEvent {
  constructor(
    /** The name that was emitted. It differs from the listener's event name if that has a wildcard. */
    readonly name: string,
    /** The current delivery, or null if the listener runs inside `emit()`. */
    readonly delivery: JobDelivery | null,
  ) {}
}

/** A parameter that gets one of the emitted values. */
export interface ValueParameter {
  /** Its stored name. It depends only on the position, because a minifier renames parameters. */
  readonly name: string;
  /** Its entry in the option `types`, or null. */
  readonly declared: unknown;
  /** The type that the compiler emitted, if any. */
  readonly emitted: unknown;
}

export interface ListenerMethod {
  readonly method: string;
  /** `event` stands for a parameter of type `QueuedEvent`. */
  readonly parameters: readonly (ValueParameter | 'event')[];
}

/** Reads the parameters of a listener's method. Throws `JobDeclarationException`, which begins with `title`. */
export function readListenerMethod(
  prototype: object,
  method: string,
  types: readonly unknown[],
  title: string,
): ListenerMethod {
  const invalid = (problem: string): Error => new JobDeclarationException(`${title}: ${problem}`);
  const listener: unknown = Reflect.get(prototype, method);
  if (typeof listener !== 'function') throw invalid(`${method} is not a method. Write it as a method.`);
  const written = parseMethodParameters(listener);
  if (written.at(-1)?.type === 'RestElement') {
    throw invalid('a rest parameter is not supported. Declare one parameter for each value of the event.');
  }
  // An override without a decorator inherits the types of the overridden method, whose values it has to accept.
  const emitted = Reflect.getMetadata(EMITTED_TYPES, prototype, method) as readonly unknown[] | undefined;
  const count = emitted?.length ?? Math.max(written.length, listener.length);
  if (types.length > count) {
    throw invalid(`types has ${types.length} entries for ${count} parameters. Remove the extra entries.`);
  }
  let values = 0;
  const parameters = Array.from({ length: count }, (_, index) => {
    const declared = types[index] ?? null;
    const type = declared ?? emitted?.[index];
    if (type === QueuedEvent) return 'event';
    if (index < types.length && types[index] === undefined) {
      throw invalid(
        `the entry of types for parameter ${index + 1} is undefined, probably because of a circular import. Move what ` +
          'it names to a separate file.',
      );
    }
    if (type === JobDelivery) {
      throw invalid(
        `parameter ${index + 1} cannot be a JobDelivery. Declare a QueuedEvent and read its delivery.`,
      );
    }
    values += 1;
    return { name: values === 1 ? 'payload' : `payload${values}`, declared, emitted: emitted?.[index] };
  });
  return { method, parameters };
}

/** Calls a listener's method. As in any call, values that no parameter takes are ignored. */
export function callListener(
  provider: object,
  { method, parameters }: ListenerMethod,
  values: readonly unknown[],
  event: QueuedEvent,
): unknown {
  const remaining = [...values];
  const args = parameters.map((parameter) => (parameter === 'event' ? event : remaining.shift()));
  return Reflect.apply(Reflect.get(provider, method) as Function, provider, args);
}
