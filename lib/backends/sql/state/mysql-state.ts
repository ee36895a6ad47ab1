import { type StateRecord, UnserializableJobException } from '../../../contract/index.js';
import type { Packing } from '../dialects/mysql-server.js';
import type { MysqlDialect } from '../dialects/mysql.dialect.js';
import type { CallersTransaction } from '../dialects/sql-dialect.js';
import { all, run, type Statement } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import {
  areUniformRecords,
  type Attempt,
  type GroupEnd,
  type LeaseRequest,
  StateDialect,
  type StateStatements,
  type WriteColumns,
  type WriteTimes,
} from './state-dialect.js';

/** Anything that has the kind and the name of a record, such as a write or a row. */
type Keyed = { readonly kind?: unknown; readonly name?: unknown };

/** From this many records, the bulk protocol saves more than preparing its statement costs. */
const MANY_RECORDS = 50;

const KEYS: Packing<string> = { textOf: (text) => text, fixedBytes: 1 };

const ROWS: Packing<WriteColumns> = {
  textOf: ({ value }) => value ?? '',
  fixedBytes: 1_300,
  oversized(_write, limitBytes) {
    throw new UnserializableJobException(
      `A record of the state store, such as a job's result, does not fit into the server's max_allowed_packet of ` +
        `${limitBytes} bytes. It was not stored. Raise max_allowed_packet to 4 MB or more.`,
    );
  },
};

/** MySQL has no RETURNING, so rows are first locked and read, and then changed. Both use only the primary key (ADR 0026). */
export class MysqlState extends StateDialect<StateStatements<'mysql'>> {
  declare readonly queue: MysqlDialect;

  async write(
    { session, wasBlocked, wasDuplicate }: Attempt,
    writes: readonly WriteColumns[],
  ): Promise<WriteTimes> {
    // An insert has no `nowait`, so this shows at once whether it would wait again.
    if (wasBlocked && writes.some(isCreate)) await this.#lock(session, writes, ' nowait');
    // A commit may ask that an absent record stays absent. That write has no row to insert.
    if (wasDuplicate || !writes.every((write) => isCreate(write) && write.version !== null))
      return session.atomically(() => this.#compareAndWrite(session, writes, wasBlocked));
    const now = await this.insert(session, writes);
    return writes.map(() => now);
  }

  protected override briefRead(): Statement {
    const start =
      '/*M! set statement lock_wait_timeout = 0 for */ select /*+ SET_VAR(lock_wait_timeout = 1) */';
    return { ...this.sql.read, sql: this.sql.read.sql.replace('select', start) };
  }

  async insert(
    session: SqlSession,
    writes: readonly WriteColumns[],
    caller?: CallersTransaction,
  ): Promise<number> {
    const now = await this.now(session);
    await this.#runForAll(session, this.sql.insert, writes, now, caller);
    return now;
  }

  override async lease(
    session: SqlSession,
    { kind, limit, leaseMs }: LeaseRequest,
  ): Promise<readonly SqlRow[]> {
    return this.#changeFree(
      session,
      await all(session, this.sql.findDue, { kind, limit }),
      (row, found) => isUnchanged(row, found) && hasPassed(row, 'due_at'),
      (given) => run(session, this.sql.lease, { given, leaseMs }),
    );
  }

  async postpone(
    session: SqlSession,
    kind: string,
    records: readonly StateRecord[],
    inMs: number,
  ): Promise<void> {
    await this.#changeFree(
      session,
      records.map(({ name, version }) => ({ kind, name, version })),
      (row, found) => versionOf(row) === versionOf(found),
      (given) => run(session, this.sql.lease, { given, leaseMs: inMs }),
    );
  }

  async trim(session: SqlSession, end: GroupEnd): Promise<number> {
    const found = await all(session, this.sql.findExcess, end);
    return (await this.#changeFree(session, found, isUnchanged, this.#remover(session))).length;
  }

  async removeExpired(session: SqlSession, limit: number): Promise<number> {
    const found = await all(session, this.sql.findExpired, { limit });
    return (await this.#changeFree(session, found, isExpired, this.#remover(session))).length;
  }

  async #compareAndWrite(
    session: SqlSession,
    writes: readonly WriteColumns[],
    wasBlocked: boolean,
  ): Promise<WriteTimes> {
    // An absent row cannot be locked, and inserting it later would break the order of the locks.
    if (writes.some(isCreate)) await this.#runForAll(session, this.sql.occupy, writes, 0);
    const rows = await this.#lock(session, writes, wasBlocked ? ' nowait' : '');
    const now = Number(rows.at(-1)?.['now']);
    const puts: WriteColumns[] = [];
    const removals: WriteColumns[] = [];
    const times = writes.map((write, index) => {
      const row = rows[index] ?? {};
      const matches = write.ifVersion === (isExpired(row) ? null : versionOf(row));
      if (matches && write.version !== null) puts.push(write);
      else if ((matches && !write.isCheck) || isExpired(row)) removals.push(write);
      return matches ? now : null;
    });
    await this.#runForAll(session, this.sql.replace, puts, now);
    await this.#withKeys(session, removals, this.#remover(session));
    return times;
  }

  /** Changes those of the rows that no one has locked and that still qualify, and returns them. */
  async #changeFree(
    session: SqlSession,
    found: readonly SqlRow[],
    qualifies: (locked: SqlRow, found: SqlRow) => boolean,
    change: (given: string) => Promise<unknown>,
  ): Promise<readonly SqlRow[]> {
    if (found.length === 0) return found;
    return session.atomically(async () => {
      const locked = await this.#lock(session, found, ' skip locked');
      const picked = found.filter((row, index) => qualifies(locked[index] ?? {}, row));
      await this.#withKeys(session, picked, change);
      return picked;
    });
  }

  /** Returns a row for each key, in order. */
  async #lock(
    session: SqlSession,
    keys: readonly Keyed[],
    mode: '' | ' nowait' | ' skip locked',
  ): Promise<readonly SqlRow[]> {
    const statement = { ...this.sql.lock, sql: this.sql.lock.sql + mode };
    const lists = await this.#withKeys(session, keys, (given) => all(session, statement, { given }));
    return lists.flatMap((rows) => rows.toSorted((a, b) => Number(a['place']) - Number(b['place'])));
  }

  #remover(session: SqlSession): (given: string) => Promise<number> {
    return (given) => run(session, this.sql.remove, { given });
  }

  async #withKeys<T>(
    session: SqlSession,
    keys: readonly Keyed[],
    send: (given: string) => Promise<T>,
  ): Promise<T[]> {
    if (keys.length === 0) return [];
    const texts = keys.map(({ kind, name }) => JSON.stringify([String(kind), String(name)]));
    return this.withList(session, texts, send);
  }

  protected override async withList<T>(
    session: SqlSession,
    texts: readonly string[],
    send: (given: string) => Promise<T>,
  ): Promise<T[]> {
    const results: T[] = [];
    for (const list of await this.queue.server.split(session, texts, KEYS)) {
      results.push(await send(`[${list.join(',')}]`));
    }
    return results;
  }

  /** Runs an insert atomically, with its list of values repeated for each write. */
  async #runForAll(
    session: SqlSession,
    { sql, names }: Statement,
    writes: readonly WriteColumns[],
    now: number,
    caller?: CallersTransaction,
  ): Promise<void> {
    if (writes.length === 0) return;
    const [, head, row, tail = ''] = /^(.*?\nvalues )(.*?)(\non duplicate .*)?$/s.exec(sql) ?? [];
    const chunks = await this.queue.server.split(session, writes, ROWS);
    const valuesOf = (write: WriteColumns) =>
      names.map((name) => (name === 'now' ? now : write[name as keyof WriteColumns]));
    // The driver would send rows with values of different types as several statements. Only a caller needs `written`.
    const isBulk = !caller && tail === '' && writes.length >= MANY_RECORDS && areUniformRecords(writes);
    const written: (readonly WriteColumns[])[] = [];
    const runChunks = async (): Promise<void> => {
      for (const chunk of chunks) {
        if (isBulk && (await session.runBulk?.(sql, chunk.map(valuesOf)))) continue;
        await session.run(`${head}${chunk.map(() => row).join(', ')}${tail}`, chunk.flatMap(valuesOf));
        written.push(chunk);
      }
    };
    const undo = (): Promise<unknown> => this.#withKeys(session, written.flat(), this.#remover(session));
    await this.queue.server.writing(
      caller?.allOrNothing(runChunks, { writes: chunks.length, undo }) ??
        (chunks.length === 1 ? runChunks() : session.atomically(runChunks)),
    );
  }
}

function isCreate({ ifVersion, isCheck }: WriteColumns): boolean {
  return ifVersion === null && !isCheck;
}

function versionOf({ version = null }: SqlRow): string | null {
  return version === null ? null : String(version);
}

function hasPassed(row: SqlRow, column: 'due_at' | 'expires_at'): boolean {
  return Number(row[column] ?? Infinity) <= Number(row['now']);
}

function isExpired(row: SqlRow): boolean {
  return hasPassed(row, 'expires_at');
}

function isUnchanged(locked: SqlRow, found: SqlRow): boolean {
  return (
    versionOf(locked) === versionOf(found) && String(locked['updated_at']) === String(found['updated_at'])
  );
}
