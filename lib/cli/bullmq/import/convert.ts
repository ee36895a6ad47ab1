import type { JobsOptions, RepeatOptions } from '../../../bullmq/jobs/job-options.js';
import {
  type StoredOptions,
  withShownContext,
  withStoredContext,
} from '../../../bullmq/jobs/stored-context.js';
import type { SourceJob } from '../../../bullmq/jobs/stored-job.js';
import type { SourceScheduler } from '../../../bullmq/schedulers/stored-scheduler.js';
import { InvalidQueueArgumentException } from '../../../contract/index.js';
import type { BullJob, BullScheduler, Hash } from './source.js';

/** BullMQ stores some options under short names. */
const LONG_NAMES = new Map([
  ['de', 'deduplication'],
  ['kl', 'keepLogs'],
]);
/** These have had their effect, or mean nothing without a parent. */
const SPENT = new Set('lifo repeat repeatJobKey prevMillis parent fpof cpof idof rdof'.split(' '));

/** The parser's own error would quote the text. */
function parse(text: string | undefined): unknown {
  try {
    return JSON.parse(text || '{}');
  } catch {
    throw new InvalidQueueArgumentException('Its data or options are not valid JSON.');
  }
}

function optionsOf(text: string | undefined): JobsOptions {
  const shown = withShownContext((parse(text) ?? {}) as StoredOptions);
  const kept = Object.entries(shown).filter(([name]) => !SPENT.has(name));
  const opts: JobsOptions = Object.fromEntries(
    kept.map(([name, value]) => [LONG_NAMES.get(name) ?? name, value]),
  );
  // It concerns the jobs that are added later.
  if (opts.deduplication instanceof Object) Reflect.deleteProperty(opts.deduplication, 'keepLastIfActive');
  return opts;
}

export function storedOptionsOf({ deduplication, keepLogs, telemetry, ...rest }: JobsOptions): string {
  return JSON.stringify({
    ...rest,
    de: deduplication,
    kl: keepLogs,
    ...(telemetry && withStoredContext({ telemetry })),
  });
}

export function sourceJobOf(job: BullJob): SourceJob {
  const opts = optionsOf(job.opts);
  // `changePriority()` does not update the options.
  if (Number(job.priority) !== (opts.priority ?? 0)) opts.priority = Number(job.priority);
  return {
    id: job.id,
    scheduler: job.rjk === '' ? undefined : { id: job.rjk, repeat: {} },
    name: job.name,
    data: parse(job.data),
    opts,
    attemptsMade: Number(job.atm || job.attemptsMade),
  };
}

/** Whether the scheduler's job still waits for its due time, and was not promoted or postponed. */
export function isOnSchedule({ job, next }: BullScheduler): boolean {
  // After a promoted job has finished, an upsert delays it again with the times of that run.
  const { processedOn, finishedOn } = job.fields;
  return Math.abs(job.dueAt - next) < 1_000 && (processedOn === undefined || finishedOn !== undefined);
}

/** Whether it comes from the option `repeat` of BullMQ 5. Its data and options are then only in its job. */
export function isRepeatable({ fields }: BullScheduler): boolean {
  return fields['ic'] === undefined;
}

/** If the scheduler's job is overdue or off its schedule, it is imported as a job, and the schedule starts after it. */
export function sourceSchedulerOf(scheduler: BullScheduler): SourceScheduler {
  const { id, next, fields, job } = scheduler;
  // After its first run, a repeatable job looks like a scheduler without options.
  const template: Hash = isRepeatable(scheduler) ? job.fields : { opts: job.fields['opts'], ...fields };
  if (Object.keys(fields).length === 0)
    throw new InvalidQueueArgumentException(
      'This repeatable job has the format of BullMQ 3, 4 or an early 5, which cannot be imported. It does not run here ' +
        'until your application adds it again. Then remove it from BullMQ with removeRepeatableByKey().',
    );
  if (template['name'] === undefined)
    throw new InvalidQueueArgumentException(
      'It has ended, or its next job is missing. Create it again with upsertJobScheduler().',
    );
  const ofJob = (parse(job.fields['opts']) as { repeat?: Record<string, unknown> } | null)?.repeat ?? {};
  const numbers = ['every', 'limit', 'startDate', 'endDate'].map((name) => [
    name,
    Number(fields[name]) || ofJob[name],
  ]);
  const tz = fields['tz'] ?? (ofJob['utc'] ? 'UTC' : undefined);
  // The scheduler's own offset is computed. With it, the application's next upsert would look like a change.
  const entries = [
    ...numbers,
    ['offset', ofJob['offset']],
    ['pattern', fields['pattern']],
    ['tz', tz],
    ['jobId', ofJob['jobId']],
  ];
  const repeat: RepeatOptions = Object.fromEntries(entries.filter(([, value]) => value));
  const { jobId: _id, delay: _delay, timestamp: _timestamp, ...opts } = optionsOf(template['opts']);
  // The trace context of one run would make the application's next upsert look like a change.
  const hasOptionsOfRun = fields['opts'] === undefined;
  if (hasOptionsOfRun && !opts.telemetry?.omitContext) delete opts.telemetry;
  const added = Number(fields['ic'] ?? ofJob['count'] ?? 1);
  const isAhead = isOnSchedule(scheduler) && next > Date.now();
  return {
    id,
    repeat,
    template: { name: template['name'], data: parse(template['data']), opts },
    next: isAhead ? next : next + (repeat.every ?? 1),
    runs: isAhead ? added - 1 : added,
  };
}
