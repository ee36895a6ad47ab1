import { randomBytes } from 'node:crypto';
import {
  type FailedJobsRetention,
  type FailSettlement,
  UnserializableJobException,
} from '../../../contract/index.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { encodeStoredBody, extensionOf, printable, returnOf } from '../job-row.js';
import { storedStackOf } from '../stored-stack.js';
import type { MysqlServer, Packing } from './mysql-server.js';
import { type FencedSettlement, groupsOf, outcomeOf } from './sql-dialect.js';
import { all, isTrue, run, type Statement } from './statement.js';

/** Settles in one transaction. It locks the rows whose leases still hold, and then runs one statement for each group. */
export async function settleOnMysql(
  session: SqlSession,
  server: MysqlServer,
  entries: readonly FencedSettlement[],
  retention: FailedJobsRetention | null,
): Promise<readonly boolean[]> {
  const { sql } = server;
  const [only] = entries.length === 1 ? groupsOf(entries, retention).removals : [];
  if (only !== undefined) return [await removeOne(session, server, only)];
  return session.atomically(async () => {
    const rows = await all(session, sql.pickHeld, { given: JSON.stringify(sortedSeqs(entries)) });
    const held = new Map(rows.map((row) => [`${String(row['seq'])}:${String(row['token'])}`, row]));
    const applies = (entry: FencedSettlement): boolean => {
      const row = held.get(entry.receipt.key);
      if (row === undefined) return false;
      if ('claim' in entry.settlement) return isTrue(row['is_unclaimed']);
      return outcomeOf(entry) === undefined || isTrue(row['has_claim']);
    };
    const current = entries.filter(applies);
    const { removals, failures, returns, extensions } = groupsOf(current, retention);
    const failed = failures.map(failureRowOf).sort((one, other) => one.seq - other.seq);
    const returned = returns.map(({ settlement, receipt: { seq } }) => ({ seq, ...returnOf(settlement) }));
    const extended = extensions.map(({ settlement, receipt: { seq } }) => ({
      seq,
      ...extensionOf(settlement),
      // Some versions of MariaDB read a JSON null as text.
      claim: settlement.claim,
    }));
    await runWithList(session, server, sql.fail, failed, shortened);
    await runWithList(session, server, sql.removeAll, sortedSeqs([...removals, ...failures]));
    await runWithList(session, server, sql.return, returned);
    await runWithList(session, server, sql.extend, extended);
    await keepOutcomes(session, server, removals);
    return entries.map(applies);
  });
}

/** It needs no transaction unless there is an outcome. */
async function removeOne(
  session: SqlSession,
  server: MysqlServer,
  entry: FencedSettlement,
): Promise<boolean> {
  const values = { seq: entry.receipt.seq, token: entry.receipt.token };
  if (outcomeOf(entry) === undefined) return (await run(session, server.sql.remove, values)) === 1;
  return session.atomically(async () => {
    const isRemoved = (await run(session, server.sql.removeKeeping, values)) === 1;
    if (isRemoved) await keepOutcomes(session, server, [entry]);
    return isRemoved;
  });
}

/** Appends the outcomes of acks that this transaction has applied. */
export function keepOutcomes(
  session: SqlSession,
  server: MysqlServer,
  acks: readonly FencedSettlement[],
): Promise<void> {
  const rows = acks.flatMap((ack) => {
    const outcome = outcomeOf(ack);
    return outcome
      ? [[outcome.id, ack.receipt.queue, outcome.finishedAt, outcome.keptMs, encodeStoredBody(outcome.value)]]
      : [];
  });
  return runWithList(session, server, server.sql.keep, rows, () => {
    // The worker then writes a record, whose error explains the limit.
    throw new UnserializableJobException("An outcome does not fit into the server's max_allowed_packet.");
  });
}

/** Runs a statement that takes its rows from a JSON list, in as many parts as the server's packet limit requires. */
async function runWithList<Row>(
  session: SqlSession,
  server: MysqlServer,
  statement: Statement,
  rows: readonly Row[],
  oversized?: Packing<Row>['oversized'],
): Promise<void> {
  if (rows.length === 0) return;
  for (const list of await server.split(session, rows, { textOf: JSON.stringify, fixedBytes: 1, oversized }))
    await server.writing(run(session, statement, { given: JSON.stringify(list) }));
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
