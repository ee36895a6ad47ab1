import { randomBytes } from 'node:crypto';
import type { FailedJobsRetention, Failure } from '../../../contract/index.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { delayMsOf, printable, returnOf } from '../job-row.js';
import type { MysqlServer, Packing } from './mysql-server.js';
import type { MysqlStatements } from './mysql.dialect.js';
import { groupsOf, type SettlementGroups } from './common-dialect.js';
import { all, type FencedSettlement, run, type Statement } from './sql-dialect.js';

type Group = readonly Pick<FencedSettlement, 'receipt'>[];

/** Settles in one transaction: what is still held is read under a lock, and one statement a kind does the rest. */
export async function settleOnMysql(
  session: SqlSession,
  sql: MysqlStatements,
  server: MysqlServer,
  entries: readonly FencedSettlement[],
  retention: FailedJobsRetention | null,
): Promise<readonly boolean[]> {
  const [only] = entries;
  if (entries.length === 1 && only !== undefined && isRemoval(only, retention)) {
    const { seq, token } = only.receipt;
    return [(await run(session, sql.remove, { seq, token })) === 1];
  }
  return session.atomically(async () => {
    const held = await heldOf(session, sql, entries);
    const current = entries.filter(({ receipt }) => held.has(receipt.key));
    const { removals, failures, returns, extensions } = groupsOf(current, retention !== null);
    await withList(session, server, sql.fail, failureRowsOf(failures), shortened);
    await withList(session, server, sql.removeAll, seqsOf([...removals, ...failures]));
    await withList(
      session,
      server,
      sql.return,
      returns.map(({ settlement, receipt }) => ({ seq: receipt.seq, ...returnOf(settlement) })),
    );
    await withList(
      session,
      server,
      sql.extend,
      extensions.map(({ settlement, receipt }) => ({ seq: receipt.seq, ms: delayMsOf(settlement.seconds) })),
    );
    return entries.map(({ receipt }) => held.has(receipt.key));
  });
}

function isRemoval({ settlement }: FencedSettlement, retention: FailedJobsRetention | null): boolean {
  return settlement.operation === 'ack' || (settlement.operation === 'fail' && retention === null);
}

async function heldOf(session: SqlSession, sql: MysqlStatements, entries: Group): Promise<Set<string>> {
  const rows = await all(session, sql.pickHeld, { given: JSON.stringify(seqsOf(entries)) });
  return new Set(rows.map((row) => `${String(row['seq'])}:${String(row['token'])}`));
}

/** Rising, so that all workers take locks in one order. */
function seqsOf(group: Group): number[] {
  return group.map(({ receipt }) => receipt.seq).sort((one, other) => one - other);
}

/** Runs a statement that takes its rows from a JSON list, in as many parts as the server's packet limit requires. */
async function withList<Entry>(
  session: SqlSession,
  server: MysqlServer,
  statement: Statement,
  given: readonly Entry[],
  oversized: Packing<Entry>['oversized'] = (entry) => entry,
): Promise<void> {
  if (given.length === 0) return;
  const packing = { textOf: (entry: Entry) => JSON.stringify(entry), fixedBytes: 1, oversized };
  for (const list of await server.split(session, given, packing)) {
    await server.writing(run(session, statement, { given: JSON.stringify(list) }));
  }
}

interface FailureRow extends Failure {
  readonly seq: number;
  readonly freshId: string;
}

function failureRowsOf(group: SettlementGroups['failures']): readonly FailureRow[] {
  return group
    .map(({ settlement: { failure }, receipt }) => ({
      seq: receipt.seq,
      freshId: randomBytes(16).toString('hex'),
      cause: failure.cause,
      error: printable(failure.error),
      message: printable(failure.message),
      stack: failure.stack === null ? null : printable(failure.stack),
    }))
    .sort((one, other) => one.seq - other.seq);
}

/** A job must be able to fail whatever its error says, so the text is cut until it fits. */
function shortened(row: FailureRow, _limitBytes: number, roomBytes: number): FailureRow {
  // Three strings share the room, and a character takes at most seven bytes as escaped JSON.
  const length = Math.floor((roomBytes - 256) / 21);
  const cut = (text: string): string => text.slice(0, length).toWellFormed();
  return {
    ...row,
    error: cut(row.error),
    message: cut(row.message),
    stack: row.stack === null ? null : cut(row.stack),
  };
}
