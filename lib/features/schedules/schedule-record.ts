import * as v from 'valibot';
import { NAME, type StateRecord } from '../../contract/index.js';
import { parseOptions } from '../../internal/options.js';
import { type StateChange, TIMER_LEASE_MS } from '../../state/index.js';
import type { JobTemplate } from '../tracking/index.js';
import { EVERY_SECONDS, MISSED, OVERLAP, type Rules } from './schedule-options.js';
import { isSameTiming, type NextTime, nextTimeOf } from './timing.js';

/** A schedule from code expires when no worker has declared it for this long. */
const UNUSED_MS = 30 * 24 * 3_600_000;
/** A timing that no worker has declared for this long belongs to a deployment that has ended. */
const RETIRED_MS = 5 * 60_000;

export const GROUP = 'all';

/** What a schedule pushes, and when. */
export interface Plan extends Rules {
  readonly job: string;
  readonly queue: string;
  /** When this timing was first stored. Nothing is due before then. */
  readonly since: number;
  readonly seenAt: number;
}

/** The stored form of a schedule. Times are milliseconds since 1970 on the store's clock. */
export interface ScheduleState {
  readonly v: 1;
  /** The last one is the newest. In a rolling deploy, a schedule from code has one plan for each timing. */
  readonly plans: readonly Plan[];
  /** The job of a run-time schedule, or null for a schedule from code. */
  readonly template: JobTemplate | null;
  readonly paused: boolean;
  /** Every due time up to this one has been fired or dropped. */
  readonly cursor: number;
  /** The jobs that were decided on, but may not be in their queue yet. */
  readonly pending: readonly JobTemplate[];
  /** A call of `runNow()` from a process that cannot create the job. */
  readonly requested: { readonly id: string; readonly at: number } | null;
  /** The latest jobs, which `overlap` checks. The last one is the newest. */
  readonly jobIds: readonly string[];
  readonly lastRunAt: number | null;
  /** Why the latest firing pushed no job. */
  readonly error: string | null;
}

const TIME = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(8e15));
const TEMPLATE = v.looseObject({
  queue: NAME,
  header: v.looseObject({ v: v.number() }),
  body: v.looseObject({ id: v.string(), class: v.string(), pushedAt: v.string() }),
});

/** Unknown fields are kept, so that a later version can add some. */
const STATE = v.looseObject({
  v: v.literal(1),
  plans: v.pipe(
    v.array(
      v.looseObject({
        cron: v.nullable(v.string()),
        timeZone: v.nullable(v.string()),
        everySeconds: v.nullable(EVERY_SECONDS),
        missed: MISSED,
        overlap: OVERLAP,
        job: v.string(),
        queue: NAME,
        since: TIME,
        seenAt: TIME,
      }),
    ),
    v.nonEmpty(),
  ),
  template: v.nullable(TEMPLATE),
  paused: v.boolean(),
  cursor: TIME,
  pending: v.array(TEMPLATE),
  requested: v.nullable(v.object({ id: v.string(), at: TIME })),
  jobIds: v.array(v.string()),
  lastRunAt: v.nullable(TIME),
  error: v.nullable(v.string()),
});

/** Throws if the record is corrupt. The error shows none of it, because it holds a job's arguments. */
export function decodeState({ name, value }: StateRecord): ScheduleState {
  try {
    return parseOptions(name, STATE, JSON.parse(value), Error) as unknown as ScheduleState;
  } catch {
    throw new Error(
      `The stored schedule "${name}" is corrupt, or a newer version wrote it. Upgrade, or upsert or remove the schedule.`,
    );
  }
}

/** Returns null if the record is absent or corrupt. */
export function readableState(record: StateRecord | null): ScheduleState | null {
  try {
    return record && decodeState(record);
  } catch {
    return null;
  }
}

export function newestPlan({ plans }: ScheduleState): Plan {
  return plans.at(-1) as Plan;
}

/** The due times of one plan that are still to be handled. */
export interface Upcoming {
  readonly first: number;
  readonly next: NextTime;
}

export async function upcomingOf(
  name: string,
  state: ScheduleState,
  plan = newestPlan(state),
): Promise<Upcoming> {
  const next = await nextTimeOf(name, plan);
  return { first: next(Math.max(state.cursor, plan.since)), next };
}

/** Stores a plan in a schedule, which may be new. An unchanged timing keeps its place and its missed times. */
export function withPlan(
  stored: ScheduleState | null,
  given: Omit<Plan, 'since' | 'seenAt'>,
  template: JobTemplate | null,
  now: number,
): ScheduleState {
  const state = stored ?? EMPTY;
  const same = state.plans.find((each) => isSameTiming(each, given));
  const plan = { ...given, since: same?.since ?? now, seenAt: now };
  const isShared = template === null && state.template === null;
  const kept = state.plans.filter((each) => each === same || (isShared && each.seenAt > now - RETIRED_MS));
  const plans = same === undefined ? [...kept, plan] : kept.map((each) => (each === same ? plan : each));
  return { ...state, plans, template };
}

const EMPTY: ScheduleState = {
  v: 1,
  plans: [],
  template: null,
  paused: false,
  cursor: 0,
  pending: [],
  requested: null,
  jobIds: [],
  lastRunAt: null,
  error: null,
};

/** Adds a job that is not for a due time. The previous job may still run, so `overlap` must check both. */
export function withExtraJob(state: ScheduleState, id: string, at: number): ScheduleState {
  return { ...state, jobIds: [...state.jobIds.slice(-9), id], lastRunAt: at };
}

/**
 * Any worker claims a run-time schedule that is due. A schedule from code is due in the store only while it has pending
 * jobs, because only the workers that declare it can fire it.
 */
export async function encodeState(name: string, state: ScheduleState): Promise<NonNullable<StateChange>> {
  const put = { value: JSON.stringify(state), listed: { group: GROUP, position: 0 } };
  const expiry = state.template === null ? { expires: { inMs: UNUSED_MS } } : {};
  if (state.pending.length > 0) return { ...put, ...expiry, due: { inMs: TIMER_LEASE_MS } };
  if (state.template === null || state.paused) return { ...put, ...expiry };
  return { ...put, due: { at: (await upcomingOf(name, state)).first } };
}
