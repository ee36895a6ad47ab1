// The schedules are one group of records, ordered by name.
import { isBuiltInStore, stateCursorOf } from '../../contract/index.js';
import type { Records } from '../../state/index.js';
import { MAX_NAME_LENGTH } from './schedule-options.js';
import { GROUP, type ScheduleState } from './schedule-record.js';

interface Query {
  readonly prefix: string;
  readonly limit: number;
  readonly cursor?: string | undefined;
}

/** Returns a page of the schedules whose names begin with `prefix`. A custom store cannot seek, so it is read from its start. */
export async function listSchedules(records: Records<ScheduleState>, { prefix, limit, cursor }: Query) {
  const isMatch = ({ id }: { readonly id: string }): boolean => id.startsWith(prefix);
  const start = cursor ?? (isBuiltInStore(records.client.store) ? cursorBefore(prefix) : undefined);
  let page = await records.list(GROUP, limit, start);
  if (prefix === '') return page;
  while (page.cursor !== null && page.views.every(({ id }) => id < prefix))
    page = await records.list(GROUP, limit, page.cursor);
  const hasMore =
    page.cursor !== null &&
    page.views.every((view) => view.id < prefix || isMatch(view)) &&
    (await records.list(GROUP, 1, page.cursor)).views.every(isMatch);
  return { views: page.views.filter(isMatch), cursor: hasMore ? page.cursor : null };
}

/** A page begins after its cursor, so this is the last possible name before `prefix`. Names have the characters " " to "~". */
function cursorBefore(prefix: string): string | undefined {
  const stem = prefix.slice(0, -1);
  const last = prefix.codePointAt(stem.length) ?? 0;
  const name = last > 0x20 ? (stem + String.fromCodePoint(last - 1)).padEnd(MAX_NAME_LENGTH, '~') : stem;
  return name === '' ? undefined : stateCursorOf([0, name]);
}
