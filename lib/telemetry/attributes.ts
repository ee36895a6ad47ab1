import type { Attributes } from '@opentelemetry/api';

/** The instrumentation scope of the tracer and the meter. */
export const SCOPE_NAME = '@kinetis/nestjs-queue';

// The messaging conventions (https://opentelemetry.io/docs/specs/semconv/messaging/) are not stable yet. Their names are
// written out, so that an update of the conventions package cannot change what is recorded. A name that begins with
// `kinetis_queue` has no equivalent in the conventions.

/** `queue` is null for a batch whose jobs go to several queues. */
export function queueAttributes(connection: string, queue: string | null): Attributes {
  return {
    // The same on every backend. The instrumentation of a broker's client reports the broker as its system.
    'messaging.system': 'kinetis_queue',
    'kinetis_queue.connection': connection,
    ...(queue === null ? {} : { 'messaging.destination.name': queue }),
  };
}

export function operationAttributes(
  operation: 'push' | 'process',
  connection: string,
  queue: string | null,
): Attributes {
  return {
    ...queueAttributes(connection, queue),
    'messaging.operation.name': operation,
    'messaging.operation.type': operation === 'push' ? 'send' : 'process',
  };
}

const CLASS_NAME = /^[A-Za-z_$][\w$]{0,127}$/;

/** The name of the error's class. `name` is free text, so the constructor's name is used if it looks like anything else. */
export function errorTypeOf(error: unknown): string {
  try {
    if (!(error instanceof Error)) return '_OTHER';
    const names = [error.name, error.constructor.name].filter((name) => CLASS_NAME.test(name));
    return names.find((name) => name !== 'Error') ?? names[0] ?? '_OTHER';
  } catch {
    return '_OTHER';
  }
}
