// @module-tag no-server
import { DatabaseSync } from 'node:sqlite';
import { afterAll, afterEach, describe, expect, it, vi } from 'vitest';
import { loadServerDriver, loadSqliteDriver } from '../../../lib/backends/sql/executor/load-driver.js';
import { QueueConfigurationException, QueueUnavailableException } from '../../../lib/contract/index.js';
import type { Peer } from '../../../lib/internal/peer.js';
import { mentions } from '../../support/mentions.js';
import { openBackend } from '../../support/sql/files.js';
import { IS_MIKRO_ORM_6 } from '../../support/sql/mikro-orm.js';

/** The packages that this library cannot reach itself, the drivers that packages bring, and the versions that it is shown. */
const { hidden, ownDrivers, versions } = vi.hoisted(() => ({
  hidden: new Set<string>(),
  ownDrivers: new Map<string, unknown>(),
  versions: new Map<string, string>(),
}));

// Test files share their modules, so these are loaded again before and after this one.
vi.hoisted(() => vi.resetModules());
vi.mock('../../../lib/internal/peer.js', async (importOriginal) => {
  const peer = await importOriginal<typeof import('../../../lib/internal/peer.js')>();
  return {
    ...peer,
    installedVersion: (name: string) => versions.get(name) ?? null,
    importPeer: (wanted: Peer, load: () => Promise<unknown>) =>
      peer.importPeer(wanted, hidden.has(wanted.name) ? () => Promise.reject(new Error('hidden')) : load),
    requireThrough: (...names: string[]) =>
      ownDrivers.get(names[0]!) ??
      peer.requireThrough(
        ...names.map((name, index) => (index === 0 && hidden.has(name) ? './missing' : name)),
      ),
  };
});

function hide(...names: string[]): void {
  for (const name of names) hidden.add(name);
}

afterAll(() => void vi.resetModules());

afterEach(() => {
  hidden.clear();
  ownDrivers.clear();
  versions.clear();
  vi.restoreAllMocks();
});

describe('the driver of a server', () => {
  it.each([
    ['postgresql', ['@mikro-orm/postgresql'], 'pg'],
    ['postgresql', ['pg'], 'pg'],
    ['mysql', ['@mikro-orm/mysql', '@mikro-orm/mariadb'], 'mysql2'],
    ['mysql', ['mysql2', '@mikro-orm/mariadb'], 'mysql2'],
    ['mariadb', ['@mikro-orm/mysql', '@mikro-orm/mariadb'], 'mysql2'],
    ['mariadb', [], IS_MIKRO_ORM_6 ? 'mariadb' : 'mysql2'],
    ['mariadb', ['mysql2', '@mikro-orm/mysql'], IS_MIKRO_ORM_6 ? 'mariadb' : 'mysql2'],
  ] as const)('%s without %j is %s', async (driver, missing, library) => {
    hide(...missing);
    const { name, exports } = await loadServerDriver(driver);
    expect(name).toBe(library);
    expect(exports).toHaveProperty(library === 'pg' ? 'Client' : 'createConnection');
  });

  it.each([
    ['postgresql', 'pg'],
    ['mariadb', 'mysql2'],
  ] as const)('%s names the package %s when there is none', async (driver, name) => {
    hide(name, '@mikro-orm/postgresql', '@mikro-orm/mysql', '@mikro-orm/mariadb');
    await expect(loadServerDriver(driver)).rejects.toBeInstanceOf(QueueUnavailableException);
    await expect(loadServerDriver(driver)).rejects.toThrow(name);
  });
});

describe('the driver of SQLite', () => {
  const WITH_BETTER_SQLITE = ['better-sqlite3', '@mikro-orm/sqlite', '@mikro-orm/better-sqlite'];

  it("is MikroORM's better-sqlite3 when that is the only one", async () => {
    const direct = await loadSqliteDriver();
    hide('better-sqlite3');
    expect(await loadSqliteDriver()).toBe(direct);
  });

  it.each(['@mikro-orm/sqlite', '@mikro-orm/better-sqlite'])(
    'is the copy of %s when the application has another, so that the two share their locks',
    async (orm) => {
      const Copy = class extends (await loadSqliteDriver()) {};
      hide('@mikro-orm/sqlite', '@mikro-orm/better-sqlite');
      ownDrivers.set(orm, Copy);
      expect(await loadSqliteDriver()).toBe(Copy);
    },
  );

  it('is node:sqlite without better-sqlite3', async () => {
    hide(...WITH_BETTER_SQLITE);
    expect(await loadSqliteDriver()).toBe(DatabaseSync);
  });

  it('is named when Node has no node:sqlite either', async () => {
    hide(...WITH_BETTER_SQLITE);
    vi.spyOn(process, 'getBuiltinModule').mockReturnValue(undefined);
    await expect(loadSqliteDriver()).rejects.toBeInstanceOf(QueueUnavailableException);
    await expect(loadSqliteDriver()).rejects.toThrow('better-sqlite3');
  });
});

describe('a MikroORM that lacks what the queue needs', () => {
  it.each([
    ['7.1.13', '7.1.13', {}, ['7.1.13', '7.2.1']],
    ['7.2.1', '7.1.13', {}, ['@mikro-orm/core 7.2.1', '@mikro-orm/postgresql 7.1.13']],
    ['6.6.16', '6.4.0', { getKnex: () => ({ client: {} }) }, ['6.6.16', '6.4.0']],
  ])('names its versions: core %s, driver %s', async (core, driver, methods, facts) => {
    versions.set('@mikro-orm/core', core).set('@mikro-orm/postgresql', driver);
    class PostgreSqlConnection {
      readonly type = 'write';
    }
    const connection = Object.assign(new PostgreSqlConnection(), methods);
    const em = { getConnection: () => connection, getTransactionContext: () => undefined };
    const backend = await openBackend({ orm: { em, close: () => Promise.resolve() } });
    await expect(backend.connect()).rejects.toBeInstanceOf(QueueConfigurationException);
    await expect(backend.connect()).rejects.toThrow(mentions(...facts));
  });
});
