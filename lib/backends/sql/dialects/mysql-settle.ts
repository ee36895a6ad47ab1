import { randomBytes } from 'node:crypto';
import type { FailedJobsRetention, FailSettlement } from '../../../contract/index.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { extensionMsOf, printable, returnOf } from '../job-row.js';
import { storedStackOf } from '../stored-stack.js';
import type { MysqlServer, Packing } from './mysql-server.js';
import { type FencedSettlement, groupsOf } from './sql-dialect.js';
import { all, run, type Statement } from './statement.js';

/** Settles in one transaction. It locks the rows whose leases still hold, and then runs one statement for each group. */
export async function settleOnMysql(
  session: SqlSession,
  server: MysqlServer,
  entries: readonly FencedSettlement[],
  retention: FailedJobsRetention | null,
): Promise<readonly boolean[]> {
  const { sql } = server;

  /** Runs a statement that takes its rows from a JSON list, in as many parts as the server's packet limit requires. */
  async function runWithList<Row>(
    statement: Statement,
    rows: readonly Row[],
    oversized?: Packing<Row>['oversized'],
  ): Promise<void> {
    if (rows.length === 0) return;
    for (const list of await server.split(session, rows, {
      textOf: JSON.stringify,
      fixedBytes: 1,
      oversized,
    })) {
      await server.writing(run(session, statement, { given: JSON.stringify(list) }));
    }
  }

  // A single removal needs no transaction.
  const [only] = entries.length === 1 ? groupsOf(entries, retention).removals : [];
  if (only !== undefined) {
    return [(await run(session, sql.remove, { seq: only.receipt.seq, token: only.receipt.token })) === 1];
  }
  return session.atomically(async () => {
    const rows = await all(session, sql.pickHeld, { given: JSON.stringify(sortedSeqs(entries)) });
    const held = new Set(rows.map((row) => `${String(row['seq'])}:${String(row['token'])}`));
    const current = entries.filter(({ receipt }) => held.has(receipt.key));
    const { removals, failures, returns, extensions } = groupsOf(current, retention);
    const failed = failures.map(failureRowOf).sort((one, other) => one.seq - other.seq);
    const returned = returns.map(({ settlement, receipt: { seq } }) => ({ seq, ...returnOf(settlement) }));
    const extended = extensions.map(({ settlement, receipt: { seq } }) => ({
      seq,
      ms: extensionMsOf(settlement),
    }));
    await runWithList(sql.fail, failed, shortened);
    await runWithList(sql.removeAll, sortedSeqs([...removals, ...failures]));
    await runWithList(sql.return, returned);
    await runWithList(sql.extend, extended);
    return entries.map(({ receipt }) => held.has(receipt.key));
  });
}

/** Ascending, so that all workers take locks in the same order. */
export function sortedSeqs(entries: readonly FencedSettlement[]): number[] {
  return entries.map(({ receipt }) => receipt.seq).sort((one, other) => one - other);
}

type FailureRow = ReturnType<typeof failureRowOf>;

function failureRowOf({ settlement, receipt }: FencedSettlement<FailSettlement>) {
  const { failure } = settlement;
  const stack = storedStackOf(settlement);
  return {
    seq: receipt.seq,
    freshId: randomBytes(16).toString('hex'),
    cause: failure.cause,
    error: printable(failure.error),
    message: printable(failure.message),
    stack: stack === null ? null : printable(stack),
  };
}

/** A job must be able to fail whatever its error says, so the text is cut until it fits. */
function shortened(row: FailureRow, _limitBytes: number, roomBytes: number): FailureRow {
  // Three strings share the room, and a character takes at most seven bytes as escaped JSON.
  const length = Math.floor((roomBytes - 256) / 21);
  const cut = (text: string): string => text.slice(0, length).toWellFormed();
  return { ...row, error: cut(row.error), message: cut(row.message), stack: row.stack && cut(row.stack) };
}
