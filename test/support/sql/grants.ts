import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import { migrateSqlQueue, type SqlServerConnectionOptions } from '../../../lib/sql.js';
import { openBackend } from './files.js';
import { administer, newDatabase, openServerOrm, type ServerDriver } from './servers.js';

const page = readFileSync('docs/backends/sql.md', 'utf8');
const roles = ['migrator', 'pusher', 'worker', 'operator', 'reader', 'monitor'] as const;
type Role = (typeof roles)[number];

/** The statements of docs/backends/sql.md, as they stand there. */
function statementsOf(block: string): string[] {
  const [, text] = new RegExp(`<!-- grants: ${block} -->\\s+\`\`\`sql\\n([^]*?)\`\`\``).exec(page) ?? [];
  if (text === undefined) throw new Error(`Expected docs/backends/sql.md to have the grants "${block}".`);
  return text
    .split(';')
    .map((statement) => statement.trim())
    .filter((statement) => statement !== '');
}

/**
 * Gives the manual's users names for the current test, and drops them when it ends. Call it before creating their database,
 * which must be dropped first.
 */
export function newUsers(driver: ServerDriver) {
  const prefix = `kinetis_test_${randomBytes(4).toString('hex')}`;
  const userOf = (role: Role): string => `${prefix}_${role}`;
  onTestFinished(async () => {
    for (const role of roles) {
      await administer(
        driver,
        `drop ${driver.name === 'postgresql' ? 'role' : 'user'} if exists ${userOf(role)}`,
      );
    }
  });
  const renamed = (statements: string, database: string): string =>
    statements
      .replaceAll(/\bqueue_(?=[a-z]+\b)/g, `${prefix}_`)
      .replaceAll(/\bshop\b/g, database)
      .replaceAll('<password>', "'choose-one'");
  return { userOf, renamed };
}

/** A database whose tables the migrator made, with every role that docs/backends/sql.md grants. Only names differ from the page. */
export async function granted(driver: ServerDriver) {
  const isPostgresql = driver.name === 'postgresql';
  const { userOf, renamed } = newUsers(driver);
  const database = await newDatabase(driver);
  const named = (statement: string): string => renamed(statement, database);
  if (isPostgresql) {
    // What everybody has otherwise: a database of one's own may have taken it away.
    await administer(driver, `revoke all on database ${database} from public`);
    await administer(driver, 'revoke all on schema public from public', database);
  }
  const family = isPostgresql ? 'postgresql' : 'mysql';
  for (const statement of statementsOf(`${family} before`)) {
    await administer(driver, named(statement), database);
  }
  const connectionOf = (role: Role): SqlServerConnectionOptions => ({
    driver: driver.name,
    ...driver.address,
    database,
    user: userOf(role),
    password: 'choose-one',
    ...(driver.server === 'mysql' && { allowPublicKeyRetrieval: true }),
  });
  const ormOf = (role: Role) =>
    openServerOrm(driver, database, { user: userOf(role), password: 'choose-one' });
  const versions = [
    await migrateSqlQueue(connectionOf('migrator')),
    await migrateSqlQueue(connectionOf('migrator')),
  ];
  const owner = isPostgresql ? await ormOf('migrator') : await openServerOrm(driver, database);
  /** `to`: another role gets what the page gives `of`. */
  const grant = async (block: string, { of, to }: { of?: Role; to?: Role } = {}): Promise<void> => {
    for (const statement of statementsOf(block)) {
      if (of === undefined) await owner.em.getConnection().execute(named(statement));
      else if (statement.endsWith(`to queue_${of}`)) {
        await owner.em.getConnection().execute(named(statement.replace(`queue_${of}`, `queue_${to}`)));
      }
    }
  };
  await grant(`${family} after`);
  const backendOf = (role: Role) => openBackend({ connection: connectionOf(role) });
  /** Leaves the tables as version 0.1.0 created them. */
  const undoMigration = async (): Promise<void> => {
    for (const table of ['state_records', 'groups', 'group_arrivals', 'outcomes']) {
      await owner.em.getConnection().execute(`drop table kinetis_queue_${table}`);
    }
    await owner.em.getConnection().execute('delete from kinetis_queue_schema where version > 1');
  };
  return { ormOf, backendOf, connectionOf, grant, undoMigration, versions, family };
}
