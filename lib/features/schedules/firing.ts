import { createHash } from 'node:crypto';
import { QueueServerException, type StoreOutcome } from '../../contract/index.js';
import { errorText, type QueueConnection } from '../../queue/index.js';
import { MAX_TEMPLATE_BYTES } from '../../state/index.js';
import { type JobTemplate, pushTemplates, Tracker } from '../tracking/index.js';
import type { Rules } from './schedule-options.js';
import { type ScheduleState, type Upcoming, withExtraJob } from './schedule-record.js';
import { lastDueTimes } from './timing.js';

/** `missed: 'all'` drops the due times before this many. */
const MAX_MISSED = 1_000;
/** `missed: 'skip'` drops a due time that is older than this. */
const LATE_MS = 60_000;
/** A job that still cannot be pushed after this long is dropped, so that it does not block its schedule. */
const RETRY_MS = 24 * 3_600_000;
const MAX_PENDING = 100;

/** What happened to a schedule. `failed` needs attention. */
export type ScheduleEvent = 'schedule.fired' | 'schedule.skipped' | 'schedule.failed';

export interface ScheduleReport {
  readonly event: ScheduleEvent;
  readonly schedule: string;
  readonly scheduledAt?: string | undefined;
  readonly id?: string;
  readonly reason?: string;
  readonly error?: unknown;
}

/** The next state of a schedule, and what to report once that state is stored. */
export interface Step {
  readonly state: ScheduleState;
  readonly reports: readonly Omit<ScheduleReport, 'schedule'>[];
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
  const template = schedule.templateAt(at);
  const pushedAt = new Date(now).toISOString();
  return { ...template, body: { ...template.body, id, pushedAt, schedule: { name: schedule.name, at } } };
}

/** Every process derives the same id for a due time. Like other ids, it begins with the time. */
function firingId(connection: string, name: string, at: number): string {
  const hash = createHash('sha256').update(`${connection}\n${name}\n${at}`).digest('hex');
  return at.toString(16).padStart(12, '0') + hash.slice(0, 20);
}

/** Decides what follows from the due times up to `now`, of which there is at least one. The state has no pending jobs. */
export async function decideDue(
  connection: QueueConnection,
  schedule: Fireable,
  state: ScheduleState,
  { first, next }: Upcoming,
  now: number,
): Promise<Step> {
  const { missed, overlap } = schedule.rules;
  const times = lastDueTimes(next, first, now, missed === 'all' && overlap === 'allow' ? MAX_MISSED : 1);
  const [oldest = first] = times;
  const reports = oldest > first ? [skipped(first, `the due times before ${isoOf(oldest)} were missed`)] : [];
  const drop = (reason: string): Step => ({
    state: { ...state, cursor: oldest },
    reports: [...reports, skipped(oldest, reason)],
  });
  if (missed === 'skip' && now - oldest > LATE_MS) return drop('the due time was missed');
  const unfinished = overlap === 'skip' ? await unfinishedJob(connection, state) : undefined;
  if (unfinished !== undefined) return drop(`the previous job ${unfinished} has not finished`);

  let step: Step = { state, reports };
  let bytes = 0;
  for (const at of times.slice(0, MAX_PENDING)) {
    const id = firingId(connection.name, schedule.name, at);
    step = withJob({ ...step, state: { ...step.state, cursor: at, jobIds: [] } }, schedule, { id, at }, now);
    bytes += Buffer.byteLength(JSON.stringify(step.state.pending.at(-1) ?? null));
    if (bytes >= MAX_TEMPLATE_BYTES) break;
  }
  return step;
}

/** Adds a pending job. If the application cannot create the job, that firing fails and the schedule goes on. */
export function withJob(
  { state, reports }: Step,
  schedule: Fireable,
  { id, at }: { readonly id: string; readonly at: number },
  now: number,
): Step {
  try {
    const pending = [...state.pending, jobOf(schedule, id, at, now)];
    return { state: { ...withExtraJob(state, id, at), pending }, reports };
  } catch (error) {
    const failed = { event: 'schedule.failed', scheduledAt: isoOf(at), error } as const;
    return { state: { ...state, error: textOf(error) }, reports: [...reports, failed] };
  }
}

async function unfinishedJob(connection: QueueConnection, state: ScheduleState): Promise<string | undefined> {
  const statuses = await Promise.all(state.jobIds.map((id) => connection.feature(Tracker).status(id)));
  const job = statuses.findLast((status) => status?.state === 'waiting' || status?.state === 'running');
  if (!job || !connection.backend.capabilities.exactCounts) return job?.id;
  // Clearing a queue changes no status, so a deleted job would block the schedule until its record expires.
  const { ready, delayed, reserved } = await connection.backend.count(job.queue);
  return ready === 0 && delayed === 0 && reserved === 0 ? undefined : job.id;
}

/** Like `pushTemplates()`, with a span for each job. */
export async function pushJobs(
  connection: QueueConnection,
  templates: readonly JobTemplate[],
): Promise<readonly StoreOutcome[]> {
  const spans = templates.map(({ queue, body }) =>
    connection.telemetry.startPush(body.id, body.class, queue),
  );
  const outcomes = await pushTemplates(connection.feature(Tracker), templates);
  for (const [index, outcome] of outcomes.entries())
    spans[index]?.end('error' in outcome ? outcome.error : undefined, [outcome]);
  return outcomes;
}

/** Keeps only the pending jobs whose push should be repeated. `outcomes` are by job id. */
export function afterPush(
  state: ScheduleState,
  outcomes: ReadonlyMap<string, StoreOutcome>,
  now: number,
): Step {
  const reports: Step['reports'][number][] = [];
  let error: string | null = null;
  const pending = state.pending.filter(({ body: { id, pushedAt, schedule } }) => {
    const outcome = outcomes.get(id);
    if (outcome === undefined) return true;
    const firing = { id, scheduledAt: schedule && isoOf(schedule.at) };
    if (outcome.status === 'applied') reports.push({ event: 'schedule.fired', ...firing });
    if (outcome.status === 'duplicate')
      reports.push({ event: 'schedule.skipped', ...firing, reason: 'another job has the same unique key' });
    if (!('error' in outcome)) return false;
    const isRetried = outcome.error instanceof QueueServerException && now - Date.parse(pushedAt) < RETRY_MS;
    const reason = isRetried ? 'The push is retried.' : 'The job was dropped.';
    reports.push({ event: 'schedule.failed', ...firing, error: outcome.error, reason });
    error = textOf(outcome.error);
    return isRetried;
  });
  return { state: { ...state, pending, error }, reports };
}

function skipped(at: number, reason: string): Step['reports'][number] {
  return { event: 'schedule.skipped', scheduledAt: isoOf(at), reason };
}

function isoOf(time: number): string {
  return new Date(time).toISOString();
}

function textOf(error: unknown): string {
  return errorText(error).message.slice(0, 1_000);
}
