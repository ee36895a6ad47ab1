// Reads the installed version of each library.
import { readFileSync } from 'node:fs';

const root = new URL('../../', import.meta.url);
const read = (path) => JSON.parse(readFileSync(new URL(path, root)));
/** Where packages are looked up. The second folder has this package's own development dependencies. */
const FOLDERS = ['bench/peers/node_modules', 'node_modules'];

function installed(name) {
  for (const folder of FOLDERS) {
    try {
      return read(`${folder}/${name}/package.json`).version;
    } catch (error) {
      if (error.code !== 'ENOENT') throw error;
    }
  }
  throw new Error(`${name} is not installed`);
}

/** `{ ours: '@kinetis/nestjs-queue 0.1.0', bullmq: 'bullmq 6.7.0', … }`; nothing for one that has no package. */
export function versionsOf(libraries) {
  const versions = {};
  for (const { name, kind, package: library = null } of libraries) {
    if (kind === 'ours') {
      const own = read('package.json');
      versions[name] = `${own.name} ${own.version}`;
    } else if (library !== null) {
      versions[name] = `${library} ${installed(library)}`;
    }
  }
  return versions;
}
