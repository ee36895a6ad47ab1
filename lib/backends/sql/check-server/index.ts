// Tries what a push, a fetch and an ack do with each table, and rolls it back.
import type { ProbeResult, ServerReport, ServerUse } from '../../../contract/index.js';
import { hasFailed, isSlow } from '../../../contract/request-timing.js';
import { isReadOnly } from '../dialects/driver-errors.js';
import { MysqlDialect } from '../dialects/mysql.dialect.js';
import { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import type { SqlDialect } from '../dialects/sql-dialect.js';
import {
  insertOfJobWith,
  insertOfOneRow,
  listPermissions,
  type Permission,
  statementFor,
  type Table,
  tableName,
} from '../permissions.js';
import { failedAs } from '../server-errors.js';
import { failureOf, type SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { storageFaultOf } from '../storage-errors.js';
import { MAKE_WRITABLE, rejectsRow, resultOfFailure } from './failures.js';
import type { Inspector, Lock, OnSession } from './inspector.js';
import { MysqlInspector } from './mysql.js';
import { PostgresqlInspector } from './postgresql.js';
import { SqliteInspector } from './sqlite.js';

const JOB_TABLES: readonly Table[] = ['jobs', 'failed_jobs', 'paused_queues'];
/** These may be forbidden, but a lock on them is reported. */
const OTHER_TABLES: readonly Table[] = ['state_records', 'outcomes', 'groups', 'group_arrivals', 'schema'];

const PUSH: Permission = ['insert', 'jobs'];
/** Of the documented roles, only those that run jobs have it. */
const FAIL: Permission = ['insert', 'failed_jobs'];
const WRITES: readonly Permission[] = [
  PUSH,
  ['update', 'jobs'],
  ['delete', 'jobs'],
  FAIL,
  ['insert', 'state_records'],
  ['update', 'state_records'],
  ['delete', 'state_records'],
  ['insert', 'outcomes'],
  ['delete', 'outcomes'],
  ['update', 'groups'],
  ['insert', 'group_arrivals'],
  ['update', 'inbox'],
  ['delete', 'inbox'],
];

/** For this long after a push, an account that may not push is a problem, and not a viewer's. */
const RECENT_PUSH_MS = 300_000;

interface SqlUse extends ServerUse {
  readonly hasLimits: boolean;
  readonly hasInbox: boolean;
  readonly pushes: boolean;
  readonly works: boolean;
}

export async function checkSql(
  client: SqlClient,
  { acquireTimeoutMs, limits, inbox }: SqlSettings,
  given: ServerUse,
): Promise<ServerReport> {
  const use: SqlUse = {
    ...given,
    hasLimits: Object.keys(limits).length > 0,
    hasInbox: inbox,
    pushes: Date.now() - client.usage.pushedAt < RECENT_PUSH_MS,
    works: client.usage.hasReserved,
  };
  try {
    const { dialect, executor, openProbeExecutor } = await client.database();
    const dedicated = openProbeExecutor?.();
    const onSession: OnSession = (work) =>
      (dedicated ?? executor)
        .session({ acquireTimeoutMs }, work)
        .catch((error: unknown) => Promise.reject(failureOf(dialect, error)));
    const check = new ServerCheck(inspectorFor(onSession, dialect), dialect, use);
    return await check.run().finally(() => dedicated?.close());
  } catch (error) {
    return { read: resultOfFailure(error, 'requests') };
  }
}

function inspectorFor(onSession: OnSession, dialect: SqlDialect): Inspector {
  if (dialect instanceof PostgresqlDialect) return new PostgresqlInspector(onSession, dialect);
  if (dialect instanceof MysqlDialect) return new MysqlInspector(onSession, dialect);
  return new SqliteInspector(onSession, dialect);
}

class ServerCheck {
  readonly #required: Table[] = [];
  /** A table leaves this set when it turns out to be unused. */
  readonly #tables: Set<Table>;
  #lockOnOtherTable: Lock | undefined;

  constructor(
    private readonly inspector: Inspector,
    private readonly dialect: SqlDialect,
    private readonly use: SqlUse,
  ) {
    if (use.holdsJobs) this.#required.push(...JOB_TABLES);
    if (use.holdsJobs && use.hasLimits) this.#required.push('groups', 'group_arrivals');
    if (use.holdsJobs && use.hasInbox) this.#required.push('inbox');
    if (use.holdsState) this.#required.push('state_records');
    if (use.holdsJobs && use.holdsState) this.#required.push('outcomes');
    this.#tables = new Set([...this.#required, ...(use.holdsJobs ? OTHER_TABLES : [])]);
  }

  async run(): Promise<ServerReport> {
    const { inspector } = this;
    const read = await this.#tryAll([...this.#tables].map((table) => ['select', table]));
    if (read.status === 'rejecting' || hasFailed(read)) return { read };
    const write = await this.#withSilentFault(await this.#withFullDisk(await this.#tryWrites()));
    // An error of a catalog says nothing about pushes.
    const transactions = await inspector
      .transactions?.()
      .catch(() => ({ note: 'Its transactions could not be read' }));
    const report: ServerReport = { read, write, lock: this.#lockOnOtherTable, ...transactions };
    try {
      if (hasFailed(write) || report.lock) return report;
      return { ...report, ...(await inspector.findLock?.([...this.#tables])) };
    } catch {
      return { ...report, areLocksUnchecked: true };
    }
  }

  async #tryWrites(): Promise<ProbeResult> {
    const result = await this.#tryAll(WRITES.filter(([, table]) => this.#tables.has(table)));
    const mayBeAdministrator = result.status === 'ok' && !this.use.works;
    if (!mayBeAdministrator || !(await this.inspector.isReadOnlyForOthers?.())) return result;
    const message = 'is read-only (read_only = ON), so only administrators such as this account can write';
    return { status: 'rejecting', message, mend: MAKE_WRITABLE };
  }

  /** Any other response, such as the error of a constraint, says nothing about the disk. */
  async #withFullDisk(write: ProbeResult): Promise<ProbeResult> {
    if (hasFailed(write)) return write;
    try {
      await this.inspector.useDisk?.();
    } catch (error) {
      if (storageFaultOf(Object(error).cause)) return resultOfFailure(error, 'writes');
      if (failedAs(error, 'unknown', 'unreachable')) throw error;
    }
    return write;
  }

  /** A sequence or a policy also explains a rejected test row. An error of a catalog says nothing about pushes. */
  async #withSilentFault(write: ProbeResult): Promise<ProbeResult> {
    if (hasFailed(write) || (write.status === 'rejecting' && !write.only)) return write;
    const found = await this.inspector
      .findSilentFault?.([...this.#tables], this.#required)
      .catch(() => undefined);
    return found ?? write;
  }

  /** Returns the first result that is a failure or slow, and otherwise the longest time. */
  async #tryAll(permissions: readonly Permission[]): Promise<ProbeResult> {
    const denied = new Map<Permission, unknown>();
    let ms = 0;
    let rejectedRow: ProbeResult | undefined;
    for (const permission of permissions) {
      const [, table] = permission;
      if (!this.#tables.has(table)) continue;
      try {
        const result = await this.inspector.attempt(this.#statementFor(permission));
        if (result.status !== 'ok' || isSlow(result)) return result;
        ms = Math.max(ms, result.ms);
      } catch (error) {
        if (await this.#canDoWithout(permission, error)) this.#tables.delete(table);
        else if (addsRow(permission) && rejectsRow(error))
          rejectedRow ??= resultOfFailure(
            error,
            `a test row in ${this.dialect.tables.prefix}${table}`,
            'test-row',
          );
        else if (failedAs(error, 'forbidden')) denied.set(permission, error);
        else return this.#explain(permission, error);
      }
    }
    return denied.size > 0 ? this.#explainDenied(denied, permissions) : (rejectedRow ?? { status: 'ok', ms });
  }

  /** Whether the check can continue without the table. A lock on it is then kept for a warning. */
  async #canDoWithout(permission: Permission, error: unknown): Promise<boolean> {
    const [action, table] = permission;
    if (this.#required.includes(table)) return false;
    if (!failedAs(error, 'locked')) return failedAs(error, 'forbidden', 'invalid');
    // Any queue may have an override, so its checks read the schema's version and the tables of groups.
    if (action === 'select' && table !== 'state_records' && table !== 'outcomes') return false;
    this.#lockOnOtherTable ??= { ...(await this.#lockOn(permission)), isOnTable: true };
    return true;
  }

  async #explainDenied(
    denied: ReadonlyMap<Permission, unknown>,
    tried: readonly Permission[],
  ): Promise<ProbeResult> {
    const isWorker = this.use.works || (tried.includes(FAIL) && !denied.has(FAIL));
    for (const [permission, error] of denied)
      if (isWorker || (permission === PUSH && this.use.pushes)) return this.#explain(permission, error);
    const missing = listPermissions([...denied.keys()], this.dialect.tables.prefix);
    return { status: 'skipped', reason: `this account lacks permissions that a worker needs: ${missing}` };
  }

  #statementFor(permission: Permission): string {
    const [action, table] = permission;
    if (action === 'select') return `select 1 from ${tableName(this.dialect, table)} where 1 = 0`;
    const { testBody } = this.inspector;
    if (permission === PUSH && testBody !== undefined) return insertOfJobWith(this.dialect, testBody);
    return addsRow(permission)
      ? insertOfOneRow(this.dialect, permission[1])
      : statementFor(this.dialect, permission);
  }

  #requestsOf([action, table]: Permission): string {
    return `${action === 'select' ? 'reads of' : 'writes to'} ${this.dialect.tables.prefix}${table}`;
  }

  async #lockOn(permission: Permission): Promise<Lock> {
    const [, table] = permission;
    const { message, mend } = await this.inspector.holderOf(table).catch(() => ({
      message: 'Its holder could not be read',
      mend: 'look for a migration, a backup or an open transaction',
    }));
    return { message: `has a lock that blocks ${this.#requestsOf(permission)}. ${message}`, mend };
  }

  async #explain(permission: Permission, error: unknown): Promise<ProbeResult> {
    if (failedAs(error, 'locked')) return { status: 'locked', ...(await this.#lockOn(permission)) };
    const [, table] = permission;
    const mustWrite = this.use.pushes || this.use.works;
    const mayBeViewer = !mustWrite && failedAs(error, 'refused') && isReadOnly(error.cause);
    if (mayBeViewer && (await this.inspector.isViewer?.(table)))
      return { status: 'skipped', reason: 'it is read-only for this account' };
    return resultOfFailure(error, this.#requestsOf(permission));
  }
}

/** Only a real row meets a trigger or a constraint. */
function addsRow(permission: Permission): permission is readonly ['insert', 'jobs' | 'state_records'] {
  const [action, table] = permission;
  return action === 'insert' && (table === 'jobs' || table === 'state_records');
}
