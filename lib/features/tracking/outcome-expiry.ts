// Outcomes have no index of their expiry. They are removed from the old end of each queue, where the expired ones usually are.
import type { Outcome, OutcomeStore } from '../../contract/index.js';
import { uniqueText } from '../../internal/random.js';
import { assertWritten } from '../../state/index.js';
import type { JobRecords } from './job-records.js';
import { recordOfOutcome } from './success-lists.js';

/** An outcome is in the way if it outlasts the retention by this much. Smaller differences come from the clocks of workers. */
const IN_THE_WAY_MS = 10 * 60_000;
/** An outcome can have hundreds of kilobytes. */
const KEPT_AT_ONCE = 100;

/**
 * Removes up to about `limit` expired outcomes of any queue, and returns how many.
 *
 * After the retention of a queue was shortened, its earlier outcomes would keep the later ones from being removed. So a worker of
 * that queue turns them into records, each of which keeps its own expiry. Those count as removed too.
 */
export async function removeExpiredOutcomes(
  records: JobRecords,
  outcomes: OutcomeStore,
  { limit, ownQueues }: { readonly limit: number; readonly ownQueues: readonly string[] },
): Promise<number> {
  const { now, records: oldest } = await outcomes.oldest();
  const hasExpired = ({ expiresAt }: Outcome): boolean => expiresAt <= now;
  const isInTheWay = ({ queue, finishedAt }: Outcome): boolean =>
    ownQueues.includes(queue) &&
    now - finishedAt > records.historyOf(queue).maxAgeSeconds * 1_000 + IN_THE_WAY_MS;
  let removed = 0;
  for (const first of oldest) {
    if (removed >= limit) break;
    const { queue } = first;
    if (hasExpired(first)) {
      const page = await outcomes.list(queue, { isNewestFirst: false, isBrief: true, limit });
      const ids = page.records.filter(hasExpired).map(({ id }) => id);
      await outcomes.remove(queue, ids);
      removed += ids.length;
    } else if (isInTheWay(first)) {
      const page = await outcomes.list(queue, { isNewestFirst: false, limit: KEPT_AT_ONCE });
      const moved = page.records.filter(isInTheWay);
      assertWritten(await Promise.all(moved.map((outcome) => keepAsRecord(records, outcome))));
      // A full page asks for another call.
      removed += moved.length === KEPT_AT_ONCE ? limit : moved.length;
    }
  }
  return removed;
}

function keepAsRecord(records: JobRecords, outcome: Outcome) {
  const { id, queue, finishedAt, expiresAt } = outcome;
  const { version, value } = recordOfOutcome(outcome);
  const listed = { group: records.groupOf(queue, 'succeeded'), position: -finishedAt };
  const put = { version: uniqueText(), value, expires: { at: expiresAt }, listed };
  return records.client.write({ kind: records.kind, name: id, ifVersion: version, put });
}
