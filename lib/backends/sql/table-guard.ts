import { ServerRefused } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { PostgresqlDialect } from './dialects/postgresql.dialect.js';
import type { CallersTransaction, SqlDialect } from './dialects/sql-dialect.js';
import type { SqlRow, SqlSession } from './executor/sql-executor.js';
import type { Table } from './permissions.js';
import { checkRowSecurity, describeRowSecurity, type RowSecurity } from './row-security.js';
import {
  checkSequences,
  collisionIn,
  describeBehind,
  type NumberedTable,
  type Sequences,
  tablesBehind,
} from './sequences.js';
import { withoutValues } from './server-errors.js';

type Work<T> = (session: SqlSession, dialect: SqlDialect) => Promise<T>;

export type Purpose = 'push' | 'fetch';

/** The sequences that must be ahead. A job whose failure cannot be stored would run again and again. */
const NEEDED: Record<Purpose, readonly NumberedTable[]> = { push: ['jobs'], fetch: ['jobs', 'failed_jobs'] };

/** Behind a pooler, the application's transactions may hold every connection. A push in one waits this long for a check. */
const LONGEST_JOINED_WAIT_MS = 1_000;

/** Ends a fetch before it has leased anything. `poll` has the columns `server` and `policies` of parts.sql. */
class PollChanged extends Error {
  constructor(readonly poll: SqlRow) {
    super('A poll has found another database or other policies.');
  }
}

/**
 * Keeps pushes and fetches from two states of PostgreSQL's tables that cause no error by themselves: a sequence that is behind, and
 * row-level security that hides the jobs. It sends requests only when a login, a poll or the application's transaction shows
 * another database or other policies, after a collision, and while it rejects work.
 */
export class TableGuard {
  readonly #warn: (message: string) => void;
  /** The warnings of the last check of each kind. They are not repeated while they hold. */
  readonly #warned = { sequences: [] as readonly string[], policies: [] as readonly string[] };
  /** The identities for which the last check of the sequences holds. A login to a pooler keeps that of an earlier database. */
  readonly #servers = new Set<unknown>();
  #checkedServer: unknown;
  #behind: readonly NumberedTable[] = [];
  #policies: unknown = null;
  #blockingPolicies: RowSecurity | undefined;
  #joinedCheck: Promise<Sequences | null> | undefined;

  constructor(warn: (message: string) => void) {
    this.#warn = warn;
  }

  /** True while fetches are rejected. */
  get stopsFetches(): boolean {
    return this.#blockingPolicies !== undefined || this.#behindFor('fetch').length > 0;
  }

  /** Wraps the work of a session. It must apply all of its writes or none, because it runs again after a repair. */
  around<T>(work: Work<T>, purpose?: Purpose): Work<T> {
    return (session, dialect) =>
      dialect instanceof PostgresqlDialect
        ? this.#run(session, dialect, work, purpose)
        : work(session, dialect);
  }

  /** The same for an insert of jobs in the application's transaction. The checks use another connection. */
  async aroundJoined<T>(
    dialect: SqlDialect,
    caller: CallersTransaction,
    insert: () => Promise<T>,
  ): Promise<T> {
    if (!(dialect instanceof PostgresqlDialect)) return insert();
    const check = async (): Promise<Sequences | null> => {
      const checking = (this.#joinedCheck ??= caller
        .outside((session) => this.#checkSequences(session, dialect, caller.server))
        .catch(() => null)
        .finally(() => (this.#joinedCheck = undefined)));
      return (await endsWithin(LONGEST_JOINED_WAIT_MS, checking)) ? checking : null;
    };
    if (this.#mustCheck(caller.server, 'push')) await check();
    this.#assertAhead(dialect, 'push');
    return insert().catch((error: unknown) => this.#afterFailure(error, dialect, check, insert));
  }

  /** Spares the first push or fetch its check, unless there is something to repair. It changes nothing, because `doctor` connects too. */
  async inspect(session: SqlSession, dialect: SqlDialect): Promise<void> {
    if (!(dialect instanceof PostgresqlDialect) || this.#servers.has(session.server)) return;
    const found = await checkSequences(session, dialect, { repairs: false }).catch(() => null);
    if (found !== null && tablesBehind(found).length === 0) this.#remember(found, [session.server]);
  }

  /** Advances the sequences if this user may, and warns otherwise. */
  async prepare(session: SqlSession, dialect: SqlDialect): Promise<void> {
    if (dialect instanceof PostgresqlDialect && !this.#servers.has(session.server))
      await this.#checkSequences(session, dialect);
  }

  /** Advances the sequences, or rejects. */
  async repair(session: SqlSession, dialect: SqlDialect): Promise<void> {
    if (!(dialect instanceof PostgresqlDialect)) return;
    await this.#advance(session, dialect);
    if (this.#behind.length > 0) throw new ServerRefused(notAdvanced(dialect, this.#behind));
  }

  /** Rejects if a table only looks empty, because row-level security lets this user see or delete none of its rows. */
  async assertNotHidden(session: SqlSession, dialect: SqlDialect, table: Table): Promise<void> {
    if (!(dialect instanceof PostgresqlDialect)) return;
    const [finding] = await checkRowSecurity(session, dialect, table);
    if (finding?.denied.some((command) => command === 'select' || command === 'delete'))
      throw new ServerRefused(describeRowSecurity(finding));
  }

  async #run<T>(
    session: SqlSession,
    dialect: PostgresqlDialect,
    work: Work<T>,
    purpose?: Purpose,
  ): Promise<T> {
    if (purpose !== undefined) {
      if (this.#mustCheck(session.server, purpose)) await this.#checkSequences(session, dialect);
      this.#assertAhead(dialect, purpose);
    }
    const attempt = (): Promise<T> =>
      purpose === 'fetch' ? this.#fetch(session, dialect, work) : work(session, dialect);
    try {
      return await attempt();
    } catch (error) {
      return this.#afterFailure(error, dialect, () => this.#checkSequences(session, dialect), attempt);
    }
  }

  async #fetch<T>(session: SqlSession, dialect: PostgresqlDialect, work: Work<T>): Promise<T> {
    if (this.#blockingPolicies !== undefined) await this.#checkPolicies(session, dialect, this.#policies);
    for (;;) {
      try {
        return await work(this.#watchingPolls(session), dialect);
      } catch (error) {
        if (!(error instanceof PollChanged)) throw error;
        const { server, policies } = error.poll;
        if (!this.#servers.has(server)) await this.#checkSequences(session, dialect, server);
        this.#assertAhead(dialect, 'fetch');
        if (policies !== this.#policies) await this.#checkPolicies(session, dialect, policies);
      }
    }
  }

  /** Behind a pooler, a poll is the first to show another database. */
  #watchingPolls(session: SqlSession): SqlSession {
    const watch = (rows: readonly SqlRow[]): readonly SqlRow[] => {
      const poll = rows[0];
      if (poll?.['server'] === undefined) return rows;
      if (this.#servers.has(poll['server']) && poll['policies'] === this.#policies) return rows;
      throw new PollChanged(poll);
    };
    return { ...session, all: (sql, values) => session.all(sql, values).then(watch) };
  }

  /** Repeats work that has collided, once the sequence is known to be ahead. Otherwise the row could overtake others. */
  async #afterFailure<T>(
    error: unknown,
    dialect: PostgresqlDialect,
    check: () => Promise<Sequences | null>,
    repeat: () => Promise<T>,
    advanced: readonly NumberedTable[] = [],
  ): Promise<T> {
    const collided = collisionIn(error, dialect);
    if (collided === undefined) throw error;
    const found = advanced.includes(collided) ? null : await check();
    if (!found?.sequences.some(({ table, state }) => table === collided && state === 'ahead'))
      throw new ServerRefused(notAdvanced(dialect, [collided]), { cause: withoutValues(error) });
    return repeat().catch((again: unknown) =>
      this.#afterFailure(again, dialect, check, repeat, [...advanced, collided]),
    );
  }

  #behindFor(purpose: Purpose): readonly NumberedTable[] {
    return this.#behind.length === 0
      ? this.#behind
      : this.#behind.filter((table) => NEEDED[purpose].includes(table));
  }

  #mustCheck(server: unknown, purpose: Purpose): boolean {
    return !this.#servers.has(server) || this.#behindFor(purpose).length > 0;
  }

  #assertAhead(dialect: PostgresqlDialect, purpose: Purpose): void {
    if (this.#behindFor(purpose).length > 0) throw new ServerRefused(notAdvanced(dialect, this.#behind));
  }

  /** `seen` is the identity that has led to the check. */
  async #checkSequences(session: SqlSession, dialect: PostgresqlDialect, seen?: unknown): Promise<Sequences> {
    const found = await this.#advance(session, dialect, seen);
    this.#warnOnce('sequences', this.#behind.length > 0 ? [notAdvanced(dialect, this.#behind)] : []);
    return found;
  }

  async #advance(session: SqlSession, dialect: PostgresqlDialect, seen = session.server): Promise<Sequences> {
    const found = await checkSequences(session, dialect, { repairs: true });
    this.#remember(found, [session.server, seen]);
    for (const table of found.advanced)
      this.#warn(
        `sql(): the sequence of ${dialect.tables.prefix}${table} was behind its rows, as after a move by logical replication. It has been advanced.`,
      );
    return found;
  }

  #remember(found: Sequences, aliases: readonly unknown[]): void {
    this.#behind = tablesBehind(found);
    // A move may be undone, and then the sequences of the first database are behind.
    if (found.server !== this.#checkedServer) this.#servers.clear();
    this.#checkedServer = found.server;
    for (const server of [found.server, ...aliases]) this.#servers.add(server);
  }

  /** Rejects if this user could fetch no job, could not delete the jobs that it has run, or would run those of a paused queue. */
  async #checkPolicies(session: SqlSession, dialect: PostgresqlDialect, policies: unknown): Promise<void> {
    // The inbox reports its own.
    const findings = (await checkRowSecurity(session, dialect)).filter(
      ({ topic, level }) => level !== 'ok' && topic !== 'inbox',
    );
    this.#policies = policies;
    this.#blockingPolicies = findings.find(
      ({ topic, denied }) =>
        (topic === 'jobs' || topic === 'paused_queues') && denied.some((command) => command !== 'insert'),
    );
    this.#warnOnce(
      'policies',
      findings.filter((finding) => finding !== this.#blockingPolicies).map(describeRowSecurity),
    );
    if (this.#blockingPolicies !== undefined)
      throw new ServerRefused(describeRowSecurity(this.#blockingPolicies));
  }

  #warnOnce(kind: 'sequences' | 'policies', messages: readonly string[]): void {
    for (const message of messages) if (!this.#warned[kind].includes(message)) this.#warn(message);
    this.#warned[kind] = messages;
  }
}

function notAdvanced(dialect: PostgresqlDialect, tables: readonly NumberedTable[]): string {
  const { message, mend } = describeBehind(dialect, tables);
  return `sql(): the database has ${message}. This process could not advance it. To fix it, ${mend}.`;
}
