import { partsOf } from '../../internal/batcher.js';
import { randomText } from '../../internal/random.js';
import { clearBatches } from './clear-matching.js';
import { IDS_PER_SCRIPT } from './job-browser.js';
import { type Keyspace, queueKey } from './keyspace.js';

const FLAGS_PER_COMMAND = 1_000;

/**
 * Implements `BuiltInBackend.removeJobs()`. It flags the ids that have no locator, and finds those in one pass. The flags of a
 * caller that crashes stay until the queue's stale locators are deleted.
 */
export async function removeJobs(
  keyspace: Keyspace,
  queue: string,
  ids: readonly string[],
): Promise<string[]> {
  const token = randomText(8, 'hex');
  const removed: string[] = [];
  const flagged: string[] = [];
  try {
    for (const part of partsOf([...new Set(ids)], IDS_PER_SCRIPT)) {
      while (part.length > 0) {
        const outcomes = await keyspace.run<number[]>('beginRemoval', queue, [token, ...part]);
        const done = part.splice(0, outcomes.length);
        removed.push(...done.filter((_, index) => outcomes[index] === 1));
        flagged.push(...done.filter((_, index) => outcomes[index] === -1));
      }
    }
    const missing = new Set(flagged);
    if (missing.size === 0) return removed;
    for await (const batch of clearBatches(keyspace, queue, { spares: true, flagged: { token, missing } })) {
      removed.push(...batch.removedIds.filter((id) => missing.delete(id)));
      for (const id of batch.spared) missing.delete(id);
      if (missing.size === 0) break;
    }
    return removed;
  } finally {
    const key = queueKey(keyspace.prefix, queue, 'locators');
    for (const part of partsOf(flagged, FLAGS_PER_COMMAND))
      await keyspace.connection.send('hdel', [key, ...part.map((id) => `?${token} ${id}`)]);
  }
}
