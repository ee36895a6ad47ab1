import {
  canListQueues,
  keepsFailedJobs,
  QueueNotAdministrableException,
  settingOf,
} from '../../contract/index.js';
import { BULLMQ_QUEUES, Monitoring } from '../../features/monitoring/index.js';
import { DEFAULT_CONNECTION, ignoreOutage, type QueueConnection } from '../../queue/index.js';

/** Without `failedQueues()`, only the queues of this many of the newest failed jobs are known. */
const RECENT_FAILURES = 100;

/** It may leave out the `known` ones. */
export async function queuesWithFailures(
  { backend }: QueueConnection,
  known: readonly string[],
): Promise<string[]> {
  if (!keepsFailedJobs(backend) || backend.capabilities.failedJobs === 'scan') return [];
  const others = (await backend.failedQueues?.())?.filter((queue) => !known.includes(queue));
  const queries = others?.map((queue) => ({ queue, limit: 1 })) ?? [{ limit: RECENT_FAILURES }];
  const pages = await Promise.all(queries.map((query) => backend.listFailed(query)));
  return pages.flatMap(({ jobs }) => jobs.map(({ queue }) => queue));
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
    `The queues of ${connection.description} cannot be listed. Name the queue, or set ${settingOf(connection.backend, 'monitoring', true)}, which records them.`,
  );
}
