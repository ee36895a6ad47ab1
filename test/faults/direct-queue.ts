import { Queue, QueueConsumer } from '../../lib/api/index.js';
import {
  type BackendFactory,
  type FailedJobsBackend,
  keepsFailedJobs,
  type QueueBackend,
} from '../../lib/contract/index.js';
import { createConnection } from '../../lib/module/features.js';
import { ConnectionDirectory } from '../../lib/queue/index.js';
import { testBackendContext } from '../../lib/testing/conformance/harness.js';
import { type DirectQueue, ALL_QUEUES, type Leftovers } from './target.js';

/** Creates a `Queue` on a backend without a Nest application. */
export function directQueueOver(backend: QueueBackend): DirectQueue {
  const directory = new ConnectionDirectory();
  const reporter = { warn: () => undefined, error: () => undefined };
  const connection = createConnection({ name: 'default', backend, reporter });
  directory.add(connection);
  const queue = new Queue(connection, directory);
  return { backend, queue, consumer: new QueueConsumer(queue), close: () => backend.close() };
}

export async function openDirectQueue(factory: BackendFactory): Promise<DirectQueue> {
  return directQueueOver(await factory(testBackendContext()));
}

const MANY = 1_000;

/** Counts the remaining jobs on a backend whose counts are exact. */
export async function leftoversOf(backend: QueueBackend): Promise<Leftovers> {
  const counts = await Promise.all(ALL_QUEUES.map((queue) => backend.count(queue)));
  const sum = (state: 'ready' | 'delayed' | 'reserved' | 'failed'): number =>
    counts.reduce((total, each) => total + (each[state] ?? 0), 0);
  const failed = counts.some((each) => each.failed === null) ? null : sum('failed');
  const failedIds = keepsFailedJobs(backend) ? await failedIdsOf(backend) : null;
  return { ready: sum('ready'), delayed: sum('delayed'), reserved: sum('reserved'), failed, failedIds };
}

async function failedIdsOf(backend: FailedJobsBackend): Promise<readonly string[]> {
  const pages = await Promise.all(ALL_QUEUES.map((queue) => backend.listFailed({ queue, limit: MANY })));
  return pages.flatMap(({ jobs }) => jobs.map(({ id }) => id));
}
