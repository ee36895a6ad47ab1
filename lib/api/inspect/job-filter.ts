// The filter of every call that selects jobs. It is parsed and matched only here.
import * as v from 'valibot';
import {
  InvalidQueueArgumentException,
  NAME,
  parseArgument,
  plainObject,
  type StoredFailedJob,
  type StoredJob,
  UNIQUE_KEY,
} from '../../contract/index.js';
import { unwrapped } from '../../features/outbox/index.js';
import { BOOLEAN, type EntriesOf, must, oneOf, strictOptions } from '../../internal/options.js';
import { changeOptions, hashUniqueKey, jobIn } from '../../queue/index.js';
import { errorPatternOf, type JobSummary, signatureOf } from './job-summary.js';

/** In the order of a search. A backlog can be the longest list by far, so it comes last. */
export const SEARCH_STATES = ['running', 'failed', 'succeeded', 'cancelled', 'delayed', 'ready'] as const;

/** The lists that a search reads. Only tracked jobs are kept once they have succeeded or were cancelled. */
export type SearchState = (typeof SEARCH_STATES)[number];

/** Selects jobs. A job must match every field that is set. */
export interface JobFilter {
  /** The job's queue. */
  readonly queue?: string | undefined;
  /** The job is in one of these queues. */
  readonly queues?: readonly string[] | undefined;
  /** The job is in one of these states. */
  readonly states?: readonly SearchState[] | undefined;
  /** True selects the waiting jobs that have failed an attempt, also of a step, or that no worker could rebuild. */
  readonly retrying?: boolean | undefined;
  /** True selects the delayed jobs that are parked between their steps, and false all other jobs. */
  readonly parked?: boolean | undefined;
  /** The job ended at this time or later. For a job that has not ended, the time of its push counts. */
  readonly since?: Date | undefined;
  /** The job ended at this time or earlier. For a job that has not ended, the time of its push counts. */
  readonly until?: Date | undefined;
  /** A whole unique key. `search()` looks up only the latest job of the key without a scan, unless `states` is `['failed']`. */
  readonly key?: string | undefined;
  /** The job's name. */
  readonly name?: string | undefined;
  readonly group?: string | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /** The name of the worker that runs the job, or that ran it last. */
  readonly worker?: string | undefined;
  /** The `appVersion` of that worker. */
  readonly appVersion?: string | undefined;
  /** A part of the error's name and message, in any case. */
  readonly error?: string | undefined;
  /** The `signature` of a row of `failed.summary()`. */
  readonly signature?: string | undefined;
  /** The job's id or short id (`…3fa9c1`), or a part of its name, group, metadata, error or arguments, in any case. */
  readonly text?: string | undefined;
  /** Reads the arguments of jobs whose class is not registered in this process, although they may be sensitive. */
  readonly showArgs?: boolean | undefined;
}

/** The filter of the methods of `admin.failed`. On RabbitMQ, it needs `queue` or `queues`. */
export interface FailedJobsSelection extends JobFilter {
  /** Leaves out later failures, like `until`. Pass a `lastFailedAt` of the summary to change only the jobs that it counted. */
  readonly failedUntil?: Date | undefined;
}

/** An empty filter would select every job for a deletion. */
const TERM = v.optional(must('a non-empty string', v.pipe(v.string(), v.nonEmpty()), { secret: true }));
const TIME = v.optional(must('a valid Date', v.date()));

/** `v.record()` would skip an entry named `constructor`, so a `Map` is validated. */
const METADATA = v.pipe(
  must('an object of one or more strings', plainObject('metadata'), { secret: true }),
  v.check((entries) => Object.keys(entries).length > 0, 'must have one or more entries.'),
  v.transform((entries) => new Map<unknown, unknown>(Object.entries(entries))),
  v.map(v.string(), must('a string', v.string(), { secret: true })),
  v.transform((entries) => Object.fromEntries(entries)),
);

export const JOB_FILTER = {
  queue: v.optional(NAME),
  queues: v.optional(must('an array of queue names', v.array(NAME))),
  states: v.optional(must('an array of states', v.array(oneOf(...SEARCH_STATES)))),
  retrying: v.optional(BOOLEAN),
  parked: v.optional(BOOLEAN),
  since: TIME,
  until: TIME,
  key: v.optional(UNIQUE_KEY),
  name: TERM,
  group: TERM,
  worker: TERM,
  appVersion: TERM,
  metadata: v.optional(METADATA),
  error: TERM,
  signature: TERM,
  text: TERM,
  showArgs: v.optional(BOOLEAN),
} satisfies EntriesOf<JobFilter>;

export const FAILED_FILTER = { ...JOB_FILTER, failedUntil: TIME } satisfies EntriesOf<FailedJobsSelection>;

type Parsed<Entries extends v.ObjectEntries> = JobFilter & v.InferOutput<v.ObjectSchema<Entries, undefined>>;

/** Parses the filter of a call that only reads. `entries` are `JOB_FILTER`, and what else the call takes in that object. */
export function parseFilter<Entries extends v.ObjectEntries>(
  call: string,
  entries: Entries,
  given: unknown,
): Parsed<Entries> {
  return withCheckedRange(call, parseArgument(call, strictOptions(entries), given) as Parsed<Entries>);
}

/** Like `parseFilter()`, for a call that changes jobs. It also rejects an undefined value and an empty list. */
export function parseChangeFilter<Entries extends v.ObjectEntries>(
  call: string,
  entries: Entries,
  given: unknown,
): Parsed<Entries> {
  return withCheckedRange(call, parseArgument(call, changeOptions(entries), given) as Parsed<Entries>);
}

function withCheckedRange<Filter extends JobFilter>(call: string, filter: Filter): Filter {
  const { since, until } = filter;
  if (!since || !until || since <= until) return filter;
  throw new InvalidQueueArgumentException(
    `${call}: since must not be later than until, but got ${since.toISOString()} and ${until.toISOString()}.`,
  );
}

/** Returns each queue that a filter allows once, or undefined if it allows all. */
export function queuesOf({ queue, queues }: JobFilter): string[] | undefined {
  if (queue === undefined) return queues && [...new Set(queues)];
  return queues?.includes(queue) === false ? [] : [queue];
}

/** Returns the states in which a job can match, in the order of a search. */
export function statesOf({ states, retrying, parked }: JobFilter): SearchState[] {
  return SEARCH_STATES.filter(
    (state) =>
      (states?.includes(state) ?? true) &&
      (!retrying || state === 'delayed' || state === 'ready') &&
      (!parked || state === 'delayed'),
  );
}

const WITHOUT_TERMS: ReadonlySet<string> = new Set<keyof JobFilter>([
  'queue',
  'queues',
  'states',
  'retrying',
  'parked',
  'showArgs',
]);

/** Whether a filter asks for more than queues and states. */
export function hasTerms(filter: FailedJobsSelection): boolean {
  const fields = Object.keys(FAILED_FILTER) as (keyof FailedJobsSelection)[];
  return fields.some((field) => !WITHOUT_TERMS.has(field) && filter[field] !== undefined);
}

/** Says what a filter by worker or version cannot find. */
export function runFilterNotes({ worker, appVersion }: JobFilter): string[] {
  if (worker === undefined && appVersion === undefined) return [];
  return [
    "A filter by worker or version matches only a job's latest run. Without `track: true`, it finds only the jobs that " +
      'failed permanently, and the running jobs that a monitored worker has reported. It misses parked jobs.',
  ];
}

export interface MatchOptions {
  /** Returns the hash of the job's unique key, if it has one. It is called only if the filter has a `key`. */
  readonly keyHash: () => string | null | undefined;
  /** In a bulk change, a short id needs its ellipsis, because an order number can also be the end of an id. */
  readonly isBulk?: boolean;
}

/** Whether a job matches every field of a filter. A job counts as parked if it has `parkedFor`. */
export function matches(
  job: JobSummary,
  filter: FailedJobsSelection,
  { keyHash, isBulk = false }: MatchOptions,
): boolean {
  const { key, name, group, worker, appVersion, metadata = {}, error, signature, text } = filter;
  const failure = job.error && `${job.error.name}: ${job.error.message}`;
  return (
    isInLists(job, filter) &&
    isInRange(job, filter) &&
    (name === undefined || job.name === name) &&
    (group === undefined || job.group === group) &&
    (worker === undefined || job.lastRun?.worker === worker) &&
    (appVersion === undefined || job.lastRun?.appVersion === appVersion) &&
    Object.entries(metadata).every(([entry, value]) => job.metadata[entry] === value) &&
    (key === undefined || keyHash() === hashUniqueKey(key)) &&
    (error === undefined || contains([failure, job.error && errorPatternOf(job)], error.toLowerCase())) &&
    (signature === undefined || signatureOf(job) === signature) &&
    (text === undefined ||
      isIdOf(job, text.trim(), isBulk) ||
      contains([job.name, job.group, failure, ownMetadata(job), job.args], text.toLowerCase()))
  );
}

function isInLists(job: JobSummary, { queue, queues, states, retrying, parked }: JobFilter): boolean {
  return (
    (queue === undefined || job.queue === queue) &&
    (queues === undefined || queues.includes(job.queue)) &&
    (states === undefined || states.includes(searchStateOf(job))) &&
    (retrying === undefined || isRetrying(job) === retrying) &&
    (parked === undefined || (job.parkedFor !== undefined) === parked)
  );
}

/** A job without a time, which could not be decoded, is in no range. */
function isInRange(job: JobSummary, { since, until, failedUntil }: FailedJobsSelection): boolean {
  const time = (job.finishedAt ?? job.pushedAt)?.getTime() ?? NaN;
  return (
    (since === undefined || time >= since.getTime()) &&
    (until === undefined || time <= until.getTime()) &&
    (failedUntil === undefined || time <= failedUntil.getTime())
  );
}

/** The hash is in the header while the backend holds the key, and in the body while the key's record does. */
export function keyHashOf(stored: StoredJob | StoredFailedJob): string | undefined {
  const job = unwrapped(stored);
  return typeof job.header?.uniqueKey === 'string' ? job.header.uniqueKey : jobIn(job)?.body.key;
}

export function isRetrying({ state, attempts, error }: JobSummary): boolean {
  return state === 'waiting' && (attempts > 0 || error !== null);
}

export function searchStateOf({ state, runAt }: JobSummary): SearchState {
  return state !== 'waiting' ? state : runAt === null ? 'ready' : 'delayed';
}

function isIdOf({ id }: JobSummary, text: string, needsEllipsis: boolean): boolean {
  const [, ellipsis, end] = /^(…|\.{3})?([\da-f]{6,})$/.exec(text.toLowerCase()) ?? [];
  return id === text || (end !== undefined && id.endsWith(end) && (ellipsis !== undefined || !needsEllipsis));
}

/** The random digits of a trace would match many numbers. */
function ownMetadata({ metadata: { traceparent: _, ...own } }: JobSummary): object {
  return own;
}

function contains(value: unknown, part: string): boolean {
  if (typeof value !== 'object') return String(value).toLowerCase().includes(part);
  return value !== null && Object.values(value).some((each) => contains(each, part));
}
