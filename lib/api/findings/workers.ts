// Finds the workers that are paused or have stopped reporting, and their stalled jobs.
import { ok, problem, warning } from '../../contract/findings.js';
import { SLOW_MS } from '../../contract/request-timing.js';
import type { Fleet, WorkerInfo } from '../../features/monitoring/index.js';
import { formatCount, formatJobs, formatMs, formatWhen } from '../../internal/format.js';
import { firstJobs, stalledAmong, watches } from '../inspect/index.js';
import { describeCommon, quotedList, sentences } from './evidence.js';
import { aboutJobs, type HealthFinding, linkTo, type Scope } from './finding.js';

const NOTABLE_DELAY_MS = 1_000;

const END_LOOP = 'read their logs and exit codes. If they share a stalled job, consider pausing its queue';
const REVIVE = 'check whether it has crashed, has a blocked event loop or cannot reach the state store';

export async function checkWorkers(scope: Scope): Promise<HealthFinding[]> {
  const { workers = [], silent = [] } = (await scope.fleet()) ?? {};
  const isWanted = (worker: WorkerInfo): boolean =>
    scope.named?.some((queue) => watches(worker, queue)) ?? true;
  const paused = workers.filter((worker) => worker.state === 'paused' && isWanted(worker));
  const findings = [
    ...silentWorkers(silent.filter(isWanted), workers),
    ...slowConnections(workers.filter(isWanted)),
    ...pausedWorkers(paused),
  ];
  return findings.map((finding) => ({ ...finding, link: linkTo(scope.connection, 'workers') }));
}

function silentWorkers(silent: readonly WorkerInfo[], listed: readonly WorkerInfo[]): HealthFinding[] {
  const [last] = silent.toSorted((a, b) => Number(b.seenAt) - Number(a.seenAt));
  // A crash is history once the worker has left the list, unless its replacements die too.
  const isLoop = silent.filter(({ startedAt }) => silent.some(({ seenAt }) => seenAt < startedAt)).length > 1;
  if (!last || (!isLoop && !listed.includes(last))) return [];
  const { name, seenAt, appVersion, running, memoryBytes, eventLoopDelayMs } = last;
  const others = silent.length > 1 ? `, and so did ${silent.length - 1} more before it` : '';
  const isOfOneVersion =
    silent.every((each) => each.appVersion === appVersion) &&
    listed.some((each) => each.appVersion !== appVersion);
  const message = sentences(
    `stopped reporting ${formatWhen(seenAt)}${others}`,
    isLoop && isOfOneVersion && appVersion && `All had version ${quotedList([appVersion])}`,
    `Its last report had ${formatJobs(running, 'running')} and ${formatCount(Math.round(memoryBytes / 2 ** 20))} MiB of memory`,
    eventLoopDelayMs >= NOTABLE_DELAY_MS &&
      `Before that, its event loop was blocked for ${formatMs(eventLoopDelayMs)}`,
  );
  const finding = (isLoop ? problem : warning)(`worker ${name}`, message, isLoop ? END_LOOP : REVIVE);
  return [{ ...finding, cause: 'silent-worker' }];
}

/** The server check measures only the way from this process. */
function slowConnections(workers: readonly WorkerInfo[]): HealthFinding[] {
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

function pausedWorkers([first, ...others]: readonly WorkerInfo[]): HealthFinding[] {
  if (first === undefined) return [];
  const message = sentences(
    first.pausedAt === undefined ? 'is paused' : `was paused ${formatWhen(new Date(first.pausedAt))}`,
    others.length > 0 && `${others.length + 1} workers are paused in all`,
  );
  return [{ ...ok(`worker ${first.name}`, message), cause: 'worker-paused' }];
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
  const running = await firstJobs(connection, queue, ['running']);
  const stalled = await stalledAmong(connection, running, fleet);
  if (stalled.length === 0) return [];
  const message = sentences(
    `has at least ${formatJobs(stalled.length, 'stalled')}, whose worker has stopped reporting`,
    describeCommon(running.filter(({ id }) => stalled.includes(id))),
  );
  const fix = `${REVIVE}. A stalled job is redelivered when its lease ends`;
  return [
    { ...warning(`queue ${queue}`, message, fix), ...aboutJobs(connection, 'stalled', queue, 'running') },
  ];
}
