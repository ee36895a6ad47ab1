import {
  type OutcomeStore,
  placeOfStateCursor,
  type RecordScan,
  stateCursorOf,
} from '../../contract/index.js';
import { STATUS_KIND } from './job-record.js';
import { statusTextOf } from './lazy-status.js';

/** Returns a scan for the outcomes of each queue, in which they look like records of the group that `groupOf` names. */
export async function outcomeScans(
  outcomes: OutcomeStore,
  groupOf: (queue: string) => string,
  {
    queues,
    includesExpired,
  }: { readonly queues?: readonly string[] | null; readonly includesExpired?: boolean } = {},
): Promise<RecordScan[]> {
  const names = queues ?? (await outcomes.oldest()).records.map(({ queue }) => queue);
  return names.map((queue) => async ({ limit, cursor }) => {
    const place = cursor === undefined ? undefined : placeOfStateCursor(cursor);
    const after = place && { finishedAt: place[0], id: place[1] };
    const { now, records: page } = await outcomes.list(queue, { isNewestFirst: false, after, limit });
    const last = page[limit - 1];
    const records = page
      .filter(({ expiresAt }) => includesExpired || expiresAt > now)
      .map((outcome) => ({
        kind: STATUS_KIND,
        name: outcome.id,
        value: statusTextOf(outcome),
        expiresAt: outcome.expiresAt,
        group: groupOf(queue),
      }));
    return { records, cursor: last ? stateCursorOf([last.finishedAt, last.id]) : null };
  });
}
