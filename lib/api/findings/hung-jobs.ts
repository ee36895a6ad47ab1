// Finds the running jobs that have taken much longer than is usual in their queue.
import { warning } from '../../contract/findings.js';
import type { QueueMetrics, RunningJobInfo, WorkerInfo } from '../../features/monitoring/index.js';
import { formatAge, formatJobs, secondsSince } from '../../internal/format.js';
import { type QueueFinding, slotsFor, workersOf } from '../inspect/index.js';
import { describeCommon, sentences } from './evidence.js';
import { aboutJobs, type HealthFinding, linkTo, type Scope } from './finding.js';

/** A job that holds up no other may run this many times as long before it counts as hung. */
const LONE_FACTOR = 5;

const UNHANG =
  'restart their workers, or cancel the jobs if they are tracked. To prevent this, give the job class `timeoutSeconds`';
const OUTSIDE_HANDLER = 'check the server, and the middleware, listeners and hooks of the workers';

/** The workers that still report, and the last hour of each queue. */
export interface Running {
  readonly workers: readonly WorkerInfo[];
  readonly histories: ReadonlyMap<string, QueueMetrics>;
}

/** Returns a problem if hung jobs hold every slot that a backlog waits for. */
export function hungSlots(
  scope: Scope,
  running: Running,
  { queue, cause }: QueueFinding,
  ready: number,
): HealthFinding | null {
  const holders = cause === 'workers-busy' ? slotHolders(queue, running.workers) : [];
  if (holders.length === 0 || !holders.every((job) => isOverdue(scope, running, job))) return null;
  const prefix = `${formatJobs(ready, 'ready')}, but all its slots are held by `;
  return { ...hung(scope, running, queue, holders, prefix), level: 'problem' };
}

export function hungJobs(
  scope: Scope,
  running: Running,
  queue: string,
  hasBacklog: boolean,
): HealthFinding[] {
  const { workers, histories } = running;
  const late = workers.flatMap(({ jobs }) =>
    jobs.filter((job) => job.queue === queue && isOverdue(scope, running, job)),
  );
  // Without earlier runs, a minute may be usual for these jobs.
  const fillSlots =
    histories.get(queue)?.total.runMs && late.length > Math.max(1, slotsFor(queue, workers).slots / 2);
  const overdue =
    hasBacklog || fillSlots ? late : late.filter((job) => isOverdue(scope, running, job, LONE_FACTOR));
  return overdue.length === 0 ? [] : [hung(scope, running, queue, overdue)];
}

function isOverdue(
  { waitedSeconds }: Scope,
  { histories }: Running,
  job: RunningJobInfo,
  factor = 1,
): boolean {
  const { queue, startedAt, progressAt, timeoutSeconds = 0 } = job;
  const usualSeconds = (histories.get(queue)?.total.runMs?.p99 ?? 0) / 1_000;
  return (
    secondsSince(startedAt) > timeoutSeconds &&
    secondsSince(new Date(progressAt ?? startedAt)) >= factor * Math.max(waitedSeconds, 2 * usualSeconds)
  );
}

function hung(
  { connection }: Scope,
  { workers }: Running,
  queue: string,
  jobs: readonly RunningJobInfo[],
  prefix = '',
): HealthFinding {
  const age = formatAge(Math.min(...jobs.map(({ startedAt }) => secondsSince(startedAt))));
  const areOwn = jobs.every((job) => job.queue === queue);
  const areOutside = jobs.every(({ isOutsideHandler }) => isOutsideHandler);
  const workerOf = (job: RunningJobInfo): string | undefined =>
    workers.length > 1 ? workers.find((worker) => worker.jobs.includes(job))?.name : undefined;
  const state = areOutside
    ? `whose handlers are not running, after ${age} or more in their slots`
    : `that may be hung, after running for ${age} or more`;
  const otherQueue = jobs.find((job) => job.queue !== queue)?.queue;
  const message = sentences(
    `has ${prefix}${formatJobs(jobs.length)} ${state}`,
    areOwn
      ? describeCommon(jobs.map((job) => ({ ...job, worker: workerOf(job) })))
      : `The queue "${otherQueue}" has ${jobs.filter((job) => job.queue === otherQueue).length} of them`,
  );
  return {
    ...warning(`queue ${queue}`, message, areOutside ? OUTSIDE_HANDLER : UNHANG),
    ...aboutJobs(connection, areOutside ? 'outside-handler' : 'hung', queue, 'running'),
    ...(!(areOwn && connection.backend.capabilities.browse) && { link: linkTo(connection, 'workers') }),
    ...(otherQueue && { otherQueue }),
  };
}

/** Returns the jobs whose end would free a slot for the queue. */
function slotHolders(queue: string, workers: readonly WorkerInfo[]): RunningJobInfo[] {
  return workersOf(queue, workers).flatMap((worker) =>
    usesAllOwnSlots(queue, worker) ? worker.jobs.filter((job) => job.queue === queue) : worker.jobs,
  );
}

function usesAllOwnSlots(queue: string, { queues }: WorkerInfo): boolean {
  return queues.some(({ name, slots, running, busySlots = running }) => name === queue && busySlots >= slots);
}
