import { latestOf, type ScheduleOptions, Scheduler } from '../../features/schedules/index.js';
import type { DefinedJob } from '../../jobs/index.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { type JobEntry, hasEnded } from '../jobs/find-jobs.js';
import type { RepeatOptions } from '../jobs/job-options.js';
import { withFittingContext } from '../jobs/stored-context.js';
import { scheduleNameOf, type SourceJob, storedJobOf } from '../jobs/stored-job.js';

export interface SourceScheduler {
  readonly id: string;
  readonly repeat: RepeatOptions;
  readonly template?: Partial<Pick<SourceJob, 'name' | 'data' | 'opts'>> | undefined;
  /** These two are for a scheduler that BullMQ has stored: its next due time, and how many of its jobs came before that. */
  readonly next?: number | undefined;
  readonly runs?: number | undefined;
}

/** Returns the arguments of `schedules.upsert()`. */
export function storedSchedulerOf(
  queue: string,
  { id, repeat: given, template = {}, next, runs = 0 }: SourceScheduler,
): { readonly name: string; readonly options: ScheduleOptions<DefinedJob> } {
  const { repeat: _repeat, ...opts } = template.opts ?? {};
  const source = { name: template.name ?? id, data: template.data, opts };
  const { job, options, label } = storedJobOf(queue, source, false, 'upsertJobScheduler()');
  const { delaySeconds: _delay, uniqueKey: _key, track: _track, ...push } = options;
  const { pattern, every, tz = given.utc ? 'UTC' : undefined, limit, offset } = given;
  const [startDate, endDate] = [given.startDate, given.endDate].map((date) =>
    date ? new Date(date).getTime() : undefined,
  );
  const repeat = { pattern, every, tz, limit, offset, startDate, endDate };
  const startAt = next ?? startDate ?? (every && offset ? offset : undefined);
  const stored = {
    ...label,
    id: undefined,
    serial: undefined,
    scheduler: { id, repeat, jobId: given.jobId },
  };
  return {
    name: scheduleNameOf(queue, id),
    options: {
      ...push,
      job,
      metadata: { bullmq: JSON.stringify(withFittingContext(stored)) },
      // BullMQ never has more than one job of a scheduler waiting.
      overlap: 'skip',
      ...(pattern && { cron: pattern, timeZone: tz ?? new Intl.DateTimeFormat().resolvedOptions().timeZone }),
      ...(every && { everySeconds: every / 1_000 }),
      ...(startAt !== undefined && { startAt: new Date(startAt) }),
      ...(endDate !== undefined && { endAt: new Date(endDate) }),
      ...(typeof limit === 'number' && limit < Infinity && { maxRuns: Math.max(limit - runs, 0) }),
    },
  };
}

export const recordsOf = ({ connection }: QueueBinding) => connection.feature(Scheduler).records;

/** Whether this is the next job of a scheduler, which `remove()`, `drain()` and `clean()` leave alone. */
export async function isNextJob(binding: QueueBinding, job: Pick<JobEntry, 'label' | 'nativeId' | 'state'>) {
  if (job.label.scheduler === undefined || hasEnded(job.state)) return false;
  const { value } = await recordsOf(binding).read(scheduleNameOf(binding.queue, job.label.scheduler.id));
  return value !== null && latestOf(value)?.id === job.nativeId;
}
