import type { ProbeResult, ServerReport } from '../../../contract/index.js';
import { sleep } from '../../../internal/time.js';
import type { MysqlDialect } from '../dialects/mysql.dialect.js';
import { all, first, isTrue, type Statement, type Values } from '../dialects/statement.js';
import type { SqlRow } from '../executor/sql-executor.js';
import { seqsOf } from '../job-row.js';
import type { Table } from '../permissions.js';
import { failedAs } from '../server-errors.js';
import { storageFaultOf } from '../storage-errors.js';
import {
  describeConnection,
  FETCH_SECONDS,
  type FoundLock,
  HELD_SECONDS,
  type Inspector,
  type Lock,
  LOCK_WAIT_MS,
  MAY_BE_HANDLER,
  type OnSession,
  STATEMENT_MS,
  timeAndRollBack,
  transactionOf,
} from './inspector.js';

const TIMEOUTS = `set session lock_wait_timeout = ${LOCK_WAIT_MS / 1_000} /*M! , session max_statement_time = ${STATEMENT_MS / 1_000} */`;
/** A job's row must be locked and unchanged in this many samples, a second apart. */
const SAMPLES = 3;

export class MysqlInspector implements Inspector {
  /**
   * A row of half a page meets a full disk when real jobs do. It must not be larger: InnoDB would store it on pages of its own,
   * and aborts the server if it then lacks the room to roll that back.
   */
  readonly testBody = "rpad('{}', 7600, ' ')";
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

  /** The probe commits nothing, so only other connections show this. */
  async findSilentFault(): Promise<ProbeResult | undefined> {
    const stuck = await this.#ifVisible(this.dialect.sql.stuckCommit, { seconds: HELD_SECONDS });
    if (!stuck) return undefined;
    const reason = isTrue(stuck['needs_space'])
      ? ', because its disk is full'
      : ', as it does while its disk is full';
    return {
      status: 'rejecting',
      message: `keeps commits waiting${reason}. One of them is in ${describeConnection(stuck)}`,
      mend: "free space on the disks of its data and its binary log, and read the server's log",
    };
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

  async findLock(tables: readonly Table[]): Promise<FoundLock> {
    const jobsTable = `${this.dialect.tables.prefix}jobs`;
    const onRows = (table: unknown, { message, mend }: Lock): FoundLock => ({
      lock: { message: `has a lock on rows of ${String(table)}. ${message}`, mend },
    });
    const holder = await this.#lastingHolder(tables);
    if (holder && holder['table_name'] !== jobsTable) return onRows(holder['table_name'], heldBy(holder));
    const jobs = tables.includes('jobs') ? await this.#lockedJobs() : [];
    const mayBeHandler = jobs.every((job) => isTrue(job['is_running']));
    if (mayBeHandler && !holder && jobs.length <= 1) return {};
    const lock = holder ? heldBy(holder) : await this.holderOf('jobs');
    return onRows(jobsTable, mayBeHandler ? { ...lock, mend: MAY_BE_HANDLER } : lock);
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
  async #lockedJobs(): Promise<readonly SqlRow[]> {
    const { sampleJobs, unlockedJobs, jobVersions } = this.dialect.sql;
    const read = async (statement: Statement, rows: readonly SqlRow[]): Promise<readonly SqlRow[]> =>
      rows.length === 0 ? [] : this.onSession((session) => all(session, statement, { seqs: seqsOf(rows) }));
    let jobs = await read(jobVersions, await this.onSession((session) => all(session, sampleJobs)));
    const versions = new Set(jobs.map(({ version }) => String(version)));
    for (let sample = 0; sample < SAMPLES && jobs.length > 0; sample++) {
      if (sample > 0) await sleep(LOCK_WAIT_MS);
      const free = new Set((await read(unlockedJobs, jobs)).map(({ seq }) => String(seq)));
      const skipped = jobs.filter(({ seq }) => !free.has(String(seq)));
      jobs = (await read(jobVersions, skipped)).filter(({ version }) => versions.has(String(version)));
    }
    return jobs;
  }

  /** An old transaction may have taken its lock just now, so a second sample must confirm it. */
  async #lastingHolder(tables: readonly Table[]): Promise<SqlRow | undefined> {
    const holder = await this.#rowLockHolder(tables);
    const mayBeFetch = holder?.['table_name'] === `${this.dialect.tables.prefix}groups`;
    if (!holder || Number(holder['seconds']) < (mayBeFetch ? FETCH_SECONDS : HELD_SECONDS)) return undefined;
    await sleep(LOCK_WAIT_MS);
    return (await this.#rowLockHolder(tables))?.['pid'] === holder['pid'] ? holder : undefined;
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
      if (failedAs(error, 'forbidden', 'schema', 'refused') && !storageFaultOf(error.cause)) return undefined;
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
