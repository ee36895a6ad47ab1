import { endsPostgresqlConnection } from '../dialects/driver-errors.js';
import { quotedSchema, type TableNames, TABLES, withTableNames } from '../tables.js';
import type { Statements } from './sql-executor.js';

/** A table can shrink and grow back between two checks, so no plan is kept for longer than this. */
const LONGEST_LIFETIME_MS = 60_000;

/**
 * Returns a text that changes when a table has doubled or halved. After a vacuum, the server plans again by itself, for the size
 * in `relpages`. Reading a size takes a lock, and the connection must not wait for a table that it may not need.
 */
const selectSizes = (isReadOnly: string): string => `
  select string_agg(
    (select relpages from pg_class where oid = relation) || ' ' || floor(ln(pg_relation_size(relation) + 1) / ln(2)), ','
  ) as sizes, ${isReadOnly} as is_read_only
  from (select to_regclass(unnest((select $1::text[]))) as relation) as tables
  where (select set_config('lock_timeout', '1ms', true)) is not null`;

/** Tells when the cached plans of a connection may no longer fit the tables. Planning costs several times as much as running. */
export class PlannedSizes {
  readonly #planned = new WeakMap<object, { readonly sizes: unknown; readonly at: number }>();

  constructor(private readonly tables: () => TableNames) {}

  /** If it returns true, the caller must discard the connection's plans. The request also selects the expression `isReadOnly`. */
  async areOutdated(connection: object, { all }: Statements, isReadOnly: string): Promise<boolean> {
    const planned = this.#planned.get(connection);
    const quoted = quotedSchema(this.tables(), 'postgresql');
    const names = TABLES.map((name) => withTableNames(`kinetis_queue_${name}`, quoted));
    const [row] = await all(selectSizes(isReadOnly), [names]).catch((error: unknown) => {
      if (endsPostgresqlConnection(error)) throw error;
      return [];
    });
    const [sizes, at] = [row?.['sizes'], performance.now()];
    const areSame = row !== undefined && planned !== undefined && sizes === planned.sizes;
    if (areSame && at - planned.at < LONGEST_LIFETIME_MS) return false;
    this.#planned.set(connection, { sizes, at });
    return true;
  }
}
