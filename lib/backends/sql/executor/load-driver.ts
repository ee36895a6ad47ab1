import { QueueUnavailableException } from '../../../contract/index.js';
import { importPeer, requireThrough } from '../../../internal/peer.js';
import { importDriver } from '../../import-driver.js';
import type { ServerDriver } from '../database-url.js';
import type { LoadedLibrary } from './connectors.js';
import type { SqliteClass } from './sqlite.executor.js';

const SUPPORTED = { pg: '^8.9', mysql2: '^3.2', 'better-sqlite3': '>=12.10' };

async function importSupported(name: keyof typeof SUPPORTED): Promise<unknown> {
  const peer = { name, supported: SUPPORTED[name], neededBy: 'sql()', Exception: QueueUnavailableException };
  const loaded = await importPeer(peer, () => importDriver<{ default?: unknown }>(name));
  return loaded.default ?? loaded;
}

/** Returns the result of the first loader that works. If none does, it throws the error of the first one. */
async function firstOf<T>(...loaders: (() => T | Promise<T>)[]): Promise<T> {
  const errors: unknown[] = [];
  for (const load of loaders) {
    try {
      return await load();
    } catch (error) {
      errors.push(error);
    }
  }
  throw errors[0];
}

/**
 * Loads the driver of a server. An application may have installed it only through a MikroORM package, where pnpm hides it
 * from this one. Throws `QueueUnavailableException` if there is none.
 */
export function loadServerDriver(driver: ServerDriver): Promise<LoadedLibrary> {
  const library = (name: LoadedLibrary['name'], exports: unknown) => ({ name, exports }) as LoadedLibrary;
  if (driver === 'postgresql') {
    return firstOf(
      async () => library('pg', await importSupported('pg')),
      () => library('pg', requireThrough('@mikro-orm/postgresql', 'pg')),
    );
  }
  const mariadb = () => library('mariadb', requireThrough('@mikro-orm/mariadb', 'mariadb/callback'));
  const any = (): Promise<LoadedLibrary> =>
    firstOf(
      async () => library('mysql2', await importSupported('mysql2')),
      () => library('mysql2', requireThrough('@mikro-orm/mysql', 'mysql2')),
      () => library('mysql2', requireThrough('@mikro-orm/mariadb', '@mikro-orm/mysql', 'mysql2')),
      mariadb,
    );
  // MikroORM 6 installs MariaDB's own driver, which has login methods that mysql2 lacks.
  return driver === 'mariadb' ? Promise.try(mariadb).catch(any) : any();
}

/**
 * Loads better-sqlite3, or else node:sqlite. Throws `QueueUnavailableException` if there is neither. MikroORM's copy comes
 * first, because two SQLite libraries in one process release each other's locks on a file.
 */
export function loadSqliteDriver(): Promise<SqliteClass> {
  const withoutMikroOrm = (): Promise<SqliteClass> =>
    firstOf(
      async () => usable(await importSupported('better-sqlite3')),
      () => usable(Object(process.getBuiltinModule('node:sqlite')).DatabaseSync),
    );
  return firstOf(
    () => usable(requireThrough('@mikro-orm/sqlite', 'better-sqlite3')),
    () => usable(requireThrough('@mikro-orm/better-sqlite', 'better-sqlite3')),
  ).catch(withoutMikroOrm);
}

/** better-sqlite3 loads its binary on first use. */
function usable(exported: unknown): SqliteClass {
  const Database = exported as SqliteClass;
  try {
    const handle = new Database(':memory:');
    handle.prepare('select 1').columns();
    handle.close();
    return Database;
  } catch (cause) {
    throw new QueueUnavailableException(
      `sql(): better-sqlite3 does not run. Allow its install script and rebuild it. In a bundle, mark it as external. ${String(cause)}`,
      { cause },
    );
  }
}
