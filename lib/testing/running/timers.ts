// What a worker's timers would do, for tests that have no running worker.
import { BATCH_PREFIX } from '../../features/batches/index.js';
import { DEBOUNCE, Debouncer } from '../../features/debounce/index.js';
import { KEY_PREFIXES } from '../../features/keys/index.js';
import { runGroupOf, Steps, STEPS_PREFIX } from '../../features/steps/index.js';
import type { QueueConnection } from '../../queue/index.js';
import type { Report, TimerReport } from '../../state/index.js';

/** Fires everything that is due at the store's time. Returns the ids of the pushed jobs, and when a timer is due next. */
export async function fireTimers(
  { hasStateStore, timers }: QueueConnection,
  report: Report = () => undefined,
) {
  const ids: string[] = [];
  const collect: Report = (each) => {
    if (each.event.endsWith('.fired') && each.id !== undefined) ids.push(each.id);
    report(each);
  };
  let nextDueAt = hasStateStore ? -Infinity : Infinity;
  for (let startedAt = 0; nextDueAt <= startedAt;) {
    const poll = await timers.poll(collect);
    startedAt ||= poll.now;
    const times = await Promise.all(poll.started);
    // A timer may have written a record that the poll knew nothing of.
    nextDueAt = poll.started.length > timers.watched.size ? startedAt : Math.min(poll.nextDueAt, ...times);
  }
  return { ids, nextDueAt };
}

export function throwFailure(reports: readonly TimerReport[]): void {
  const failure = reports.find(({ event }) => event.endsWith('.failed'));
  if (failure !== undefined) throw failure.error;
}

/** Fires the due timers of batches, steps and keys, and returns whether they pushed a job. Without a lease, the other timers stay due. */
export async function fireFollowUpTimers(connection: QueueConnection): Promise<boolean> {
  const { hasStateStore, timers } = connection;
  if (!hasStateStore) return false;
  const { now, records } = await connection
    .state('drain()')
    .store.claimDue(timers.kind, { limit: 1_000, leaseMs: 0 });
  const reports: TimerReport[] = [];
  const due = records.filter(({ name }) =>
    [BATCH_PREFIX, STEPS_PREFIX, ...KEY_PREFIXES].some((prefix) => name.startsWith(prefix)),
  );
  await Promise.all(
    due.map((record) => timers.fire(record.name, { now, record }, (each) => reports.push(each))),
  );
  throwFailure(reports);
  return reports.length > 0;
}

/** Returns the debounced job that is due first. `promote()` ends its wait, and returns false if an earlier job still runs. */
export async function nextDebounced(connection: QueueConnection) {
  if (!connection.hasStateStore) return null;
  const debouncer = connection.feature(Debouncer);
  const [view] = (await debouncer.records.list(DEBOUNCE, 1)).views;
  const dueAt = view?.value?.waiting?.dueAt;
  if (view === undefined || dueAt === undefined) return null;
  const promote = async (): Promise<boolean> => {
    await debouncer.fire(view.id, view, (report) => throwFailure([report]), dueAt);
    return (await debouncer.records.read(view.id)).record?.version !== view.record?.version;
  };
  return { dueAt, isDue: dueAt <= view.now, promote };
}

/** Returns when a sleep or a backoff of a parked job ends next. The timeout of a signal is left to the test. */
export async function nextStepTime(connection: QueueConnection, queues: Iterable<string>): Promise<number> {
  let time = Infinity;
  for (const queue of queues) {
    await connection.feature(Steps).parking.records.forEach(runGroupOf(queue, 'parked'), (_, { value }) => {
      time = Math.min(
        time,
        value?.waits?.steps.find(({ type }) => type !== 'signal' && type !== 'job')?.until ?? Infinity,
      );
    });
  }
  return time;
}
