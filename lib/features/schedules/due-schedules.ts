import type { StateView } from '../../state/index.js';
import {
  GROUP,
  isRetired,
  newestPlan,
  type Plan,
  type ScheduleState,
  type ScheduleView,
  UNUSED_MS,
  upcomingOf,
  withTimesUpTo,
} from './schedule-record.js';
import type { Scheduler } from './scheduler.js';

/** A list of more than `free` schedules is searched less often, the longer it is. */
const SEARCH = { free: 200, msPerSchedule: 10, longestMs: 300_000 };

/** Finds the schedules that need a worker, without changing them. */
export class DueSchedules {
  readonly #scheduler: Scheduler;
  #fromCode = { names: [] as string[], until: -Infinity };

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Returns their queues by name. `timers` are those that are due in the store, which schedules from code are not. */
  async find(timers: ReadonlyMap<string, StateView>): Promise<Map<string, string>> {
    const { records, declared } = this.#scheduler;
    const due = new Map<string, string>();
    for (const [name, view] of timers) {
      const { value } = records.viewOf(view);
      if (value !== null) due.set(name, newestPlan(value).queue);
    }
    await Promise.all(
      [...new Set([...declared.keys(), ...(await this.#namesFromCode())])].map(async (name) => {
        const queue = await this.#queueIfDue(name, await records.read(name));
        if (queue !== undefined) due.set(name, queue);
      }),
    );
    return due;
  }

  async #queueIfDue(name: string, { value, now }: ScheduleView): Promise<string | undefined> {
    const own = this.#scheduler.declared.get(name);
    const state = value && withTimesUpTo(now, value);
    // A worker must store a new or changed declaration, and renew one before it expires.
    if (state?.template !== null) return own?.queue;
    if (own === undefined && isRetired(state)) return undefined;
    const plan = own === undefined ? newestPlan(state) : this.#scheduler.fireable(name, state)?.plan;
    if (plan === undefined) return own?.queue;
    return (await needsWorker(name, state, plan, now)) ? (own ?? plan).queue : undefined;
  }

  async #namesFromCode(): Promise<readonly string[]> {
    if (performance.now() < this.#fromCode.until) return this.#fromCode.names;
    const names: string[] = [];
    let count = 0;
    await this.#scheduler.records.forEach(GROUP, (name, { value }) => {
      count += 1;
      if (value?.template === null) names.push(name);
    });
    const keptMs = Math.min((count - SEARCH.free) * SEARCH.msPerSchedule, SEARCH.longestMs);
    this.#fromCode = { names, until: performance.now() + keptMs };
    return names;
  }
}

/** Whether a schedule must fire, or its declaration must be renewed. */
async function needsWorker(name: string, state: ScheduleState, plan: Plan, now: number): Promise<boolean> {
  const expiresSoon = now - plan.seenAt > UNUSED_MS - 24 * 3_600_000;
  if (state.requested !== null || expiresSoon) return true;
  return !state.paused && (await upcomingOf(name, state, plan)).first <= now;
}
