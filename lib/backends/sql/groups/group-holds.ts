import { delayMsOf } from '../../../contract/index.js';
import type { FencedSettlement, SqlDialect } from '../dialects/sql-dialect.js';
import { run } from '../dialects/statement.js';
import type { SqlSession } from '../executor/sql-executor.js';
import type { SqlReceipt } from '../job-row.js';
import { decodeGroup, holdsOf } from './group-row.js';

// The hold of an ordered group after a failure. It has a row of its own, so it needs no lock and leaves the group's pause alone.

export function holdsGroup(entry: FencedSettlement): boolean {
  return holdOf(entry) !== null;
}

function holdOf({ settlement, receipt: { queue, token, start } }: FencedSettlement) {
  if (settlement.operation !== 'fail' || settlement.holdGroupSeconds === undefined || !start?.group)
    return null;
  return [holdsOf(queue), start.group, delayMsOf(settlement.holdGroupSeconds), token] as const;
}

/** Call in the transaction that has applied these settlements. A reserve then sees either the running job or the hold. */
export async function holdGroups(
  session: SqlSession,
  { groupSql }: SqlDialect,
  applied: readonly FencedSettlement[],
): Promise<void> {
  const holds = applied.map(holdOf).filter((hold) => hold !== null);
  // Two jobs of a group can run while a deploy adds the order, and PostgreSQL cannot write a row twice in one statement.
  const byGroup = new Map(holds.map((hold) => [`${hold[0]} ${hold[1]}`, hold]));
  if (holds.length > 0) await run(session, groupSql.hold, { given: JSON.stringify([...byGroup.values()]) });
}

/** A reserve that has seen the hold puts the group aside until its end. The arrival comes second, so it wakes the group after that. */
export async function releaseGroup(
  session: SqlSession,
  dialect: SqlDialect,
  { queue, token, start }: SqlReceipt,
): Promise<void> {
  if (!start?.group) return;
  await run(session, dialect.groupSql.release, { queue: holdsOf(queue), group: start.group, token });
  await dialect.announce(session, [{ queue, group: decodeGroup(start.group) }]);
}
