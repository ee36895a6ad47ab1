// Describes the errors that the probe meets, without a host or a user.
import type { ProbeResult } from '../../../contract/index.js';
import { isReadOnly, isRowSecurity } from '../dialects/driver-errors.js';
import { AcquireFailed } from '../executor/sql-executor.js';
import { failedAs, StatementFailed } from '../server-errors.js';
import { storageFaultOf } from '../storage-errors.js';

/** The codes of PostgreSQL and the error numbers of MySQL. */
const TOO_MANY_CONNECTIONS: readonly unknown[] = ['53300', 1040, 1203, 1226];
const TIMEOUTS: readonly unknown[] = ['ETIMEDOUT', '57014', 1969, 3024];

/** MySQL puts users and hosts in single quotes. The name of a constraint may stay. */
const QUOTED = /(?<!\w|constraint )'[^']*'/g;
/** The mariadb driver begins a message with this. */
const DRIVER_PREFIX = /^\(conn[^)]*\) /;
const MAX_REASON_LENGTH = 200;

export const MAKE_WRITABLE =
  'check for a failover, a full disk or a read-only setting, and that this is the primary';

/** Throws the error again if the server was not reached. `requests` is such as "writes to kinetis_queue_jobs". */
export function resultOfFailure(error: unknown, requests: string, only?: 'test-row'): ProbeResult {
  if (error instanceof AcquireFailed) return resultOfLogin(error);
  if (!(error instanceof StatementFailed)) throw error;
  const { kind, cause } = error;
  if (hasCode(cause, TIMEOUTS)) return { status: 'timeout' };
  const fault = storageFaultOf(cause);
  if (fault) {
    const message = `rejects ${requests} (${String(Object(cause).code)}), because ${fault.reason}`;
    return { status: 'rejecting', message, mend: fault.mend };
  }
  if (kind === 'unknown' || kind === 'unreachable') throw error;
  const { errno, code = errno, message: text } = Object(cause);
  if (code === undefined) throw cause;
  const reason = String(text).replace(DRIVER_PREFIX, '').replaceAll(QUOTED, '…').slice(0, MAX_REASON_LENGTH);
  const message = `rejects ${requests} (${code}: ${reason.trim()})`;
  if (only) {
    const mend =
      'check whether that rule also rejects real rows. If not, let it accept "kinetis-probe", as docs/operations/server-checks.md describes';
    return { status: 'rejecting', only, message, mend };
  }
  const rejecting = (mend: string, prefix = ''): ProbeResult => ({
    status: 'rejecting',
    message: prefix + message,
    mend,
  });
  if (isReadOnly(cause)) return rejecting(MAKE_WRITABLE, 'is read-only, and ');
  if (kind === 'forbidden') return rejecting('grant the permissions that docs/backends/sql.md lists');
  if (kind === 'schema')
    return rejecting('restore the table, or run `npx kinetis-queue migrate` if it never existed');
  return rejecting("look for that error in the server's log");
}

/** Whether a constraint, a trigger or PostgreSQL's row-level security has rejected the values of a row. */
export function rejectsRow(error: unknown): boolean {
  const isPolicy = failedAs(error, 'forbidden') && isRowSecurity(error.cause);
  return isPolicy || failedAs(error, 'invalid');
}

function resultOfLogin(error: AcquireFailed): ProbeResult {
  if (error.reason === 'timeout') return { status: 'timeout' };
  if (error.reason === 'held')
    return {
      status: 'timeout',
      mend: "look for a transaction that holds this application's only connection",
    };
  const isFull = hasCode(error.cause, TOO_MANY_CONNECTIONS) || error.message.includes('max_client_conn');
  if (!isFull) throw error;
  return {
    status: 'rejecting',
    only: 'new-connections',
    message: `rejects new connections, because it or this account has too many (${Object(error.cause).code})`,
    mend: 'close idle connections, lower `poolSize`, or raise the limit',
  };
}

function hasCode(error: unknown, codes: readonly unknown[]): boolean {
  const { code, errno } = Object(error);
  return codes.includes(code) || codes.includes(errno);
}
