// Supabase gives its web clients the roles anon and authenticated, and grants them everything on new tables in `public`.
import { isExposed } from './dialects/findings.js';
import { PostgresqlDialect } from './dialects/postgresql.dialect.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all } from './dialects/statement.js';
import type { SqlSession } from './executor/sql-executor.js';
import { revocationOf } from './migrations.js';

const STILL_EXPOSED =
  "The roles anon or authenticated can still use the queue's tables, so anyone with Supabase's public key may be able to read " +
  'and change jobs. Run `npx kinetis-queue migrate` as the owner of the tables, and revoke what those roles have through ' +
  'PUBLIC or another role. `npx kinetis-queue doctor` lists the tables.';

/** Call it in the transaction that creates the tables, so that they are never exposed. */
export async function revokeFromWebRoles(
  session: SqlSession,
  dialect: SqlDialect,
  warn: (message: string) => void,
): Promise<void> {
  for (const sql of revocationOf(dialect.name, dialect.tables))
    if (!(await dialect.lacksLanguageFor?.(session, sql))) await session.run(sql);
  if (await canWebRolesUseTables(session, dialect)) warn(STILL_EXPOSED);
}

/** Returns what a migration would run on tables that are up to date. */
export async function pendingRevocation(session: SqlSession, dialect: SqlDialect): Promise<string[]> {
  return (await canWebRolesUseTables(session, dialect)) ? revocationOf(dialect.name, dialect.tables) : [];
}

async function canWebRolesUseTables(session: SqlSession, dialect: SqlDialect): Promise<boolean> {
  return (
    dialect instanceof PostgresqlDialect && (await all(session, dialect.sql.publicGrants)).some(isExposed)
  );
}
