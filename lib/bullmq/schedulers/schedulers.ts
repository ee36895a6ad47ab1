// A job scheduler is a native schedule whose next job is pushed ahead: by the upsert, and then whenever a job starts.
import { stateCursorOf } from '../../contract/index.js';
import { latestOf, newestPlan, Scheduler, type ScheduleState } from '../../features/schedules/index.js';
import * as schedules from '../../features/schedules/index.js';
import { Tracker } from '../../features/tracking/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { eachPage } from '../../internal/each-page.js';
import { checkPush, requestOf, templateOf } from '../../queue/index.js';
import { CLOCK_TOLERANCE_MS, dueAtTime, type JobTemplate } from '../../state/index.js';
import { type Job, jobOf } from '../classes/job.js';
import type { QueueBase } from '../classes/queue-base.js';
import type { Notes, QueueBinding } from '../connection/queue-binding.js';
import { type JobEntry, entryOfBody } from '../jobs/find-jobs.js';
import type { JobSchedulerTemplateOptions, JobsOptions, RepeatOptions } from '../jobs/job-options.js';
import { deleteRecords } from '../jobs/remove-jobs.js';
import { withShownContext } from '../jobs/stored-context.js';
import { labelOf, scheduleNameOf, storedJobOf } from '../jobs/stored-job.js';
import type { Untyped } from '../names/untyped.js';
import { warnOfCronDifference } from './cron-difference.js';
import { recordsOf, type SourceScheduler, storedSchedulerOf } from './stored-scheduler.js';

/** A job scheduler. Times are milliseconds since 1970. */
export interface JobSchedulerJson<Data = Untyped> extends Omit<RepeatOptions, 'immediately'> {
  key: string;
  name: string;
  id?: string | null;
  iterationCount?: number;
  startDate?: number;
  endDate?: number;
  next?: number;
  template?: { data?: Data; opts?: JobSchedulerTemplateOptions };
}

export interface Upsert extends SourceScheduler {
  /** It stays the same when a call is repeated after a lost reply, so that no second job starts at once. */
  readonly calledAt: number;
  /** The option `repeat` of BullMQ 5 counts an interval from 1970, and does not start at once. */
  readonly isRepeatable?: boolean;
  /** Each job passes this context on to the next. It stays out of the template, which it would change at every upsert. */
  readonly telemetry?: JobsOptions['telemetry'];
}

/** `now` is the store's time, and `at` follows the clock of this process. `dueAt` is for a job that was moved. */
type Run = Readonly<{
  id: string;
  at: number;
  dueAt?: number;
  repeat: RepeatOptions;
  now: number;
  telemetry: JobsOptions['telemetry'];
}>;

/** Unless `isPushed`, the timer pushes the job when it is due. */
type AddedRun = Readonly<{ job: Job; state: ScheduleState; isPushed: boolean }>;

const CALL = 'upsertJobScheduler()';

const repeatIn = (template?: JobTemplate | null) => labelOf(template?.body.metadata)?.scheduler?.repeat ?? {};
/** Otherwise the timer pushes each job when it is due. A broker limits delays, and cannot replace a job. */
const pushesAhead = (binding: QueueBinding, state: ScheduleState) =>
  binding.browser !== null && !state.paused;

/**
 * `decide` gets the store's clock, which keeps running. A delay that counts from the time of the read would be too short
 * by the time that the decision has taken, and the job would start early.
 */
function changeScheduler<Decision extends schedules.ScheduleDecision>(
  { connection, queue }: QueueBinding,
  id: string,
  decide: (stored: ScheduleState | null, storeTime: () => number) => Promise<Decision>,
): Promise<Decision> {
  return connection.feature(Scheduler).updateAndPush(scheduleNameOf(queue, id), (stored, now) => {
    const readAt = performance.now();
    return decide(stored, () => now + Math.floor(performance.now() - readAt));
  });
}

/** Replaces the scheduler's next job and returns the new one, or undefined if the scheduler has ended. */
export async function upsertScheduler(queue: QueueBase, binding: QueueBinding, source: Upsert) {
  const { connection } = binding;
  const { id, calledAt } = source;
  const { immediately, ...given } = source.repeat;
  const { name, options } = storedSchedulerOf(binding.queue, source);
  const { plan, template } = await schedules.planOf(connection, CALL, name, options);
  await warnOfCronDifference(given.pattern);
  const repeat = repeatIn(template);
  const order = binding.events.nextOrder();
  const decision = await changeScheduler(binding, id, async (stored, storeTime) => {
    const now = storeTime();
    const old = repeatIn(stored?.template);
    const mayReplace = stored !== null && pushesAhead(binding, stored);
    const before = mayReplace ? await schedules.withdrawLatest(connection.feature(Tracker), stored) : stored;
    const replaced = stored && before !== stored ? latestOf(stored) : undefined;

    // An unchanged scheduler keeps its due times and its remaining runs, also if it was imported.
    const kept = before && timingOf(old, calledAt) === timingOf(repeat, calledAt) ? newestPlan(before) : null;
    const isSame = kept !== null && JSON.stringify(old) === JSON.stringify(repeat);
    const maxRuns = isSame ? kept.maxRuns : plan.maxRuns && plan.maxRuns + (before?.runs ?? 0);
    const startAt = kept ? kept.startAt : startOf(source);
    const state = await schedules.withPlan(
      name,
      before && schedules.caughtUp(before),
      { ...plan, startAt, maxRuns },
      template,
      now,
    );

    const { first, next } = await schedules.upcomingOf(name, state);
    let at = kept ? (replaced?.at ?? first) : next(Math.max(calledAt, startAt ?? 0) - 1);
    const reached = Math.max(now, calledAt, Date.now());
    const ranEarly = (firing: schedules.Firing) => Boolean(repeat.pattern) && firing.at > reached;
    // As in BullMQ, a changed job runs at the next time of its pattern, even if the old job of that time was promoted.
    if (state.firings?.some(ranEarly) && contentOf(stored?.template) !== contentOf(template))
      at = Math.min(at, next(Math.max(reached, startOf(source) - 1)));
    if (immediately && repeat.pattern && (mayReplace || !kept)) at = calledAt;
    if (immediately && repeat.every && source.isRepeatable && !kept) at = next(calledAt - repeat.every);
    while (at !== replaced?.at && state.firings?.some((firing) => firing.at === at && !ranEarly(firing)))
      at = next(at);

    const count = repeat.limit ? repeat.limit - schedules.runsLeft(state, newestPlan(state)) + 1 : 1;
    const added = await withRun(queue, binding, state, {
      id,
      at,
      now: storeTime(),
      repeat: { ...given, ...repeat, count },
      telemetry: source.telemetry,
    });
    return { state: added?.state ?? (stored ? state : undefined), added, replaced };
  });
  connection.timers.expect();
  announce(binding, decision.added, order);
  await forgetCancelled(binding, id, decision.replaced);
  return decision.added?.job;
}

/** The name, the data, the options and the timing of a scheduler's jobs. */
function contentOf(template?: JobTemplate | null): string {
  return JSON.stringify([template?.body.class, template?.body.args, template?.body.metadata]);
}

/** A job has an automatic id instead if a promoted job has run for the same time, because that job may still have the id. */
function jobIdOf(id: string, { firings }: ScheduleState, at: number, nativeId?: string): string | undefined {
  return firings?.some((firing) => firing.at === at && firing.id !== nativeId)
    ? undefined
    : `repeat:${id}:${at}`;
}

/** A start that has passed makes no difference. */
function timingOf({ pattern, every, tz, offset, startDate }: RepeatOptions, now: number): string {
  return JSON.stringify([pattern, Number(every), tz, offset || 0, Math.max(Number(startDate ?? 0), now)]);
}

/** Nothing is due before this time, and an interval counts from it. */
function startOf({ repeat: { every, offset, startDate }, calledAt, isRepeatable }: Upsert): number {
  const start = Math.max(new Date(startDate || 0).getTime(), calledAt);
  if (!every) return start + 1;
  if (!isRepeatable && (start > calledAt || !offset)) return start;
  return Math.round((Math.floor((start - (offset ?? 0)) / every) + 1) * every + (offset ?? 0));
}

/** Returns the job of a due time and the state that pushes it, or undefined if the scheduler ends before that. */
async function withRun(
  queue: QueueBase,
  binding: QueueBinding,
  state: ScheduleState,
  run: Run,
  notes?: Notes,
): Promise<AddedRun | undefined> {
  const { id, at, repeat, now, dueAt, telemetry } = run;
  const { connection } = binding;
  const plan = newestPlan(state);
  if (!state.template || at > (plan.endAt ?? Number.MAX_VALUE) || schedules.runsLeft(state, plan) <= 0)
    return undefined;
  const name = scheduleNameOf(binding.queue, id);
  const entry = entryOfBody(state.template.body, 'delayed');
  const [jobId, timestamp] = [jobIdOf(id, state, at), Date.now()];
  const delay = Math.max(dueAt === undefined ? at - timestamp : dueAt - now, 0);
  const isPushed = pushesAhead(binding, state) || (delay === 0 && !state.paused);
  const own = { delay, timestamp, repeat, ...(repeat.pattern && { prevMillis: at }) };
  const opts = {
    ...withShownContext(entry.label.opts),
    ...own,
    ...(telemetry && { telemetry }),
    ...(isPushed && jobId && { jobId }),
  };
  const shownId = schedules.firingId(connection.storedName, name, at);
  const job = jobOf(queue, { ...entry, id: shownId, label: { ...entry.label, opts } }, notes ?? {});
  if (!isPushed) return { job, state, isPushed };

  const form = storedJobOf(binding.queue, {
    name: job.name,
    data: job.data,
    opts,
    scheduler: { id, repeat: {} },
  });
  const push = checkPush(requestOf(CALL, form.job, form.options), connection);
  const template = dueAtTime(templateOf(push, connection.backend), now + delay);
  const body = { ...template.body, pushedAt: new Date(now).toISOString(), schedule: { name, at } };
  job.id = jobId ?? body.id;
  if (notes) await binding.annotate(body.id, () => notes);
  const { next } = await schedules.upcomingOf(name, state);
  const pushing: ScheduleState = {
    ...(await schedules.withPlan(name, state, { ...plan, startAt: next(at) }, state.template, now)),
    pending: [...state.pending, { ...template, body, delaySeconds: delay / 1_000 }],
    ahead: { id: body.id, at },
    cursor: Math.min(state.cursor, at),
    runs: (state.runs ?? 0) + 1,
  };
  if (delay > 0 && Math.abs(timestamp - now) > CLOCK_TOLERANCE_MS) promoteAt(queue, body.id, at);
  return { job, state: pushing, isPushed };
}

/** Makes a job due by the clock of this process, which an application's test may have faked. A moved job is left alone. */
function promoteAt(queue: QueueBase, id: string, at: number): void {
  const promote = async ({ notes, browser, queue: name }: QueueBinding) =>
    (await notes.read(id)).value ?? browser?.promoteJob(name, id);
  const onTime = () =>
    Date.now() < at ? promoteAt(queue, id, at) : void queue.useBinding(promote).catch(() => null);
  setTimeout(onTime, Math.min(at - Date.now(), LONGEST_TIMER_MS)).unref();
}

/** Adds the job that follows one that is starting. If this fails, the timer pushes that job when it is due. */
export async function advanceScheduler(
  queue: QueueBase,
  binding: QueueBinding,
  { nativeId }: JobEntry,
  job: Job,
) {
  const id = job.repeatJobKey as string;
  const name = scheduleNameOf(binding.queue, id);
  const decision = await changeScheduler(binding, id, async (stored, storeTime) => {
    const latest = stored && latestOf(stored);
    if (stored === null || latest?.id !== nativeId) return { state: undefined };
    // A job that the timer has pushed has only the options of the template.
    const own = job.opts.repeat ?? { ...repeatIn(stored.template), count: stored.runs ?? 1 };
    job.opts = { ...job.opts, repeat: own, ...(own.pattern && { prevMillis: latest.at }) };
    // A job that has started holds up no other, even if it then waits for a retry.
    const state = { ...schedules.caughtUp(stored), ahead: null, jobIds: [] };
    const { next } = await schedules.upcomingOf(name, state);
    const at = next(
      Math.max(latest.at, Date.now() - (own.every ? 1 : 0), (newestPlan(state).startAt ?? 0) - 1),
    );
    const repeat = { ...own, count: (own.count ?? 0) + 1 };
    const added = await withRun(queue, binding, state, {
      id,
      at,
      repeat,
      now: storeTime(),
      telemetry: job.opts.telemetry,
    });
    return { state: added?.state ?? state, added };
  });
  announce(binding, decision.added);
}

function announce({ events }: QueueBinding, added: AddedRun | undefined, order?: number): void {
  if (!added?.isPushed) return;
  const { id = '', name, delay, timestamp } = added.job;
  events.added(id, name, delay && timestamp + delay, order);
}

/** Pushes a job again that `drain()` has cleared, if it was the next one of its scheduler. */
export async function restoreNextJob(
  queue: QueueBase,
  binding: QueueBinding,
  { label, nativeId, at = 0 }: JobEntry,
) {
  const id = label.scheduler?.id as string;
  const { value: notes } = await binding.notes.read(nativeId);
  // If an attempt has cancelled the job and then conflicts, the job must be forgotten even if the next attempt changes nothing.
  let cleared: schedules.Firing | undefined;
  await changeScheduler(binding, id, async (stored, storeTime) => {
    if (stored === null || latestOf(stored)?.id !== nativeId) return { state: undefined };
    const state = await schedules.withdrawLatest(binding.connection.feature(Tracker), stored);
    cleared = state === stored ? undefined : latestOf(stored);
    const repeat = label.opts.repeat ?? repeatIn(state.template);
    const { telemetry } = withShownContext(label.opts);
    const run = cleared && { id, at: cleared.at, dueAt: at, repeat, now: storeTime(), telemetry };
    const added = run && (await withRun(queue, binding, state, run, notes ?? undefined));
    return { state: added?.state };
  });
  await forgetCancelled(binding, id, cleared);
}

/** Its next job is removed too, unless that is due already. Returns false if there is no such scheduler. */
export async function removeScheduler(binding: QueueBinding, id: string): Promise<boolean> {
  const name = scheduleNameOf(binding.queue, id);
  const { value } = await recordsOf(binding).read(name);
  const existed = await binding.client.schedules.remove(name);
  const latest = value ? latestOf(value) : undefined;
  if (value && latest && (await forgetCancelled(binding, id, latest)))
    binding.events.publish('removed', jobIdOf(id, value, latest.at, latest.id) ?? latest.id, {
      prev: 'delayed',
    });
  return existed;
}

async function forgetCancelled(
  binding: QueueBinding,
  id: string,
  job: schedules.Firing | undefined,
): Promise<boolean> {
  if (job === undefined) return false;
  const label = { opts: {}, id: `repeat:${id}:${job.at}` };
  return deleteRecords(binding, { nativeId: job.id, isTracked: true, label }, 'cancelled');
}

export async function findScheduler(
  queue: QueueBase,
  binding: QueueBinding,
  id: string,
): Promise<JobSchedulerJson | undefined> {
  const name = scheduleNameOf(binding.queue, id);
  return jsonOf(queue, binding, name, (await recordsOf(binding).read(name)).value);
}

/** Returns the schedulers of a queue, with the one that is due next first. */
export async function listSchedulers(queue: QueueBase, binding: QueueBinding): Promise<JobSchedulerJson[]> {
  const prefix = scheduleNameOf(binding.queue, '');
  const found: (JobSchedulerJson | undefined)[] = [];
  const pages = eachPage(
    ({ cursor }) => recordsOf(binding).list(schedules.GROUP, 200, cursor),
    stateCursorOf([0, prefix]),
  );
  for await (const page of pages) {
    const own = page.views.filter(({ id }) => id.startsWith(prefix));
    found.push(...(await Promise.all(own.map(({ id, value }) => jsonOf(queue, binding, id, value)))));
    if (own.length < page.views.length) break;
  }
  return found.filter((each) => each !== undefined).sort((a, b) => (a.next ?? 0) - (b.next ?? 0));
}

async function jsonOf(
  queue: QueueBase,
  binding: QueueBinding,
  name: string,
  state: ScheduleState | null,
): Promise<JobSchedulerJson | undefined> {
  const entry = state?.template && entryOfBody(state.template.body, 'delayed');
  if (!state || !entry?.label.scheduler) return undefined;
  const { id: key, repeat } = entry.label.scheduler;
  const { first } = await schedules.upcomingOf(name, state);
  const { startAt, since } = newestPlan(state);
  const latest = latestOf(state);
  const status = latest && (await binding.statuses.read(latest.id)).value;
  const waiting = status && status.startedAt === undefined ? latest : undefined;
  // Version 0.4.0 stored the `jobId` of a repeatable job only in its runs.
  const jobId = entry.label.scheduler.jobId ?? labelOf(status?.metadata)?.opts.repeat?.jobId;
  const next = waiting?.at ?? first;
  const { name: jobName, data, opts } = jobOf(queue, entry, {});
  if (opts.attempts === 0) delete opts.attempts;
  const parts = Object.entries({ data, opts }).filter(([, part]) => JSON.stringify(part) !== '{}');
  return {
    ...(repeat as Partial<JobSchedulerJson>),
    key,
    name: jobName,
    ...(jobId && { jobId }),
    iterationCount: (state.runs ?? 0) + Number(!waiting && first !== Infinity),
    offset: repeat.every ? repeat.offset || (startAt ?? since) % repeat.every : 0,
    ...(next !== Infinity && { next }),
    ...(parts.length > 0 && { template: Object.fromEntries(parts) }),
  };
}
