import { type NewJob, UnserializableJobException } from '../../../contract/index.js';
import { areUniform } from '../../../contract/store.js';
import type { SqlSession, SqlValue } from '../executor/sql-executor.js';
import {
  columnsOf,
  delayMsOf,
  encodeStoredBody,
  hasGroup,
  type JobColumns,
  type NewJobColumns,
} from '../job-row.js';
import { classifyMysql } from './driver-errors.js';
import { escapedBytesOf, type MysqlServer, type Packing } from './mysql-server.js';
import { type CallersTransaction, uniqueKeyOf } from './sql-dialect.js';
import { all, first, type Statement } from './statement.js';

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
  readonly #pushedBy = new WeakMap<object, Map<string, string>>();
  #mayReadKeys = true;

  constructor(server: MysqlServer) {
    this.#server = server;
  }

  async insert(
    session: SqlSession,
    jobs: readonly NewJob[],
    caller?: CallersTransaction,
  ): Promise<boolean[]> {
    const candidates = caller === undefined ? jobs : await this.#withoutDuplicates(session, jobs, caller);
    const keyedIds = await this.#server.writing(this.#store(session, candidates, caller !== undefined));
    return jobs.map(({ id, header }) => header.uniqueKey === null || keyedIds.has(id));
  }

  /** Returns the ids of the stored jobs that have a unique key. */
  async #store(
    session: SqlSession,
    jobs: readonly NewJob[],
    mayWait: boolean,
  ): Promise<ReadonlySet<unknown>> {
    const keyedIds = new Set<unknown>();
    if (jobs.length === 0) return keyedIds;
    const { sql } = this.#server;
    const prefix = mayWait ? '' : WITHOUT_WAITING;
    const isGrouped = jobs.some(hasGroup);
    if (jobs.length >= MANY_JOBS && !isGrouped && areUniform(jobs)) {
      await this.#storeUniform(session, jobs, prefix);
      return keyedIds;
    }
    const statement = isGrouped ? sql.insertGrouped : sql.insert;
    const rows = jobs.map((job) => columnsOf(job));
    const chunks = await this.#server.split(session, rows, ROWS);
    const hasKeys = jobs.some(({ header }) => header.uniqueKey !== null);
    const storeChunks = async (): Promise<ReadonlySet<unknown>> => {
      for (const chunk of chunks) {
        const keyed = chunk.filter(({ uniqueKey }) => uniqueKey !== null);
        if (keyed.length > 0 && !mayWait) await this.#failIfKeyIsLocked(session, keyed);
        const { text, values } = withRows(statement, chunk);
        await session.run(prefix + text + (hasKeys ? UNLESS_HELD : ''), values);
        // No other connection sees these rows before the commit, so the rows that exist now are those that were stored.
        const ids = keyed.map(({ id }) => String(id));
        for (const id of await this.#existing(session, ids)) keyedIds.add(id);
      }
      return keyedIds;
    };
    return chunks.length === 1 && !hasKeys ? storeChunks() : session.atomically(storeChunks);
  }

  /** Prefers the bulk protocol, which spares the driver the escaping and the server the parsing of each row. */
  async #storeUniform(
    session: SqlSession,
    jobs: readonly [NewJob, ...NewJob[]],
    prefix: string,
  ): Promise<void> {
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
        if (await session.runBulk?.(prefix + prepared.sql, chunk.map(valuesOf))) continue;
        const { text, values } = withRows(withNumbers(prepared, { now, dueAt }), chunk);
        await session.run(prefix + text, values);
      }
    };
    return chunks.length === 1 ? storeChunks() : session.atomically(storeChunks);
  }

  async #existing(session: SqlSession, ids: readonly string[]): Promise<unknown[]> {
    if (ids.length === 0) return [];
    return (await all(session, this.#server.sql.stored, { ids })).map((row) => row['id']);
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
  async #withoutDuplicates(
    session: SqlSession,
    jobs: readonly NewJob[],
    caller: CallersTransaction,
  ): Promise<readonly NewJob[]> {
    const keys = [...new Set(jobs.map(keyOf))].filter((key) => key !== null);
    if (keys.length === 0) return jobs;
    // The caller's snapshot may still show a job that has finished, so the keys are read on a connection of the queue.
    // Without a connection or the permission to read them, the insert finds the duplicates.
    const held = new Set(await caller.outside((own) => this.#committedKeys(own, keys)).catch(() => []));

    const pushed = this.#pushedBy.get(caller.id) ?? new Map<string, string>();
    this.#pushedBy.set(caller.id, pushed);
    const earlier = keys.flatMap((key) => pushed.get(key) ?? []);
    // A rollback to a savepoint may have removed a job that this transaction pushed.
    const present = new Set<unknown>();
    for (const ids of await this.#server.split(session, earlier, TEXTS)) {
      for (const id of await this.#existing(session, ids)) present.add(id);
    }

    return jobs.filter((job) => {
      const key = keyOf(job);
      if (key === null) return true;
      if (held.has(key) || present.has(pushed.get(key))) return false;
      held.add(key);
      pushed.set(key, job.id);
      return true;
    });
  }

  async #committedKeys(session: SqlSession, keys: readonly string[]): Promise<(string | null)[]> {
    const { lockKeys } = this.#server.sql;
    const withoutLocking = { ...lockKeys, sql: lockKeys.sql.replace(/\nfor update .*$/, '') };
    const lists = await this.#server.split(session, keys, TEXTS);
    // A proxy that splits reads from writes sends a transaction to the primary.
    return session.atomically(async () => {
      const held: (string | null)[] = [];
      for (const list of lists) {
        held.push(...(await all(session, withoutLocking, { given: `[${list.join(',')}]` })).map(uniqueKeyOf));
      }
      return held;
    });
  }
}
