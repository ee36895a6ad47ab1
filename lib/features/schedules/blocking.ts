import type { QueueConnection } from '../../queue/index.js';
import { Records } from '../../state/index.js';
import { Holders } from '../keys/holders.js';
import { keyRecordType } from '../keys/key-record.js';
import { isActive, Tracker } from '../tracking/index.js';
import type { Dropped, ScheduleState } from './schedule-record.js';

/** Returns the dropped due times, unless the schedule has fired since. No version clears the field when it fires. */
export function droppedIn({ dropped, jobIds, firings = [], pending }: ScheduleState): Dropped | undefined {
  if (dropped === undefined) return undefined;
  if (dropped.jobId !== undefined) return jobIds.includes(dropped.jobId) ? dropped : undefined;
  const later = firings.filter(({ at, isDuplicate }) => at > dropped.since && !isDuplicate);
  return later.every(({ id }) => pending.some(({ body }) => body.id === id)) ? dropped : undefined;
}

export function withDropped(state: ScheduleState, added: Dropped): ScheduleState {
  const { since = added.since, count = 0 } = droppedIn(state) ?? {};
  return { ...state, dropped: { ...added, since, count: count + added.count } };
}

/** Returns the id of the job that still blocks a schedule, null if the backend cannot tell, or undefined if there is none. */
export async function blockerOf(
  connection: QueueConnection,
  { dropped, jobIds }: ScheduleState,
): Promise<string | null | undefined> {
  const tracker = connection.feature(Tracker);
  if (!dropped?.key) {
    const views = await Promise.all(jobIds.map((id) => tracker.records.read(id)));
    return jobIds[views.findIndex((view) => isActive(view))];
  }
  const holders = new Holders(connection, tracker);
  const type = keyRecordType(connection.timers.kind, connection.settings.uniqueKeyExpirySeconds);
  const { value } = await new Records(() => tracker.records.client, type).read(dropped.key);
  const { queued, sent, next } = await holders.contenders(dropped.key, value);
  const holder = queued ?? sent.find(({ hasExpired }) => !hasExpired) ?? next;
  return holder?.id ?? (holders.areInStateStore || holders.backend ? undefined : null);
}
