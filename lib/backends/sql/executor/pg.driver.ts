import { createHash } from 'node:crypto';
import { endsPostgresqlConnection, isNameMismatch } from '../dialects/driver-errors.js';
import type { PooledDriver } from './pooled/pooled-driver.js';
import type { Statements } from './transaction.js';

/** The queue's statements are a bounded set; a text beyond this many is sent without a name. */
const MOST_NAMES = 500;

const names = new Map<string, string>();

/**
 * A short name for a statement, by which PostgreSQL keeps it prepared on a connection. It depends on the text alone, so
 * two copies of this library on one connection cannot give one name to two texts.
 */
export function statementName(text: string): string | undefined {
  const known = names.get(text);
  if (known !== undefined || names.size >= MOST_NAMES) return known;
  const name = `kinetis_queue_${createHash('sha256').update(text).digest('hex').slice(0, 24)}`;
  names.set(text, name);
  return name;
}

/** A client of pg, as far as it is used here. */
interface PgClient {
  query(query: { text: string; values?: unknown[]; name?: string }): Promise<PgResult | PgResult[]>;
}

interface PgResult {
  readonly command: string;
  readonly rowCount: number | null;
  readonly rows: readonly { readonly [column: string]: unknown }[];
}

type Query = (text: string, values?: readonly unknown[]) => Promise<PgResult>;

/**
 * PostgreSQL through pg. `prepare` keeps statements with values prepared on each connection, until the server shows that a
 * pooler shares its sessions between clients.
 */
export function pgDriver(options: { readonly prepare: boolean }): PooledDriver {
  let { prepare } = options;
  /** A statement in a transaction is never named, because after its error it could not be sent again without the name. */
  const queryOn =
    (client: PgClient, isInTransaction: () => boolean): Query =>
    async (text, values = []) => {
      if (values.length === 0) return last(await client.query({ text }));
      const unnamed = { text, values: [...values] };
      const name = prepare && !isInTransaction() ? statementName(text) : undefined;
      if (name !== undefined) {
        try {
          return last(await client.query({ ...unnamed, name }));
        } catch (error) {
          if (!isNameMismatch(error)) throw error;
          prepare = false;
        }
      }
      return last(await client.query(unnamed));
    };
  return {
    begin: (silenceMs) =>
      `begin isolation level read committed; set local idle_in_transaction_session_timeout = ${Math.ceil(silenceMs)}`,
    statements: (raw, isInTransaction) => pgStatements(queryOn(raw as PgClient, isInTransaction)),
    setUp: () => Promise.resolve(),
    get forgetPlans() {
      return prepare ? 'discard plans' : undefined;
    },
    endsConnection: endsPostgresqlConnection,
  };
}

function pgStatements(query: Query): Statements {
  return {
    async run(sql, values) {
      const result = await query(sql, values);
      // PostgreSQL answers the commit of a transaction in which something failed with a rollback, not with an error.
      if (sql === 'commit' && result.command === 'ROLLBACK') {
        throw new Error('The transaction was rolled back, because a statement in it had failed.');
      }
      return result.rowCount ?? 0;
    },
    async all(sql, values) {
      return (await query(sql, values)).rows;
    },
  };
}

function last(result: PgResult | PgResult[]): PgResult {
  if (!Array.isArray(result)) return result;
  return result.at(-1) ?? { command: '', rowCount: 0, rows: [] };
}
