import * as v from 'valibot';
import { must } from '../../internal/options.js';

export const DEFAULT_TABLE_PREFIX = 'kinetis_queue_';

export const identifier = (length: number) =>
  must(
    `up to ${length} letters, digits and underscores that do not start with a digit`,
    v.pipe(v.string(), v.regex(/^[A-Za-z_]\w*$/), v.maxLength(length)),
  );

export const TABLE_PREFIX = v.optional(identifier(32), DEFAULT_TABLE_PREFIX);

/** Where the tables are. */
export interface TableNames {
  readonly prefix: string;
  /** A PostgreSQL schema or a MySQL database. Null means the connection's default. */
  readonly schema: string | null;
  /** Set for Prisma's usual `?schema=public` on PostgreSQL. It finds existing tables, but does not place new ones. */
  readonly urlNamesPublic?: boolean;
}

/** The names of the tables after their prefix. */
export const TABLES = [
  'jobs',
  'failed_jobs',
  'paused_queues',
  'schema',
  'state_records',
  'groups',
  'group_arrivals',
  'inbox',
  'outcomes',
];

/** Matches the names in the SQL sources. An index name continues after its table's name, and takes no schema. */
const NAMES = new RegExp(`\\b${DEFAULT_TABLE_PREFIX}(?:(${TABLES.join('|')})\\b)?`, 'g');

/** Applies a prefix and a schema to a statement. It takes one pass, because the schema may contain the default prefix. */
export function withTableNames(sql: string, { prefix, schema }: TableNames): string {
  return sql.replace(NAMES, (_name, table: string | undefined) => {
    if (table === undefined) return prefix;
    return `${schema === null ? '' : `${schema}.`}${prefix}${table}`;
  });
}

/** Returns the same tables with the schema in a dialect's quotes. */
export function quotedSchema({ prefix, schema }: TableNames, dialect: string): TableNames {
  const quote = dialect === 'mysql' ? '`' : '"';
  return { prefix, schema: schema === null ? null : `${quote}${schema}${quote}` };
}
