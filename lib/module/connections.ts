import {
  type BackendFactory,
  missingMethods,
  NAME,
  type QueueBackend,
  QueueConfigurationException,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import { parseOptions } from '../internal/options.js';
import { DEFAULT_CONNECTION } from '../queue/index.js';

export type ConnectionFactories = Readonly<Record<string, BackendFactory>>;

export function quoted(names: readonly string[]): string {
  return names.length === 0 ? 'none' : names.map((name) => `"${name}"`).join(', ');
}

/** `subject` begins the message, such as "Job SendMail uses". */
export function unknownConnection(subject: string, connection: string, known: readonly string[]): string {
  return (
    `${subject} the unknown connection "${connection}". Use one of ${quoted(known)}, or add it to the connections ` +
    'of KinetisQueueModule.'
  );
}

export function invalid(message: string): QueueConfigurationException {
  return new QueueConfigurationException(`KinetisQueueModule: ${message}`);
}

export function assertConnectionNames(names: readonly string[]): void {
  for (const [index, name] of names.entries()) {
    parseOptions('KinetisQueueModule: each of the connections', NAME, name, QueueConfigurationException);
    if (names.indexOf(name) !== index)
      throw invalid(`the connection "${name}" is listed twice. List it once.`);
  }
  if (names.includes(DEFAULT_CONNECTION)) return;
  throw invalid(
    `connections must include "default", which Queue injects, but got ${quoted(names)}. Add or rename one.`,
  );
}

/** Checks that an application's factory returned one backend for each connection that it listed. */
export function assertFactories(
  names: readonly string[],
  factories: unknown,
): asserts factories is ConnectionFactories {
  if (typeof factories !== 'object' || factories === null) {
    throw invalid(
      `the factory must return an object such as { default: memory() }, but got ${describe(factories)}.`,
    );
  }
  const missing = names.filter((name) => !Object.keys(factories).includes(name));
  const extra = Object.keys(factories).filter((name) => !names.includes(name));
  if (missing.length > 0 || extra.length > 0) {
    throw invalid(
      `the factory must return exactly the connections ${quoted(names)}.` +
        (missing.length > 0 ? ` Return a backend for ${quoted(missing)}.` : '') +
        (extra.length > 0 ? ` Add ${quoted(extra)} to \`connections\`.` : ''),
    );
  }
  for (const [name, factory] of Object.entries(factories)) {
    if (typeof factory === 'function') continue;
    throw invalid(
      `connections.${name} must be a backend such as memory() or sql(), but got ${describe(factory)}.`,
    );
  }
}

/** Checks a custom backend at boot, so that the first push does not meet a missing method. */
export function assertBackend(connection: string, backend: unknown): asserts backend is QueueBackend {
  const place = `connections.${connection}`;
  if (typeof backend !== 'object' || backend === null) {
    throw invalid(`${place} must return a QueueBackend or a promise of one, but got ${describe(backend)}.`);
  }
  for (const [property, type] of Object.entries({ driver: 'string', capabilities: 'object' })) {
    const value: unknown = Reflect.get(backend, property);
    if (typeof value === type && value !== null) continue;
    throw invalid(
      `the backend of ${place} must have the ${type} property ${property}, but got ${describe(value)}.`,
    );
  }
  const missing = missingMethods(backend as QueueBackend);
  if (missing.length === 0) return;
  throw invalid(
    `the backend of ${place} lacks ${missing.join(', ')}. Implement each method, or turn off the capability that needs it.`,
  );
}
