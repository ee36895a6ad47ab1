// Finds out why the ready jobs of a queue wait. The findings and the health check both give this answer.
import * as v from 'valibot';
import { ok, problem, warning } from '../../contract/findings.js';
import {
  type Finding,
  type Interventions,
  type LimitStatus,
  NAME,
  NO_INTERVENTIONS,
  parseArgument,
  type Pause,
  type QueueCounts,
} from '../../contract/index.js';
import { Limits, pauseAge, queuePauseIn } from '../../features/limits/index.js';
import { type Fleet, Monitoring, type WorkerInfo } from '../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../features/outbox/index.js';
import { formatAge, formatCount, formatJobs, formatWhen } from '../../internal/format.js';
import { type EntriesOf, finite, must, strictOptions } from '../../internal/options.js';
import { sleep } from '../../internal/time.js';
import { DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';
import { type FindingAction, withAction } from '../findings/finding.js';
import { groupLabels } from './group-names.js';
import { knownQueues } from './known-queues.js';
import { CHECKED_GROUPS, limitCause, limitHolding, QUEUE_PAUSE_KEY } from './limit-causes.js';

/** A limit is not reached in the moment between two jobs, so it is read several times. */
const LIMIT_SAMPLES = 4;
/** An idle worker fetches a new job within this time. */
const FETCH_MS = 2_000;

/** The options of `QueueAdmin.findings()` and `diagnose()`. */
export interface DiagnoseOptions {
  /** Defaults to `QueueAdmin.queues()`. */
  readonly queues?: readonly string[] | undefined;
  /** A queue whose oldest ready job has waited this long has a backlog. Defaults to 60 seconds. */
  readonly waitedSeconds?: number | undefined;
  /** How long to watch whether the jobs of a suspect queue move. Defaults to 2 seconds. */
  readonly observeSeconds?: number | undefined;
}

/** What is wrong with one queue. */
export interface QueueFinding extends Finding {
  readonly queue: string;
  readonly cause: 'paused' | 'no-worker' | 'limit' | 'workers-busy' | 'slow-fetch';
  /** The command that `mend` ends with. */
  readonly action?: FindingAction;
  /** @internal */
  readonly intervention?: string;
}

const SECONDS = finite('a number of seconds from 0', 0);
export const DIAGNOSE_OPTIONS = strictOptions({
  queues: v.optional(must('an array of queue names', v.array(NAME))),
  waitedSeconds: v.optional(SECONDS, 60),
  observeSeconds: v.optional(SECONDS, 2),
} satisfies EntriesOf<DiagnoseOptions>);

/** Returns null if monitoring is off. */
export async function monitoredFleet(connection: QueueConnection): Promise<Fleet | null> {
  const monitoring = connection.feature(Monitoring);
  return (await monitoring.isOn()) ? monitoring.fleet() : null;
}

/** Returns the workers that are fetching from a queue. */
export function workersOf(queue: string, workers: readonly WorkerInfo[]): WorkerInfo[] {
  return workers.filter((worker) => worker.state === 'running' && watches(worker, queue));
}

export function watches({ queues }: WorkerInfo, queue: string): boolean {
  return queues.some(({ name }) => name === queue);
}

export function slotsFor(
  queue: string,
  workers: readonly WorkerInfo[],
): Record<'slots' | 'busy' | 'free', number> {
  const sum = { slots: 0, busy: 0, free: 0 };
  for (const worker of workers) {
    const {
      slots = 0,
      running = 0,
      busySlots = running,
    } = worker.queues.find(({ name }) => name === queue) ?? {};
    sum.slots += slots;
    sum.busy += busySlots;
    sum.free += Math.max(0, Math.min(slots - busySlots, worker.slots - (worker.busySlots ?? worker.running)));
  }
  return sum;
}

export async function diagnose(
  connection: QueueConnection,
  options: DiagnoseOptions,
  justCounted?: ReadonlyMap<string, QueueCounts>,
): Promise<QueueFinding[]> {
  const {
    queues = await knownQueues(connection),
    waitedSeconds,
    observeSeconds,
  } = parseArgument('diagnose()', DIAGNOSE_OPTIONS, options);
  // The counts still say a lot while the state store is down.
  const isMonitored = await connection
    .feature(Monitoring)
    .isOn()
    .catch(() => false);
  const suspects: Pick<Observation, 'queue' | 'before' | 'isLate' | 'limits'>[] = [];
  // One at a time, to add little load to a busy server.
  for (const queue of queues) {
    const before = justCounted?.get(queue) ?? (await connection.counts(queue));
    const isLate = (before.oldestReadySeconds ?? Infinity) >= waitedSeconds;
    if (before.paused || (before.ready > 0 && (isLate || isMonitored)))
      suspects.push({ queue, before, isLate, limits: [] });
  }
  const watched = suspects.filter(({ before }) => !before.paused);
  for (let sample = 0; sample < LIMIT_SAMPLES && watched.length > 0; sample += 1) {
    await sleep((observeSeconds * 1_000) / LIMIT_SAMPLES);
    for (const { queue, limits, before } of watched)
      if (needsSample(limits, before.ready))
        limits.push(
          await connection
            .feature(Limits)
            .status(queue, CHECKED_GROUPS)
            .catch(() => null),
        );
  }
  const all = isMonitored && watched.length > 0 ? await monitoredFleet(connection).catch(() => null) : null;
  const counted = new Map<string, QueueCounts>();
  const countAgain = async (queue: string): Promise<QueueCounts> => {
    const counts = counted.get(queue) ?? (await connection.counts(queue));
    counted.set(queue, counts);
    return counts;
  };
  const findings: QueueFinding[] = [];
  for (const suspect of suspects) {
    const { queue } = suspect;
    const workers = all && !isNamedLikeOutbox(queue) ? workersOf(queue, all.workers) : null;
    const after = suspect.before.paused ? suspect.before : await countAgain(queue);
    const isIgnored = workers !== null && (await areIgnoring(queue, workers, countAgain));
    const labelOf = suspect.limits[0]?.groups ? await groupLabels(connection, queue) : String;
    const interventions = await interventionsOf(connection, suspect);
    const finding = findingOf(
      { ...suspect, interventions, labelOf, after, workers, fleet: all, isIgnored, observeSeconds },
      connection,
    );
    if (finding !== null) findings.push({ ...finding, queue });
  }
  return findings;
}

async function interventionsOf(
  connection: QueueConnection,
  { queue, before, limits }: Pick<Observation, 'queue' | 'before' | 'limits'>,
): Promise<Interventions> {
  const mayBeHeld = before.paused || limits.some((status) => status?.limits || status?.groups);
  if (!mayBeHeld) return NO_INTERVENTIONS;
  return connection
    .feature(Limits)
    .interventions(queue)
    .catch(() => NO_INTERVENTIONS);
}

/** On SQL, each sample reads all grouped jobs. So sampling ends as soon as a limit is seen to hold the queue. */
function needsSample(samples: Observation['limits'], ready: number): boolean {
  if (samples.length === 0) return true;
  const isHeld = samples.some((status) => status && limitHolding(status, ready));
  return Boolean(samples[0]?.limits) && !isHeld;
}

/**
 * The record of a killed worker outlives it. A live one would have used its free slots by now, on this queue or on a more
 * important one, or would have reported since.
 */
async function areIgnoring(
  queue: string,
  workers: readonly WorkerInfo[],
  count: (queue: string) => Promise<QueueCounts>,
): Promise<boolean> {
  if (slotsFor(queue, workers).free === 0) return false;
  const overdueMs = ((await count(queue)).oldestReadySeconds ?? 0) * 1_000 - FETCH_MS;
  if (overdueMs < 0 || workers.some(({ seenAt }) => Date.now() - Number(seenAt) < overdueMs)) return false;
  for (const name of new Set(workers.flatMap(({ queues }) => queues.map((each) => each.name))))
    if ((await count(name)).reserved !== 0) return false;
  return true;
}

interface Observation {
  readonly queue: string;
  readonly before: QueueCounts;
  readonly after: QueueCounts;
  readonly observeSeconds: number;
  readonly isLate: boolean;
  readonly isIgnored: boolean;
  readonly labelOf: (group: string) => string;
  readonly limits: (LimitStatus | null)[];
  readonly interventions: Interventions;
  /** The workers that fetch from the queue. Like `fleet`, it is null without monitoring. */
  readonly workers: readonly WorkerInfo[] | null;
  readonly fleet: Fleet | null;
}

function findingOf(seen: Observation, connection: QueueConnection): Omit<QueueFinding, 'queue'> | null {
  const {
    queue,
    before: { ready, oldestReadySeconds },
    workers,
  } = seen;
  const topic = `queue ${queue}`;
  const flags = `${connection.name === DEFAULT_CONNECTION ? '' : `--connection=${connection.name} `}--queue=${queue}`;
  if (seen.after.paused) {
    const finding = queuePauseFinding(connection, queue, seen.before, queuePauseIn(seen.interventions));
    return { cause: 'paused', intervention: QUEUE_PAUSE_KEY, ...finding };
  }
  if (seen.after.ready === 0 || (workers === null && !seen.isLate)) return null;
  const backlog = `has ${formatJobs(ready, 'ready')}${oldestReadySeconds === null ? '' : `, the oldest for ${formatAge(oldestReadySeconds)}`}`;
  const limit = seen.limits.map((status) => status && limitHolding(status, ready)).find(Boolean);
  const { slots, free } = slotsFor(queue, workers ?? []);
  const missing = missingWorker(seen, Boolean(limit));
  const silence = missing === null ? null : silenceOf(seen, backlog);
  if (silence !== null) return { cause: 'no-worker', ...silence };
  if (missing !== null) {
    const fix = isNamedLikeOutbox(queue)
      ? 'start a worker for the connection whose outbox this is'
      : `start a worker with node dist/worker ${flags}, or resume a paused one`;
    return { cause: 'no-worker', ...problem(topic, `${backlog}, and ${missing}`, fix) };
  }
  if (!seen.isLate) return null;
  // A worker may have reported in the moment between two jobs.
  const held = Math.max(seen.before.reserved ?? 0, seen.after.reserved ?? 0);
  const isIdle = Math.min(free, slots - held) > slots / 2;
  if (limit || (isIdle && seen.limits[0]?.limits)) {
    const limits = seen.limits.find(Boolean)?.limits ?? null;
    const { text, action, target, ...named } = limitCause(limit ?? null, { ...seen, limits });
    const finding = warning(topic, `${backlog}, held back by ${text}`, 'more workers would not help');
    return { cause: 'limit', ...named, ...withAction(finding, connection, action, { queue, ...target }) };
  }
  // If the backend cannot report ages, a queue that moves counts as healthy.
  if (oldestReadySeconds === null) return null;
  if (isIdle && ready - seen.after.ready < slots) {
    const fix = "check the load of the server and the workers' event loops";
    const finding = warning(topic, `${backlog}, although ${free} of ${slots} slots are free`, fix);
    return { cause: 'slow-fetch', ...withAction(finding, connection, 'show-workers') };
  }
  const doubt =
    seen.after.ready < ready || workers?.length
      ? ''
      : 'check that its running jobs do not hang and that their workers are alive. Otherwise ';
  const fix = isNamedLikeOutbox(queue)
    ? 'run doctor for the connection whose outbox this is'
    : `${doubt}add workers for ${flags}, or raise their --concurrency`;
  return {
    cause: 'workers-busy',
    ...warning(topic, `${backlog}, and its workers are behind${describeLargestGroup(seen)}`, fix),
  };
}

/** A new worker may fail in the same way as those that have stopped reporting, so their logs come first. */
function silenceOf(
  { queue, workers, fleet, after: { reserved } }: Observation,
  backlog: string,
): Finding | null {
  const silent = fleet?.silent.filter((each) => watches(each, queue)) ?? [];
  if (workers?.length !== 0 || silent.length === 0) return null;
  const when = formatWhen(new Date(Math.max(...silent.map(({ seenAt }) => Number(seenAt)))));
  const who = silent.length === 1 ? 'its worker' : `the last of its ${silent.length} workers`;
  const message = `${backlog}, and ${who} stopped reporting ${when}, without a shutdown`;
  const fix =
    'read the logs of the workers. They may have exited, be blocked, or be unable to reach the server or to log in';
  // Until its leases end, a worker with a blocked event loop cannot be told from a dead one.
  if (reserved)
    return warning(`queue ${queue}`, `${message}. It still has ${formatJobs(reserved, 'running')}`, fix);
  return problem(`queue ${queue}`, message, fix);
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
