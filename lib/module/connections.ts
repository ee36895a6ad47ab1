import {
  type BackendFactory,
  isName,
  missingMethods,
  NAME_PATTERN,
  type QueueBackend,
  QueueConfigurationException,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import { type ConnectionDirectory, DEFAULT_CONNECTION, QueueConnection } from '../queue/index.js';
import type { QueueApplication } from './queue-application.js';

/** Refuses a list of connections that has a bad or repeated name, or lacks `default`. */
export function assertConnectionNames(names: readonly string[]): readonly string[] {
  for (const name of names) {
    if (isName(name)) continue;
    throw new QueueConfigurationException(
      `KinetisQueueModule: connections: expected names that match ${NAME_PATTERN.source}, came ${describe(name)}.`,
    );
  }
  const repeated = names.find((name, index) => names.indexOf(name) !== index);
  if (repeated !== undefined) {
    throw new QueueConfigurationException(
      `KinetisQueueModule: connections: expected each name once, came "${repeated}" twice.`,
    );
  }
  if (!names.includes(DEFAULT_CONNECTION)) {
    throw new QueueConfigurationException(
      `KinetisQueueModule: connections: expected "default" among them, which Queue injects by class; came ` +
        `${names.length === 0 ? 'none' : names.map((name) => `"${name}"`).join(', ')}. ` +
        'Add a backend of that name.',
    );
  }
  return names;
}

export type ConnectionFactories = Readonly<Record<string, BackendFactory>>;

/** Builds the backend of every connection. None of them connects: that waits for the first use. */
export async function openConnections(
  application: QueueApplication,
  factories: ConnectionFactories,
): Promise<ConnectionDirectory> {
  assertExactly(application.settings.connections, factories);
  for (const [name, factory] of Object.entries(factories)) {
    const backend: unknown = await factory(application.backendContext(name));
    assertBackend(name, backend);
    application.addConnection(
      new QueueConnection({
        name,
        backend,
        reporter: application.reporter,
        captureMetadata: application.settings.captureMetadata,
        telemetry: application.settings.telemetry,
      }),
    );
  }
  return application.connections;
}

function assertExactly(
  names: readonly string[],
  factories: unknown,
): asserts factories is ConnectionFactories {
  if (typeof factories !== 'object' || factories === null) {
    throw new QueueConfigurationException(
      `KinetisQueueModule: expected an object of backends by connection, came ${describe(factories)}.`,
    );
  }
  const given = Object.keys(factories);
  const missing = names.filter((name) => !given.includes(name));
  const extra = given.filter((name) => !names.includes(name));
  if (missing.length > 0 || extra.length > 0) {
    throw new QueueConfigurationException(
      `KinetisQueueModule: expected backends for the connections ${quoted(names)}, came ${quoted(given)}.` +
        (missing.length > 0 ? ` Missing: ${quoted(missing)}.` : '') +
        (extra.length > 0 ? ` Not listed in \`connections\`: ${quoted(extra)}.` : ''),
    );
  }
  for (const [name, factory] of Object.entries(factories)) {
    if (typeof factory === 'function') continue;
    throw new QueueConfigurationException(
      `KinetisQueueModule: connections.${name}: expected a backend such as memory() or sql(), came ${describe(factory)}.`,
    );
  }
}

function quoted(names: readonly string[]): string {
  return names.length === 0 ? 'none' : names.map((name) => `"${name}"`).join(', ');
}

/**
 * Refuses at boot what a backend function gave for a connection, where it is no `QueueBackend`: a backend of one's own
 * is held to its interface before the first push meets what is missing.
 */
export function assertBackend(connection: string, backend: unknown): asserts backend is QueueBackend {
  const place = `KinetisQueueModule: connections.${connection}`;
  if (typeof backend !== 'object' || backend === null) {
    throw new QueueConfigurationException(
      `${place}: expected its function to give a QueueBackend, came ${describe(backend)}. Return the backend, or a promise of it.`,
    );
  }
  for (const [property, type] of [
    ['driver', 'string'],
    ['capabilities', 'object'],
  ] as const) {
    const value: unknown = Reflect.get(backend, property);
    if (typeof value === type && value !== null) continue;
    throw new QueueConfigurationException(
      `${place}: ${property}: expected ${type === 'string' ? 'the name of the driver' : 'what the backend can do'}, came ` +
        `${describe(value)}. Set it on the object that the backend function returns.`,
    );
  }
  assertMethods(place, backend as QueueBackend);
}

function assertMethods(place: string, backend: QueueBackend): void {
  const missing = missingMethods(backend);
  if (missing.length === 0) return;
  const named = missing.map(({ method, capability }) => {
    const came = describe(Reflect.get(backend, method));
    if (capability === null) return `${method}() (every backend has it; came ${came})`;
    const claim = String(Reflect.get(backend.capabilities, capability));
    return `${method}() (the capability ${capability} is ${claim}; came ${came})`;
  });
  const claims = missing.some(({ capability }) => capability !== null);
  throw new QueueConfigurationException(
    `${place}: expected a QueueBackend, came one of the driver ${describe(backend.driver)} without the method ` +
      `${named.join(', ')}. Implement what is missing${claims ? ', or do not claim the capability' : ''}.`,
  );
}
