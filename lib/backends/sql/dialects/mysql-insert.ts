import { type NewJob, UnserializableJobException } from '../../../contract/index.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { columnsOf, type NewJobColumns } from '../job-row.js';
import { uniqueKeyOf } from './common-dialect.js';
import { classifyMysql } from './driver-errors.js';
import { escapedBytesOf, type MysqlServer, type Packing } from './mysql-server.js';
import type { MysqlStatements } from './mysql.dialect.js';
import { all, type CallersTransaction, type SqlDialect } from './sql-dialect.js';

type Rows = readonly NewJobColumns[];

/** Leaves a row alone whose unique key is there already. Not `seq`: MySQL refuses that for a row of the same statement (1869). */
const UNLESS_TAKEN = '\non duplicate key update id = id';

/** Makes MariaDB fail at once instead of waiting for a lock. MySQL has no such clause, and skips the comment. */
const WITHOUT_WAITING = '/*M! set statement innodb_lock_wait_timeout = 0 for */ ';

const ROWS: Packing<NewJobColumns> = {
  textOf: ({ body }) => body,
  fixedBytes: 800,
  oversized({ body }, limitBytes, roomBytes) {
    throw new UnserializableJobException(
      `A job needs ${escapedBytesOf(body)} bytes in a SQL statement, but the server's max_allowed_packet of ` +
        `${limitBytes} bytes leaves room for ${roomBytes}. The job was not stored. Raise max_allowed_packet, or store ` +
        'large data elsewhere and pass a reference.',
    );
  },
};

/** Stores jobs by statements of many rows. */
export function insertOnMysql(sql: MysqlStatements, server: MysqlServer): SqlDialect['insert'] {
  const { sql: text, names } = sql.insert;
  const start = text.indexOf('(', text.indexOf('\nvalues'));
  const [head, row] = [text.slice(0, start), text.slice(start)];
  const failIfKeyIsLocked = keyProbe(sql, server);
  const withoutDuplicates = duplicateFilter(sql, server);

  async function insert(
    session: SqlSession,
    jobs: readonly NewJob[],
    inCallersTransaction: boolean,
  ): Promise<readonly boolean[]> {
    if (jobs.length === 0) return [];
    const chunks = await server.split(
      session,
      jobs.map((job) => columnsOf(job)),
      ROWS,
    );
    const isPlain = jobs.every(({ header }) => header.uniqueKey === null);
    const insertAll = (rows: Rows): Promise<number> =>
      session.run(
        `${inCallersTransaction ? '' : WITHOUT_WAITING}${head}${rows.map(() => row).join(', ')}${isPlain ? '' : UNLESS_TAKEN}`,
        rows.flatMap((columns) => names.map((name) => columns[name] ?? null)),
      );
    if (chunks.length === 1 && isPlain) {
      await insertAll(chunks.flat());
      return jobs.map(() => true);
    }
    return session.atomically(async () => {
      const found = new Set<unknown>();
      for (const chunk of chunks) {
        const keyed = chunk.filter(({ uniqueKey }) => uniqueKey !== null);
        if (keyed.length > 0 && !inCallersTransaction) await failIfKeyIsLocked(session, keyed);
        await insertAll(chunk);
        if (keyed.length === 0) continue;
        // Nobody else sees these rows before the commit, so what is there now is what was stored.
        const ids = keyed.map(({ id }) => id ?? null);
        for (const stored of await all(session, sql.stored, { ids })) found.add(stored['id']);
      }
      return jobs.map(({ id, header }) => header.uniqueKey === null || found.has(id));
    });
  }

  return async (session, jobs, { caller } = {}) => {
    if (caller === undefined) return server.writing(insert(session, jobs, false));
    const candidates = await withoutDuplicates(session, jobs, caller);
    const applied = await server.writing(insert(session, candidates, true));
    const stored = new Set(candidates.filter((_, index) => applied[index]));
    return jobs.map((job) => stored.has(job));
  };
}

/** An insert on MySQL waits at least a second for a locked key, but a locking read can fail at once. */
function keyProbe(
  sql: MysqlStatements,
  server: MysqlServer,
): (session: SqlSession, rows: Rows) => Promise<void> {
  let isAllowed = true;
  return async (session, rows) => {
    if (!isAllowed || (await server.isMariadb(session))) return;
    try {
      await all(session, sql.lockKeys, {
        given: JSON.stringify(rows.map(({ queue, uniqueKey }) => [queue, uniqueKey])),
      });
    } catch (error) {
      if (classifyMysql(error) !== 'forbidden') throw error;
      // A producer that may not read the keys can still push. Its insert does the waiting.
      isAllowed = false;
    }
  };
}

const TEXTS: Packing<string> = { textOf: (text) => text, fixedBytes: 4, oversized: (text) => text };

function keyOf({ queue, header }: NewJob): string | null {
  return uniqueKeyOf({ queue, unique_key: header.uniqueKey });
}

/**
 * Returns a function that leaves out the jobs that are certainly duplicates. When InnoDB rejects a duplicate, it locks the
 * existing job and the gaps next to it, which would block unrelated pushes until the caller's transaction ends.
 */
export function duplicateFilter(
  sql: MysqlStatements,
  server: MysqlServer,
): (session: SqlSession, jobs: readonly NewJob[], caller: CallersTransaction) => Promise<readonly NewJob[]> {
  /** For each transaction, the id of the job that it last pushed with each key. */
  const pushedBy = new WeakMap<object, Map<string, string>>();

  /** The caller's snapshot may still show a job that has finished, so this reads on a connection of the queue. */
  function committedKeys(caller: CallersTransaction, keys: readonly string[]): Promise<(string | null)[]> {
    return caller.outside(async (session) => {
      const lists = await server.split(session, keys, TEXTS);
      // A proxy that splits reads from writes sends a transaction to the primary.
      return session.atomically(async () => {
        const held: (string | null)[] = [];
        for (const list of lists) {
          for (const row of await all(session, sql.heldKeys, { given: `[${list.join(',')}]` })) {
            held.push(uniqueKeyOf(row));
          }
        }
        return held;
      });
    });
  }

  return async (session, jobs, caller) => {
    const keys = [...new Set(jobs.map(keyOf))].filter((key) => key !== null);
    if (keys.length === 0) return jobs;
    // Without a connection or the right to read the keys, the insert finds the duplicates.
    const taken = new Set(await committedKeys(caller, keys).catch(() => []));

    const pushed = pushedBy.get(caller.id) ?? new Map<string, string>();
    pushedBy.set(caller.id, pushed);
    const earlier = keys.flatMap((key) => pushed.get(key) ?? []);
    // A rollback to a savepoint may have removed a job that this transaction pushed.
    const present = new Set<unknown>();
    for (const ids of earlier.length === 0 ? [] : await server.split(session, earlier, TEXTS)) {
      for (const row of await all(session, sql.stored, { ids })) present.add(row['id']);
    }

    return jobs.filter((job) => {
      const key = keyOf(job);
      if (key === null) return true;
      if (taken.has(key) || present.has(pushed.get(key))) return false;
      taken.add(key);
      pushed.set(key, job.id);
      return true;
    });
  };
}
