import {
  canListQueues,
  isBuiltInStore,
  keepsFailedJobs,
  outcomesOf,
  QueueNotAdministrableException,
  settingOf,
} from '../../contract/index.js';
import { BULLMQ_QUEUES, Monitoring } from '../../features/monitoring/index.js';
import { STATUS_KIND } from '../../features/tracking/index.js';
import { DEFAULT_CONNECTION, ignoreOutage, type QueueConnection } from '../../queue/index.js';
import { failedSource, pagesOf, recordPages } from './scan.js';

const RECENT_FAILURES = 100;

/** It may leave out the `known` ones. A backend without `failedQueues()` reads about `maxScanned` of its newest failed jobs. */
export async function queuesWithFailures(
  { backend }: QueueConnection,
  known: readonly string[],
  maxScanned = RECENT_FAILURES,
): Promise<string[]> {
  if (!keepsFailedJobs(backend) || backend.capabilities.failedJobs === 'scan') return [];
  const others = (await backend.failedQueues?.())?.filter((queue) => !known.includes(queue));
  if (others !== undefined) {
    const pages = await Promise.all(others.map((queue) => backend.listFailed({ queue, limit: 1 })));
    return pages.flatMap(({ jobs }) => jobs.map(({ queue }) => queue));
  }
  const queues = new Set<string>();
  let scanned = 0;
  for await (const { jobs } of pagesOf(failedSource(backend, undefined), RECENT_FAILURES)) {
    for (const { queue } of jobs) queues.add(queue);
    scanned += jobs.length;
    if (scanned >= maxScanned) break;
  }
  return [...queues];
}

/** See `QueueAdmin.queues()`. */
export async function knownQueues(connection: QueueConnection): Promise<string[]> {
  const isListed = canListQueues(connection.backend);
  const registered = (connection.registry?.().definitions() ?? [])
    .filter((job) => (job.connection ?? DEFAULT_CONNECTION) === connection.name)
    .map(({ queue }) => queue);
  const found = await Promise.all([
    isListed ? connection.queues() : connection.parkedQueues(),
    connection.feature(Monitoring).queues().catch(ignoreOutage),
    connection.feature(Monitoring).queues(BULLMQ_QUEUES).catch(ignoreOutage),
  ]);
  const known = [...registered, ...found.flatMap((each) => each ?? [])];
  const names = [...new Set([...known, ...(await queuesWithFailures(connection, known))])].sort();
  if (names.length > 0 || isListed) return names;
  throw new QueueNotAdministrableException(
    `The queues of ${connection.description} cannot be listed. Name the queue, or ${howToRecordQueues(connection)}, which records them.`,
  );
}

/** Returns the queues that have finished jobs, or null for a custom state store. It reads the whole store. */
export async function queuesWithHistory(connection: QueueConnection): Promise<string[] | null> {
  const { store } = connection.state('The history');
  if (!isBuiltInStore(store)) return null;
  const outcomes = connection.isOwnStateStore ? await outcomesOf(connection.backend)?.oldest() : undefined;
  const queues = new Set(outcomes?.records.map(({ queue }) => queue));
  for await (const records of recordPages(await store.scans())) {
    for (const { kind, group } of records) {
      const [storedName, queue = ''] = group?.split(':') ?? [];
      if (kind === STATUS_KIND && storedName === connection.storedName) queues.add(queue);
    }
  }
  return [...queues];
}

/** Monitored workers record the names of their queues. Returns the step that is still missing. */
export function howToRecordQueues({ backend, settings }: QueueConnection): string {
  return settings.monitoring ? 'start a worker' : `set ${settingOf(backend, 'monitoring', true)}`;
}
