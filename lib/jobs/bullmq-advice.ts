import type { ObjectEntries } from 'valibot';
import { type OptionsSchema, strictOptions } from '../internal/options.js';

/** The keys of BullMQ or Bull, the advice for them, and the option that must be on offer for that advice to fit. */
type Row = readonly [keys: readonly string[], advice: string, offered?: string];

const BACKOFF =
  "A backoff is in seconds, not milliseconds. BullMQ's { type: 'exponential', delay: 5000 } is { base: 5 }, and " +
  "{ type: 'fixed', delay: 5000 } is 5.";

/** The first row that fits is used. */
const ROWS: readonly Row[] = [
  [['type', 'delay'], BACKOFF, 'base'],

  [['pattern'], 'Use cron.', 'cron'],
  [['every'], 'Use everySeconds, which is in seconds, not milliseconds.', 'cron'],
  [['tz'], 'Use timeZone.', 'cron'],
  [['limit'], 'Use maxRuns.', 'cron'],
  [['startDate', 'endDate', 'delay'], 'Use startAt and endAt, which take a Date.', 'cron'],
  [['repeat'], 'Use cron, or everySeconds, which is in seconds, not milliseconds.', 'cron'],

  [['attempts'], 'Use maxAttempts on the job or the push. Their backoff is in seconds, not milliseconds.'],
  [['delay'], 'Use delaySeconds, which is in seconds, not milliseconds.', 'delaySeconds'],
  [
    ['delay'],
    'Pass delaySeconds to push(), or call steps.sleep() between steps. Both take seconds, not milliseconds.',
  ],
  [
    ['jobId'],
    'Pass uniqueKey to the push() of a single job. It prevents duplicates, and queue.find(key) returns the job.',
  ],
  [['deduplication'], 'Pass uniqueKey to push(), or debounce: { key, seconds }.'],
  [['timeout'], 'Set timeoutSeconds on the job. It is in seconds, not milliseconds.'],
  [['timeoutSeconds', 'leaseSeconds'], 'Set it in the options of the job class.', 'delaySeconds'],
  [['lifo'], 'Use priority. A higher one runs first.'],
  [
    ['repeat'],
    'Use provideSchedules() with cron, or with everySeconds, which is in seconds, not milliseconds.',
  ],
  [
    ['removeOnComplete'],
    'Remove it, because a job that has succeeded is deleted. Use track to keep its status.',
  ],
  [
    ['removeOnFail'],
    "Use the backend's option failedJobs to limit how many failed jobs are kept, and for how long.",
  ],
  [['queueName'], 'Use queue.', 'queue'],
  [['opts'], 'Put the options next to the job, as in { job, maxAttempts: 3 }.', 'maxAttempts'],
  [['parent', 'children'], 'Use queue.flow(), in which a parent names its children in `after`.'],
  [
    [
      'failParentOnFailure',
      'ignoreDependencyOnFailure',
      'removeDependencyOnFailure',
      'continueParentOnFailure',
    ],
    'A flow fails if one of its jobs fails. Set runAnyway on a job that must still run.',
  ],

  [['concurrency'], "Set concurrency on the worker, or in the backend's option limits."],
  [['limiter'], "Use the backend's option limits, as in { mail: { rate: { max: 10, perSeconds: 1 } } }."],
  [['lockDuration'], 'Set leaseSeconds on the job or the backend. It is in seconds, not milliseconds.'],
  [['maxStalledCount'], "Use the worker's option crashAllowance."],
  [
    ['defaultJobOptions'],
    'Set maxAttempts and backoff on each job. A backoff is in seconds, not milliseconds.',
  ],
  [['connection', 'redis'], 'Use connections: { default: redis({ host, port }) }.', 'connections'],
  [['prefix'], 'Pass it to the backend, as in redis({ prefix }).'],
];

/** Says what to use instead of an option of BullMQ. */
export function adviceFor(key: string, offered: readonly string[]): string | undefined {
  return ROWS.find(([keys, , needed]) => keys.includes(key) && (!needed || offered.includes(needed)))?.[1];
}

/** Like `strictOptions()`, with that advice. */
export function jobOptions<const Entries extends ObjectEntries>(entries: Entries): OptionsSchema<Entries> {
  return strictOptions(entries, { adviceFor });
}
