import * as v from 'valibot';
import { NAME } from '../../contract/index.js';
import { storable } from '../../queue/index.js';
import {
  isAhead,
  type JobTemplate,
  type RecordType,
  type RecordView,
  type Storage,
  TEMPLATE,
  TIMER_LEASE_MS,
} from '../../state/index.js';
import { EVERY_SECONDS, MISSED, OVERLAP, type Rules } from './schedule-options.js';
import { hasSameBounds, isSameTiming, type NextTime, nextTimeOf, type Period, skipping } from './timing.js';

/** A schedule from code expires when no worker has declared it for this long. */
export const UNUSED_MS = 30 * 24 * 3_600_000;
/** A timing that no worker has declared for this long belongs to a deployment that has ended. */
const OLD_TIMING_MS = 5 * 60_000;
/** How often one of the workers records that a schedule is still declared. */
export const SEEN_EVERY_MS = 60_000;

/**
 * A worker pushes the next job ahead before it runs the current one. If the timer recorded each dropped due time of a short
 * interval meanwhile, a slow worker's write would conflict forever. So the timer rests this long after a drop.
 */
const AHEAD_REST_MS = 1_000;

export const GROUP = 'all';
export const RECENT_RUNS = 10;
const NEWEST_FORMAT = 2;
const MAX_COUNTED_TIMES = 20;
const MAX_ERROR_LENGTH = 1_000;

type ErrorSummary = { readonly name: string; readonly message: string };

/** A job that a schedule has decided on, and its due time. */
export interface Firing {
  readonly id: string;
  readonly at: number;
  /** The job could not be created, or the backend rejected it. */
  readonly failure?: { readonly error: ErrorSummary; readonly finishedAt: number };
  /** The job was dropped, because another had its unique key. */
  readonly isDuplicate?: true;
}

/** What a schedule pushes, and when. */
export interface Plan extends Rules {
  readonly job: string;
  readonly queue: string;
  /** When this timing was first stored, or continued after its end. Nothing is due before then. */
  readonly since: number;
  /** The periods in which the schedule had ended. They are stored only if due times from before them are still open. */
  readonly ended?: readonly Period[] | undefined;
  readonly seenAt: number;
  /** Whether `upsert()` left the queue to the job's class. It is absent on declared schedules, and if it is not known. */
  readonly followsJob?: boolean;
  /** The queue that `upsert()` stored, while the schedule follows its job to another. A rollback returns it there. */
  readonly homeQueue?: string | undefined;
  /** The cursor at the retirement. A worker revives the schedule, by replacing its plan or moving the cursor. */
  readonly retiredAtCursor?: number | undefined;
}

/** Due times in a row that were dropped for an unfinished job, or for a unique key with this record id. */
export interface Dropped {
  readonly since: number;
  readonly count: number;
  readonly jobId?: string;
  readonly key?: string | null;
}

/** The stored form of a schedule. Times are milliseconds since 1970 on the store's clock. */
export interface ScheduleState {
  /** Format 1 has no bounds. A worker leaves a schedule alone whose format it does not know. */
  readonly v: 1 | 2;
  /** How many jobs the schedule has created. */
  readonly runs?: number;
  /** The last one is the newest. In a rolling deploy, a schedule from code has one plan for each timing and its bounds. */
  readonly plans: readonly Plan[];
  /** The job of a run-time schedule, or null for a schedule from code. */
  readonly template: JobTemplate | null;
  readonly paused: boolean;
  /** Every due time up to this one has been fired or dropped. A pause sets it to its own time, where it stays until the resume. */
  readonly cursor: number;
  /** The jobs that were decided on, but may not be in their queue yet. */
  readonly pending: readonly JobTemplate[];
  /** The job that was pushed before its due time. It is absent if the schedule never did that. Read it with `aheadOf()`. */
  readonly ahead?: Firing | null;
  /** A call of `runNow()` from a process that cannot create the job. */
  readonly requested: { readonly id: string; readonly at: number } | null;
  /** The latest jobs, which `overlap` checks. The last one is the newest. */
  readonly jobIds: readonly string[];
  readonly lastRunAt: number | null;
  /** The latest firings, oldest first. They are only displayed. */
  readonly firings?: readonly Firing[];
  /** Read it with `droppedIn()`. */
  readonly dropped?: Dropped | undefined;
  /** When a process last revived the schedule without firing it. */
  readonly revivedAt?: number;
  /** The run-time schedule of another job that had this name, and when it was replaced. It is only reported. */
  readonly replaced?: { readonly job: string; readonly queue: string; readonly at: number };
  /** Why the latest firing pushed no job. */
  readonly error: string | null;
}

const TIME = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(8e15));
const STATE = v.object({
  v: v.picklist([1, NEWEST_FORMAT]),
  runs: v.optional(v.number()),
  plans: v.pipe(
    v.array(
      v.object({
        cron: v.nullable(v.string()),
        timeZone: v.nullable(v.string()),
        everySeconds: v.nullable(EVERY_SECONDS),
        startAt: v.optional(TIME),
        endAt: v.optional(TIME),
        maxRuns: v.optional(v.number()),
        missed: MISSED,
        overlap: OVERLAP,
        job: v.string(),
        queue: NAME,
        since: TIME,
        ended: v.optional(v.array(v.object({ from: TIME, to: TIME }))),
        seenAt: TIME,
      }),
    ),
    v.nonEmpty(),
  ),
  template: v.nullable(TEMPLATE),
  paused: v.boolean(),
  cursor: TIME,
  pending: v.array(TEMPLATE),
  ahead: v.nullish(v.object({ id: v.string(), at: TIME })),
  requested: v.nullable(v.object({ id: v.string(), at: TIME })),
  jobIds: v.array(v.string()),
  lastRunAt: v.nullable(TIME),
  firings: v.optional(v.array(v.object({ id: v.string(), at: TIME }))),
  error: v.nullable(v.string()),
});

export type ScheduleView = RecordView<ScheduleState>;

/** A record's id is the schedule's name. An unreadable one is listed with an error, and `isReplaceable()` protects it. */
export function scheduleRecordType(kind: string): RecordType<ScheduleState> {
  return { kind, schema: STATE, keepsUnreadable: false, loaded: withFirings, storage: storageOf };
}

/** A record of version 0.2.0 has no list of firings, but tells its latest one. */
function withFirings(state: ScheduleState): ScheduleState {
  const id = state.jobIds.at(-1);
  return state.firings || id === undefined
    ? state
    : { ...state, firings: [{ id, at: state.lastRunAt ?? 0 }] };
}

/** Returns null if the record is absent, and throws if it is corrupt. */
export function stateIn({ record, value }: ScheduleView): ScheduleState | null {
  if (record === null || value !== null) return value;
  throw new Error(
    `The stored schedule "${record.name}" is corrupt, or a newer version wrote it. Upgrade, or remove the schedule and create it again.`,
  );
}

/** Whether a new plan may replace a record. An unreadable one is kept if a newer version wrote it, or if it has a pending job. */
export function isReplaceable({ record, value }: ScheduleView): boolean {
  if (record === null || value !== null) return true;
  try {
    const { v: version, pending } = JSON.parse(record.value) as Partial<ScheduleState>;
    return !(Number(version) > NEWEST_FORMAT || pending?.length);
  } catch {
    return true;
  }
}

/**
 * Takes back the times that were stored while the store's clock was ahead, or returns the same state. A due time that has
 * fired early does not run again, because its job has the same id.
 */
export function withTimesUpTo(now: number, state: ScheduleState): ScheduleState {
  const past = (time: number): number => (isAhead(time, now) ? now : time);
  if (!isAhead(state.cursor, now) && !state.plans.some(({ seenAt }) => isAhead(seenAt, now))) return state;
  const plans = state.plans.map((plan) => ({
    ...plan,
    since: past(plan.since),
    ended: plan.ended?.map(({ from, to }) => ({ from: past(from), to: past(to) })),
    seenAt: past(plan.seenAt),
  }));
  return { ...state, cursor: past(state.cursor), plans };
}

export function newestPlan({ plans }: ScheduleState): Plan {
  return plans.at(-1) as Plan;
}

export function isRetired({ plans, cursor }: ScheduleState): boolean {
  return plans.every(({ retiredAtCursor }) => retiredAtCursor === cursor);
}

export function withRetired(state: ScheduleState, retired: boolean): ScheduleState {
  const retiredAtCursor = retired ? state.cursor : undefined;
  return { ...state, plans: state.plans.map((plan) => ({ ...plan, retiredAtCursor })) };
}

/** A record that version 0.3.0 wrote last may have the field although its cursor has passed the job. */
export function aheadOf({ ahead, cursor }: ScheduleState): Firing | undefined {
  return ahead && ahead.at >= cursor ? ahead : undefined;
}

/** The due times of one plan that are still to be handled. */
export interface Upcoming {
  /** Infinity if the schedule has ended. */
  readonly first: number;
  readonly next: NextTime;
}

export async function upcomingOf(
  name: string,
  state: ScheduleState,
  plan = newestPlan(state),
): Promise<Upcoming> {
  const next = skipping(await nextTimeOf(name, plan), plan.ended ?? []);
  const first = next(Math.max(state.cursor, plan.since, (plan.startAt ?? 0) - 1));
  return { first: first > (plan.endAt ?? Infinity) || runsLeft(state, plan) <= 0 ? Infinity : first, next };
}

/** Counts the due times since a schedule was paused. Those of a cron pattern are costly to find, so their count stops early. */
export async function missedInPause(
  name: string,
  state: ScheduleState,
  now: number,
): Promise<{ readonly missed: number; readonly hasMissedMore: boolean }> {
  const plan = newestPlan(state);
  const { first, next } = await upcomingOf(name, state);
  const end = Math.min(now, plan.endAt ?? Infinity);
  if (first > end) return { missed: 0, hasMissedMore: false };
  const left = runsLeft(state, plan);
  if (plan.everySeconds !== null && plan.ended === undefined) {
    const missed = 1 + Math.floor((end - first) / (next(first) - first));
    return { missed: Math.min(missed, left), hasMissedMore: false };
  }
  let missed = 0;
  for (let time = first; time <= end && missed < left; time = next(time)) {
    if (missed === MAX_COUNTED_TIMES) return { missed, hasMissedMore: true };
    missed += 1;
  }
  return { missed, hasMissedMore: false };
}

export function runsLeft({ runs = 0 }: ScheduleState, { maxRuns = Infinity }: Rules): number {
  return maxRuns - runs;
}

/** Returns the plan that a declaration has stored. */
export function planFor({ plans }: ScheduleState, rules: Rules): Plan | undefined {
  return plans.find((each) => isSameTiming(each, rules) && hasSameBounds(each, rules));
}

/**
 * Drops a declaration's plan if a later one has changed its bounds. A rollback then continues from that later plan. A plan that
 * has not ended stays while workers declare it, because it may have due times that an ended later plan would skip.
 */
export function withoutOutdated(state: ScheduleState, rules: Rules, now: number): ScheduleState {
  const plan = planFor(state, rules);
  const latest = state.plans.findLast((each) => isSameTiming(each, rules));
  if (plan === undefined || plan === latest) return state;
  const isInUse = !hasEnded(state, plan, now) && now < plan.seenAt + 2 * SEEN_EVERY_MS;
  return isInUse ? state : { ...state, plans: state.plans.filter((each) => each !== plan) };
}

function hasEnded(state: ScheduleState, plan: Plan, now: number): boolean {
  return (plan.endAt ?? Infinity) < now || runsLeft(state, plan) <= 0;
}

/** Stores a plan in a schedule, which may be new. An unchanged timing keeps its place and its missed times. */
export async function withPlan(
  name: string,
  stored: ScheduleState | null,
  given: Omit<Plan, 'since' | 'seenAt'>,
  template: JobTemplate | null,
  now: number,
): Promise<ScheduleState> {
  const state = stored ?? EMPTY;
  const isShared = template === null && state.template === null;
  const kept = state.plans.filter((each) => isShared && each.seenAt > now - OLD_TIMING_MS);
  const same = planFor({ ...state, plans: kept }, given);
  const previous = same ?? state.plans.findLast((each) => isSameTiming(each, given));
  const { since, ended } = await startAfter(name, state, previous, given, now);
  const plan = { ...given, since, ended, seenAt: now };
  const plans = same === undefined ? [...kept, plan] : kept.map((each) => (each === same ? plan : each));
  return { ...state, v: NEWEST_FORMAT, plans, template };
}

/** Decides which past due times a plan takes over. The time in which the previous plan had ended is not downtime. */
async function startAfter(
  name: string,
  state: ScheduleState,
  previous: Plan | undefined,
  given: Rules,
  now: number,
): Promise<Pick<Plan, 'since' | 'ended'>> {
  if (previous === undefined) return { since: now };
  const { since, everySeconds, endAt = Infinity } = previous;
  const ended = previous.ended?.filter(({ to }) => to > state.cursor) ?? [];
  if (!hasEnded(state, previous, now) || hasSameBounds(previous, given))
    return ended.length > 0 ? { since, ended } : { since };
  // The due times that were missed before the end stay open, so `since` cannot move past them.
  if ((await upcomingOf(name, state, previous)).first !== Infinity)
    return { since, ended: [...ended.filter(({ from }) => from < endAt), { from: endAt, to: now }] };
  if (everySeconds === null || previous.startAt !== undefined) return { since: now };
  // The interval counts from `since`, and keeps its rhythm.
  return { since: now - ((now - since) % Math.round(everySeconds * 1_000)) };
}

/** Notes it if `next` takes the place of a run-time schedule of another job. */
export function withReplaced(stored: ScheduleState | null, next: ScheduleState, now: number): ScheduleState {
  if (!stored?.template) return next;
  const { job, queue } = newestPlan(stored);
  return job === newestPlan(next).job ? next : { ...next, replaced: { job, queue, at: now } };
}

/** Moves a run-time schedule, or returns the same state. */
export function withQueue(state: ScheduleState, queue: string): ScheduleState {
  const { template } = state;
  if (template === null || template.queue === queue) return state;
  const plan = newestPlan(state);
  const home = plan.homeQueue ?? template.queue;
  const homeQueue = home === queue ? undefined : home;
  return { ...state, template: { ...template, queue }, plans: [{ ...plan, queue, homeQueue }] };
}

const EMPTY: ScheduleState = {
  v: NEWEST_FORMAT,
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
  return {
    ...withFiring(state, { id, at }),
    jobIds: [...state.jobIds.slice(-9), id],
    lastRunAt: at,
    runs: (state.runs ?? 0) + 1,
  };
}

/** Adds or replaces a firing. Only the latest duplicate is kept, so that duplicates do not hide the job that has their key. */
export function withFiring(state: ScheduleState, firing: Firing): ScheduleState {
  const others = (state.firings ?? []).filter(({ id, isDuplicate }) => id !== firing.id && !isDuplicate);
  return { ...state, firings: [...others, firing].sort((a, b) => a.at - b.at).slice(-RECENT_RUNS) };
}

export function shortError({ name, message }: ErrorSummary): ErrorSummary {
  return { name, message: storable(message, MAX_ERROR_LENGTH) };
}

/**
 * Any worker leases a run-time schedule that is due. A schedule from code is due in the store only while it has pending
 * jobs, because only the workers that declare it can fire it.
 */
async function storageOf(state: ScheduleState, name: string): Promise<Storage> {
  const put = { listed: { group: GROUP, position: 0 } };
  const expiry = state.template === null ? { expires: { inMs: UNUSED_MS } } : {};
  if (state.pending.length > 0) return { ...put, ...expiry, due: { inMs: TIMER_LEASE_MS } };
  if (state.template === null || state.paused) return { ...put, ...expiry };
  const { first } = await upcomingOf(name, state);
  const checkAt = Math.max(aheadOf(state)?.at ?? Infinity, newestPlan(state).seenAt) + TIMER_LEASE_MS;
  const waitsForStart = state.ahead !== undefined && state.jobIds.some((id) => id === state.dropped?.jobId);
  const at = Math.min(waitsForStart ? Math.max(first, state.cursor + AHEAD_REST_MS) : first, checkAt);
  return at === Infinity ? put : { ...put, due: { at } };
}
