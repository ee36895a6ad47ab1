import { hash } from 'node:crypto';
import { endsPostgresqlConnection, isNameMismatch } from '../dialects/driver-errors.js';
import { POSTGRESQL_STATEMENTS } from '../postgresql-statements.generated.js';
import type { TableNames } from '../tables.js';
import { PlannedSizes } from './pg-plans.js';
import { MAY_READ_DEFAULTS, readOnlyExpression } from './pg-read-only.js';
import type { ServerProtocol } from './server.executor.js';
import {
  type SqlRow,
  type SqlSession,
  type SqlValue,
  type Statements,
  withTransactions,
} from './sql-executor.js';
import { withoutOption } from './without-option.js';

interface PgQuery {
  readonly text: string;
  readonly values?: unknown[];
  readonly name?: string;
  readonly types: typeof TYPES;
}

interface PgClient {
  query(query: PgQuery): Promise<PgResult | PgResult[]>;
  query(query: PgQuery, done: (error: Error | null, result: PgResult) => void): void;
}

interface PgResult {
  readonly command: string;
  readonly rowCount: number | null;
  readonly rows: readonly SqlRow[];
}

type Query = (text: string, values: unknown[]) => Promise<PgResult | PgResult[]>;

/** By the OIDs of bool, int2, int4, float4 and float8. */
const PARSERS = new Map<number, (text: string) => unknown>([
  [16, (text) => text === 't'],
  ...[21, 23, 700, 701].map((oid) => [oid, Number] as const),
]);

const asText = (text: string): string => text;

/** Each query brings these parsers, because an application can replace those of pg for a client or the whole process. */
const TYPES = { getTypeParser: (oid: number) => PARSERS.get(oid) ?? asText };

/** For each connection behind a pooler, the SQL that corrects its settings in a transaction. It may be empty. */
const pooledCorrections = new WeakMap<object, string>();

/** For each connection, the identity of its database. */
const servers = new WeakMap<object, unknown>();

/** The connections that read the settings of new sessions. Behind a pooler, a new connection may get an old session. */
const readingDefaults = new WeakSet<object>();

const isReadOnlyOn = (raw: object): string => readOnlyExpression(readingDefaults.has(raw));

/** The queue has a bounded set of statements. Any beyond this many are sent without a name. */
const MAX_NAMES = 500;

const names = new Map<string, string>();

/** The name depends only on the text, so two copies of this library cannot give one name to two statements. */
function statementName(text: string): string | undefined {
  const known = names.get(text);
  if (known !== undefined || names.size >= MAX_NAMES) return known;
  const name = `kinetis_queue_${hash('sha256', text).slice(0, 24)}`;
  names.set(text, name);
  return name;
}

const REPEATABLE = '/* repeatable */ ';

/**
 * Returns a session whose statements are prepared in a transaction too, with plans of their own. The caller must repeat the
 * transaction after an error for which `isNameMismatch()` is true.
 */
export function preparingInTransactions(session: SqlSession): SqlSession {
  return {
    run: (sql, values) => session.run(REPEATABLE + sql, values),
    all: (sql, values) => session.all(REPEATABLE + sql, values),
    atomically: (work) => session.atomically(work),
  };
}

/** The statements of `withoutLongWaits()`, and the connections that are ready for them. */
const impatient = new Set<string>();
const limited = new WeakSet<object>();

const limitWaits = (isLocal: boolean): string =>
  `select set_config('lock_timeout', '500', ${isLocal}) where current_setting('lock_timeout')::interval not between '1ms' and '500ms'`;

/**
 * Makes a statement fail as `locked` instead of waiting long for a table. Tables are locked before a statement runs, so the
 * limit is set on its connection, or behind a pooler in a transaction.
 */
export function withoutLongWaits<Statement extends { readonly sql: string }>(
  statement: Statement,
): Statement {
  impatient.add(statement.sql);
  return statement;
}

/** `prepare` names the statements that have values, until the server shows that a pooler shares its sessions. */
export function pgProtocol(
  prepare: boolean,
  idleTimeoutMs: number,
  tables: () => TableNames,
): ServerProtocol {
  const plannedSizes = new PlannedSizes(tables);
  // Without the timeout, the rows that a frozen or vanished worker has locked would stay locked for hours.
  const begin = `begin isolation level read committed; set local idle_in_transaction_session_timeout = ${Math.ceil(idleTimeoutMs)}`;
  return {
    begin,
    // It takes one request, and a second one if any setting must change.
    async setUp(raw) {
      const [found = {}] = await pgStatements(raw).all(READ);
      servers.set(raw, found['server']);
      const corrections = await correctSettings(pgStatements(raw), found, Reflect.get(raw, 'processID'));
      if (corrections !== null) pooledCorrections.set(raw, corrections);
      else if (found['may_read_defaults'] === true) readingDefaults.add(raw);
    },
    serverOf: (raw) => servers.get(raw),
    readOnlyCheck: (raw) => `select ${isReadOnlyOn(raw)} as is_read_only`,
    async refreshPlans(raw, statements) {
      if (!prepare) return;
      // Behind a pooler, the next statement may run in another session, whose plans have any age.
      if (pooledCorrections.has(raw) || (await plannedSizes.areOutdated(raw, statements, isReadOnlyOn(raw))))
        await statements.run('discard plans');
    },
    statements(raw, isInTransaction) {
      const corrections = pooledCorrections.get(raw);
      if (corrections) return withCorrections(pgStatements(raw), begin, corrections, isInTransaction);
      return pgStatements(raw, async (text, values) => {
        if (impatient.has(text) && !limited.has(raw) && !isInTransaction()) {
          if (corrections !== undefined) {
            const session = withTransactions(pgStatements(raw), `${begin}; ${limitWaits(true)}`);
            return session.atomically(() => withCallback(raw, { text, values, types: TYPES }));
          }
          await pgStatements(raw).run(limitWaits(false));
          limited.add(raw);
        }
        // In a transaction, a rejected name would abort it, so the statement could not be sent again.
        const mayName = !isInTransaction() || text.startsWith(REPEATABLE);
        const name = prepare && mayName ? statementName(text) : undefined;
        if (name !== undefined) {
          try {
            return await withCallback(raw, { text, values, name, types: TYPES });
          } catch (error) {
            if (!isNameMismatch(error)) throw error;
            prepare = false;
            if (isInTransaction()) throw error;
          }
        }
        return withCallback(raw, { text, values, types: TYPES });
      });
    },
    endsConnection: endsPostgresqlConnection,
  };
}

/**
 * For a promise, pg creates a function that V8 puts straight into its old space. That keeps the values and rows of every
 * statement alive until the next full garbage collection.
 */
function withCallback(raw: object, query: PgQuery): Promise<PgResult> {
  return new Promise((resolve, reject) => {
    withoutOption(raw, 'binary', () =>
      (raw as PgClient).query(query, (error, result) => (error ? reject(error) : resolve(result))),
    );
  });
}

/** Statements on a client of pg. `withValues` sends those that have values, by default without a name. */
export function pgStatements(
  raw: object,
  withValues: Query = (text, values) =>
    withoutOption(raw, 'binary', () => (raw as PgClient).query({ text, values, types: TYPES })),
): Statements {
  const query = async (text: string, values: readonly unknown[] = []): Promise<PgResult | undefined> => {
    const result = await (values.length === 0
      ? (raw as PgClient).query({ text, types: TYPES })
      : withValues(text, [...values]));
    return Array.isArray(result) ? result.at(-1) : result;
  };
  return {
    async run(sql, values) {
      const result = await query(sql, values);
      // PostgreSQL responds to the commit of a failed transaction with a rollback, not with an error.
      if (sql === 'commit' && result?.command === 'ROLLBACK') {
        throw new Error('The transaction was rolled back, because a statement in it had failed.');
      }
      return result?.rowCount ?? 0;
    },
    all: async (sql, values) => (await query(sql, values))?.rows ?? [],
  };
}

/** The settings that the queue's statements rely on, with a value to set and the values that may stay. */
const SETTINGS: readonly (readonly [name: string, value: string, accepted: RegExp])[] = [
  // At a higher level, concurrent workers abort each other's statements.
  ['default_transaction_isolation', 'read committed', /^read /],
  ['client_encoding', 'UTF8', /^(UTF8|UNICODE)$/],
  // Without it, a null in a list is read as the text "NULL".
  ['array_nulls', 'on', /^on$/],
  // A negative value rounds leases and the state of rate limits.
  ['extra_float_digits', '1', /^\d/],
  // The queue expects to go on after a lock timeout.
  ['exit_on_error', 'off', /^off$/],
];

const READ = `select pg_backend_pid() as pid, (${POSTGRESQL_STATEMENTS.serverId.sql}) as server, ${MAY_READ_DEFAULTS} as may_read_defaults, ${SETTINGS.map(([name]) => `current_setting('${name}') as ${name}`).join(', ')}`;

/**
 * Corrects the settings of a new connection. A pooler makes up the process id of the login, and may share the session with
 * the application. Such a session is left as it is, and the result is the SQL that corrects one transaction.
 */
async function correctSettings({ run }: Statements, row: SqlRow, processId: unknown): Promise<string | null> {
  const wrong = SETTINGS.filter(([name, , accepted]) => !accepted.test(String(row[name])));
  const setFor = (scope: string): string =>
    wrong.map(([name, value]) => `set ${scope} ${name} = '${value}'`).join('; ');
  if (row['pid'] !== processId) return setFor('local');
  if (wrong.length > 0) await run(setFor('session'));
  return null;
}

/** Begins each transaction with `corrections`. A statement with values gets a transaction if it is not in one. */
function withCorrections(
  statements: Statements,
  begin: string,
  corrections: string,
  isInTransaction: () => boolean,
): Statements {
  const corrected = `${begin}; ${corrections}`;
  const wrap =
    <T>(send: (sql: string, values?: readonly SqlValue[]) => Promise<T>) =>
    (sql: string, values: readonly SqlValue[] = []): Promise<T> => {
      if (sql === begin) return send(corrected);
      if (values.length === 0 || isInTransaction()) return send(sql, values);
      const start = impatient.has(sql) ? `${corrected}; ${limitWaits(true)}` : corrected;
      return withTransactions(statements, start).atomically(() => send(sql, values));
    };
  return { run: wrap(statements.run), all: wrap(statements.all) };
}
