// Reads all records by their primary key, one kind at a time.
import type { PageQuery, RecordScan } from '../../../contract/index.js';
import { all, first } from '../dialects/statement.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { numberOrNull, textOrNull } from '../groups/group-row.js';
import { recordOf, type StateDialect } from './state-dialect.js';

/** Takes one index lookup for each kind, however many records there are. */
export async function kindsOf(session: SqlSession, { sql }: StateDialect): Promise<string[]> {
  const kinds: string[] = [];
  for (;;) {
    const row = await first(session, sql.nextKind, { kind: kinds.at(-1) ?? '' });
    if (row === null) return kinds;
    kinds.push(String(row['kind']));
  }
}

/** The cursor is the name of the last record that was read. */
export async function scanKind(
  session: SqlSession,
  { sql }: StateDialect,
  kind: string,
  { limit, cursor = '' }: PageQuery,
): ReturnType<RecordScan> {
  const rows = await all(session, sql.scan, { kind, name: cursor, limit });
  const records = rows.flatMap((row) => {
    const expiresAt = numberOrNull(row['expires_at']);
    if (expiresAt !== null && expiresAt <= Number(row['now'])) return [];
    const { name, value } = recordOf(row);
    return { kind, name, value, expiresAt, group: textOrNull(row['list_group']) };
  });
  return { records, cursor: rows.length < limit ? null : String(rows.at(-1)?.['name']) };
}
