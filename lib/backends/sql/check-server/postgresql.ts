import type { ProbeResult, ServerReport } from '../../../contract/index.js';
import { timed } from '../../../contract/request-timing.js';
import { sleep } from '../../../internal/time.js';
import type { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import { all, first, isTrue } from '../dialects/statement.js';
import type { SqlRow } from '../executor/sql-executor.js';
import { type Table, tableName } from '../permissions.js';
import { checkRowSecurity, summaryOf } from '../row-security.js';
import { checkSequences, describeBehind, tablesBehind } from '../sequences.js';
import {
  describeConnection,
  DISK_TEST_BYTES,
  FETCH_SECONDS,
  type FoundLock,
  HELD_SECONDS,
  type Inspector,
  type Lock,
  LOCK_WAIT_MS,
  MAY_BE_HANDLER,
  type OnSession,
  STATEMENT_MS,
  transactionOf,
} from './inspector.js';

/** They end with their transaction, because a pooler shares the session. */
const TIMEOUTS = `set local lock_timeout = ${LOCK_WAIT_MS}; set local statement_timeout = ${STATEMENT_MS}`;
const BLOCKS_WRITES = /^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock$/;
const MAY_LOCK_ROWS = /^Row(Share|Exclusive)Lock$/;
/** The tables whose rows workers change, and how many rows of each are searched for a lock. */
const CHANGED_TABLES: readonly Table[] = ['jobs', 'state_records', 'groups'];
const SAMPLED_ROWS = 10_000;

/** A transaction that holds up work in one sample. */
interface Suspect {
  readonly row: SqlRow;
  readonly kind: 'commit' | 'rows' | 'running-jobs';
}

export class PostgresqlInspector implements Inspector {
  constructor(
    private readonly onSession: OnSession,
    private readonly dialect: PostgresqlDialect,
  ) {}

  attempt(sql: string): Promise<ProbeResult> {
    return this.onSession(async (session) => {
      try {
        return await timed(() => session.run(`begin; ${TIMEOUTS}; ${sql}; rollback`));
      } catch (error) {
        await session.run('rollback').catch(() => undefined);
        throw error;
      }
    });
  }

  /** A large row would stay until the next vacuum. So this makes a query spill into a temporary file, next to the jobs. */
  useDisk(): Promise<unknown> {
    const tablespace = `select spcname from pg_class join pg_tablespace on pg_tablespace.oid = reltablespace
      where pg_class.oid = to_regclass('${tableName(this.dialect, 'jobs')}') and has_tablespace_privilege(reltablespace, 'create')`;
    return this.onSession((session) =>
      session.run(`${TIMEOUTS}; set local work_mem = '64kB';
        select set_config('temp_tablespaces', coalesce((${tablespace}), ''), true);
        select count(*) from unnest(array_fill(repeat(' ', 1024), array[${DISK_TEST_BYTES / 1_024}]))`),
    );
  }

  async holderOf(table: Table): Promise<Lock> {
    const holders = await this.#holders([table]);
    const holder =
      holders.find((row) => BLOCKS_WRITES.test(String(row['mode']))) ??
      holders.find((row) => isTrue(row['is_blocking']));
    if (!holder)
      return { message: 'Its holder was not found', mend: 'if this continues, look in `pg_locks`' };
    return { message: `It is held by ${describeConnection(holder)}`, mend: mendFor(holder) };
  }

  async findSilentFault(
    tables: readonly Table[],
    needed: readonly Table[],
  ): Promise<ProbeResult | undefined> {
    const { dialect } = this;
    const behind = tablesBehind(
      await this.onSession((session) => checkSequences(session, dialect, { repairs: false })),
    );
    if (behind.length > 0) {
      const { message, mend } = describeBehind(dialect, behind);
      return { status: 'rejecting', message: `has ${message}`, mend };
    }
    // The inbox has a finding of its own.
    const findings = (await this.onSession((session) => checkRowSecurity(session, dialect))).filter(
      ({ topic, level }) => level !== 'ok' && topic !== 'inbox' && tables.includes(topic),
    );
    if (findings.length === 0) return undefined;
    const { message, mend } = summaryOf(findings);
    const isProblem = findings.some(
      ({ topic, level }) => level === 'problem' && (topic === 'schema' || needed.includes(topic)),
    );
    return {
      status: 'rejecting',
      message: `restricts this account. The ${message}`,
      mend,
      ...(!isProblem && { only: 'test-row' }),
    };
  }

  /** The server does not say how old a lock is, so only one that is in two samples counts. */
  async findLock(tables: readonly Table[]): Promise<FoundLock> {
    const keyOf = ({ row, kind }: Suspect): string => {
      // A young transaction that has gone on to another statement is not stuck.
      const statement = Number(row['seconds']) < FETCH_SECONDS ? row['query_start'] : null;
      return [row['transaction_id'], row['table_name'], kind, statement].join();
    };
    const earlier = new Set((await this.#suspects(tables)).map(keyOf));
    if (earlier.size === 0) return {};
    await sleep(LOCK_WAIT_MS);
    const lasting = (await this.#suspects(tables)).filter((suspect) => earlier.has(keyOf(suspect)));
    const suspect = lasting.find(({ kind }) => kind !== 'running-jobs') ?? lasting[0];
    if (!suspect) return {};
    const { row, kind } = suspect;
    if (kind === 'commit') {
      const message = `makes commits wait for a synchronous replica. One of them is in ${describeConnection(row)}`;
      const mend = 'check the replicas that `synchronous_standby_names` lists';
      return { write: { status: 'locked', message, mend } };
    }
    const message = `has locks that hold up work on ${String(row['table_name'])}. They are held by ${describeConnection(row)}`;
    return { lock: { message, mend: kind === 'rows' ? mendFor(row) : MAY_BE_HANDLER } };
  }

  async transactions(): Promise<Pick<ServerReport, 'oldestTransaction' | 'note'>> {
    const row = await this.onSession((session) => first(session, this.dialect.sql.oldestTransaction));
    const note = "The age of other users' transactions is hidden without the role pg_read_all_stats";
    return { oldestTransaction: transactionOf(row), ...(isTrue(row?.['is_partial']) && { note }) };
  }

  async isViewer(table: Table): Promise<boolean> {
    const values = { table: tableName(this.dialect, table) };
    const row = await this.onSession((session) => first(session, this.dialect.sql.writeAccess, values));
    const readsReplica = isTrue(row?.['is_replica']) && !isTrue(row?.['may_insert']);
    return readsReplica || isTrue(row?.['is_own_setting']);
  }

  #holders(tables: readonly Table[]): Promise<readonly SqlRow[]> {
    const values = { tables: tables.map((table) => tableName(this.dialect, table)) };
    return this.onSession((session) => all(session, this.dialect.sql.lockHolders, values));
  }

  async #suspects(tables: readonly Table[]): Promise<Suspect[]> {
    // A transaction whose age is hidden may be old.
    const writers = (await this.#holders(tables)).filter(
      ({ mode, seconds }) => MAY_LOCK_ROWS.test(String(mode)) && Number(seconds ?? Infinity) >= HELD_SECONDS,
    );
    const locked = await this.#lockedRows(writers);
    return writers.flatMap((row): Suspect[] => {
      if (row['wait_event'] === 'SyncRep') return [{ row, kind: 'commit' }];
      const own = locked.filter(({ xid }) => xidsOf(row).includes(Number(xid)));
      const sumOf = (column: string): number => own.reduce((sum, each) => sum + Number(each[column]), 0);
      const isBlocking = isTrue(row['is_blocking']);
      if (own.length === 0) return isBlocking ? [{ row, kind: 'rows' }] : [];
      if (!own.some((each) => each['table_name'] === row['table_name'])) return [];
      const mayBeHandler = sumOf('running') > 0 && sumOf('waiting') === 0;
      if (!mayBeHandler) return [{ row, kind: 'rows' }];
      return isBlocking || sumOf('running') > 1 ? [{ row, kind: 'running-jobs' }] : [];
    });
  }

  /**
   * Workers skip locked rows, so no one is seen waiting. A row's `xmax` names the transaction that has locked it.
   * Returns one row for each table and transaction, with the numbers of running and waiting jobs.
   */
  async #lockedRows(writers: readonly SqlRow[]): Promise<SqlRow[]> {
    const locked: SqlRow[] = [];
    for (const table of CHANGED_TABLES) {
      const name = (this.dialect.tables.prefix + table).toLowerCase();
      const xids = writers.filter((row) => row['table_name'] === name).flatMap(xidsOf);
      if (xids.length === 0) continue;
      const isRunning = table === 'jobs' ? 'token is not null' : 'null::boolean';
      const sample = `select xmax::text::bigint as xid, ${isRunning} as is_running from ${tableName(this.dialect, table)} limit ${SAMPLED_ROWS}`;
      const counts =
        'count(*) filter (where is_running) as running, count(*) filter (where not is_running) as waiting';
      const sql = `select xid, ${counts} from (${sample}) as sample where xid in (${xids.join()}) group by xid`;
      const rows = await this.onSession((session) => session.all(`${TIMEOUTS}; ${sql}`));
      locked.push(...rows.map((row) => ({ ...row, table_name: name })));
    }
    return locked;
  }
}

function xidsOf({ xids }: SqlRow): number[] {
  return xids ? String(xids).split(',').map(Number) : [];
}

function mendFor({ pid }: SqlRow): string {
  if (pid === null) return 'find it in `pg_prepared_xacts`, and commit it or roll it back';
  return `let that transaction end, or roll it back with \`select pg_terminate_backend(${Number(pid)})\``;
}
