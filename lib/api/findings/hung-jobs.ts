// Finds the jobs that have run for long. They count as hung only if a timeout or earlier runs of their class show that.
import { warning } from '../../contract/findings.js';
import {
  type Activity,
  HOUR_MS,
  type Period,
  type QueueMetrics,
  type RunningJobInfo,
  type WorkerInfo,
} from '../../features/monitoring/index.js';
import { formatAge, formatJobs, secondsSince } from '../../internal/format.js';
import { type QueueFinding, slotsFor, workersOf } from '../inspect/index.js';
import { narrowedTo, rateOf } from './comparison.js';
import { describeCommon, sentences } from './evidence.js';
import { aboutJobs, linkTo, type Scope } from './finding.js';
import { eventIn, type Found } from './repeats.js';

/** A job that holds up no other may run this many times as long before it is reported. */
const LONE_FACTOR = 5;

const UNHANG =
  'restart their workers, or cancel the jobs if they are tracked. To prevent this, give the job class `timeoutSeconds`';
const SHOW_HANG =
  'if these jobs usually take this long, nothing is wrong. A hang would show if their class had `timeoutSeconds`, or ' +
  'if they reported their progress';
const OUTSIDE_HANDLER = 'check the server, and the middleware, listeners and hooks of the workers';

/** The workers that still report, and what they have run. */
export interface Running {
  readonly workers: readonly WorkerInfo[];
  /** The last hour of each queue. */
  readonly histories: ReadonlyMap<string, QueueMetrics>;
  readonly activity: ReadonlyMap<string, Activity>;
}

/** Returns a finding if overdue jobs hold every slot that a backlog waits for. */
export function hungSlots(
  scope: Scope,
  running: Running,
  { queue, cause }: QueueFinding,
  ready: number,
): Found | null {
  const holders = cause === 'workers-busy' ? slotHolders(queue, running.workers) : [];
  if (holders.length === 0 || !holders.every((job) => isOverdue(scope, running, job))) return null;
  const prefix = `${formatJobs(ready, 'ready')}, but all its slots are held by `;
  const finding = hung(scope, running, queue, holders, prefix);
  return areStuck(running, holders) ? { ...finding, level: 'problem' } : { ...finding, cause };
}

export function hungJobs(scope: Scope, running: Running, queue: string, hasBacklog: boolean): Found[] {
  const { workers } = running;
  const late = workers.flatMap(({ jobs }) =>
    jobs.filter((job) => job.queue === queue && isOverdue(scope, running, job)),
  );
  const fillSlots = late.length > Math.max(1, slotsFor(queue, workers).slots / 2);
  const overdue =
    (hasBacklog || fillSlots) && areStuck(running, late)
      ? late
      : late.filter((job) => isOverdue(scope, running, job, LONE_FACTOR));
  return overdue.length === 0 ? [] : [hung(scope, running, queue, overdue)];
}

function isOverdue({ waitedSeconds }: Scope, running: Running, job: RunningJobInfo, factor = 1): boolean {
  const { queue, startedAt, progressAt, timeoutSeconds = 0 } = job;
  const lastHourMs = running.histories.get(queue)?.total.runMs?.p99 ?? 0;
  // A nightly job is compared with the nights before.
  const isRare = successesOf(running, job).every(({ to }) => to < Date.now() - HOUR_MS);
  const usualMs = Math.max(lastHourMs, isRare ? (longestMs(running, job) ?? 0) : 0);
  return (
    secondsSince(startedAt) > timeoutSeconds &&
    secondsSince(new Date(progressAt ?? startedAt)) >= factor * Math.max(waitedSeconds, (2 * usualMs) / 1_000)
  );
}

/** The periods of the last week in which the job's class had a success. */
function successesOf({ activity }: Running, { queue, name }: RunningJobInfo): Period[] {
  const periods = narrowedTo(activity.get(queue)?.periods ?? [], { dimension: 'name', values: [name] });
  return periods.filter(({ total }) => total.succeeded > 0);
}

function longestMs(running: Running, job: RunningJobInfo): number | null {
  const means = successesOf(running, job).map(({ total }) => rateOf(total, 'runMs'));
  return means.length > 0 ? Math.max(...means) : null;
}

/** Whether anything shows that at least half of these overdue jobs should have ended. */
function areStuck(running: Running, jobs: readonly RunningJobInfo[]): boolean {
  const isStuck = (job: RunningJobInfo): boolean =>
    Boolean(job.isOutsideHandler || job.timeoutSeconds) ||
    secondsSince(job.startedAt) * 1_000 > 2 * (longestMs(running, job) ?? Infinity);
  return jobs.filter(isStuck).length >= jobs.length / 2;
}

function hung(
  { connection }: Scope,
  running: Running,
  queue: string,
  jobs: readonly RunningJobInfo[],
  prefix = '',
): Found {
  const { workers } = running;
  const age = formatAge(Math.min(...jobs.map(({ startedAt }) => secondsSince(startedAt))));
  const areOwn = jobs.every((job) => job.queue === queue);
  const areOutside = jobs.every(({ isOutsideHandler }) => isOutsideHandler);
  const workerOf = (job: RunningJobInfo): string | undefined =>
    workers.length > 1 ? workers.find((worker) => worker.jobs.includes(job))?.name : undefined;
  const [state, fix] = areOutside
    ? [`whose handlers are not running, after ${age} or more in their slots`, OUTSIDE_HANDLER]
    : areStuck(running, jobs)
      ? [`that may be hung, after running for ${age} or more`, UNHANG]
      : [`that ${jobs.length === 1 ? 'has' : 'have'} been running for ${age} or more`, SHOW_HANG];
  const otherQueue = jobs.find((job) => job.queue !== queue)?.queue;
  const message = sentences(
    `has ${prefix}${formatJobs(jobs.length)} ${state}`,
    areOwn
      ? describeCommon(jobs.map((job) => ({ ...job, worker: workerOf(job) })))
      : `The queue "${otherQueue}" has ${jobs.filter((job) => job.queue === otherQueue).length} of them`,
  );
  return {
    ...warning(`queue ${queue}`, message, fix),
    ...aboutJobs(connection, areOutside ? 'outside-handler' : 'hung', queue, 'running'),
    ...(!(areOwn && connection.backend.capabilities.browse) && { link: linkTo(connection, 'workers') }),
    ...(otherQueue && { otherQueue }),
    // A schedule that a single job blocks links to that job.
    coveredBy: jobs.length === 1 && !prefix ? jobs.map(({ id }) => eventIn(queue, id)) : [],
  };
}

/** Returns the jobs whose end would free a slot for the queue. */
function slotHolders(queue: string, workers: readonly WorkerInfo[]): RunningJobInfo[] {
  return workersOf(queue, workers).flatMap((worker) =>
    usesAllOwnSlots(queue, worker) ? worker.jobs.filter((job) => job.queue === queue) : worker.jobs,
  );
}

function usesAllOwnSlots(queue: string, { queues }: WorkerInfo): boolean {
  return queues.some(({ name, slots, busySlots }) => name === queue && busySlots >= slots);
}
