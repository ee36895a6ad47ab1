import { areUniform, delayMsOf, type NewJob, UnserializableJobException } from '../../../contract/index.js';
import type { SqlSession, SqlValue } from '../executor/sql-executor.js';
import {
  columnsOf,
  encodeStoredBody,
  hasGroup,
  insertOf,
  type JobColumns,
  type NewJobColumns,
} from '../job-row.js';
import { classifyMysql } from './driver-errors.js';
import { escapedBytesOf, type MysqlServer, type Packing } from './mysql-server.js';
import { type CallersTransaction, uniqueKeyOf } from './sql-dialect.js';
import { all, first, run, type Statement } from './statement.js';

/** Skips a row whose unique key is held. It cannot assign `seq`: MySQL rejects that for a row of the same statement (1869). */
const UNLESS_HELD = '\non duplicate key update id = id';

/** Makes MariaDB fail at once instead of waiting for a lock. MySQL has no such clause, and skips the comment. */
const WITHOUT_WAITING = '/*M! set statement innodb_lock_wait_timeout = 0 for */ ';

/** From this many jobs, reading the clock first costs less than computing the time in each row. */
const MANY_JOBS = 50;

const TEXTS: Packing<string> = { textOf: (text) => text, fixedBytes: 4 };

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

function keyOf({ queue, header }: NewJob): string | null {
  return uniqueKeyOf({ queue, unique_key: header.uniqueKey });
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
  /** For each transaction of the application, the id of the job that it last pushed with each key. */
  readonly #pushedBy = new WeakMap<object, Map<string | null, string>>();
  #mayReadKeys = true;

  constructor(server: MysqlServer) {
    this.#server = server;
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
    const hasKeys = jobs.some(hasKey);
    const storeChunks = async (): Promise<ReadonlySet<unknown>> => {
      for (const chunk of chunks) {
        const keyed = chunk.filter(({ uniqueKey }) => uniqueKey !== null);
        if (keyed.length > 0) await this.#failIfKeyIsLocked(session, keyed);
        const { text, values } = withRows(statement, chunk);
        await session.run(WITHOUT_WAITING + text + (hasKeys ? UNLESS_HELD : ''), values);
        // No other connection sees these rows before the commit, so the rows that exist now are those that were stored.
        const ids = keyed.map(({ id }) => String(id));
        for (const id of await this.#existing(session, ids)) keyedIds.add(id);
      }
      return keyedIds;
    };
    return chunks.length === 1 && !hasKeys ? storeChunks() : session.atomically(storeChunks);
  }

  /** The same in the application's transaction, where an insert waits for a lock as long as that session does. */
  async #storeFor(
    caller: CallersTransaction,
    session: SqlSession,
    given: readonly NewJob[],
  ): Promise<ReadonlySet<unknown>> {
    const jobs = await this.#withoutDuplicates(given, caller);
    if (jobs.length === 0) return new Set();
    const { sql } = this.#server;
    const statement = await this.#insertFor(session, jobs);
    const rows = jobs.map((job) => columnsOf(job, encodeStoredBody(job.body, caller)));
    const chunks = await this.#server.split(session, rows, ROWS);
    const keyed = jobs.filter(hasKey);
    const written: string[] = [];
    const storeChunks = async (): Promise<ReadonlySet<unknown>> => {
      for (const chunk of chunks) {
        const { text, values } = withRows(statement, chunk);
        await session.run(text + (keyed.length > 0 ? UNLESS_HELD : ''), values);
        for (const { id } of chunk) written.push(String(id));
      }
      // Under serializable, a read in the caller's transaction would lock the gap into which every new job goes.
      const holders = await this.#holders(caller, keyed, 'uncommitted');
      const unknown = keyed.flatMap((job) => (holders.has(keyOf(job)) ? [] : job.id));
      return new Set([...holders.values(), ...(await this.#existing(session, unknown))]);
    };
    const undo = async (): Promise<void> => {
      for (const ids of await this.#server.split(session, written, TEXTS))
        await run(session, sql.unstore, { ids });
    };
    return caller.allOrNothing(storeChunks, { writes: chunks.length, undo });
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
    const rows = jobs.map(({ id, queue, body }) => ({ id, queue, dueAt, now, body: encodeStoredBody(body) }));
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

  async #existing(session: SqlSession, ids: readonly string[]): Promise<unknown[]> {
    if (ids.length === 0) return [];
    const found: unknown[] = [];
    for (const list of await this.#server.split(session, ids, TEXTS)) {
      for (const row of await all(session, this.#server.sql.stored, { ids: list })) found.push(row['id']);
    }
    return found;
  }

  /** An insert on MySQL waits at least a second for a locked key, but a locking read can fail at once. */
  async #failIfKeyIsLocked(session: SqlSession, rows: readonly NewJobColumns[]): Promise<void> {
    if (!this.#mayReadKeys || (await this.#server.isMariadb(session))) return;
    try {
      const given = JSON.stringify(rows.map(({ queue, uniqueKey }) => [queue, uniqueKey]));
      await all(session, this.#server.sql.lockKeys, { given });
    } catch (error) {
      if (classifyMysql(error) !== 'forbidden') throw error;
      // A producer that may not read the keys can still push. Its insert does the waiting.
      this.#mayReadKeys = false;
    }
  }

  /**
   * Leaves out the jobs that are certainly duplicates. When InnoDB rejects a duplicate, it locks the existing job and the
   * gaps next to it, which would block unrelated pushes until the caller's transaction ends.
   */
  async #withoutDuplicates(jobs: readonly NewJob[], caller: CallersTransaction): Promise<readonly NewJob[]> {
    const keyed = jobs.filter(hasKey);
    if (keyed.length === 0) return jobs;
    // The caller's snapshot may still show a job that has finished, so the keys are read on a connection of the queue.
    const held = new Set((await this.#holders(caller, keyed, 'committed')).keys());

    const pushed = this.#pushedBy.getOrInsert(caller.id, new Map());
    // A rollback to a savepoint may have removed a job that this transaction pushed.
    const earlier = keyed.filter((job) => pushed.has(keyOf(job)));
    for (const [key, id] of await this.#holders(caller, earlier, 'uncommitted')) {
      if (pushed.get(key) === id) held.add(key);
    }

    return jobs.filter((job) => {
      const key = keyOf(job);
      if (key === null) return true;
      if (held.has(key)) return false;
      held.add(key);
      pushed.set(key, job.id);
      return true;
    });
  }

  /**
   * Returns the id of the job that holds each of these jobs' keys. It reads without locks on a connection of the queue, and
   * finds nothing if there is no connection or no permission.
   */
  async #holders(
    caller: CallersTransaction,
    jobs: readonly NewJob[],
    level: 'committed' | 'uncommitted',
  ): Promise<ReadonlyMap<string | null, string>> {
    const holders = new Map<string | null, string>();
    if (jobs.length === 0) return holders;
    const { lockKeys } = this.#server.sql;
    const withoutLocking = { ...lockKeys, sql: lockKeys.sql.replace(/\nfor update .*$/, '') };
    const read = async (own: SqlSession): Promise<void> => {
      const lists = await this.#server.split(
        own,
        [...new Set(jobs.flatMap((job) => keyOf(job) ?? []))],
        TEXTS,
      );
      // This applies only to the next transaction.
      if (level === 'uncommitted') await own.run('set transaction isolation level read uncommitted');
      // A proxy that splits reads from writes sends a transaction to the primary.
      await own.atomically(async () => {
        for (const list of lists) {
          const rows = await all(own, withoutLocking, { given: `[${list.join(',')}]` });
          for (const row of rows) holders.set(uniqueKeyOf(row), String(row['id']));
        }
      });
    };
    await caller.outside(read).catch(() => undefined);
    return holders;
  }
}
