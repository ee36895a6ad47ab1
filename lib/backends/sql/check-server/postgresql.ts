import type { ProbeResult, ServerReport } from '../../../contract/index.js';
import { timed } from '../../../contract/request-timing.js';
import { sleep } from '../../../internal/time.js';
import type { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import { all, first, isTrue } from '../dialects/statement.js';
import type { SqlRow } from '../executor/sql-executor.js';
import { type Table, tableName } from '../permissions.js';
import {
  describeConnection,
  HELD_SECONDS,
  type Inspector,
  type Lock,
  LOCK_WAIT_MS,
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

  async holderOf(table: Table): Promise<Lock> {
    const holders = await this.#holders([table]);
    const holder =
      holders.find((row) => BLOCKS_WRITES.test(String(row['mode']))) ??
      holders.find((row) => isTrue(row['is_blocking']));
    if (!holder)
      return { message: 'Its holder was not found', mend: 'if this continues, look in `pg_locks`' };
    return { message: `It is held by ${describeConnection(holder)}`, mend: mendFor(holder) };
  }

  async findLock(tables: readonly Table[]): Promise<Lock | undefined> {
    const writers = await this.#lastingWriters(tables);
    const committing = writers.find((row) => row['wait_event'] === 'SyncRep');
    if (committing) {
      return {
        message: `makes commits wait for a synchronous replica. One of them is in ${describeConnection(committing)}`,
        mend: 'check the replicas that `synchronous_standby_names` lists',
      };
    }
    const holder = (await this.#rowLockHolder(writers)) ?? writers.find((row) => isTrue(row['is_blocking']));
    if (!holder) return undefined;
    const message = `has locks that hold up work on ${String(holder['table_name'])}. They are held by ${describeConnection(holder)}`;
    return { message, mend: mendFor(holder) };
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

  /** A transaction whose age is hidden counts if it is still there a moment later. */
  async #lastingWriters(tables: readonly Table[]): Promise<readonly SqlRow[]> {
    const writers = (await this.#holders(tables)).filter(
      ({ mode, seconds }) => MAY_LOCK_ROWS.test(String(mode)) && Number(seconds ?? Infinity) >= HELD_SECONDS,
    );
    if (writers.every(({ seconds }) => seconds !== null)) return writers;
    await sleep(LOCK_WAIT_MS);
    const remaining = new Set((await this.#holders(tables)).map((row) => row['transaction_id']));
    return writers.filter((row) => remaining.has(row['transaction_id']));
  }

  /** Workers skip locked rows, so no one is seen waiting. A row's `xmax` names the transaction that has locked it. */
  async #rowLockHolder(writers: readonly SqlRow[]): Promise<SqlRow | undefined> {
    const xidsOf = ({ xids }: SqlRow): number[] => (xids ? String(xids).split(',').map(Number) : []);
    for (const table of CHANGED_TABLES) {
      const name = (this.dialect.tables.prefix + table).toLowerCase();
      const suspects = writers.filter((row) => row['table_name'] === name && row['xids'] !== null);
      if (suspects.length === 0) continue;
      const sample = `select xmax::text::bigint as xid from ${tableName(this.dialect, table)} limit ${SAMPLED_ROWS}`;
      const sql = `select xid from (${sample}) as sample where xid in (${suspects.flatMap(xidsOf).join()}) limit 1`;
      const [locked] = await this.onSession((session) => session.all(`${TIMEOUTS}; ${sql}`));
      if (locked) return suspects.find((row) => xidsOf(row).includes(Number(locked['xid'])));
    }
    return undefined;
  }
}

function mendFor({ pid }: SqlRow): string {
  if (pid === null) return 'find it in `pg_prepared_xacts`, and commit it or roll it back';
  return `let that transaction end, or roll it back with \`select pg_terminate_backend(${Number(pid)})\``;
}
