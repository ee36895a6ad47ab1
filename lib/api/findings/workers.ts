// Finds backlogs, hung jobs and dead workers.
import { ok, problem, warning } from '../../contract/findings.js';
import type { Fleet, RunningJobInfo, WorkerInfo } from '../../features/monitoring/index.js';
import { formatAge, formatJobs, formatWhen, secondsSince } from '../../internal/format.js';
import { diagnose, firstJobs, SAMPLE_SIZE, stalledAmong, watches, workersOf } from '../inspect/index.js';
import { aboutJobs, type HealthFinding, linkTo, type Scope } from './finding.js';

/** A job that holds up no other may run this many times as long before it counts as hung. */
const LONE_FACTOR = 5;

const UNHANG =
  'restart their workers, or cancel the jobs if they are tracked. To prevent this, give the job class `timeoutSeconds`';
const END_LOOP = 'read their logs. A stalled job may be killing its workers, so consider pausing its queue';
const REVIVE = 'check whether it has crashed, has a blocked event loop or cannot reach the state store';

export async function checkBacklogs(scope: Scope): Promise<HealthFinding[]> {
  const { connection, waitedSeconds, observeSeconds } = scope;
  const counts = await scope.counts();
  const queues = [...counts].filter(([, { ready, paused }]) => ready > 0 || paused).map(([queue]) => queue);
  const backlogs = await diagnose(
    connection,
    { queues, waitedSeconds, observeSeconds },
    scope.isCached ? undefined : counts,
  );
  // Another check reports an outage of the state store.
  const fleet = await scope.fleet().catch(() => undefined);
  const workers = fleet?.workers.filter(({ state }) => state !== 'silent') ?? [];
  const histories = workers.length > 0 ? await scope.lastHour() : [];
  const usualMs = new Map(histories.map(({ queue, total }) => [queue, total.runMs?.p99]));
  const isOverdue = (
    { queue, startedAt, progressAt, timeoutSeconds = 0 }: RunningJobInfo,
    factor = 1,
  ): boolean =>
    secondsSince(startedAt) > timeoutSeconds &&
    secondsSince(new Date(progressAt ?? startedAt)) >=
      factor * Math.max(waitedSeconds, (2 * (usualMs.get(queue) ?? 0)) / 1_000);
  const running = workers.flatMap(({ jobs }) => jobs);
  const findings: HealthFinding[] = [];
  for (const [queue, { ready }] of counts) {
    const backlog = backlogs.find((each) => each.queue === queue);
    const holders = backlog?.cause === 'workers-busy' ? slotHolders(queue, workers) : [];
    if (holders.length > 0 && holders.every((job) => isOverdue(job))) {
      findings.push({
        ...hung(scope, queue, holders, `${formatJobs(ready, 'ready')}, but all its slots are held by `),
        level: 'problem',
      });
      continue;
    }
    const overdue = running.filter((job) => job.queue === queue && isOverdue(job, backlog ? 1 : LONE_FACTOR));
    if (overdue.length > 0) findings.push(hung(scope, queue, overdue));
    if (backlog)
      findings.push({
        ...backlog,
        ...aboutJobs(connection, backlog.cause, queue, ready > 0 ? 'ready' : 'delayed'),
      });
  }
  const isSampled = [...counts.values()].some(
    ({ delayed, parked = 0 }) => Math.max(Number(delayed), parked) > SAMPLE_SIZE,
  );
  const gaps = [
    fleet === null && 'Dead workers and hung jobs were not checked, because `monitoring` is off.',
    !connection.hasStateStore &&
      'Neither were schedules, batches and steps, because no state store is set here.',
    !scope.named &&
      !connection.backend.capabilities.listQueues &&
      'A queue that no job class or monitored worker names cannot be found on this backend.',
    isSampled && `Only the first ${SAMPLE_SIZE} delayed and parked jobs of a queue were read.`,
  ].filter(Boolean);
  if (gaps.length > 0 && counts.size > 0)
    return [
      ...findings,
      { ...ok('queues', `were checked in part. ${gaps.join(' ')}`), cause: 'partly-checked' },
    ];
  const summary = ok('queues', [`are not stuck (${counts.size} checked).`, ...gaps].join(' '));
  return findings.length > 0 ? findings : [{ ...summary, cause: 'checked' }];
}

function hung(
  { connection }: Scope,
  queue: string,
  jobs: readonly RunningJobInfo[],
  prefix = '',
): HealthFinding {
  const age = formatAge(Math.min(...jobs.map(({ startedAt }) => secondsSince(startedAt))));
  const areListed = connection.backend.capabilities.browse && jobs.every((job) => job.queue === queue);
  return {
    ...warning(
      `queue ${queue}`,
      `has ${prefix}${formatJobs(jobs.length)} that may be hung, after running for ${age} or more`,
      UNHANG,
    ),
    ...aboutJobs(connection, 'hung', queue, 'running'),
    ...(!areListed && { link: linkTo(connection, 'workers') }),
  };
}

/** Returns the jobs whose end would free a slot for the queue. */
function slotHolders(queue: string, workers: readonly WorkerInfo[]): RunningJobInfo[] {
  return workersOf(queue, workers).flatMap(({ queues, jobs }) =>
    queues.some(({ name, slots, running, busySlots = running }) => name === queue && busySlots >= slots)
      ? jobs.filter((job) => job.queue === queue)
      : jobs,
  );
}

export async function checkWorkers({ connection, named, fleet }: Scope): Promise<HealthFinding[]> {
  const { workers = [], silent: all = [] } = (await fleet()) ?? {};
  const silent = all
    .filter((worker) => named?.some((queue) => watches(worker, queue)) ?? true)
    .sort((a, b) => Number(b.seenAt) - Number(a.seenAt));
  const [last] = silent;
  // A crash is history once the worker has left the list, unless its replacements die too.
  const isLoop = silent.filter(({ startedAt }) => silent.some(({ seenAt }) => seenAt < startedAt)).length > 1;
  if (!last || (!isLoop && !workers.includes(last))) return [];
  const others = silent.length > 1 ? `, and so did ${silent.length - 1} more before it` : '';
  const message = `stopped reporting ${formatWhen(last.seenAt)}${others}`;
  const finding = (isLoop ? problem : warning)(`worker ${last.name}`, message, isLoop ? END_LOOP : REVIVE);
  return [{ ...finding, cause: 'silent-worker', link: linkTo(connection, 'workers') }];
}

export async function checkStalled(scope: Scope): Promise<HealthFinding[]> {
  const fleet = await scope.fleet();
  if (fleet === null) return [];
  const suspects = [...(await scope.counts())].filter(
    ([queue, { reserved }]) => reserved !== 0 && fleet.silent.some((worker) => watches(worker, queue)),
  );
  return (await Promise.all(suspects.map(([queue]) => stalledIn(scope, queue, fleet)))).flat();
}

async function stalledIn({ connection }: Scope, queue: string, fleet: Fleet): Promise<HealthFinding[]> {
  const stalled = await stalledAmong(connection, await firstJobs(connection, queue, ['running']), fleet);
  if (stalled.length === 0) return [];
  const message = `has at least ${formatJobs(stalled.length, 'stalled')}, whose worker has stopped reporting`;
  const fix = `${REVIVE}. A stalled job is redelivered when its lease ends`;
  return [
    { ...warning(`queue ${queue}`, message, fix), ...aboutJobs(connection, 'stalled', queue, 'running') },
  ];
}
