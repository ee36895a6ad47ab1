// Schedules and rows of the inbox turn into jobs. They go before the queues are read, so that none becomes a job behind that read.
import { Inbox } from '../../features/inbox/index.js';
import { GROUP, Scheduler, type ScheduleView } from '../../features/schedules/index.js';
import { eachPage } from '../../internal/each-page.js';
import type { BulkOptions } from '../inspect/index.js';
import { QueueSchedules } from '../queue-schedules.js';
import type { Queue } from '../queue.js';
import type { Selection } from './selection.js';
import { sightingOfRow, sightingOfTemplate, SOME_DAY } from './sightings.js';

const SCHEDULES_AT_ONCE = 100;

/** Returns how many it has erased. */
export async function eraseSources(selection: Selection, options: BulkOptions): Promise<number> {
  return (await eraseSchedules(selection, options)) + (await eraseInboxRows(selection, options));
}

async function eraseSchedules(selection: Selection, { dryRun, signal }: BulkOptions): Promise<number> {
  const { connection } = selection;
  if (!connection.hasStateStore) return 0;
  const { records } = connection.feature(Scheduler);
  const schedules = new QueueSchedules({ connection } as Queue);
  let count = 0;
  for await (const { views } of eachPage(({ cursor }) => records.list(GROUP, SCHEDULES_AT_ONCE, cursor))) {
    signal?.throwIfAborted();
    const names = views.filter((view) => isSelected(selection, view)).map(({ id }) => id);
    if (!dryRun) await Promise.all(names.map((name) => schedules.remove(name)));
    count += names.length;
  }
  return count;
}

function isSelected(
  selection: Selection,
  { id: name, value, record }: ScheduleView & { readonly id: string },
): boolean {
  const id = `schedule:${name}`;
  if (value === null) selection.noteUnreadable(id, record?.value ?? '');
  // Its jobs are yet to be pushed, so a filter for old jobs leaves it alone.
  return Boolean(
    value?.template && selection.selects(sightingOfTemplate(value.template, { id, pushedAt: SOME_DAY })),
  );
}

async function eraseInboxRows(selection: Selection, { dryRun, signal }: BulkOptions): Promise<number> {
  const inbox = selection.connection.feature(Inbox);
  let count = 0;
  for await (const rows of inbox.rows()) {
    signal?.throwIfAborted();
    const ids = rows.filter((row) => selection.selects(sightingOfRow(row))).map(({ rowId }) => rowId);
    count += (dryRun || ids.length === 0 ? ids : await inbox.removeRows(ids)).length;
  }
  return count;
}
