import { createHash } from 'node:crypto';
import { canBrowse, type StoreOutcome } from '../../contract/index.js';
import { errorText, type QueueConnection, summaryOf } from '../../queue/index.js';
import {
  dueAtTime,
  type JobTemplate,
  MAX_TEMPLATE_BYTES,
  newJobOf,
  pushPending,
  staysPending,
  type TimerReport,
} from '../../state/index.js';
import { Keys } from '../keys/index.js';
import { keyRecordIdOf } from '../keys/key-record.js';
import { Steps } from '../steps/index.js';
import {
  cancelStatus,
  claimLeftMs,
  hasBegunSteps,
  isActive,
  type JobRecord,
  removeCancelled,
  Tracker,
} from '../tracking/index.js';
import { rewound } from './ahead.js';
import { withDropped } from './blocking.js';
import type { Rules } from './schedule-options.js';
import {
  type Dropped,
  type Firing,
  runsLeft,
  type ScheduleState,
  shortError,
  type Upcoming,
  withExtraJob,
  withFiring,
} from './schedule-record.js';
import { lastDueTimes } from './timing.js';

/** `missed: 'all'` drops the due times before this many. */
const MAX_MISSED = 1_000;
/** `missed: 'skip'` drops a due time that is older than this. */
const LATE_MS = 60_000;
/** A job that still cannot be pushed after this long is dropped, so that it does not block its schedule. */
const RETRY_MS = 24 * 3_600_000;
const MAX_PENDING = 100;
/** How long a job in the previous queue of its schedule may hold up the next one. */
const LEFT_BEHIND_MS = 5 * 60_000;
const MAX_SEARCHED = 1_000;

/** The next state of a schedule, and what to report once that state is stored. */
export interface Transition {
  readonly state: ScheduleState;
  readonly reports: readonly TimerReport[];
}

/** A schedule that this process can fire. */
export interface Fireable {
  readonly name: string;
  readonly rules: Rules;
  /** It may throw, because it may call the application. */
  templateAt(time: number): JobTemplate;
}

/** Creates the job of one firing. */
export function jobOf(schedule: Fireable, id: string, at: number, now: number): JobTemplate {
  const template = dueAtTime(schedule.templateAt(at), at);
  const pushedAt = new Date(now).toISOString();
  return { ...template, body: { ...template.body, id, pushedAt, schedule: { name: schedule.name, at } } };
}

/** Every process derives the same id for a due time. Like other ids, it begins with the time. */
export function firingId(storedName: string, name: string, at: number): string {
  const hash = createHash('sha256').update(`${storedName}\n${name}\n${at}`).digest('hex');
  return at.toString(16).padStart(12, '0') + hash.slice(0, 20);
}

/** Decides what follows from the due times up to `now`, of which there is at least one. The state has no pending jobs. */
export async function decideDue(
  connection: QueueConnection,
  schedule: Fireable,
  state: ScheduleState,
  { first, next }: Upcoming,
  now: number,
): Promise<Transition> {
  const { missed, overlap, endAt = now } = schedule.rules;
  const times = lastDueTimes(
    next,
    first,
    Math.min(now, endAt),
    missed === 'all' && overlap === 'allow' ? MAX_MISSED : 1,
  );
  const [oldest = first] = times;
  const reports = oldest > first ? [skipped(first, `the due times before ${isoOf(oldest)} were missed`)] : [];
  const drop = (reason: string, noted = state): Transition => ({
    state: { ...noted, cursor: oldest },
    reports: [...reports, skipped(oldest, reason)],
  });
  if (missed === 'skip' && now - oldest > LATE_MS) return drop('the due time was missed');
  const unfinished = overlap === 'skip' ? await unfinishedJob(connection, state) : undefined;
  if (unfinished !== undefined) {
    const noted = withDropped(state, { since: oldest, count: 1, jobId: unfinished });
    return drop(`the previous job ${unfinished} has not finished`, noted);
  }

  let transition: Transition = { state, reports };
  let bytes = 0;
  for (const at of times.slice(0, Math.min(MAX_PENDING, runsLeft(state, schedule.rules)))) {
    const id = firingId(connection.storedName, schedule.name, at);
    transition = withJob(
      { ...transition, state: { ...transition.state, cursor: at, jobIds: [] } },
      schedule,
      { id, at },
      now,
    );
    bytes += Buffer.byteLength(JSON.stringify(transition.state.pending.at(-1) ?? null));
    if (bytes >= MAX_TEMPLATE_BYTES) break;
  }
  return transition;
}

/** Adds a pending job. If the application cannot create the job, that firing fails and the schedule goes on. */
export function withJob(
  { state, reports }: Transition,
  schedule: Fireable,
  { id, at }: { readonly id: string; readonly at: number },
  now: number,
): Transition {
  try {
    const pending = [...state.pending, jobOf(schedule, id, at, now)];
    return { state: { ...withExtraJob(state, id, at), pending }, reports };
  } catch (error) {
    const failed = { event: 'schedule.failed', scheduledAt: isoOf(at), error } as const;
    const noted = withFiring(state, failedFiring(id, at, error, now));
    return { state: { ...noted, error: textOf(error) }, reports: [...reports, failed] };
  }
}

async function unfinishedJob(connection: QueueConnection, state: ScheduleState): Promise<string | undefined> {
  const tracker = connection.feature(Tracker);
  for (const id of state.jobIds.toReversed()) {
    const view = await tracker.records.read(id);
    if (view.value === null || !isActive(view)) continue;
    // A Worker pushes the next job ahead when this one starts. If it has not, a retry must not stop the schedule.
    if (state.ahead !== undefined && view.value.error) continue;
    if (hasBegunSteps(view.value)) return id;
    // If the search missed the job, the cancellation keeps it from overlapping the next one.
    const hasMoved = isLeftBehind(state, view.value, view.now);
    if (claimLeftMs(view) > 0 || !(hasMoved || (await isDeleted(connection, id, view.value)))) return id;
    const { view: after } = await cancelStatus(tracker.records, id, {
      select: ({ value, record }) => ({ status: record?.version === view.record?.version ? value : null }),
    });
    if (isActive(after)) return id;
    if (!after.value?.isQueued) continue;
    await removeCancelled(tracker, id, after.value, 'newest');
    connection.reporter.warn(
      `A schedule cancelled its job ${id}, which was deleted or left behind in the queue "${view.value.queue}".`,
    );
  }
  return undefined;
}

/** The queue that a schedule has left may have no worker any more. */
function isLeftBehind({ template }: ScheduleState, { queue, pushedAt }: JobRecord, now: number): boolean {
  return template !== null && template.queue !== queue && now - pushedAt > LEFT_BEHIND_MS;
}

/** A job that was deleted with the server's own tools still has its status. This looks where a job waits, in order. */
async function isDeleted(connection: QueueConnection, id: string, { queue, uniqueKey }: JobRecord) {
  if (uniqueKey !== undefined && (await connection.feature(Keys).isNext(queue, uniqueKey, id))) return false;
  if (!(await isMissing(connection, queue, id))) return false;
  return (await connection.feature(Steps).parking.records.read(id)).value?.job === undefined;
}

/** A long queue is not searched. */
async function isMissing({ backend }: QueueConnection, queue: string, id: string): Promise<boolean> {
  if (!backend.capabilities.exactCounts) return false;
  // SQL finds a job by an index, but reads the whole queue for a count.
  if (backend.driver === 'sql' && canBrowse(backend) && (await backend.findJob(queue, id))) return false;
  const { ready, delayed, reserved } = await backend.count(queue);
  if (ready === 0 && delayed === 0 && reserved === 0) return true;
  const size = ready + (delayed ?? 0) + (reserved ?? 0);
  return size <= MAX_SEARCHED && canBrowse(backend) && (await backend.findJob(queue, id)) === null;
}

/** Like `pushPending()`, with a span for each job. A job that has been pending for too long fails. */
export async function pushJobs(
  connection: QueueConnection,
  templates: readonly JobTemplate[],
  now: number,
  renew?: () => Promise<unknown>,
): Promise<readonly StoreOutcome[]> {
  const tracker = connection.feature(Tracker);
  const spans = templates.map(({ queue, body }) =>
    connection.telemetry.startPush(body.id, body.class, queue),
  );
  // The time that a job was pending counts towards its delay.
  const jobs = templates.map((job) => ({
    ...job,
    delaySeconds:
      job.delaySeconds && Math.max(job.delaySeconds - (now - Date.parse(job.body.pushedAt)) / 1_000, 0),
  }));
  const outcomes = await pushPending(tracker, jobs, renew);
  for (const [index, outcome] of outcomes.entries())
    spans[index]?.end('error' in outcome ? outcome.error : undefined, [outcome]);
  for (const [index, template] of templates.entries()) {
    const outcome = outcomes[index] as StoreOutcome;
    if ('error' in outcome && isOverdue(template, now))
      await tracker.reject(newJobOf(template), outcome.error);
  }
  return outcomes;
}

/** The transition after a push that has stored every pending job. */
export function allPushed(state: ScheduleState, now: number): Transition {
  return afterPush(state, new Map(state.pending.map(({ body }) => [body.id, { status: 'applied' }])), now);
}

function isOverdue({ body }: JobTemplate, now: number): boolean {
  return now - Date.parse(body.pushedAt) >= RETRY_MS;
}

/** Keeps only the pending jobs whose push should be repeated. `outcomes` are by job id. */
export function afterPush(
  state: ScheduleState,
  outcomes: ReadonlyMap<string, StoreOutcome>,
  now: number,
): Transition {
  const reports: TimerReport[] = [];
  let error: string | null = null;
  const unpushed: Firing[] = [];
  const dropped: Dropped[] = [];
  const pending = state.pending.filter((template) => {
    const { id, schedule } = template.body;
    const outcome = outcomes.get(id);
    if (outcome === undefined) return true;
    const firing = { id, scheduledAt: schedule && isoOf(schedule.at) };
    if (outcome.status === 'applied') reports.push({ event: 'schedule.fired', ...firing });
    const at = schedule?.at ?? now;
    if (outcome.status === 'duplicate') {
      unpushed.push({ id, at, isDuplicate: true });
      dropped.push({ since: at, count: 1, key: keyRecordIdOf(newJobOf(template)) });
      reports.push({ event: 'schedule.skipped', ...firing, reason: 'another job has the same unique key' });
    }
    if (!('error' in outcome)) return false;
    const isRetried = staysPending(outcome) && !isOverdue(template, now);
    const reason = isRetried ? 'The push is retried.' : 'The job has failed.';
    reports.push({ event: 'schedule.failed', ...firing, error: outcome.error, reason });
    error = textOf(outcome.error);
    if (!isRetried) unpushed.push(failedFiring(id, at, outcome.error, now));
    return isRetried;
  });
  const next = { ...unpushed.reduce(withFiring, state), pending, error };
  // The timer fires the due time of a job that could not be pushed ahead.
  const ahead = unpushed.find(({ id }) => id === state.ahead?.id);
  return { state: ahead ? rewound(next, ahead) : dropped.reduce(withDropped, next), reports };
}

function failedFiring(id: string, at: number, error: unknown, now: number): Firing {
  return { id, at, failure: { error: shortError(summaryOf(error)), finishedAt: now } };
}

function skipped(at: number, reason: string): TimerReport {
  return { event: 'schedule.skipped', scheduledAt: isoOf(at), reason };
}

function isoOf(time: number): string {
  return new Date(time).toISOString();
}

function textOf(error: unknown): string {
  return errorText(error).message.slice(0, 1_000);
}
