// Watches the queues whose ready jobs wait, to find out why. The findings and the health check both give this answer.
import * as v from 'valibot';
import {
  type Interventions,
  NAME,
  NO_INTERVENTIONS,
  parseArgument,
  type QueueCounts,
} from '../../contract/index.js';
import { Limits } from '../../features/limits/index.js';
import {
  type MetricsPoint,
  Monitoring,
  RECENT_MS,
  type WorkerInfo,
} from '../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../features/outbox/index.js';
import { type EntriesOf, finite, must, strictOptions } from '../../internal/options.js';
import { sleep } from '../../internal/time.js';
import { type QueueConnection, readEach } from '../../queue/index.js';
import { findingOf, forgetSightings, type Observation, type QueueFinding } from './backlog-causes.js';
import { monitoredFleet, slotsFor, workersOf } from './fleet.js';
import { groupLabels } from './group-names.js';
import { knownQueues } from './known-queues.js';
import { CHECKED_GROUPS, limitHolding } from './limit-causes.js';

/** A limit is not reached in the moment between two jobs, so it is read several times. */
const LIMIT_SAMPLES = 4;
/** An idle worker fetches a new job within this time. */
const FETCH_MS = 2_000;

/** The options of `QueueAdmin.findings()` and `diagnose()`. */
export interface DiagnoseOptions {
  /** Defaults to `QueueAdmin.queues()`. */
  readonly queues?: readonly string[] | undefined;
  /** How long a job may wait for a worker before that needs attention. Defaults to 60 seconds. */
  readonly waitedSeconds?: number | undefined;
  /** How long to watch whether the jobs of a suspect queue move. Defaults to 2 seconds. */
  readonly observeSeconds?: number | undefined;
}

const SECONDS = finite('a number of seconds from 0', 0);
export const DIAGNOSE_OPTIONS = strictOptions({
  queues: v.optional(must('an array of queue names', v.array(NAME))),
  waitedSeconds: v.optional(SECONDS, 60),
  observeSeconds: v.optional(SECONDS, 2),
} satisfies EntriesOf<DiagnoseOptions>);

type Suspect = Pick<Observation, 'queue' | 'before' | 'isLate' | 'limits'>;

export async function diagnose(
  connection: QueueConnection,
  options: DiagnoseOptions,
  justCounted?: ReadonlyMap<string, QueueCounts>,
): Promise<QueueFinding[]> {
  const { queues = await knownQueues(connection), ...seconds } = parseArgument(
    'diagnose()',
    DIAGNOSE_OPTIONS,
    options,
  );
  // The counts still say a lot while the state store is down.
  const isMonitored = await connection
    .feature(Monitoring)
    .isOn()
    .catch(() => false);
  const all = await readEach(connection, queues, async (queue): Promise<Suspect> => {
    const before = justCounted?.get(queue) ?? (await connection.counts(queue));
    const isLate = (before.oldestReadySeconds ?? Infinity) >= seconds.waitedSeconds;
    return { queue, before, isLate, limits: [] };
  });
  const suspects = all.filter(
    ({ before, isLate }) => before.paused || (before.ready > 0 && (isLate || isMonitored)),
  );
  const watched = suspects.filter(({ before }) => !before.paused);
  await watchLimits(connection, watched, seconds.observeSeconds);
  const fleet = isMonitored && watched.length > 0 ? await monitoredFleet(connection).catch(() => null) : null;
  const recount = new Recount(connection);
  const found = await readEach(connection, suspects, async (suspect): Promise<QueueFinding[]> => {
    const { queue, before, isLate, limits } = suspect;
    const workers = fleet && !isNamedLikeOutbox(queue) ? workersOf(queue, fleet.workers) : null;
    const finding = findingOf(connection, {
      ...suspect,
      ...seconds,
      workers,
      fleet,
      after: before.paused ? before : await recount.of(queue),
      isIgnored: workers !== null && (await areIgnoring(queue, workers, recount)),
      labelOf: limits[0]?.groups ? await groupLabels(connection, queue) : String,
      interventions: await interventionsOf(connection, suspect),
      points: fleet && isLate && !before.paused ? await lastMinutesOf(connection, queue) : [],
    });
    return finding === null ? [] : [{ ...finding, queue }];
  });
  const findings = found.flat();
  const unserved = findings.filter(({ cause }) => cause === 'no-worker').map(({ queue }) => queue);
  forgetSightings(connection, (queue) => queues.includes(queue) && !unserved.includes(queue));
  return findings;
}

/** Lets the time of the check pass, and adds samples to the `limits` of each queue. */
async function watchLimits(
  connection: QueueConnection,
  watched: readonly Suspect[],
  seconds: number,
): Promise<void> {
  for (let sample = 0; sample < LIMIT_SAMPLES && watched.length > 0; sample += 1) {
    await sleep((seconds * 1_000) / LIMIT_SAMPLES);
    const unclear = watched.filter(({ limits, before }) => needsSample(limits, before.ready));
    await readEach(connection, unclear, async ({ queue, limits }) => {
      const reading = connection.feature(Limits).report(queue, CHECKED_GROUPS);
      limits.push(await reading.catch(() => null));
    });
  }
}

async function lastMinutesOf(connection: QueueConnection, queue: string): Promise<readonly MetricsPoint[]> {
  const reading = connection.feature(Monitoring).histories([queue], RECENT_MS / 1_000);
  return (await reading.catch(() => []))[0]?.points ?? [];
}

async function interventionsOf(
  connection: QueueConnection,
  { queue, before, limits }: Suspect,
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
  recount: Recount,
): Promise<boolean> {
  if (slotsFor(queue, workers).free === 0) return false;
  const overdueMs = ((await recount.of(queue)).oldestReadySeconds ?? 0) * 1_000 - FETCH_MS;
  if (overdueMs < 0 || workers.some(({ seenAt }) => Date.now() - Number(seenAt) < overdueMs)) return false;
  for (const worker of workers) if (!(await recount.areQueuesIdle(worker))) return false;
  return true;
}

/** Counts queues at the end of a check, each at most once. */
class Recount {
  readonly #counts = new Map<string, Promise<QueueCounts>>();
  readonly #idle = new Map<WorkerInfo, Promise<boolean>>();

  constructor(private readonly connection: QueueConnection) {}

  of(queue: string): Promise<QueueCounts> {
    return this.#counts.getOrInsertComputed(queue, () => this.connection.counts(queue));
  }

  /** Whether no job runs in any queue of the worker. */
  areQueuesIdle(worker: WorkerInfo): Promise<boolean> {
    return this.#idle.getOrInsertComputed(worker, async () => {
      const all = await readEach(this.connection, worker.queues, ({ name }) => this.of(name));
      return all.every(({ reserved }) => reserved === 0);
    });
  }
}
