// Finds the workers that are paused or have stopped reporting, and their stalled jobs.
import { ok, problem, warning } from '../../contract/findings.js';
import { SLOW_MS } from '../../contract/request-timing.js';
import type { Fleet, WorkerInfo } from '../../features/monitoring/index.js';
import { formatCount, formatJobs, formatMs, formatWhen } from '../../internal/format.js';
import { firstJobs, type JobSummary, stalledAmong, watches } from '../inspect/index.js';
import { type Abandoned, abandonedJobs, abandonedQueues, earlierCrash } from './abandoned-queues.js';
import { quotedList, sentences } from './evidence.js';
import { aboutJobs, linkTo, type Scope } from './finding.js';
import { eventIn, type Found } from './repeats.js';

const NOTABLE_DELAY_MS = 1_000;

const END_LOOP =
  'read their logs and exit codes. If one job has crashed them all, consider pausing its queue';
const REVIVE =
  'check whether the worker has crashed, has a blocked event loop or cannot reach the state store';

export async function checkWorkers(scope: Scope): Promise<Found[]> {
  const fleet = await scope.fleet();
  if (fleet === null) return [];
  const isWanted = (worker: WorkerInfo): boolean =>
    scope.named?.some((queue) => watches(worker, queue)) ?? true;
  const workers = fleet.workers.filter(isWanted);
  // The workers of other queues belong to another deployment, and have their own crashes.
  const silent = fleet.silent.filter(isWanted);
  const deployments = [...new Set(silent.map((worker) => queuesOf(worker).join()))].map((queues) =>
    silent.filter((worker) => queuesOf(worker).join() === queues),
  );
  const abandoned = await abandonedQueues(scope, fleet);
  const findings = [
    ...(await abandonedJobs(scope, abandoned)),
    ...(await stalledJobs(scope, fleet)),
    ...deployments.flatMap((each) => silentWorkers(each, fleet.workers, abandoned)),
    ...earlierCrash(scope, abandoned),
    ...slowConnections(workers),
    ...pausedWorkers(workers.filter(({ state }) => state === 'paused')),
  ];
  return findings.map((finding) => ({ link: linkTo(scope.connection, 'workers'), ...finding }));
}

const queuesOf = ({ queues }: WorkerInfo): string[] => queues.map(({ name }) => name).sort();

function silentWorkers(
  silent: readonly WorkerInfo[],
  listed: readonly WorkerInfo[],
  abandoned: Abandoned,
): Found[] {
  const [last] = silent.toSorted((a, b) => Number(b.seenAt) - Number(a.seenAt));
  if (last === undefined) return [];
  // A crash is history once the worker has left the list, unless it has no successor, or its successors die too.
  const isMissed = queuesOf(last).some((queue) => abandoned.recently.has(queue));
  const isLoop = silent.filter(({ startedAt }) => silent.some(({ seenAt }) => seenAt < startedAt)).length > 1;
  if (!isMissed && !isLoop && !listed.includes(last)) return [];
  const { name, seenAt, appVersion, running, memoryBytes, eventLoopDelayMs } = last;
  const report = sentences(
    `stopped reporting ${formatWhen(seenAt)}${silent.length > 1 ? `, and so did ${silent.length - 1} more before it` : ''}`,
    appVersion && `It had version ${quotedList([appVersion])}`,
    `Its last report had ${formatJobs(running, 'running')} and ${formatCount(Math.round(memoryBytes / 2 ** 20))} MiB of memory`,
    eventLoopDelayMs >= NOTABLE_DELAY_MS &&
      `Before that, its event loop was blocked for ${formatMs(eventLoopDelayMs)}`,
  );
  // In a loop, its jobs are often not stalled, because the next worker has them already.
  const message = sentences(
    report,
    isLoop && describeSuspect(last.jobs),
    isMissed && 'No worker has taken its place',
  );
  return [
    {
      ...(isLoop ? problem : warning)(`worker ${name}`, message, isLoop ? END_LOOP : REVIVE),
      cause: 'silent-worker',
      covers: queuesOf(last).map((queue) => eventIn(queue, 'crash')),
      coveredBy: queuesOf(last).flatMap((queue) => [eventIn(queue, 'stalled'), eventIn(queue, 'no-worker')]),
      aside: `The worker ${quotedList([name])} ${report}`,
    },
  ];
}

/** Each queue gets its own finding, because a user of the dashboard may see only some queues. */
async function stalledJobs({ connection, counts }: Scope, fleet: Fleet): Promise<Found[]> {
  const findings = [...(await counts())].map(async ([queue, { reserved }]): Promise<Found[]> => {
    if (reserved === 0 || !fleet.silent.some((worker) => watches(worker, queue))) return [];
    const running = await firstJobs(connection, queue, ['running']);
    const ids = await stalledAmong(connection, running, fleet);
    if (ids.length === 0) return [];
    const message = sentences(
      `has at least ${formatJobs(ids.length, 'stalled')}, whose worker has stopped reporting`,
      describeSuspect(running.filter(({ id }) => ids.includes(id))),
    );
    return [
      {
        ...warning(
          `queue ${queue}`,
          message,
          `${REVIVE}. A stalled job is redelivered when its lease expires`,
        ),
        ...aboutJobs(connection, 'stalled', queue, 'running'),
        covers: [eventIn(queue, 'stalled'), eventIn(queue, 'crash')],
        coveredBy: [eventIn(queue, 'no-worker')],
        aside: `It ${message}`,
      },
    ];
  });
  return (await Promise.all(findings)).flat();
}

/** A job that crashes its workers has more starts than the jobs that only ran next to it. */
function describeSuspect(jobs: readonly Pick<JobSummary, 'id' | 'name' | 'attempts'>[]): string | null {
  const [suspect] = jobs.toSorted((a, b) => b.attempts - a.attempts);
  if (suspect === undefined) return null;
  const { id, name, attempts } = suspect;
  const equals = jobs.filter((job) => job.attempts === attempts).length - 1;
  const others = equals > 0 ? `, together with ${formatCount(equals)} more` : '';
  return `The job ${id} of the class ${quotedList([name ?? '(malformed)'])} has the most starts (${attempts})${others}`;
}

/** The server check measures only the way from this process. */
function slowConnections(workers: readonly WorkerInfo[]): Found[] {
  const [first, ...others] = workers.filter(
    ({ state, storeDelayMs = 0 }) => state !== 'silent' && storeDelayMs >= SLOW_MS,
  );
  if (first === undefined) return [];
  const message = sentences(
    `waits ${formatMs(first.storeDelayMs)} or more for each of its reports to the state store`,
    workers.length > 1 && `That is slow for ${others.length + 1} of ${workers.length} workers`,
  );
  const fix = "check its network, its connection pool and the server's disk";
  return [{ ...warning(`worker ${first.name}`, message, fix), cause: 'slow-connection' }];
}

function pausedWorkers([first, ...others]: readonly WorkerInfo[]): Found[] {
  if (first === undefined) return [];
  const message = sentences(
    first.pausedAt === undefined ? 'is paused' : `was paused ${formatWhen(new Date(first.pausedAt))}`,
    others.length > 0 && `${others.length + 1} workers are paused in all`,
  );
  return [{ ...ok(`worker ${first.name}`, message), cause: 'worker-paused' }];
}
