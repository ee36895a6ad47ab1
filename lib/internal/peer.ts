import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { coerce, satisfies } from 'semver';

/**
 * An optional peer dependency. package.json lists it only in `peerDependenciesMeta`, which pnpm and Yarn read as "any version".
 * With a range, npm would resolve the peers of a package that the application does not even have, and could fail on those.
 * The real range is checked here, on first use.
 */
export interface Peer {
  readonly name: string;
  /** A semver range, with the newest alternative last. For example `^5.3 || ^6`. */
  readonly supported: string;
  /** Begins the error message, such as "redis()". */
  readonly neededBy: string;
  readonly Exception: new (message: string, options?: ErrorOptions) => Error;
}

/** Checks the version of a peer and loads it. */
export async function importPeer<Module>(peer: Peer, load: () => Promise<Module>): Promise<Module> {
  checkPeer(peer);
  try {
    return await load();
  } catch (cause) {
    const version = installedVersion(peer.name);
    const reason = cause instanceof Object && 'message' in cause ? cause.message : cause;
    throw new peer.Exception(
      version === null
        ? `${peer.neededBy} needs the package ${peer.name}, which could not be loaded. Install it: ${installCommand(peer)}`
        : `${peer.neededBy} needs the package ${peer.name}. Version ${version} is installed, but failed to load: ${String(reason)}`,
      { cause },
    );
  }
}

/** Throws if the installed version is not supported. A version that cannot be read is accepted. */
export function checkPeer(peer: Peer): void {
  const version = installedVersion(peer.name);
  if (version === null || isInRange(version, peer.supported)) return;
  throw new peer.Exception(
    `${peer.neededBy} supports ${peer.name} ${peer.supported}, but version ${version} is installed. ` +
      `Install a supported version: ${installCommand(peer)}`,
  );
}

function installCommand({ name, supported }: Peer): string {
  return `npm install "${name}@${supported.split('||').at(-1)?.trim()}"`;
}

/** A prerelease counts as the release that it leads to. */
export function isInRange(version: string, range: string): boolean {
  return satisfies(coerce(version) ?? version, range);
}

/**
 * Returns the version of the package that this library would import, or null if it is missing or unknown. The manifest is
 * read from disk, because many packages do not export it.
 */
export function installedVersion(name: string): string | null {
  try {
    let folder = ownFile();
    // In a bundle, a nearby node_modules may hold another version than the one that was bundled.
    if (!/[\\/]internal[\\/]peer\.[jt]s$/.test(folder)) return null;
    while (folder !== dirname(folder)) {
      folder = dirname(folder);
      const manifest = join(folder, 'node_modules', name, 'package.json');
      if (existsSync(manifest)) return JSON.parse(readFileSync(manifest, 'utf8')).version ?? null;
    }
  } catch {
    // The process may lack permission to read the file.
  }
  return null;
}

/** Loads the last package as a dependency of those before it. pnpm does not let this library import such a package itself. */
export function requireThrough(...packages: readonly string[]): unknown {
  const file = packages.reduce((from, name) => createRequire(from).resolve(name), ownFile());
  return createRequire(file)(file);
}

/** Reads the path from a stack frame, because Jest cannot parse `import.meta` and ES modules have no `__filename`. */
function ownFile(): string {
  const { prepareStackTrace } = Error;
  try {
    Error.prepareStackTrace = (_error, [frame]) => frame?.getFileName();
    const file = new Error().stack ?? '';
    return file.startsWith('file:') ? fileURLToPath(file) : file;
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
  }
}
