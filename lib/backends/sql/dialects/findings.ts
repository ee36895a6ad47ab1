import type { Finding } from '../../../contract/index.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { all, run, type Statement } from './sql-dialect.js';

/** A setting by which an answered commit can be lost, or the files of the database be damaged. */
export interface DurabilityRisk {
  /** As the database shows it: "fsync = off". */
  readonly setting: string;
  readonly consequence: string;
  readonly mend: string;
}

/** A warning for each risk; without one, a finding that says what the settings keep. */
export function durabilityFindings(risks: readonly DurabilityRisk[], kept: string): readonly Finding[] {
  if (risks.length === 0) return [{ topic: 'settings', level: 'ok', message: kept, mend: null }];
  return risks.map(({ setting, consequence, mend }) => ({
    topic: 'settings',
    level: 'warning',
    message: `${setting}: ${consequence}`,
    mend,
  }));
}

const RELOAD = 'then `select pg_reload_conf()`';

/** By setting, what follows from `off`. Every other value of them waits for the disk of this server at least. */
const RISKS: Readonly<Record<string, Omit<DurabilityRisk, 'setting'>>> = {
  fsync: {
    consequence: 'a crash of the server’s machine can damage the database, all of it',
    mend: `\`alter system set fsync = on\`, ${RELOAD}`,
  },
  full_page_writes: {
    consequence: 'a crash of the server’s machine while a page is written can damage it',
    mend: `\`alter system set full_page_writes = on\`, ${RELOAD}`,
  },
  synchronous_commit: {
    consequence: 'a crash of the server loses the pushes and settlements that were answered last',
    mend: '`alter database … set synchronous_commit = on`, or `alter role …` where it is the role’s; then connect again',
  },
};

export function postgresqlDurability(row: SqlRow | null): readonly Finding[] {
  const risks = Object.entries(RISKS)
    .filter(([name]) => row?.[name] === 'off')
    .map(([name, risk]) => ({ setting: `${name} = off`, ...risk }));
  return durabilityFindings(
    risks,
    'what is committed outlives a crash of the server (fsync, full_page_writes, synchronous_commit)',
  );
}

/** The values of innodb_flush_log_at_trx_commit that sync the log at each commit; 3 is MariaDB's, and syncs it thrice. */
const SYNCED = new Set([1, 3]);

export function mysqlDurability(row: SqlRow | null): readonly Finding[] {
  const flush = Number(row?.['flush_log'] ?? 1);
  const binlog = Number(row?.['sync_binlog'] ?? 1);
  const risks: DurabilityRisk[] = [];
  if (!SYNCED.has(flush)) {
    risks.push({
      setting: `innodb_flush_log_at_trx_commit = ${flush}`,
      consequence: 'a crash of the server’s machine loses what was answered in the last second',
      mend: '`set global innodb_flush_log_at_trx_commit = 1`, and the same in the server’s configuration file',
    });
  }
  if (Number(row?.['log_bin'] ?? 0) === 1 && binlog !== 1) {
    risks.push({
      setting: `sync_binlog = ${binlog}`,
      consequence: 'after a crash of the server’s machine, replicas can lack what was answered last',
      mend: '`set global sync_binlog = 1`, and the same in the server’s configuration file',
    });
  }
  return durabilityFindings(
    risks,
    'what is committed outlives a crash of the server (innodb_flush_log_at_trx_commit, sync_binlog)',
  );
}

const OFF = 0;
const NORMAL = 1;

/** `synchronous` is a setting of each connection: what is told is that of the connection that asked. */
export function sqliteDurability(row: SqlRow | null): readonly Finding[] {
  const level = Number(row?.['synchronous'] ?? NORMAL);
  if (level === OFF) {
    return durabilityFindings(
      [
        {
          setting: 'synchronous = off',
          consequence: 'a power failure can damage the file',
          mend: '`pragma synchronous = normal`, or `full`, on each connection that the application opens to it',
        },
      ],
      '',
    );
  }
  return durabilityFindings(
    [],
    level === NORMAL
      ? 'what is committed outlives its process; a power failure can cost the last commits (synchronous = normal)'
      : 'what is committed outlives a power failure (synchronous = full)',
  );
}

type Holder = (name: string) => { readonly what: string; readonly mend: string };

const literal = (name: string): string => `'${name.replaceAll("'", "''")}'`;

/** The kinds of rows that old-snapshots.sql returns. */
const HOLDERS: Readonly<Record<string, Holder>> = {
  session: (pid) => ({
    what: `the open transaction of the session with pid ${pid}`,
    mend: `end the transaction, or run \`select pg_terminate_backend(${pid})\``,
  }),
  standby: (pid) => ({
    what: `a snapshot of the standby whose WAL sender has pid ${pid}`,
    mend: 'end the long transaction on that standby, or turn off its hot_standby_feedback',
  }),
  prepared: (gid) => ({
    what: `the prepared transaction ${literal(gid)}`,
    mend: `run \`commit prepared ${literal(gid)}\` or \`rollback prepared ${literal(gid)}\``,
  }),
  slot: (name) => ({
    what: `the replication slot ${literal(name)}`,
    mend: `let its consumer catch up, or run \`select pg_drop_replication_slot(${literal(name)})\` if it has none`,
  }),
};

export function oldSnapshotFindings(rows: readonly SqlRow[]): readonly Finding[] {
  return rows.flatMap((row) => {
    const holder = HOLDERS[String(row['kind'])]?.(String(row['name']));
    if (holder === undefined) return [];
    const seconds = row['seconds'] === null ? '' : ` and ${Number(row['seconds'])} seconds`;
    const message =
      `${holder.what} is ${Number(row['transactions'])} transactions${seconds} old. It keeps vacuum from removing ` +
      'dead rows, which makes the database and the queue slower over time';
    return [{ topic: 'vacuum', level: 'warning', message, mend: holder.mend }];
  });
}

export function publicGrantFindings(rows: readonly SqlRow[]): readonly Finding[] {
  if (rows.length === 0) return [];
  const listOf = (column: string): string => [...new Set(rows.map((row) => String(row[column])))].join(', ');
  return [
    {
      topic: 'grants',
      level: 'warning',
      message:
        `${listOf('grantee')} can use ${listOf('table_name')}. Anyone with such a role may be able to read the ` +
        'arguments of jobs, or to push and delete jobs',
      mend: 'move the tables to a private schema and set the `schema` option (see docs/sql.md), or revoke the grants',
    },
  ];
}

/** What a user is for, as docs/sql.md has the roles. */
export type GrantRole = 'push' | 'work' | 'operate';

/** Statements that touch no row, and that the database refuses to a user who may not do the like. */
export interface GrantProbe {
  readonly role: GrantRole;
  /** What it needs, as GRANT says it. */
  readonly right: 'select' | 'insert' | 'update' | 'delete';
  /** The table's name without its prefix. */
  readonly table: string;
  probe(session: SqlSession): Promise<unknown>;
}

const PROBES = [
  ['push', 'insert', 'jobs', 'mayInsertJob'],
  ['work', 'select', 'jobs', 'mayReadJob'],
  ['work', 'update', 'jobs', 'mayUpdateJob'],
  ['work', 'delete', 'jobs', 'mayDeleteJob'],
  ['work', 'insert', 'failed_jobs', 'mayInsertFailed'],
  ['work', 'delete', 'failed_jobs', 'mayDeleteFailed'],
  ['work', 'select', 'paused_queues', 'mayReadPaused'],
  ['operate', 'insert', 'paused_queues', 'mayInsertPaused'],
  ['operate', 'delete', 'paused_queues', 'mayDeletePaused'],
] as const;

export type GrantStatement = (typeof PROBES)[number][3];

export function grantProbes(sql: { readonly [Name in GrantStatement]: Statement }): readonly GrantProbe[] {
  return PROBES.map(([role, right, table, name]) => ({
    role,
    right,
    table,
    probe: (session) => (right === 'select' ? all(session, sql[name]) : run(session, sql[name])),
  }));
}
