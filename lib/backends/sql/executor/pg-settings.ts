import type { SqlValue } from './sql-executor.js';
import { type Statements, withTransactions } from './transaction.js';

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

const READ = `select pg_backend_pid() as pid, ${SETTINGS.map(([name]) => `current_setting('${name}') as ${name}`).join(', ')}`;

/**
 * Corrects the settings of a new connection. A pooler makes up the process id of the login, and may share the session with
 * the application. Such a session is left as it is, and the result is the SQL that corrects one transaction.
 */
export async function correctSettings({ all, run }: Statements, processId: unknown): Promise<string | null> {
  const [row = {}] = await all(READ);
  const wrong = SETTINGS.filter(([name, , accepted]) => !accepted.test(String(row[name])));
  if (wrong.length === 0) return null;
  const setFor = (scope: string): string =>
    wrong.map(([name, value]) => `set ${scope} ${name} = '${value}'`).join('; ');
  if (row['pid'] !== processId) return setFor('local');
  await run(setFor('session'));
  return null;
}

/** Begins each transaction with `corrections`. A statement with values gets a transaction if it is not in one. */
export function withCorrections(
  statements: Statements,
  { begin, corrections }: { readonly begin: string; readonly corrections: string },
  isInTransaction: () => boolean,
): Statements {
  const corrected = `${begin}; ${corrections}`;
  const session = withTransactions(statements, { begin: corrected });
  const wrap =
    <T>(send: (sql: string, values?: readonly SqlValue[]) => Promise<T>) =>
    (sql: string, values: readonly SqlValue[] = []): Promise<T> => {
      if (sql === begin) return send(corrected);
      if (values.length === 0 || isInTransaction()) return send(sql, values);
      return session.atomically(() => send(sql, values));
    };
  return { run: wrap(statements.run), all: wrap(statements.all) };
}
