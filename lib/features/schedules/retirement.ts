// A worker fires the schedules that it declares, and renews them every minute. So a schedule for which neither
// happens has no such worker. Retirement is only a mark, which changes nothing about the due times.
import { type Records, TIMER_LEASE_MS } from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import {
  isRetired,
  newestPlan,
  type ScheduleState,
  SEEN_EVERY_MS,
  upcomingOf,
  withRetired,
} from './schedule-record.js';

/** How late a worker that declares a schedule may be. */
const GRACE_MS = TIMER_LEASE_MS;
/** How long the declaration of a process without a worker counts. */
const REVIVED_MS = 5 * 60_000;
/** A long list is searched less often. */
const SEARCH_MS_PER_SCHEDULE = 100;

/** What a read of all schedules found. `at` is a `performance.now()` time. */
export interface ScheduleSearch {
  readonly inCode: ReadonlyMap<string, ScheduleState>;
  readonly count: number;
  readonly at: number;
}

interface Schedules extends Pick<Records<ScheduleState>, 'update'> {
  readonly lastSearch: ScheduleSearch | undefined;
  search(): Promise<ScheduleSearch>;
  readonly declared: ReadonlyMap<string, unknown>;
}

/** Returns the periodic task with which a worker retires the undeclared schedules of its queues. */
export function retireSchedules(scheduler: Schedules, worker: WorkerContext): () => Promise<number> {
  const names = new Set<string>();
  let searchAt: number | undefined;
  const isCandidate = (name: string, state: ScheduleState | null): state is ScheduleState =>
    state?.template === null &&
    !isRetired(state) &&
    !scheduler.declared.has(name) &&
    worker.options.queues.includes(newestPlan(state).queue);

  return async () => {
    // Workers that start together get the time to declare their schedules.
    searchAt ??= performance.now() + GRACE_MS;
    if (performance.now() >= searchAt) {
      // The poll of the timers reports an outage of the store.
      const { inCode = [], count = 0 } = (await recentSearch(scheduler).catch(() => undefined)) ?? {};
      for (const [name, state] of inCode) if (isCandidate(name, state)) names.add(name);
      searchAt = performance.now() + Math.max(SEEN_EVERY_MS, count * SEARCH_MS_PER_SCHEDULE);
    }
    let waitMs = searchAt - performance.now();
    const check = (name: string) =>
      scheduler.update(name, async (state, { record, now }) => {
        if (worker.stopping.aborted || !isCandidate(name, state)) return void names.delete(name);
        const leftMs = Math.max(await expectedAt(name, state), record?.updatedAt ?? 0) + GRACE_MS - now;
        if (leftMs <= 0 && state.pending.length === 0) return withRetired(state, true);
        waitMs = Math.min(waitMs, leftMs);
        return undefined;
      });
    await Promise.allSettled([...names].map(check));
    return Math.max(waitMs, 1_000);
  };
}

/** A worker reads all schedules when it starts, and does not read a long list again so soon. */
async function recentSearch(scheduler: Schedules): Promise<ScheduleSearch> {
  const last = scheduler.lastSearch;
  const isRecent = last !== undefined && performance.now() - last.at < last.count * SEARCH_MS_PER_SCHEDULE;
  return isRecent ? last : scheduler.search();
}

/** Returns the time by which a process that declares any of the plans writes the schedule. */
async function expectedAt(name: string, state: ScheduleState): Promise<number> {
  const times = state.plans.map(async (plan) => {
    const dueAt = state.paused ? Infinity : (await upcomingOf(name, state, plan)).first;
    return Math.min(dueAt, plan.seenAt + SEEN_EVERY_MS);
  });
  return Math.max(...(await Promise.all(times)), (state.revivedAt ?? -Infinity) + REVIVED_MS);
}
