import { existsSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { identityOf, QueueConfigurationException } from '../contract/index.js';
import { describe } from '../internal/describe.js';
import type { ConnectionFactories } from '../module/connections.js';

/** A file that a flag or package.json names. */
export interface NamedFile {
  /** As the user wrote it. */
  readonly name: string;
  readonly path: string;
  /** Begins an error message, such as "--config=queues.mjs". */
  readonly label: string;
}

const TYPESCRIPT = /\.[cm]?ts$/;

/** Loads an ES or CommonJS module, in JavaScript or TypeScript. Its default export is an object of backends, or a function that returns one. */
export async function readConfigFile({ path, label }: NamedFile): Promise<ConnectionFactories> {
  let connections: unknown;
  try {
    connections = await (TYPESCRIPT.test(path) ? loadTypeScript(path) : loadWithNode(path));
  } catch (cause) {
    throw new QueueConfigurationException(`${label} could not be loaded: ${whyNotLoaded(path, cause)}`, {
      cause,
    });
  }
  if (typeof connections !== 'object' || connections === null || Object.keys(connections).length === 0) {
    throw new QueueConfigurationException(
      `${label} exports no connections. Its default export must be an object such as ` +
        '{ default: redis({ url }) }, or a function that returns one.',
    );
  }
  for (const [name, factory] of Object.entries(connections)) {
    if (typeof factory === 'function') continue;
    // A string may be a URL with its password.
    const got = typeof factory === 'string' ? 'a string' : describe(factory);
    throw new QueueConfigurationException(
      `${label}: the connection "${name}" must be a backend such as redis() or sql(), but got ${got}.`,
    );
  }
  return connections as ConnectionFactories;
}

async function loadWithNode(path: string): Promise<unknown> {
  return connectionsOf(await import(pathToFileURL(path).href));
}

/** Node, Bun and a loader such as tsx run TypeScript themselves, but Node knows no aliases or decorators. */
async function loadTypeScript(path: string): Promise<unknown> {
  try {
    return await withoutModuleTypeWarnings(() => loadWithNode(path));
  } catch {
    const { importTypeScript } = await import('./typescript-file.js');
    return connectionsOf(await importTypeScript(path));
  }
}

/** For `import` in a CommonJS project, Node advises "type": "module" in package.json, which would break that project. */
async function withoutModuleTypeWarnings(load: () => Promise<unknown>): Promise<unknown> {
  const listeners = process.listeners('warning');
  function filter(warning: Error): void {
    if (!warning.message.includes('"type": "module"')) for (const listener of listeners) listener(warning);
  }
  process.removeAllListeners('warning').on('warning', filter);
  try {
    return await load();
  } finally {
    // Node emits a warning on the next tick.
    await setImmediate();
    process.off('warning', filter);
    for (const listener of listeners) process.on('warning', listener);
  }
}

/**
 * TypeScript compiles `export default` to `exports.default` in CommonJS, and Node makes all of `exports` the default. If
 * `exports.default` is a single backend, `exports` itself is the object of connections.
 */
async function connectionsOf({ default: exported }: { default?: unknown }): Promise<unknown> {
  if (typeof exported === 'function') return exported();
  const { __esModule: isCompiled, default: inner } = Object(exported);
  if (!isCompiled || inner === undefined) return exported;
  if (typeof inner !== 'function') return inner;
  if (identityOf(inner) !== inner) return exported;
  // Only a call tells a custom backend from a function that returns the connections.
  try {
    const result = await inner();
    if (typeof result?.driver !== 'string') return result;
    await result.close();
  } catch (error) {
    const needsContext = inner.length > 0 && error instanceof TypeError;
    if (!needsContext) throw error;
  }
  return exported;
}

function whyNotLoaded(path: string, error: unknown): string {
  if (existsSync(path)) return error instanceof Error ? error.message : describe(error);
  const advice = TYPESCRIPT.test(path)
    ? 'Correct the path. In a production image, copy the file, its imports and tsconfig.json into the image.'
    : 'Build the application first, or correct the path. If your build makes only bundles, as in a Nest monorepo, ' +
      'name the TypeScript file instead.';
  return `${path} does not exist. ${advice}`;
}
