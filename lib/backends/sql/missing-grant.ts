import { sqlOfError } from './dialects/statement.js';
import { TABLES } from './tables.js';

/** Servers translate their messages, but not the names of tables and permissions. */
const TABLE = new RegExp(`\\b\\w*(?:${TABLES.join('|')})\\b`, 'g');
const PERMISSION = /\b(?:SELECT|INSERT|UPDATE|DELETE)\b/g;

/** Returns what a forbidden statement needs, such as "select on kinetis_queue_jobs", or null if the error names no table. */
export function missingGrantOf(error: unknown): string | null {
  if (!(error instanceof Error)) return null;
  const sql = sqlOfError(error) ?? '';
  // PostgreSQL may deny a whole schema. Only a migration, whose statements are not recorded, needs more than its usage.
  const schema = /for schema (\S+)$/.exec(error.message)?.[1];
  if (schema !== undefined) return sql === '' ? null : `usage on schema ${schema}`;
  const table = tableNamedIn(error.message);
  if (table === undefined || table === 'schema') return null;
  const permissions = error.message.match(PERMISSION) ?? permissionsFor(sql, table);
  return permissions.length === 0 ? null : `${permissions.join(', ').toLowerCase()} on ${table}`;
}

/** MySQL names the user and the database first, and PostgreSQL a policy. */
export function tableNamedIn(message: string): string | undefined {
  return message.match(TABLE)?.at(-1);
}

/** PostgreSQL names only the table, so this returns what the statement does with it. */
function permissionsFor(sql: string, table: string): string[] {
  const uses = (clause: string): boolean => new RegExp(`\\b(?:${clause}) (?:\\S+\\.)?${table}\\b`).test(sql);
  const needs = {
    select: uses('from|join|update'),
    insert: uses('insert into'),
    update: uses('update') || (sql.startsWith('select') && sql.includes('for update')),
    delete: uses('delete from'),
  };
  return Object.entries(needs).flatMap(([permission, isNeeded]) => (isNeeded ? permission : []));
}
