import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import type { Capabilities } from '../../../lib/contract/index.js';
import type { Store } from './sqlite-store.js';

/** A folder of the test's own with these files, removed when the test ends. */
export async function folderWith(files: Readonly<Record<string, string | Buffer>>): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-queue-test-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text);
  }
  return folder;
}

/** The code of a function that returns a backend with some members replaced. The other methods run on the original. */
export const OVERRIDE = `((backend, members) => new Proxy(backend, {
  get(_, key) {
    if (Object.hasOwn(members, key)) return members[key];
    return typeof backend[key] === 'function' ? backend[key].bind(backend) : backend[key];
  },
}))`;

/** The code of a backend function on a SQLite store. */
export function sqliteFactory({ env }: Store, name = 'DB_DATABASE', features = {}): string {
  const sql = JSON.stringify(join(process.cwd(), 'lib/sql.ts'));
  const options = JSON.stringify({ connection: { driver: 'sqlite', file: env[name] }, ...features });
  return `async (context) => (await import(${sql})).sql(${options})(context)`;
}

/** A folder whose config.mjs has a store that cannot do all that SQLite can. */
export async function limitedFolder(
  store: Store,
  capabilities: Partial<Capabilities>,
  features = {},
): Promise<string> {
  return folderWith({
    'config.mjs': `
      const open = ${sqliteFactory(store, 'DB_DATABASE', features)};
      export default {
        default: async (context) => {
          const backend = await open(context);
          const capabilities = { ...backend.capabilities, ...${JSON.stringify(capabilities)} };
          return ${OVERRIDE}(backend, { driver: 'limited', capabilities });
        },
      };`,
  });
}
