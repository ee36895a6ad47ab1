import {
  ConnectionFailed,
  OutcomeUnknown,
  SchemaOutdatedException,
  ServerRefused,
  UnserializableJobException,
} from '../../contract/index.js';
import { isDuplicateKey, isReadOnly, isRowSecurity, type SqlFailure } from './dialects/driver-errors.js';
import { AcquireFailed } from './executor/sql-executor.js';
import { missingGrantOf, tableNamedIn } from './missing-grant.js';
import { storageFaultOf } from './storage-errors.js';

/** A statement was sent and failed. The cause is the driver's error. */
export class StatementFailed extends Error {
  override readonly name = 'StatementFailed';

  constructor(
    readonly kind: SqlFailure,
    override readonly cause: unknown,
  ) {
    super(`The database returned an error (${kind}).`);
  }
}

/** A batch was not applied, because another transaction holds a row or a unique key that it needs. */
export class Blocked extends StatementFailed {
  constructor(cause: unknown) {
    super('locked', withoutValues(cause));
  }
}

export function failedAs(error: unknown, ...kinds: SqlFailure[]): error is StatementFailed {
  return error instanceof StatementFailed && kinds.includes(error.kind);
}

/** Whether a batch was not applied, and a single request in it may be the reason. */
export function mayBeCausedByOneRequest(error: unknown): boolean {
  // A row has collided with an older one, and the sequence could not be advanced.
  if (error instanceof ServerRefused) return isDuplicateKey(error.cause);
  return error instanceof UnserializableJobException || failedAs(error, 'invalid');
}

export const lacksTable = (error: unknown) => failedAs(error, 'schema', 'forbidden');

/** The end of every message about missing or outdated tables. */
const MIGRATE_HINT =
  'Run `npx kinetis-queue migrate`. For a connection in code, package.json or --config must name its file. ' +
  'You can also call migrateSqlQueue(), or use your own migration tool (docs/backends/sql.md).';

/** The same with the flag that selects a connection. */
export function migrateHintFor(connection: string): string {
  if (connection === 'default') return MIGRATE_HINT;
  return MIGRATE_HINT.replace('migrate`', () => `migrate --connection=${connection}\``);
}

const READ_ONLY =
  'The server or the transaction is read-only. Nothing was changed. After a failover you can try again. Otherwise ' +
  'connect to the primary, in a transaction that may write.';
const TRY_AGAIN = 'Nothing was changed, so you can try again. A worker retries automatically.';

/**
 * Turns an error of the database into the exception that callers expect. An internal error is returned unchanged. `action`
 * begins the message, such as "reserve()".
 */
export function translateError(error: unknown, action: string): unknown {
  if (error instanceof AcquireFailed)
    return new ConnectionFailed(noConnection(error, action), { cause: error });
  if (!(error instanceof StatementFailed)) return error;
  const { kind, cause } = error;
  if (kind === 'invalid') return cause;
  const code = cause instanceof Error && 'code' in cause ? String(cause.code) : 'connection closed';
  const problem = {
    locked:
      `the database stayed locked by another connection (${code}). ${TRY_AGAIN} If this continues, look for ` +
      'a long transaction, a backup or a shell that holds the lock.',
    refused: `the database rejected the statement (${code}). ${isReadOnly(cause) ? READ_ONLY : TRY_AGAIN}`,
    unreachable: `the database is unreachable (${code}). Nothing was changed. Check that it is running.`,
    unknown:
      `the database did not respond (${code}). The change may have been applied, so repeating a push can ` +
      'create a duplicate. If only writes hang, check whether its disk is full.',
    schema: `the queue's tables are missing or outdated. ${MIGRATE_HINT}`,
    forbidden: `the database user lacks a permission (${code}). Nothing was changed. ${grantHintFor(cause)}`,
  }[kind];
  const message = `${action}: ${storageProblemOf(error, code) ?? problem}`;
  if (kind === 'unreachable') return new ConnectionFailed(message, { cause });
  if (kind === 'unknown') return new OutcomeUnknown(message, { cause });
  if (kind === 'schema') return new SchemaOutdatedException(message, { cause });
  return Object.assign(new ServerRefused(message, { cause }), {
    isForbidden: kind === 'forbidden',
    isBlocked: error instanceof Blocked,
  });
}

function storageProblemOf({ kind, cause }: StatementFailed, code: string): string | undefined {
  const fault = storageFaultOf(cause);
  if (fault === undefined) return undefined;
  const outcome =
    kind === 'unknown'
      ? 'The change may have been applied, so repeating a push can create a duplicate.'
      : 'Nothing was changed.';
  return `the database rejected the statement (${code}), because ${fault.reason}. ${outcome} To fix it, ${fault.mend}. A worker retries automatically.`;
}

function grantHintFor(cause: unknown): string {
  if (isRowSecurity(cause)) {
    const table = tableNamedIn(Object(cause).message) ?? 'the table';
    return `The row-level security of ${table} rejected the row. Give that user a policy that accepts it.`;
  }
  const grant = missingGrantOf(cause);
  if (grant === null) return 'Grant the permissions that docs/backends/sql.md lists.';
  return `Grant ${grant} to that user. docs/backends/sql.md lists the permissions of each role.`;
}

/** Returns the result of a request, or throws its error as `translateError()` does. */
export async function translated<T>(action: string, request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    throw translateError(error, action);
  }
}

/** For a settlement that found every connection in use. It was not applied, and may be tried again. */
export function noFreeConnection(error: AcquireFailed, action: string): ServerRefused {
  return new ServerRefused(noConnection(error, action), { cause: error });
}

function noConnection(error: AcquireFailed, action: string): string {
  switch (error.reason) {
    case 'held':
      return (
        `${action}: the database connection did not become free in time, probably because a transaction of this ` +
        'application holds it. Nothing was sent. Try again, and keep transactions short.'
      );
    case 'timeout':
      return (
        `${action}: no database connection became available in time. All are in use, or the server is slow to open ` +
        'one. Nothing was sent. If this continues, raise `poolSize` or `acquireTimeoutMs`.'
      );
    case 'lost':
      return `${action}: ${error.message} Nothing was sent.`;
  }
}

/** The properties in which drivers record the statement with its values, or the rejected row. */
const VALUE_PROPERTIES = ['sql', 'parameters', 'values', 'query', 'internalQuery', 'detail', 'where', 'cmd'];

/** The statement that mariadb appends to its message, and the part of a statement that a syntax error quotes. */
const QUOTED = /\n?sql: [\s\S]*$| near '[\s\S]*' at line \d+/g;

/** Removes the values of the statement from a driver's error. They are payloads, and the error may be logged. */
export function withoutValues(error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  for (const property of VALUE_PROPERTIES) Reflect.deleteProperty(error, property);
  for (const property of ['message', 'sqlMessage', 'stack'] as const) {
    const text: unknown = Reflect.get(error, property);
    if (typeof text !== 'string') continue;
    // A stack begins with the message. Its frames are set aside, because the pattern matches to the end of the text.
    const framesAt = property === 'stack' ? text.search(/\n\s+at |$/) : text.length;
    const value = text.slice(0, framesAt).replaceAll(QUOTED, '') + text.slice(framesAt);
    if (value !== text) Object.defineProperty(error, property, { value, writable: true, configurable: true });
  }
  return error;
}
