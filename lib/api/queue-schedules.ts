import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument } from '../contract/index.js';
import {
  aheadOf,
  blockerOf,
  cancelRequest,
  droppedIn,
  exactSchedule,
  isReplaceable,
  isRetired,
  jobOf,
  listSchedules,
  missedInPause,
  type MissedPolicy,
  NAME_PREFIX,
  newestPlan,
  type OverlapPolicy,
  planOf,
  pushJobs,
  SCHEDULE_NAME,
  type ScheduleOptions,
  Scheduler,
  type ScheduleRun,
  type ScheduleSettings,
  type ScheduleState,
  type ScheduleView,
  stateIn,
  upcomingOf,
  withdrawDelayed,
  withExtraJob,
  withPlan,
  withRequest,
  withRetired,
  withTimesUpTo,
} from '../features/schedules/index.js';
import { Tracker } from '../features/tracking/index.js';
import { formatCount } from '../internal/format.js';
import { BOOLEAN, strictOptions } from '../internal/options.js';
import type { InCall, PushableJob, Usage } from '../jobs/index.js';
import { errorText, newId, type QueueConnection } from '../queue/index.js';
import { PAGE, type StateView } from '../state/index.js';
import type { Queue } from './queue.js';

/**
 * A stored schedule. If the stored data is corrupt, only `name` and `error` are set.
 *
 * @publicApi
 */
export interface Schedule {
  readonly name: string;
  /** `code` is from `provideSchedules()`, and `runtime` is from `upsert()`. */
  readonly source: 'code' | 'runtime' | null;
  /** The job's name. */
  readonly job: string | null;
  readonly queue: string | null;
  readonly cron: string | null;
  readonly timeZone: string | null;
  readonly everySeconds: number | null;
  readonly missed: MissedPolicy | null;
  readonly overlap: OverlapPolicy | null;
  readonly paused: boolean;
  /** Set while the schedule is paused. */
  readonly pause?: {
    readonly since: Date;
    /** How many due times have passed since then. `resume()` does not run them. */
    readonly missed: number;
    /** True if the count is incomplete. For a cron pattern, it stops at 20. */
    readonly hasMissedMore: boolean;
  };
  /** True if the schedule was deleted from the code: workers of its queue ran, and none declared it. A declaration revives it. */
  readonly retired?: boolean;
  /** Set while due times are dropped, because the previous job is unfinished or another job holds the unique key. */
  readonly blocked?: {
    /** The job that blocks the schedule, or null if it is not known. */
    readonly jobId: string | null;
    /** The first due time that was dropped. */
    readonly since: Date;
    /** How many due times were dropped. */
    readonly skipped: number;
  };
  /** The next due time, or null if the schedule is paused, retired or has ended. A past time means that no worker has fired it yet. */
  readonly nextRunAt: Date | null;
  /** The due time of the latest job. */
  readonly lastRunAt: Date | null;
  readonly lastJobId: string | null;
  /** The latest ten jobs and their outcomes, newest first. */
  readonly recentRuns: readonly ScheduleRun[];
  /** When a worker last declared a schedule from code. Running workers update it every minute. */
  readonly lastSeenAt: Date | null;
  /** Why the latest job could not be pushed, or why the schedule cannot be read. */
  readonly error: string | null;
  /**
   * Only `get()` with `showArgs` sets it. It has the job's exact arguments by name, also the sensitive ones. It is null for a
   * schedule from code, which creates a new job for each due time.
   */
  readonly args?: Readonly<Record<string, unknown>> | null;
  /** The job's exact metadata. It is set and null when `args` is. */
  readonly metadata?: Readonly<Record<string, string>> | null;
  /** What to pass to `upsert()` with the job to keep the schedule as it is, except for a `uniqueKey`. It is set and null when `args` is. */
  readonly options?: ScheduleSettings | null;
}

/** Options of `QueueSchedules.list()`. */
export interface ScheduleListOptions {
  /** Lists only the schedules whose names begin with this text. Pass it with every page. */
  readonly prefix?: string | undefined;
  /** The most schedules on a page. Defaults to 50. */
  readonly limit?: number;
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined;
}

/** One page of schedules, ordered by name. */
export interface SchedulePage {
  readonly schedules: readonly Schedule[];
  /** Where the next page begins, or null on the last page. */
  readonly cursor: string | null;
}

export function describeMissed({ missed, hasMissedMore }: NonNullable<Schedule['pause']>): string {
  return `${hasMissedMore ? 'more than ' : ''}${formatCount(missed)} due time${missed === 1 ? '' : 's'}`;
}

const LIST_OPTIONS = strictOptions({ ...PAGE, prefix: v.optional(NAME_PREFIX, '') });
const GET_OPTIONS = strictOptions({ showArgs: v.optional(BOOLEAN) });

/**
 * Manages the schedules of one connection, from any process. Injecting it throws `QueueConfigurationException` if the
 * connection has no state store.
 *
 * @publicApi
 */
export class QueueSchedules {
  readonly #connection: QueueConnection;
  readonly #scheduler: Scheduler;

  /** @internal */
  constructor({ connection }: Queue) {
    connection.state('QueueSchedules');
    this.#connection = connection;
    this.#scheduler = connection.feature(Scheduler);
  }

  /**
   * Creates or replaces a run-time schedule. A paused schedule stays paused. An unchanged timing keeps its next due
   * time, so it is safe to call this at every boot. A changed timing starts now, and so does a schedule that had ended.
   */
  async upsert<Use extends Usage = 'call'>(
    name: string,
    options: ScheduleOptions<InCall<Use, PushableJob>>,
  ): Promise<Schedule> {
    const call = 'upsert()';
    parseArgument(`${call}: name`, SCHEDULE_NAME, name);
    const { plan, template } = await planOf(this.#connection, call, name, options);
    const view = await this.#scheduler.updatePlan(name, (state, now) => {
      if (this.#scheduler.declared.has(name) || state?.template === null) {
        throw new InvalidQueueArgumentException(
          `${call}: the schedule "${name}" is declared in code. Use another name, or delete the declaration and call remove().`,
        );
      }
      return withPlan(name, state, plan, template, now);
    });
    this.#connection.timers.expect();
    return this.#withRuns(name, view);
  }

  /**
   * Returns null if there is no such schedule. `showArgs` adds `args`, `metadata` and `options`. That needs the job's class, and
   * the key of encrypted arguments.
   */
  async get(
    name: string,
    options: { readonly showArgs?: boolean | undefined } = {},
  ): Promise<Schedule | null> {
    const { showArgs } = parseArgument('get()', GET_OPTIONS, options);
    const view = await this.#read('get()', name);
    const schedule = view.record && (await this.#withRuns(name, view));
    if (schedule === null || !showArgs) return schedule;
    const { value: state } = view;
    if (!state?.template) return { ...schedule, args: null, metadata: null, options: null };
    return { ...schedule, ...exactSchedule(this.#connection, newestPlan(state), state.template) };
  }

  /** Returns a page of all schedules, including those that other processes declare in code. */
  async list(options: ScheduleListOptions = {}): Promise<SchedulePage> {
    const query = parseArgument('list()', LIST_OPTIONS, options);
    if (query.cursor === undefined) await this.#scheduler.register();
    const page = await listSchedules(this.#scheduler.records, query);
    return {
      schedules: await Promise.all(page.views.map((view) => this.#withRuns(view.id, view))),
      cursor: page.cursor,
    };
  }

  /** Stops a schedule from firing in every worker. Returns false if there is no such schedule. */
  pause(name: string): Promise<boolean> {
    return this.#setPaused('pause()', name, true);
  }

  /** Continues with the next due time, and drops those of the pause. Returns false if there is no such schedule. */
  resume(name: string): Promise<boolean> {
    return this.#setPaused('resume()', name, false);
  }

  /**
   * Deletes a schedule, but not the jobs that it has pushed. Returns false if there is no such schedule. A worker that
   * still declares the schedule in code stores it again, so pause such a schedule instead.
   */
  async remove(name: string): Promise<boolean> {
    parseArgument('remove(): name', SCHEDULE_NAME, name);
    const { records, declared } = this.#scheduler;
    // A declaration does not replace every unreadable record, so that must be removable.
    if (declared.has(name) && isReplaceable(await records.read(name))) {
      throw new InvalidQueueArgumentException(
        `remove(): the schedule "${name}" is declared in code. Call pause(), or delete it from provideSchedules().`,
      );
    }
    const { facts: removed } = await records.decide(
      name,
      async ({ value, record }) => {
        if (value) await withdrawDelayed(this.#connection.feature(Tracker), value);
        return { value, existed: record !== null };
      },
      () => null,
    );
    await cancelRequest(this.#connection.feature(Tracker), removed.value);
    await this.#scheduler.runs.remove(name);
    return removed.existed;
  }

  /**
   * Pushes the schedule's job now, even if the schedule is paused or its previous job is running. The next due time
   * does not change. Returns the job's id, or null if there is no such schedule or the job's unique key is taken.
   *
   * If only other processes declare the schedule, one of their workers pushes the job at its next poll.
   */
  async runNow(name: string): Promise<string | null> {
    const view = await this.#read('runNow()', name);
    const [state, id, { now }] = [stateIn(view), newId(), view];
    if (state === null) return null;
    const schedule =
      this.#scheduler.declared.get(name)?.on(this.#connection) ?? this.#scheduler.fireable(name, state);
    if (schedule === null) return this.#request(name, view, id);
    const [outcome] = await pushJobs(this.#connection, [jobOf(schedule, id, now, now)], now);
    if (outcome !== undefined && 'error' in outcome) throw outcome.error;
    if (outcome?.status !== 'applied') return null;
    const remember = (stored: ScheduleState | null) => (stored ? withExtraJob(stored, id, now) : undefined);
    // The job is stored, so an error here must not make the caller push it again.
    await this.#scheduler.update(name, remember, view).catch(() => undefined);
    return id;
  }

  /** Requests that no worker has seen yet are combined into one job. */
  async #request(name: string, known: StateView, id: string): Promise<string | null> {
    const change = (_: unknown, view: ScheduleView) => {
      const [state, { now }] = [stateIn(view), view];
      return state?.requested === null
        ? withRequest(this.#connection.feature(Tracker), state, { id, at: now })
        : undefined;
    };
    const { value } = await this.#scheduler.update(name, change, known);
    return value?.requested?.id ?? null;
  }

  async #setPaused(call: string, name: string, paused: boolean): Promise<boolean> {
    const change = async (_: unknown, view: ScheduleView) => {
      const [state, { now }] = [stateIn(view), view];
      if (state === null || state.paused === paused) return undefined;
      const kept = paused ? await withdrawDelayed(this.#connection.feature(Tracker), state) : state;
      const next = { ...kept, paused, cursor: Math.max(state.cursor, now), dropped: undefined };
      return withRetired(next, isRetired(state));
    };
    const { record } = await this.#scheduler.update(name, change, await this.#read(call, name));
    return record !== null;
  }

  async #withRuns(name: string, view: ScheduleView): Promise<Schedule> {
    const recentRuns = view.value === null ? [] : await this.#scheduler.runs.list(name, view.value);
    const { lastJobId, ...fields } = await scheduleOf(name, view);
    // The runs leave out a job that has no status yet, and one that was dropped as a duplicate.
    const last = recentRuns.find(({ id }) => id === lastJobId) ?? recentRuns[0];
    const schedule = { ...fields, lastJobId: lastJobId && (last?.id ?? null), recentRuns };
    const dropped = view.value && droppedIn(view.value);
    if (!view.value || !dropped || schedule.nextRunAt === null) return schedule;
    // The state store can list schedules while the server of their jobs is down.
    const jobId = await blockerOf(this.#connection, view.value).catch(() => null);
    if (jobId === undefined) return schedule;
    return { ...schedule, blocked: { jobId, since: new Date(dropped.since), skipped: dropped.count } };
  }

  async #read(call: string, name: string): Promise<ScheduleView> {
    parseArgument(`${call}: name`, SCHEDULE_NAME, name);
    await this.#scheduler.register([name]);
    return this.#scheduler.records.read(name);
  }
}

async function scheduleOf(name: string, view: ScheduleView): Promise<Omit<Schedule, 'recentRuns'>> {
  try {
    const state = withTimesUpTo(view.now, stateIn(view) as ScheduleState);
    const { job, queue, cron, timeZone, everySeconds, missed, overlap, seenAt } = newestPlan(state);
    const retired = isRetired(state);
    const next =
      state.paused || retired ? Infinity : (aheadOf(state)?.at ?? (await upcomingOf(name, state)).first);
    const isDeclared = state.template === null;
    return {
      name,
      source: isDeclared ? 'code' : 'runtime',
      job,
      queue,
      cron,
      timeZone,
      everySeconds,
      missed,
      overlap,
      paused: state.paused,
      ...(state.paused && {
        pause: { since: new Date(state.cursor), ...(await missedInPause(name, state, view.now)) },
      }),
      ...(retired && { retired }),
      nextRunAt: next === Infinity ? null : new Date(next),
      lastRunAt: state.lastRunAt === null ? null : new Date(state.lastRunAt),
      lastJobId:
        state.jobIds.at(-1) ?? (state.ahead === undefined ? null : state.firings?.at(-1)?.id) ?? null,
      lastSeenAt: isDeclared ? new Date(seenAt) : null,
      error: state.error,
    };
  } catch (error) {
    return { name, ...UNREADABLE, error: errorText(error).message };
  }
}

const UNREADABLE: Omit<Schedule, 'name' | 'error' | 'recentRuns'> = {
  source: null,
  job: null,
  queue: null,
  cron: null,
  timeZone: null,
  everySeconds: null,
  missed: null,
  overlap: null,
  paused: false,
  nextRunAt: null,
  lastRunAt: null,
  lastJobId: null,
  lastSeenAt: null,
};
