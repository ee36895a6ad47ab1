import { canListQueues, keepsFailedJobs, QueueNotAdministrableException } from '../../contract/index.js';
import { BULLMQ_QUEUES, Monitoring } from '../../features/monitoring/index.js';
import { DEFAULT_CONNECTION, ignoreOutage, type QueueConnection } from '../../queue/index.js';

/** The queues of this many of the newest failed jobs are listed too. */
const RECENT_FAILURES = 100;

export async function queuesWithFailures({ backend }: QueueConnection): Promise<string[]> {
  if (!keepsFailedJobs(backend) || backend.capabilities.failedJobs === 'scan') return [];
  return (await backend.listFailed({ limit: RECENT_FAILURES })).jobs.map(({ queue }) => queue);
}

/** See `QueueAdmin.queues()`. */
export async function knownQueues(connection: QueueConnection): Promise<string[]> {
  const isListed = canListQueues(connection.backend);
  const registered = (connection.registry?.().definitions() ?? [])
    .filter((job) => (job.connection ?? DEFAULT_CONNECTION) === connection.name)
    .map(({ queue }) => queue);
  const found = await Promise.all([
    isListed ? connection.queues() : connection.parkedQueues(),
    queuesWithFailures(connection),
    connection.feature(Monitoring).queues().catch(ignoreOutage),
    connection.feature(Monitoring).queues(BULLMQ_QUEUES).catch(ignoreOutage),
  ]);
  const names = [...new Set([...registered, ...found.flatMap((each) => each ?? [])])].sort();
  if (names.length > 0 || isListed) return names;
  throw new QueueNotAdministrableException(
    `The queues of ${connection.description} cannot be listed. Name the queue, or turn on \`monitoring\`, which records them.`,
  );
}
