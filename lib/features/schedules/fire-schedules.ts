import { SchemaOutdatedException } from '../../contract/index.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import type { TimerReport } from '../../state/index.js';
import { type ScheduleReport, schedulerOf } from './index.js';
import { errorFields, type WorkerLog } from '../../worker/report/log.js';

/** How soon a worker notices a schedule that another process has created or changed. */
const POLL_MS = 1_000;

const LEVELS = {
  'schedule.fired': 'debug',
  'schedule.skipped': 'warn',
  'schedule.failed': 'error',
  'timer.fired': 'debug',
  'timer.failed': 'error',
} as const;

/** Makes the worker take part in firing the schedules and other timers of its connection. Without a state store it does nothing. */
export function fireSchedules(connection: QueueConnection, log: WorkerLog): Feature {
  if (!connection.hasStateStore) return {};
  const scheduler = schedulerOf(connection);
  return {
    async beforeStart() {
      if (scheduler.declared.size > 0) await scheduler.client.store.connect();
    },
    async periodicTask(signal) {
      const report = ({ event, error, ...fields }: ScheduleReport | TimerReport): void => {
        if (error === undefined) log.worker(LEVELS[event], event, fields);
        else if (!signal.aborted) log.worker(LEVELS[event], event, { ...fields, ...errorFields(error) });
      };
      const startedAt = performance.now();
      try {
        const { now, nextDueAt } = await scheduler.poll(report, signal);
        return Math.max(0, Math.min(POLL_MS, Math.ceil(nextDueAt - now - (performance.now() - startedAt))));
      } catch (error) {
        if (signal.aborted) return null;
        // Without the tables no schedule can exist, and the worker may not need them.
        if (error instanceof SchemaOutdatedException && scheduler.declared.size === 0) return 30 * POLL_MS;
        throw error;
      }
    },
  };
}
