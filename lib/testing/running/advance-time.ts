import { AssertionError } from 'node:assert';
import * as v from 'valibot';
import { InvalidQueueArgumentException, LIMIT, parseArgument } from '../../contract/index.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import type { QueueConnection } from '../../queue/index.js';
import type { TimerReport } from '../../state/index.js';
import { RecordedConnection } from '../recorded/record-queues.js';
import { applicationOf, type ApplicationUnderTest } from './observed-worker.js';
import { fireTimers, throwFailure } from './timers.js';

/**
 * Options of `advanceTime()`.
 *
 * @publicApi
 */
export interface AdvanceTimeOptions {
  /** More scheduled jobs than this count as a mistake in the test. Defaults to 1,000. */
  readonly maxJobs?: number;
}

const OPTIONS = strictOptions({ maxJobs: v.optional(LIMIT, 1_000) } satisfies EntriesOf<AdvanceTimeOptions>);

const TIME = must(
  'a number of seconds that is not negative, or a valid Date',
  v.union([v.pipe(v.number(), v.finite(), v.minValue(0)), v.date()]),
);

/** A schedule from code expires if no worker sees it, so time never jumps further than this. */
const LONGEST_JUMP_MS = 24 * 3_600_000;

/**
 * Moves the clock of recorded queues forward, by a number of seconds or to a date. Schedules fire at each due time on the
 * way, delays and debounces end, old statuses expire, and `delivery.pushedAt` ages. No job runs until you call `drain()`. Returns the ids of the
 * scheduled and debounced jobs.
 *
 * It throws the error of a schedule that cannot create or push its job.
 *
 * @throws AssertionError after more than `maxJobs` scheduled jobs
 * @throws InvalidQueueArgumentException for a time in the past, or if the application does not use `recordQueues()`
 * @publicApi
 */
export async function advanceTime(
  app: ApplicationUnderTest,
  time: number | Date,
  options: AdvanceTimeOptions = {},
): Promise<string[]> {
  const connections = applicationOf(app, 'advanceTime()').connections.all();
  parseArgument('advanceTime(): time', TIME, time);
  const { maxJobs } = parseArgument('advanceTime()', OPTIONS, options);
  const [first] = connections;
  if (!(first instanceof RecordedConnection)) {
    throw new InvalidQueueArgumentException(
      'advanceTime(): only recorded queues have a clock that it can move. Use recordQueues(), or move the clock of ' +
        'memory({ clock }) yourself and call fireSchedules().',
    );
  }
  const { record } = first;
  const { now } = record.clock;
  const until = typeof time === 'number' ? now() + Math.round(time * 1_000) : time.getTime();
  if (until < now()) {
    throw new InvalidQueueArgumentException(
      `advanceTime(): the queues are already at ${new Date(now()).toISOString()}. Pass a later time.`,
    );
  }
  let fired = await fireDue(connections);
  const { ids } = fired;
  while (now() < until) {
    const next = Math.min(until, now() + LONGEST_JUMP_MS, fired.nextDueAt);
    record.advanceTo(Math.max(next, now() + 1));
    fired = await fireDue(connections);
    ids.push(...fired.ids);
    if (ids.length <= maxJobs) continue;
    throw new AssertionError({
      message: `advanceTime(): schedules pushed more than ${maxJobs} jobs. Advance by less, or raise maxJobs.`,
      stackStartFn: advanceTime,
    });
  }
  return ids;
}

/**
 * Fires the schedules that are due now, as a worker would, and returns the ids of their jobs. It works on every connection
 * with a state store. A schedule from code starts to count at the first call.
 *
 * It throws the error of a schedule that cannot create or push its job.
 *
 * @publicApi
 */
export async function fireSchedules(app: ApplicationUnderTest): Promise<string[]> {
  return (await fireDue(applicationOf(app, 'fireSchedules()').connections.all())).ids;
}

async function fireDue(connections: readonly QueueConnection[]) {
  const reports: TimerReport[] = [];
  const all = [];
  for (const connection of connections) all.push(await fireTimers(connection, (each) => reports.push(each)));
  throwFailure(reports);
  return {
    ids: all.flatMap(({ ids }) => ids),
    nextDueAt: Math.min(...all.map(({ nextDueAt }) => nextDueAt)),
  };
}
