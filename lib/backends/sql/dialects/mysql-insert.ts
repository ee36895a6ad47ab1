import { areUniform, delayMsOf, type NewJob, UnserializableJobException } from '../../../contract/index.js';
import type { SqlRow, SqlSession, SqlValue } from '../executor/sql-executor.js';
import {
  columnsOf,
  encodeStoredBody,
  hasGroup,
  insertOf,
  type JobColumns,
  type NewJobColumns,
} from '../job-row.js';
import { classifyMysql, isDuplicateKey, lockTimeout } from './driver-errors.js';
import { canFence, FencedJobs, type FindJobs, type KeyedJob, mayFence } from './mysql-fences.js';
import { keyOf, KeyTurns, type ReadUncommitted, without } from './mysql-key-turns.js';
import { escapedBytesOf, type MysqlServer, type Packing, TEXTS } from './mysql-server.js';
import type { CallersTransaction } from './sql-dialect.js';
import { all, first, run, type Statement } from './statement.js';

/** Skips a row whose unique key is held. It cannot assign `seq`: MySQL rejects that for a row of the same statement (1869). */
const UNLESS_HELD = '\non duplicate key update id = id';

/** Makes MariaDB fail at once instead of waiting for a lock. MySQL has no such clause, and skips the comment. */
const WITHOUT_WAITING = '/*M! set statement innodb_lock_wait_timeout = 0 for */ ';

/** From this many jobs, reading the clock first costs less than computing the time in each row. */
const MANY_JOBS = 50;

const ROWS: Packing<NewJobColumns> = {
  textOf: ({ body, groupName }) => body + (groupName ?? ''),
  fixedBytes: 800,
  oversized({ body }, limitBytes, roomBytes) {
    throw new UnserializableJobException(
      `A job needs ${escapedBytesOf(body)} bytes in a SQL statement, but the server's max_allowed_packet of ` +
        `${limitBytes} bytes leaves room for ${roomBytes}. The job was not stored. Raise max_allowed_packet, or store ` +
        'large data elsewhere and pass a reference.',
    );
  },
};

type Identified = Pick<NewJobColumns, 'id' | 'queue' | 'uniqueKey'>;

/** Returns the first row with each key. */
function keyedAmong(rows: readonly Identified[]): KeyedJob[] {
  const firsts = new Map<string, KeyedJob>();
  for (const row of rows)
    if (row.uniqueKey !== null) firsts.getOrInsert(keyOf(row as KeyedJob), row as KeyedJob);
  return [...firsts.values()];
}

/** Keeps the rows without a key, and those of `keyed`. */
function withOnlyKeyed<Row extends Identified>(rows: readonly Row[], keyed: readonly KeyedJob[]): Row[] {
  const kept = new Set<object>(keyed);
  return rows.filter((row) => row.uniqueKey === null || kept.has(row));
}

function idsOf(jobs: readonly KeyedJob[]): string[] {
  return jobs.map(({ id }) => id);
}

function hasKey({ header }: NewJob): boolean {
  return header.uniqueKey !== null;
}

/** Writes shared numbers into a statement, so that the driver need not format them for each row. */
function withNumbers({ sql, names }: Statement, shared: JobColumns): Statement {
  const isOpen = (name: string): boolean => shared[name] === undefined || typeof shared[name] === 'string';
  let place = 0;
  return {
    sql: sql.replaceAll('?', () => {
      const name = names[place++] ?? '';
      return isOpen(name) ? '?' : String(shared[name]);
    }),
    names: names.filter(isOpen),
  };
}

/** Repeats the list of values of an insert for each row. */
function withRows(
  { sql, names }: Statement,
  rows: readonly JobColumns[],
): { text: string; values: SqlValue[] } {
  const start = sql.indexOf('(', sql.indexOf('\nvalues'));
  const list = sql.slice(start);
  const values: SqlValue[] = [];
  for (const columns of rows) for (const name of names) values.push(columns[name] ?? null);
  return { text: sql.slice(0, start) + rows.map(() => list).join(', '), values };
}

/** Stores jobs on MySQL and MariaDB, with many rows in each statement. */
export class MysqlInserter {
  readonly #server: MysqlServer;
  readonly #turns: KeyTurns;
  /** Whether each database user of the application has the permissions for fences. */
  readonly #mayFence = new Map<unknown, boolean>();
  #mayReadKeys = true;

  constructor(server: MysqlServer) {
    this.#server = server;
    this.#turns = new KeyTurns(server);
  }

  async insert(
    session: SqlSession,
    jobs: readonly NewJob[],
    caller?: CallersTransaction,
  ): Promise<boolean[]> {
    const keyedIds = await this.#server.writing(
      caller === undefined ? this.#store(session, jobs) : this.#storeFor(caller, session, jobs),
    );
    return jobs.map(({ id, header }) => header.uniqueKey === null || keyedIds.has(id));
  }

  /** Returns the ids of the stored jobs that have a unique key. */
  async #store(session: SqlSession, jobs: readonly NewJob[]): Promise<ReadonlySet<unknown>> {
    const keyedIds = new Set<unknown>();
    if (jobs.length === 0) return keyedIds;
    if (jobs.length >= MANY_JOBS && !jobs.some(hasGroup) && areUniform(jobs)) {
      await this.#storeUniform(session, jobs);
      return keyedIds;
    }
    const statement = this.#server.sql[insertOf(jobs)];
    const rows = jobs.map((job) => columnsOf(job));
    const chunks = await this.#server.split(session, rows, ROWS);
    const storeChunks = async (): Promise<ReadonlySet<unknown>> => {
      for (const chunk of chunks)
        for (const id of await this.#storeChunk(session, statement, chunk)) keyedIds.add(id);
      return keyedIds;
    };
    return chunks.length === 1 && !jobs.some(hasKey) ? storeChunks() : session.atomically(storeChunks);
  }

  async #storeChunk(
    session: SqlSession,
    statement: Statement,
    chunk: readonly NewJobColumns[],
  ): Promise<unknown[]> {
    const insert = (rows: readonly NewJobColumns[], tail = ''): Promise<number> => {
      const { text, values } = withRows(statement, rows);
      return session.run(WITHOUT_WAITING + text + tail, values);
    };
    const keyed = keyedAmong(chunk);
    if (keyed.length === 0) return insert(chunk).then(() => []);
    const unlessHeld = async (): Promise<unknown[]> => {
      await insert(chunk, UNLESS_HELD);
      // No other connection sees these rows before the commit, so the rows that exist now are those that were stored.
      return this.#existing(session, idsOf(keyed));
    };
    if (!this.#mayReadKeys || (await this.#server.isMariadb(session))) return unlessHeld();
    // An insert on MySQL waits for at least a second, and could deadlock with the application's transaction meanwhile. It meets
    // no lock if it has the turn of each key, and if it lacks `on duplicate key`, which locks the next entry of the index too.
    return this.#turns.during(session, keyed, async (hasTurn) => {
      if (!hasTurn) throw lockTimeout('Another push is taking one of the unique keys.');
      const holders = await this.#lockHolders(session, keyed);
      if (holders === null) return unlessHeld();
      const free = without(keyed, holders);
      const rows = withOnlyKeyed(chunk, free);
      try {
        if (rows.length > 0) await insert(rows);
      } catch (error) {
        // A retry of a failed job takes its key without a turn.
        if (isDuplicateKey(error)) return unlessHeld();
        throw error;
      }
      // An earlier call may have stored the same job.
      return [...idsOf(free), ...holders.map(({ id }) => String(id))];
    });
  }

  /** The same in the application's transaction, where an insert waits for a lock as long as that session does. */
  #storeFor(
    caller: CallersTransaction,
    session: SqlSession,
    jobs: readonly NewJob[],
  ): Promise<ReadonlySet<unknown>> {
    const rows = jobs.map((job) => ({ job, id: job.id, queue: job.queue, uniqueKey: job.header.uniqueKey }));
    const keyed = keyedAmong(rows);
    const store = (free: readonly KeyedJob[], read: ReadUncommitted | null) => {
      const stored = withOnlyKeyed(rows, free).map(({ job }) => job);
      return this.#write(caller, session, stored, { keyed: free, read });
    };
    return keyed.length === 0 ? store([], null) : this.#turns.take(caller, keyed, store);
  }

  async #write(
    caller: CallersTransaction,
    session: SqlSession,
    jobs: readonly NewJob[],
    { keyed, read }: { readonly keyed: readonly KeyedJob[]; readonly read: ReadUncommitted | null },
  ): Promise<ReadonlySet<unknown>> {
    if (jobs.length === 0) return new Set();
    const isFenced = read !== null && (await this.#canFence(caller, session, keyed));
    const fenced = isFenced ? new FencedJobs(session, this.#server, keyed) : null;
    const statement = await this.#insertFor(session, jobs);
    const rows = jobs.map((job): NewJobColumns => {
      const columns = columnsOf(job, encodeStoredBody(job.body, caller));
      const { uniqueKey } = job.header;
      return fenced && uniqueKey !== null
        ? { ...columns, uniqueKey: fenced.lowerFenceOf(uniqueKey) }
        : columns;
    });
    const chunks = await this.#server.split(session, rows, ROWS);
    const written: string[] = [];
    // Under serializable, a read in the caller's transaction would lock the gap into which every new job goes. But only that
    // transaction knows for certain that one of its rows is missing.
    const found = async (find: FindJobs): Promise<ReadonlySet<string>> => {
      const seen = new Set(await read?.((own) => find(own, keyed)).catch(() => []));
      const unseen = keyed.filter(({ id }) => !seen.has(id));
      return seen.union(new Set(await find(session, unseen)));
    };
    const storeChunks = async (): Promise<ReadonlySet<unknown>> => {
      for (const chunk of chunks) {
        const { text, values } = withRows(statement, chunk);
        await session.run(text + (keyed.length > 0 && !fenced ? UNLESS_HELD : ''), values);
        for (const { id } of chunk) written.push(String(id));
      }
      if (fenced === null) return found((reader, some) => this.#existing(reader, idsOf(some)));
      await found(fenced.findInserted);
      await fenced.moveToKeys();
      const holders = await found(fenced.findHolders);
      await fenced.remove(keyed.filter(({ id }) => !holders.has(id)));
      return holders;
    };
    const undo = async (): Promise<void> => {
      // The failure may be a permission that was revoked.
      this.#mayFence.delete(caller.user);
      const removed = await fenced?.remove();
      const left = written.filter((id) => !removed?.has(id));
      for (const ids of left.length === 0 ? [] : await this.#server.split(session, left, TEXTS))
        await run(session, this.#server.sql.unstore, { ids });
    };
    return caller.allOrNothing(storeChunks, { writes: chunks.length, undo });
  }

  async #canFence(
    { user }: CallersTransaction,
    session: SqlSession,
    keyed: readonly KeyedJob[],
  ): Promise<boolean> {
    if (keyed.length === 0 || !keyed.every(({ uniqueKey }) => canFence(uniqueKey))) return false;
    if (!this.#mayFence.has(user)) this.#mayFence.set(user, await mayFence(session, this.#server));
    return this.#mayFence.get(user) === true;
  }

  async #insertFor(session: SqlSession, jobs: readonly NewJob[]): Promise<Statement> {
    const { sql } = this.#server;
    if (jobs.length < MANY_JOBS || jobs.some(hasGroup) || !areUniform(jobs)) return sql[insertOf(jobs)];
    const now = Number((await first(session, sql.now))?.['now']);
    const dueAt = now + delayMsOf(jobs[0].delaySeconds);
    return withNumbers(sql.insertUniform, { ...columnsOf(jobs[0]), now, dueAt });
  }

  /** Prefers the bulk protocol, which spares the driver the escaping and the server the parsing of each row. */
  async #storeUniform(session: SqlSession, jobs: readonly [NewJob, ...NewJob[]]): Promise<void> {
    const { sql } = this.#server;
    const now = Number((await first(session, sql.now))?.['now']);
    const dueAt = now + delayMsOf(jobs[0].delaySeconds);
    const rows = jobs.map(({ id, queue, body }) => ({
      id,
      queue,
      uniqueKey: null,
      dueAt,
      now,
      body: encodeStoredBody(body),
    }));
    const chunks = await this.#server.split(session, rows, ROWS);
    // The times stay out of the text of a prepared statement, so that later pushes can reuse it.
    const prepared = withNumbers(sql.insertUniform, columnsOf(jobs[0]));
    const valuesOf = (row: JobColumns): SqlValue[] => prepared.names.map((name) => row[name] ?? null);
    const storeChunks = async (): Promise<void> => {
      for (const chunk of chunks) {
        if (await session.runBulk?.(WITHOUT_WAITING + prepared.sql, chunk.map(valuesOf))) continue;
        const { text, values } = withRows(withNumbers(prepared, { now, dueAt }), chunk);
        await session.run(WITHOUT_WAITING + text, values);
      }
    };
    return chunks.length === 1 ? storeChunks() : session.atomically(storeChunks);
  }

  async #existing(session: SqlSession, ids: readonly string[]): Promise<string[]> {
    if (ids.length === 0) return [];
    const found: string[] = [];
    for (const list of await this.#server.split(session, ids, TEXTS)) {
      for (const row of await all(session, this.#server.sql.stored, { ids: list }))
        found.push(String(row['id']));
    }
    return found;
  }

  /** Fails at once if a key is locked. Returns null for a producer that may not read the keys. Its insert does the waiting. */
  async #lockHolders(session: SqlSession, keyed: readonly KeyedJob[]): Promise<readonly SqlRow[] | null> {
    try {
      return await all(session, this.#server.sql.lockKeys, { given: `[${keyed.map(keyOf).join(',')}]` });
    } catch (error) {
      if (classifyMysql(error) !== 'forbidden') throw error;
      this.#mayReadKeys = false;
      return null;
    }
  }
}
