import { canListQueues } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { type StateView, TIMER_PREFIX, timerPrefix } from '../../state/index.js';
import { DEBOUNCE, Debouncer } from '../debounce/index.js';
import { countInbox } from '../inbox/index.js';
import { KEY_PREFIX, queueAndHashOf } from '../keys/key-record.js';
import { entryOf, outboxOf } from '../outbox/index.js';
import type { DueSchedules } from '../schedules/index.js';
import { OUTPUT_PREFIX } from '../output/index.js';
import { Steps, STOPPED_PREFIX } from '../steps/index.js';

/** How many due timers and outbox rows are read. One worker moves all of them to their queues, where they count in full. */
const MAX_READ = 500;
/** A producer can write any number of queues into the inbox, and each costs requests. */
const MAX_INBOX_QUEUES = 100;

/** Work that is due, but in no queue until a worker puts it there. */
export interface DueWork {
  /** Null if it has no queue, or if that is not known. */
  readonly queue: string | null;
  readonly schedule?: string;
  /** Defaults to 1. */
  readonly count?: number;
}

/** Stands for whatever was not read. */
const MORE: DueWork = { queue: null };

export async function dueTimers(connection: QueueConnection, schedules: DueSchedules): Promise<DueWork[]> {
  if (!connection.hasStateStore) return [];
  const { now, records } = await connection.timers.readDue(MAX_READ);
  const work = records.length < MAX_READ ? [] : [MORE];
  const ofSchedules = new Map<string, StateView>();
  for (const record of records) {
    // A worker that is started for an unreadable timer could do nothing with it.
    if (connection.timers.readable({ now, record }) === null) continue;
    if (isHousekeeping(connection, record.name, { now, record })) continue;
    if (record.name.startsWith(TIMER_PREFIX))
      work.push({ queue: queueOf(connection, record.name, { now, record }) });
    else ofSchedules.set(record.name, { now, record });
  }
  for (const [schedule, queue] of await schedules.find(ofSchedules)) work.push({ queue, schedule });
  return work;
}

/** The check of an output or of a stopped job can wait until a worker runs anyway, unless it must start a retry of the undos. */
function isHousekeeping(connection: QueueConnection, timer: string, view: StateView): boolean {
  if (timer.startsWith(OUTPUT_PREFIX)) return true;
  return (
    timer.startsWith(STOPPED_PREFIX) &&
    !connection.feature(Steps).stopped.records.viewOf(view).value?.isRetrying
  );
}

function queueOf(connection: QueueConnection, timer: string, view: StateView): string | null {
  if (timer.startsWith(KEY_PREFIX)) return queueAndHashOf(timer.slice(KEY_PREFIX.length))[0];
  if (!timer.startsWith(timerPrefix(DEBOUNCE))) return null;
  const { value } = connection.feature(Debouncer).records.viewOf(view);
  return (value?.pending ?? value?.waiting)?.template.queue ?? null;
}

/** A broker fails to count a queue that it lacks. So a row's queue is used there only if it is given or registered. */
export async function dueInboxRows(
  connection: QueueConnection,
  given: readonly string[] | undefined,
  registered: readonly string[],
): Promise<DueWork[]> {
  const inbox = await countInbox(connection, given);
  const due = inbox?.queues.filter(({ ready }) => ready > 0) ?? [];
  return due.map(({ queue, ready }, index) => {
    const isKnown = queue !== null && (given ?? registered).includes(queue);
    const isCountable = canListQueues(connection.backend) && index < MAX_INBOX_QUEUES;
    return { queue: isKnown || isCountable ? queue : null, count: ready };
  });
}

export async function dueOutboxRows(connection: QueueConnection): Promise<DueWork[]> {
  const outbox = outboxOf(connection);
  if (outbox === null) return [];
  const { backend, queue } = outbox;
  const { ready, reserved, paused } = await backend.count(queue);
  if (paused) return [];
  const rows = ready === 0 ? [] : (await backend.listJobs({ queue, state: 'ready', limit: MAX_READ })).jobs;
  const work = rows.map((row) => ({ queue: entryOf(row)?.queue ?? null }));
  return rows.length < ready + (reserved ?? 0) ? [...work, MORE] : work;
}
