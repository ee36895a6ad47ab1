import type { ProbeResult, ServerReport } from '../../../contract/index.js';
import type { MysqlDialect } from '../dialects/mysql.dialect.js';
import { all, first, isTrue, type Statement, type Values } from '../dialects/statement.js';
import type { SqlRow } from '../executor/sql-executor.js';
import { seqsOf } from '../job-row.js';
import type { Table } from '../permissions.js';
import { failedAs } from '../server-errors.js';
import { retryWhileLocked } from '../waits.js';
import {
  describeConnection,
  HELD_SECONDS,
  type Inspector,
  type Lock,
  LOCK_WAIT_MS,
  type OnSession,
  STATEMENT_MS,
  timeAndRollBack,
  transactionOf,
} from './inspector.js';

const TIMEOUTS = `set session lock_wait_timeout = ${LOCK_WAIT_MS / 1_000} /*M! , session max_statement_time = ${STATEMENT_MS / 1_000} */`;

export class MysqlInspector implements Inspector {
  private readonly onSession: OnSession;

  constructor(
    onSession: OnSession,
    private readonly dialect: MysqlDialect,
  ) {
    let hasTimeouts = false;
    this.onSession = (work) =>
      onSession(async (session) => {
        if (!hasTimeouts) await session.run(TIMEOUTS);
        // After an error, the next session may have a new connection.
        hasTimeouts = false;
        const result = await work(session);
        hasTimeouts = true;
        return result;
      });
  }

  attempt(sql: string): Promise<ProbeResult> {
    return this.onSession((session) => timeAndRollBack(session, sql));
  }

  async holderOf(table: Table): Promise<Lock> {
    const { sql, tables } = this.dialect;
    const holder =
      (await this.#rowLockHolder([table])) ??
      (await this.#ifVisible(sql.tableLockHolder, { table: tables.prefix + table }));
    if (holder) return heldBy(holder);
    const oldest = await this.#ifVisible(sql.oldestTransaction);
    const hint = oldest ? `. The oldest transaction is in ${describeConnection(oldest)}` : '';
    return {
      message: `The server does not show this account who holds it${hint}`,
      mend: 'look for a migration, a backup or an open transaction in `show full processlist`. docs/operations/server-checks.md says how to make the holder visible',
    };
  }

  async findLock(tables: readonly Table[]): Promise<Lock | undefined> {
    const onRows = (table: unknown, { message, mend }: Lock): Lock => ({
      message: `has a lock on rows of ${String(table)}. ${message}`,
      mend,
    });
    const holder = await this.#rowLockHolder(tables);
    if (holder && Number(holder['seconds']) >= HELD_SECONDS)
      return onRows(holder['table_name'], heldBy(holder));
    if (!tables.includes('jobs') || !(await this.#hasLockedJobs())) return undefined;
    return onRows(`${this.dialect.tables.prefix}jobs`, await this.holderOf('jobs'));
  }

  async transactions(): Promise<Pick<ServerReport, 'oldestTransaction' | 'note'>> {
    const row = await this.#ifVisible(this.dialect.sql.oldestTransaction);
    if (row === undefined) return { note: 'Its transactions are hidden without the PROCESS privilege' };
    return { oldestTransaction: transactionOf(row) };
  }

  async isReadOnlyForOthers(): Promise<boolean> {
    return isTrue((await this.#ifVisible(this.dialect.sql.writeAccess))?.['is_read_only']);
  }

  /** A read-only server may reject a write before it checks the permission, so this reads the account's grants. */
  async isViewer(): Promise<boolean> {
    const grants = await this.onSession((session) => session.all('show grants'));
    return !grants.some((row) =>
      /^GRANT .*\b(ALL PRIVILEGES|INSERT)\b.* ON /.test(Object.values(row).join()),
    );
  }

  /** Workers skip locked rows, so no one is seen waiting. */
  async #hasLockedJobs(): Promise<boolean> {
    const { sampleJobs, tryRowLocks } = this.dialect.sql;
    const seqs = seqsOf(await this.onSession((session) => all(session, sampleJobs)));
    if (seqs.length === 0) return false;
    try {
      await retryWhileLocked(
        () => this.onSession((session) => all(session, tryRowLocks, { seqs })),
        2 * LOCK_WAIT_MS,
      );
      return false;
    } catch (error) {
      if (failedAs(error, 'locked')) return true;
      throw error;
    }
  }

  #rowLockHolder(tables: readonly Table[]): Promise<SqlRow | null | undefined> {
    const names = tables.map((table) => this.dialect.tables.prefix + table);
    return this.#ifVisible(this.dialect.sql.rowLockHolder, { tables: names });
  }

  /** Returns undefined if the server lacks the catalog, or hides it from this account. */
  async #ifVisible(statement: Statement, values: Values = {}): Promise<SqlRow | null | undefined> {
    const { schema } = this.dialect.tables;
    try {
      return await this.onSession((session) => first(session, statement, { schema, ...values }));
    } catch (error) {
      if (failedAs(error, 'forbidden', 'schema', 'refused')) return undefined;
      throw error;
    }
  }
}

function heldBy(holder: SqlRow): Lock {
  // Every open transaction that has used the table has a shared lock, so that one need not be the cause.
  const relation = isTrue(holder['is_shared'])
    ? 'One of the locks on that table is held by'
    : 'It is held by';
  return {
    message: `${relation} ${describeConnection(holder)}`,
    mend: `let that connection finish, or end it with \`kill ${Number(holder['pid'])}\``,
  };
}
