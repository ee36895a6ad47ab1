// A stalled job only looks as if it were running: its worker has stopped reporting, and its lease has not ended.
import { type Fleet, Monitoring, type WorkerInfo } from '../../features/monitoring/index.js';
import { Tracker } from '../../features/tracking/index.js';
import { sleep } from '../../internal/time.js';
import type { QueueConnection } from '../../queue/index.js';
import { watches } from './fleet.js';
import { firstJobs } from './job-lists.js';
import type { JobSummary } from './job-summary.js';

/** A worker reports a long job within this time. */
const REPORT_MS = 2_000;

type Job = Pick<JobSummary, 'id' | 'queue' | 'attempts'> & { readonly state: string };

/** Whether the reports of the workers or the status of a job show that it is stalled. */
export async function isStalled(connection: QueueConnection, job: Job, fleet: Fleet): Promise<boolean> {
  const { id, queue, state, attempts } = job;
  const hasJob = ({ jobs }: WorkerInfo): boolean =>
    jobs.some((each) => each.id === id && each.attempts >= attempts);
  const live = liveWorkers(fleet, queue);
  const silent = fleet.silent.filter((worker) => hasJob(worker) || watches(worker, queue));
  if (state !== 'running' || silent.length === 0 || live.some(hasJob)) return false;
  if (live.length === 0 || silent.some(hasJob)) return true;
  const { value: status } = await connection.feature(Tracker).records.find(id);
  // A worker that was restarted may have the name of its predecessor.
  const isOwner = ({ name, startedAt }: WorkerInfo): boolean =>
    name === status?.worker && Number(startedAt) <= (status.startedAt ?? Infinity);
  return silent.some(isOwner) && !live.some(isOwner);
}

/** Returns the ids of the stalled jobs of a list. After a crash, it may watch their queues for two seconds. */
export async function stalledAmong(
  connection: QueueConnection,
  jobs: readonly Job[],
  fleet: Fleet | null,
): Promise<string[]> {
  if (fleet === null) return [];
  const unreported = new Map<string, Promise<Job[]>>();
  const ids = jobs.map(async (job) => {
    const { id, queue, state } = job;
    if (state !== 'running') return [];
    if (await isStalled(connection, job, fleet)) return [id];
    const found = await unreported.getOrInsertComputed(queue, () => unreportedIn(connection, queue, fleet));
    return found.some((each) => each.id === id) ? [id] : [];
  });
  return (await Promise.all(ids)).flat();
}

/** A job that kills its worker at once was never reported. It stays reserved while the live workers are idle. */
async function unreportedIn(connection: QueueConnection, queue: string, fleet: Fleet): Promise<Job[]> {
  const isIdle = (seen: Fleet): boolean => liveWorkers(seen, queue).every(({ running }) => running === 0);
  if (!isIdle(fleet) || !fleet.silent.some((worker) => watches(worker, queue))) return [];
  const before = await firstJobs(connection, queue, ['running']);
  await sleep(REPORT_MS);
  if (!isIdle(await connection.feature(Monitoring).fleet())) return [];
  const after = await firstJobs(connection, queue, ['running']);
  return after.filter(({ id, attempts }) => before.some((job) => job.id === id && job.attempts === attempts));
}

function liveWorkers({ workers }: Fleet, queue: string): WorkerInfo[] {
  return workers.filter((worker) => worker.state !== 'silent' && watches(worker, queue));
}
