import type { StatePlace, StateRecord, StateTime, StateWrite } from '../../../contract/index.js';
import type { CallersTransaction, SqlDialect } from '../dialects/sql-dialect.js';
import { all, first, type NamedStatements } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { decodeStoredBody, encodeStoredBody } from '../job-row.js';
import type { STATE_STATEMENTS } from './statements.generated.js';

export type StateStatements<Name extends SqlDialect['name']> = keyof (typeof STATE_STATEMENTS)[Name];

/** The statements that every dialect has. */
type CommonName = StateStatements<'sqlite'> & StateStatements<'postgresql'> & StateStatements<'mysql'>;

/** The values that statements take for one write. `version` and `value` are null for a delete. */
export type WriteColumns = ReturnType<typeof columnsOf>;

/** For each write, the time at which it was applied, or null for a conflict. */
export type WriteTimes = readonly (number | null)[];

/** The records of a group from a place to its end. */
export type GroupEnd = { kind: string; group: string; position: number; name: string; limit: number };

export type LeaseRequest = { kind: string; limit: number; leaseMs: number };

/** The state store's statements on one kind of database. The methods implemented here differ only in their statements. */
export abstract class StateDialect<Name extends string = never> {
  readonly sql: NamedStatements<CommonName | Name>;

  constructor(
    statements: NamedStatements<CommonName | Name>,
    readonly queue: SqlDialect,
  ) {
    this.sql = queue.onTables(statements);
  }

  /** Returns the records that exist, in any order. Each row of a record also has the column `now`. */
  abstract read(session: SqlSession, kind: string, names: readonly string[]): Promise<readonly SqlRow[]>;

  /**
   * Applies every write whose condition holds, or none if it throws. It locks rows in the order of the list, and fails as
   * `locked` instead of waiting long. `wasBlocked` is true if the writes have met a lock before.
   */
  abstract write(
    session: SqlSession,
    writes: readonly WriteColumns[],
    wasBlocked: boolean,
  ): Promise<WriteTimes>;

  /** Creates records with new names in the caller's transaction, and returns the time. */
  abstract insert(
    session: SqlSession,
    writes: readonly WriteColumns[],
    caller: CallersTransaction,
  ): Promise<number>;

  /** Deletes records from the end of a group, and returns their number. */
  abstract trim(session: SqlSession, end: GroupEnd): Promise<number>;

  /** Writes nothing unless a record has expired. */
  abstract removeExpired(session: SqlSession, limit: number): Promise<number>;

  lease(session: SqlSession, request: LeaseRequest): Promise<readonly SqlRow[]> {
    return all(session, this.sql.lease, request);
  }

  async now(session: SqlSession): Promise<number> {
    return Number((await first(session, this.queue.sql.now))?.['now']);
  }

  async nextDue(session: SqlSession, kind: string): Promise<{ now: number; nextDueAt: number | null }> {
    const { now, due_at: dueAt = null } = (await first(session, this.sql.nextDue, { kind })) ?? {};
    return { now: Number(now), nextDueAt: dueAt === null ? null : Number(dueAt) };
  }
}

/** No column contains it, so it can join the values of a batch. */
export const SEPARATOR = '\u001E';

export function columnsOf({ kind, name, ifVersion, put }: StateWrite, asciiOnly: boolean) {
  if ((kind + name + (put?.listed?.group ?? '')).includes(SEPARATOR))
    throw new TypeError('The kind, name and group of a state record must be printable ASCII.');
  const [dueAt, dueInMs] = partsOf(put?.due);
  const [expiresAt, expiresInMs] = partsOf(put?.expires);
  return {
    kind,
    name,
    ifVersion,
    version: put && put.version,
    value: put && encodeStoredBody(put.value, { asciiOnly, without: SEPARATOR }),
    dueAt,
    dueInMs,
    expiresAt,
    expiresInMs,
    group: put?.listed?.group ?? null,
    position: put?.listed?.position ?? null,
  };
}

function partsOf(time: StateTime | undefined): readonly [at: number | null, inMs: number | null] {
  if (time === undefined) return [null, null];
  return 'at' in time ? [time.at, null] : [null, time.inMs];
}

/** MySQL returns names and versions as a Buffer, which `String()` decodes. */
export function recordOf(row: SqlRow): StateRecord {
  return {
    name: String(row['name']),
    version: String(row['version']),
    value: String(decodeStoredBody(row['value'])),
    updatedAt: Number(row['updated_at']),
  };
}

export function placeOf(row: SqlRow): StatePlace {
  return [Number(row['list_position']), String(row['name'])];
}
