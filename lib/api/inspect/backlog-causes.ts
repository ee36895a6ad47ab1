// Concludes from what `diagnose()` has observed why the ready jobs of a queue wait. Nothing here does I/O.
import { ok, warning } from '../../contract/findings.js';
import type { Finding, Interventions, LimitStatus, Pause, QueueCounts } from '../../contract/index.js';
import { pauseAge, queuePauseIn } from '../../features/limits/index.js';
import {
  type Fleet,
  type MetricsPoint,
  RECENT_MS,
  type WorkerInfo,
} from '../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../features/outbox/index.js';
import { formatAge, formatCount, formatJobs, formatWhen, secondsSince } from '../../internal/format.js';
import { DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';
import { type FindingAction, withAction } from '../findings/finding.js';
import { measuredWaitSeconds, runsWithin, trendOf } from './backlog-history.js';
import { slotsFor, watches } from './fleet.js';
import {
  isBacklogOfFewGroups,
  limitCause,
  limitHolding,
  QUEUE_PAUSE_KEY,
  type ReachedLimit,
} from './limit-causes.js';

/** Why the jobs of one queue wait. The level is `ok` while that needs no action, as for a backlog that is draining. */
export interface QueueFinding extends Finding {
  readonly queue: string;
  readonly cause: 'paused' | 'no-worker' | 'limit' | 'workers-busy' | 'slow-fetch' | 'server';
  /** The command that `mend` ends with. */
  readonly action?: FindingAction;
  /** @internal */
  readonly intervention?: string;
}

export interface Observation {
  readonly queue: string;
  readonly before: QueueCounts;
  readonly after: QueueCounts;
  readonly waitedSeconds: number;
  readonly observeSeconds: number;
  /** It is also true if the backend reports no ages. */
  readonly isLate: boolean;
  readonly isIgnored: boolean;
  readonly labelOf: (group: string) => string;
  readonly limits: (LimitStatus | null)[];
  readonly interventions: Interventions;
  /** The workers that fetch from the queue. Like `fleet`, it is null without monitoring. */
  readonly workers: readonly WorkerInfo[] | null;
  readonly fleet: Fleet | null;
  /** The last ten minutes, if the queue is monitored and late. */
  readonly points: readonly MetricsPoint[];
}

/** A tenant may wait this long behind its own limit, before a backlog that does not drain needs attention. */
const TENANT_WAIT_SECONDS = 3_600;

type Diagnosis = Omit<QueueFinding, 'queue'>;

export function findingOf(connection: QueueConnection, seen: Observation): Diagnosis | null {
  const { queue, before, after, workers } = seen;
  if (after.paused) {
    const finding = queuePauseFinding(connection, queue, before, queuePauseIn(seen.interventions));
    return { cause: 'paused', intervention: QUEUE_PAUSE_KEY, ...finding };
  }
  if (after.ready === 0 || (workers === null && !seen.isLate)) return null;
  const limit = seen.limits.map((status) => status && limitHolding(status, before.ready)).find(Boolean);
  const missing = missingWorker(seen, Boolean(limit));
  if (missing !== null) return { cause: 'no-worker', ...noWorkerFinding(connection, seen, missing) };
  return seen.isLate ? backlogFinding(connection, seen, limit ?? null) : null;
}

function describeBacklog({ ready, oldestReadySeconds }: QueueCounts): string {
  return `has ${formatJobs(ready, 'ready')}${oldestReadySeconds === null ? '' : `, the oldest for ${formatAge(oldestReadySeconds)}`}`;
}

function workerFlags({ name }: QueueConnection, queue: string): string {
  return `${name === DEFAULT_CONNECTION ? '' : `--connection=${name} `}--queue=${queue}`;
}

function backlogFinding(
  connection: QueueConnection,
  seen: Observation,
  limit: ReachedLimit | null,
): Diagnosis | null {
  const { queue, before, after, workers, points, observeSeconds } = seen;
  const { slots, free } = slotsFor(queue, workers ?? []);
  // A worker may have reported in the moment between two jobs.
  const held = Math.max(before.reserved ?? 0, after.reserved ?? 0);
  const idle = Math.min(free, slots - held);
  const isIdle = idle > slots / 2;
  const waitSeconds = before.oldestReadySeconds ?? measuredWaitSeconds(points);
  const trend = trendOf(points, { before: before.ready, after: after.ready, observeSeconds, waitSeconds });
  const isHarmless = trend.direction === 'draining' || trend.direction === 'starting';
  const topic = `queue ${queue}`;
  const backlog = describeBacklog(before);
  if (limit || (isIdle && seen.limits[0]?.limits)) {
    const limits = seen.limits.find(Boolean)?.limits ?? null;
    const { text, action, target, ...named } = limitCause(limit, { ...seen, limits });
    const isByDesign = waitSeconds < TENANT_WAIT_SECONDS && idle > 0 && onlyTenantsWait(seen, limit);
    // The jobs that a pause holds back do not drain with the others.
    const level = (isHarmless || isByDesign) && named.intervention === undefined ? ok : warning;
    const finding = level(
      topic,
      `${backlog}, held back by ${text}. ${trend.text}`,
      'more workers would not help',
    );
    return { cause: 'limit', ...named, ...withAction(finding, connection, action, { queue, ...target }) };
  }
  // Without ages, only busy workers that have measured a long wait show a backlog.
  const hasNoAges = before.oldestReadySeconds === null;
  if (hasNoAges && (slots === 0 || isIdle || waitSeconds < seen.waitedSeconds)) return null;
  const waits = hasNoAges ? `${backlog}, which wait for about ${formatAge(waitSeconds)} or more` : backlog;
  const evidence = trend.text + describeLargestGroup(seen);
  if (isHarmless) return { cause: 'workers-busy', ...ok(topic, `${waits}. ${evidence}`) };
  if (isIdle && before.ready - after.ready < slots) {
    const fix = "check the load of the server and the workers' event loops";
    const finding = warning(
      topic,
      `${waits}, although ${free} of ${slots} slots are free. ${trend.text}`,
      fix,
    );
    return { cause: 'slow-fetch', ...withAction(finding, connection, 'show-workers') };
  }
  const doubts = [
    trend.direction === 'growing' && 'check that its producers push no more than they should',
    !workers?.length && 'check that its running jobs do not hang and that their workers are alive',
  ].filter(Boolean);
  const fix = isNamedLikeOutbox(queue)
    ? 'run doctor for the connection whose outbox this is'
    : `${doubts.length > 0 ? `${doubts.join(', and ')}. Otherwise ` : ''}add workers for ${workerFlags(connection, queue)}, or raise their --concurrency`;
  return {
    cause: 'workers-busy',
    ...warning(topic, `${waits}, and its workers are behind. ${evidence}`, fix),
  };
}

/** A limit for each group is meant to make a large tenant wait. That holds only while the tenant's jobs move. */
function onlyTenantsWait(seen: Observation, limit: ReachedLimit | null): boolean {
  const { queue, before, limits, workers, points, waitedSeconds } = seen;
  const status = limits.findLast(Boolean);
  if (!status || !isBacklogOfFewGroups(status, limit, before.ready)) return false;
  const groupedJobs = (workers ?? []).flatMap(({ jobs }) =>
    jobs.filter((job) => job.queue === queue && job.group),
  );
  const mayHang = groupedJobs.some(
    ({ startedAt, progressAt }) => secondsSince(new Date(progressAt ?? startedAt)) >= waitedSeconds,
  );
  return !mayHang && runsWithin(points, RECENT_MS / 1_000) > 0;
}

/** It is a note at first, because an autoscaler or a process manager may be starting a worker. */
function noWorkerFinding(connection: QueueConnection, seen: Observation, missing: string): Finding {
  const { queue, before, after, workers, fleet } = seen;
  const silent = workers?.length === 0 ? (fleet?.silent.filter((each) => watches(each, queue)) ?? []) : [];
  const silentAt =
    silent.length > 0 ? new Date(Math.max(...silent.map(({ seenAt }) => Number(seenAt)))) : null;
  const seconds = before.oldestReadySeconds ?? secondsSince(silentAt ?? unservedSince(connection, seen));
  // Until its leases end, a worker with a blocked event loop cannot be told from a dead one.
  const mayBeBlocked = silentAt !== null && Boolean(after.reserved);
  const early = before.oldestReadySeconds === null ? 'warning' : 'ok';
  const level = seconds < seen.waitedSeconds ? early : mayBeBlocked ? 'warning' : 'problem';
  const topic = `queue ${queue}`;
  if (silentAt !== null) {
    const who = silent.length === 1 ? 'its worker' : `the last of its ${silent.length} workers`;
    const message = `${describeBacklog(before)}, and ${who} stopped reporting ${formatWhen(silentAt)}, without a shutdown`;
    // A new worker may fail in the same way, so the logs come first.
    const mend =
      'read the logs of the workers. They may have exited, be blocked, or be unable to reach the server or to log in';
    return { topic, level, message, mend };
  }
  const start = isNamedLikeOutbox(queue)
    ? 'start a worker for the connection whose outbox this is'
    : `start a worker with node dist/worker ${workerFlags(connection, queue)}, or resume a paused one`;
  const doubt = level === 'warning' ? '. The backend does not report how long they have waited' : '';
  const mend = level === 'problem' ? start : `unless one is starting, ${start}`;
  return { topic, level, message: `${describeBacklog(before)}, and ${missing}${doubt}`, mend };
}

/** When this process first saw the jobs of each queue wait without a worker. It replaces the ages that a broker lacks. */
const sightings = new WeakMap<QueueConnection, Map<string, { since: Date; at: number; ready: number }>>();

export function forgetSightings(connection: QueueConnection, isServed: (queue: string) => boolean): void {
  const own = sightings.get(connection);
  for (const queue of own?.keys() ?? []) if (isServed(queue)) own?.delete(queue);
}

function unservedSince(connection: QueueConnection, { queue, after, points }: Observation): Date {
  const last = sightings.get(connection)?.get(queue);
  const isSameWait =
    last !== undefined &&
    Date.now() - last.at <= RECENT_MS &&
    after.ready >= last.ready &&
    runsWithin(points, secondsSince(last.since)) === 0;
  const sighting = { since: isSameWait ? last.since : new Date(), at: Date.now(), ready: after.ready };
  sightings.set(connection, (sightings.get(connection) ?? new Map()).set(queue, sighting));
  return sighting.since;
}

/** A worker without monitoring writes no record, so a queue is down only if its jobs have also stopped moving. */
function missingWorker(
  { queue, before, after, workers, fleet, limits, isIgnored, observeSeconds }: Observation,
  isLimited: boolean,
): string | null {
  if (after.ready < before.ready || (after.oldestReadySeconds ?? 0) < (before.oldestReadySeconds ?? 0))
    return null;
  if (workers === null)
    return isLimited || before.reserved || after.reserved ? null : 'no worker is fetching them';
  // Under a steady load the counts stay the same, but the oldest job does not get older.
  const agedSeconds = (after.oldestReadySeconds ?? Infinity) - (before.oldestReadySeconds ?? 0);
  if (agedSeconds < observeSeconds * 0.9 || (after.reserved ?? 0) > (before.reserved ?? 0)) return null;
  if (workers.length === 0)
    return `no monitored worker is fetching them${describeOthers(queue, fleet?.workers ?? [])}`;
  return isIgnored && !isLimited && !limits[0]?.limits
    ? 'its workers have free slots but fetch nothing, and did not report during this check'
    : null;
}

/** Says what the workers do that are not fetching from a queue. */
function describeOthers(queue: string, workers: readonly WorkerInfo[]): string {
  const states = new Set(workers.filter((each) => watches(each, queue)).map(({ state }) => state));
  if (states.size > 0) return `. Its workers are ${[...states].join(' or ')}`;
  return workers.length > 0 ? '. The workers watch only other queues' : '';
}

/** Names the group that has most of a backlog. */
function describeLargestGroup({ limits, before, labelOf }: Observation): string {
  const [largest] = limits[0]?.largestGroups ?? [];
  if (!largest || largest.waiting <= (before.ready + (before.delayed ?? 0)) / 2) return '';
  return `. The group "${labelOf(largest.group)}" has ${formatCount(largest.waiting)}${largest.hasMoreWaiting ? ' or more' : ''} of its waiting jobs`;
}

/** Describes a pause of a whole queue. A timed pause cannot be resumed. */
export function queuePauseFinding(
  connection: Pick<QueueConnection, 'name'>,
  queue: string,
  { ready, delayed }: QueueCounts,
  pause: Pause | undefined,
): Finding {
  const waiting = ready + (delayed ?? 0);
  const message = `has been paused ${pauseAge(pause)}, with ${formatJobs(waiting)} waiting`;
  const finding = (waiting === 0 ? ok : warning)(`queue ${queue}`, message);
  return withAction(finding, connection, pause?.until ? 'show-limits' : 'resume-queue', { queue });
}
