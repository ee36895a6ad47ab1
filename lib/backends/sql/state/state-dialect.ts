import type { StateCheck, StatePlace, StateRecord, StateTime, StateWrite } from '../../../contract/index.js';
import type { CallersTransaction, SqlDialect } from '../dialects/sql-dialect.js';
import { all, first, type NamedStatements, run, type Statement } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { decodeStoredBody, encodeStoredBody, SEPARATOR } from '../job-row.js';
import type { STATE_STATEMENTS } from './statements.generated.js';

export type StateStatements<Name extends SqlDialect['name']> = keyof (typeof STATE_STATEMENTS)[Name];

/** The statements that every dialect has. */
type CommonName = StateStatements<'sqlite'> & StateStatements<'postgresql'> & StateStatements<'mysql'>;

/** The values that statements take for one write. `version` and `value` are null for a delete and a check. */
export type WriteColumns = ReturnType<typeof columnsOf>;

/** For each write, the time at which it was applied, or null for a conflict. */
export type WriteTimes = readonly (number | null)[];

/** One attempt to write. The flags say whether an earlier one has met a lock, or has failed as a duplicate. */
export type Attempt = {
  session: SqlSession;
  state: StateDialect;
  wasBlocked: boolean;
  wasDuplicate: boolean;
};

/** Asks for a record by name or by group, unless it has the `known` version. */
export type Query = { kind: string; name: string | null; group: string | null; known: string | null };

/** Precedes every record of a group. */
export const START: StatePlace = [Number.MIN_SAFE_INTEGER, ''];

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

  /** Returns the rows of `read`, in any order. */
  async read(
    session: SqlSession,
    queries: readonly Query[],
    read = this.sql.read,
  ): Promise<readonly SqlRow[]> {
    const texts = queries.map(({ kind, name, known, group }, place) =>
      JSON.stringify([kind, name, known, place, group]),
    );
    return (await this.withList(session, texts, (given) => all(session, read, { given }))).flat();
  }

  /** Whether a record has another version than its write expects. It takes no lock (ADR 0029). */
  async hasConflict(session: SqlSession, writes: readonly WriteColumns[]): Promise<boolean> {
    const queries = writes.map(({ kind, name, ifVersion }) => ({
      kind,
      name,
      group: null,
      known: ifVersion,
    }));
    return (await this.read(session, queries, this.briefRead())).length > 0;
  }

  /** Returns a form of `read` that fails as `locked` instead of waiting long for the table. */
  protected briefRead(): Statement {
    return this.sql.read;
  }

  /** Calls `send` with JSON lists of the items, each of which fits into a statement. */
  protected async withList<T>(
    _: SqlSession,
    items: readonly string[],
    send: (given: string) => Promise<T>,
  ): Promise<T[]> {
    return [await send(`[${items.join()}]`)];
  }

  /**
   * Applies every write whose condition holds, or none if it throws. It locks rows in the order of the list, and fails as
   * `locked` instead of waiting long. The first attempt may fail as a duplicate.
   */
  abstract write(attempt: Attempt, writes: readonly WriteColumns[]): Promise<WriteTimes>;

  /** Creates records with new names in the caller's transaction, and returns the time. */
  abstract insert(
    session: SqlSession,
    writes: readonly WriteColumns[],
    caller?: CallersTransaction,
  ): Promise<number>;

  /** Deletes records from the end of a group, and returns their number. */
  abstract trim(session: SqlSession, end: GroupEnd): Promise<number>;

  /** Moves the due time of the records that still have their versions. It skips locked rows. */
  abstract postpone(
    session: SqlSession,
    kind: string,
    records: readonly StateRecord[],
    inMs: number,
  ): Promise<void>;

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

/** For the databases that can choose rows and change them in one statement, which MySQL cannot. */
export abstract class SingleStatementState<Name extends string> extends StateDialect<
  Name | 'postpone' | 'trim'
> {
  async postpone(session: SqlSession, kind: string, records: readonly StateRecord[], inMs: number) {
    const given = JSON.stringify(records.map(({ name, version }) => [name, version]));
    await run(session, this.sql.postpone, { kind, given, inMs });
  }

  trim(session: SqlSession, end: GroupEnd): Promise<number> {
    return run(session, this.sql.trim, end);
  }
}

export function columnsOf(
  { kind, name, ifVersion, put }: StateCheck & Partial<StateWrite>,
  asciiOnly: boolean,
) {
  if ((kind + name + (put?.listed?.group ?? '')).includes(SEPARATOR))
    throw new TypeError('The kind, name and group of a state record must be printable ASCII.');
  const [dueAt, dueInMs] = partsOf(put?.due);
  const [expiresAt, expiresInMs] = partsOf(put?.expires);
  return {
    kind,
    name,
    ifVersion,
    isCheck: put === undefined ? 1 : null,
    version: put?.version ?? null,
    value: put ? encodeStoredBody(put.value, { asciiOnly, without: SEPARATOR }) : null,
    dueAt,
    dueInMs,
    expiresAt,
    expiresInMs,
    group: put?.listed?.group ?? null,
    position: put?.listed?.position ?? null,
  };
}

/** Whether the writes create records that differ only in name and value, and only expire, as the statuses of new jobs do. */
export function areUniformRecords(
  writes: readonly WriteColumns[],
): writes is readonly [WriteColumns, ...WriteColumns[]] {
  const [model] = writes;
  if (model === undefined || model.expiresInMs === null) return false;
  return writes.every(
    ({ kind, version, expiresInMs, ifVersion, group, dueAt, dueInMs }) =>
      kind === model.kind &&
      version === model.version &&
      expiresInMs === model.expiresInMs &&
      (ifVersion ?? group ?? dueAt ?? dueInMs) === null,
  );
}

export function keyOf({ kind, name }: StateCheck): string {
  return `${kind}\n${name}`;
}

/** Every process locks rows in the same order, so batches do not deadlock. `owners` has the index of each write's list. */
export function inLockOrder(lists: readonly (readonly WriteColumns[])[]): {
  writes: WriteColumns[];
  owners: number[];
} {
  const owned: { write: WriteColumns; owner: number }[] = [];
  for (const [owner, list] of lists.entries()) for (const write of list) owned.push({ write, owner });
  owned.sort(({ write: a }, { write: b }) =>
    (a.kind === b.kind ? a.name < b.name : a.kind < b.kind) ? -1 : 1,
  );
  return { writes: owned.map(({ write }) => write), owners: owned.map(({ owner }) => owner) };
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
