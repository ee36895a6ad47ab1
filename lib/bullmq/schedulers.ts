import { InvalidQueueArgumentException, stateCursorOf } from '../contract/index.js';
import {
  firingId,
  GROUP,
  newestPlan,
  Scheduler,
  type ScheduleState,
  upcomingOf,
} from '../features/schedules/index.js';
import type { Untyped } from './connection.js';
import { entryOfBody, findJob, hasEnded } from './find-jobs.js';
import type { JobSchedulerTemplateOptions, RepeatOptions } from './job-options.js';
import { type Job, jobOf } from './job.js';
import type { QueueBase } from './queue-base.js';
import type { Store } from './store.js';
import { labelOf, scheduleNameOf, type SourceScheduler, storedSchedulerOf } from './stored-job.js';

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

const recordsOf = ({ connection }: Store) => connection.feature(Scheduler).records;

function problemOf({ pattern, every, immediately, startDate, endDate }: RepeatOptions): string | undefined {
  if (!pattern === !every) return 'set exactly one of pattern and every.';
  if (immediately && startDate) return 'set only one of immediately and startDate.';
  return endDate && new Date(endDate).getTime() < Date.now() ? 'endDate must not be in the past.' : undefined;
}

/** Returns the scheduler's next job, or undefined if it has ended. */
export async function upsertScheduler(
  queue: QueueBase,
  store: Store,
  source: SourceScheduler,
): Promise<Job<Untyped, Untyped, Untyped> | undefined> {
  const problem = problemOf(source.repeat);
  if (problem) throw new InvalidQueueArgumentException(`upsertJobScheduler(): ${problem}`);
  const { schedules } = store.client;
  const { name, options } = storedSchedulerOf(store.queue, source);
  const { value: before } = await recordsOf(store).read(name);
  const [was, is] = [before?.template?.body, options].map((each) =>
    JSON.stringify(labelOf(each?.metadata)?.scheduler),
  );
  // An unchanged scheduler keeps its due times and its remaining runs, also if it was imported.
  const { startAt, maxRuns } =
    before !== null && was === is
      ? newestPlan(before)
      : {
          maxRuns: options.maxRuns && options.maxRuns + (before?.runs ?? 0),
        };
  const { nextRunAt, lastJobId } = await schedules.upsert(name, {
    ...options,
    ...(startAt !== undefined && { startAt: new Date(startAt) }),
    ...(maxRuns !== undefined && { maxRuns }),
  });
  const { every, immediately, startDate = 0 } = source.repeat;
  const startsNow = was !== is && (every ? new Date(startDate).getTime() <= Date.now() : immediately);
  const pending = await findJob(store, lastJobId ?? undefined);
  const isPending = pending !== null && !hasEnded(pending.state);
  const firstId = startsNow && !isPending ? await runFirst(store, name, before?.runs ?? 0) : null;
  const id = firstId ?? (nextRunAt && firingId(store.connection.name, name, nextRunAt.getTime()));
  const body = (await recordsOf(store).read(name)).value?.template?.body;
  if (id === null || body === undefined) return undefined;
  const delay = firstId === null ? Math.max(Number(nextRunAt) - Date.now(), 0) : 0;
  return jobOf(queue, entryOfBody({ ...body, id }, 'delayed'), { delay });
}

/** Replicas that boot together all see a new scheduler, but only one may run its first job. */
async function runFirst(store: Store, name: string, runs: number): Promise<string | null> {
  let isFirst = false;
  await recordsOf(store).update(name, (state) => {
    isFirst = state !== null && (state.runs ?? 0) === runs && Reflect.get(state, 'ranFirstAfter') !== runs;
    return isFirst && state ? { ...state, ranFirstAfter: runs } : undefined;
  });
  return isFirst ? store.client.schedules.runNow(name) : null;
}

export async function findScheduler(
  queue: QueueBase,
  store: Store,
  id: string,
): Promise<JobSchedulerJson | undefined> {
  const name = scheduleNameOf(store.queue, id);
  return jsonOf(queue, name, (await recordsOf(store).read(name)).value);
}

/** Returns the schedulers of a queue, with the one that is due next first. */
export async function listSchedulers(queue: QueueBase, store: Store): Promise<JobSchedulerJson[]> {
  const prefix = scheduleNameOf(store.queue, '');
  const found: (JobSchedulerJson | undefined)[] = [];
  for (let cursor: string | null = stateCursorOf([0, prefix]); cursor !== null;) {
    const page = await recordsOf(store).list(GROUP, 200, cursor);
    const own = page.views.filter(({ id }) => id.startsWith(prefix));
    found.push(...(await Promise.all(own.map(({ id, value }) => jsonOf(queue, id, value)))));
    cursor = own.length < page.views.length ? null : page.cursor;
  }
  return found.filter((each) => each !== undefined).sort((a, b) => (a.next ?? 0) - (b.next ?? 0));
}

async function jsonOf(
  queue: QueueBase,
  name: string,
  state: ScheduleState | null,
): Promise<JobSchedulerJson | undefined> {
  const entry = state?.template && entryOfBody(state.template.body, 'delayed');
  if (!state || !entry?.label.scheduler) return undefined;
  const { id: key, repeat } = entry.label.scheduler;
  const { first } = await upcomingOf(name, state);
  const { name: jobName, data, opts } = jobOf(queue, entry, {});
  if (opts.attempts === 0) delete opts.attempts;
  const parts = Object.entries({ data, opts }).filter(([, part]) => JSON.stringify(part) !== '{}');
  return {
    ...(repeat as Partial<JobSchedulerJson>),
    key,
    name: jobName,
    iterationCount: (state.runs ?? 0) + Number(first !== Infinity),
    ...(first !== Infinity && { next: first }),
    ...(parts.length > 0 && { template: Object.fromEntries(parts) }),
  };
}
