import { InvalidQueueArgumentException, ServerRefused } from '../../../contract/index.js';
import { AUTOINC_READ_FAILED } from '../dialects/driver-errors.js';
import type { CallersTransaction } from '../dialects/sql-dialect.js';
import type { SqlRow, SqlValue, Statements } from '../executor/sql-executor.js';
import { withoutValues } from '../server-errors.js';
import { type AdaptedTransaction, has, invalidTransaction, notInTransaction } from './client-adapters.js';
import { type CheckedSession, otherDatabase, readFacts } from './portable-session.js';

/** These texts show what the driver and the session's character sets do to a value. Each ends in an ASCII letter. */
const ASCII_SAMPLE = '{[~]}a';
const UNICODE_SAMPLE = 'é😀a';

/** Only MariaDB can tell. With autocommit off, every statement is in a transaction. */
const IS_OPEN = '/*M! , @@in_transaction or not @@autocommit as open */';

/** Containers can share their host name, port and folder. The end of a UUID of MariaDB is the same until the server restarts. */
const SERVER = `/*! @@hostname, @@port, @@datadir */ /*!80001 , @@server_uuid */ /*M! , substr(convert(uuid() using utf8mb4), 20) */`;

/** Other databases skip the comments, so the statement does not abort a transaction of PostgreSQL. */
const factsWith = (sample: string): string => `select 1 as one
  /*! , concat(hex(concat_ws(' ', */ ${SERVER} /*! )), ' ', hex(coalesce(database(), ''))) as id,
  @@session.sql_mode as modes, connection_id() as connection, hex(current_user()) as account,
  @@session.unique_checks + 0 as checks, @@innodb_rollback_on_timeout + 0 as rollsback,
  hex('${ASCII_SAMPLE}') as bytes, hex(convert('${ASCII_SAMPLE}' using utf8mb4)) as plain,
  hex(convert('${sample}' using utf8mb4)) as sample */ ${IS_OPEN} limit 1`;

export const MYSQL_FACTS = factsWith('');

/** Splits the `id` of these facts. The database is the one that the session has selected. */
export function partsOfMysqlId(id: unknown): Record<'server' | 'database', string | undefined> {
  const [server, database] = String(id).split(' ');
  return { server, database };
}

/** The errors with which MySQL rejects a text that the session's character set lacks. */
const CANNOT_CONVERT: readonly unknown[] = [1300, 1977, 3854, 3988];

/** The errors after which InnoDB has rolled back the whole transaction: changed since it was read, too many locks, and deadlock. */
const ROLLS_BACK_ALL: readonly unknown[] = [1020, 1206, 1213];
const LOCK_WAIT_TIMEOUT = 1205;

const SAVEPOINT = 'savepoint kinetis_queue';

/** Without unique checks, InnoDB may miss a duplicate key, and MariaDB may roll back the transaction after an error. */
const CHECKED_WRITE = '/*M! set statement unique_checks = 1 for */ $1 /*+ set_var(unique_checks = 1) */';

const rolledBack = new WeakSet<object>();

/** Whether the server has rolled back the application's whole transaction with this error. */
export function hasRolledBack(error: unknown): boolean {
  return error instanceof Error && rolledBack.has(error);
}

const hexOf = (text: string): string => Buffer.from(text).toString('hex').toUpperCase();

/** Rejects a session in which values cannot be sent safely. */
export async function checkMysql(
  statements: Statements,
  { lacksSavepoints = false }: AdaptedTransaction,
): Promise<CheckedSession> {
  const facts = await readFacts(statements, factsWith(UNICODE_SAMPLE)).catch((error: unknown) => {
    if (!has<{ errno: unknown }>(error, 'errno') || !CANNOT_CONVERT.includes(error.errno)) throw error;
    return readFacts(statements, MYSQL_FACTS);
  });
  if (facts['id'] === undefined) throw otherDatabase();
  if (String(facts['modes']).includes('NO_BACKSLASH_ESCAPES')) {
    throw invalidTransaction(
      'a session with the sql_mode NO_BACKSLASH_ESCAPES',
      'The client libraries escape values with backslashes, so this mode would allow SQL injection. Remove the mode, or ' +
        'push outside the transaction.',
    );
  }
  if ([facts['bytes'], facts['plain']].some((hex) => String(hex).toUpperCase() !== hexOf(ASCII_SAMPLE))) {
    throw invalidTransaction(
      'a session whose character set changes ASCII text',
      'Connect with the character set utf8mb4, or push outside the transaction.',
    );
  }
  return new MysqlSession(statements, facts, lacksSavepoints);
}

/** A statement that fails undoes itself, so only a push of several statements needs a savepoint. */
class MysqlSession implements CheckedSession {
  readonly id: unknown;
  readonly connectionId: string;
  readonly user: unknown;
  readonly asciiOnly: boolean;
  readonly #raw: Statements;
  readonly #facts: SqlRow;
  readonly #lacksSavepoints: boolean;
  #sent = 0;
  #written = 0;

  constructor(raw: Statements, facts: SqlRow, lacksSavepoints: boolean) {
    this.id = facts['id'];
    this.connectionId = String(facts['connection']);
    this.user = facts['account'];
    this.asciiOnly = facts['sample'] !== hexOf(UNICODE_SAMPLE);
    this.#raw = raw;
    this.#facts = facts;
    this.#lacksSavepoints = lacksSavepoints;
  }

  readonly statements: Statements = {
    run: async (sql, values) => {
      const text = Number(this.#facts['checks']) === 0 ? sql.replace(/^(insert|update)/, CHECKED_WRITE) : sql;
      // The word is reserved in MariaDB's sql_mode ORACLE.
      const changed = await this.#send('run', text.replaceAll(/\bbody\b/g, '`body`'), values);
      this.#written += 1;
      return changed;
    },
    // The limit overrides the session's sql_select_limit.
    all: (sql, values) => this.#send('all', `${sql} limit ${Number.MAX_SAFE_INTEGER}`, values),
  };

  readonly assertOpen = async (): Promise<void> => {
    if (this.#facts['open'] !== undefined) {
      const facts =
        this.#sent === 0 ? this.#facts : await readFacts(this.#raw, `select 1 as one ${IS_OPEN} limit 1`);
      if (Number(facts['open']) !== 1) throw notInTransaction();
    } else if (!this.#lacksSavepoints) {
      // Outside a transaction, the release fails. Both are sent at once, because it would drop a savepoint between them.
      const send = (sql: string): Promise<number> => this.#send('run', sql);
      const [set, released] = await Promise.allSettled([send(SAVEPOINT), send(`release ${SAVEPOINT}`)]);
      if (set.status === 'rejected') throw set.reason;
      // A query function may have swapped the two.
      if (released.status === 'rejected') await send(`release ${SAVEPOINT}`);
    }
  };

  readonly allOrNothing: CallersTransaction['allOrNothing'] = async (work, { writes, undo }) => {
    const written = this.#written;
    const others = writes > 1 && !this.#lacksSavepoints ? await this.#countOthers() : Number.NaN;
    // It is never released, because that would drop the later savepoints of the application. The next one replaces it.
    if (!Number.isNaN(others)) await this.#send('run', SAVEPOINT);
    try {
      return await work();
    } catch (error) {
      const hasEnded = hasRolledBack(error) || error instanceof InvalidQueueArgumentException;
      if (this.#written === written || hasEnded) throw error;
      if (await this.#tryToUndo(others, undo).catch(() => false)) throw error;
      // Nothing else makes the commit fail. After a plain rollback, it would succeed without the application's writes.
      await this.#send('run', 'kill connection_id()').catch(() => undefined);
      throw new ServerRefused(
        'push(): a statement failed after some of the jobs were written, and they could not be removed. The queue ' +
          'closed your connection, which rolled back your whole transaction. Run it again from the start.',
        { cause: withoutValues(error) },
      );
    }
  };

  /** Rolls back to the savepoint only if the application has sent nothing since then. */
  async #tryToUndo(others: number, undo: () => Promise<unknown>): Promise<boolean> {
    if ((await this.#countOthers()) !== others) return undo().then(() => true);
    await this.#send('run', `rollback to ${SAVEPOINT}`);
    return (await this.#countOthers()) === others;
  }

  /** Counts the statements that others have sent on the connection. NaN means that the server does not say. */
  async #countOthers(): Promise<number> {
    const [row] = await this.#send('all', "show session status like 'Questions'").catch(() => []);
    return Number(row?.['Value']) - this.#sent;
  }

  async #send<Mode extends 'run' | 'all'>(
    mode: Mode,
    sql: string,
    values?: readonly SqlValue[],
  ): Promise<Awaited<ReturnType<Statements[Mode]>>> {
    this.#sent += 1;
    try {
      return (await this.#raw[mode](sql, values)) as Awaited<ReturnType<Statements[Mode]>>;
    } catch (error) {
      if (has<{ errno: unknown }>(error, 'errno') && (await this.#isRolledBackBy(error.errno)))
        rolledBack.add(error);
      throw error;
    }
  }

  async #isRolledBackBy(errno: unknown): Promise<boolean> {
    if (errno === LOCK_WAIT_TIMEOUT) return Number(this.#facts['rollsback']) === 1;
    if (errno !== AUTOINC_READ_FAILED) return ROLLS_BACK_ALL.includes(errno);
    // Only the session shows whether this was a timeout or a deadlock. If it does not respond, its transaction is lost.
    const sql = 'select /*M! @@in_transaction and */ 1 as open limit 1';
    const [row] = await this.#send('all', sql).catch(() => []);
    return Number(row?.['open']) !== 1;
  }
}
