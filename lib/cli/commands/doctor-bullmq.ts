import { type Queue, QueueAdmin } from '../../api/index.js';
import { RedisBackend } from '../../backends/redis/redis.backend.js';
import { leftBehindIn } from '../../bullmq/connection/left-behind.js';
import { queueNameOf } from '../../bullmq/jobs/stored-job.js';
import { warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import { shellWord } from '../terminal.js';

/** The scan reads about a million keys of each server. */
const SCAN = { match: '*:*:meta', count: 1_000 };
const MAX_SCANS = 1_000;

/** Finds jobs that BullMQ still has. A native name does not show BullMQ's prefix and name, so it scans for them. */
export async function checkBullmq(queue: Queue, given?: readonly string[]): Promise<Finding[]> {
  const { backend } = queue.connection;
  if (!(backend instanceof RedisBackend)) return [];
  const queues = given ?? (await new QueueAdmin(queue).queues().catch((): string[] => []));
  const client = await backend.redisConnection().client();
  const scans = ('nodes' in client ? client.nodes('master') : [client]).map((node) => node.scanStream(SCAN));
  // Without permission to scan, it still checks the default prefix.
  const keys = await Promise.all(scans.map((scan) => scan.take(MAX_SCANS).toArray())).catch(() => []);
  const findings: Finding[] = [];
  for (const key of new Set<string>([...queues.map((name) => `bull:${name}:meta`), ...keys.flat(2)])) {
    const [, prefix = '', name = ''] = /^(.*):([^:]*):meta$/.exec(key) ?? [];
    if (!queues.includes(queueNameOf(name, prefix))) continue;
    const found = await leftBehindIn(backend, `${prefix}:${name}`).catch(() => null);
    const fix = `npx kinetis-queue import bullmq --queue=${shellWord(name)} --prefix=${shellWord(prefix)}`;
    if (found !== null) findings.push(warning('bullmq', found, fix));
  }
  return findings;
}
