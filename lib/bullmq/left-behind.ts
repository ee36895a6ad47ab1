import { RedisBackend } from '../backends/redis/redis.backend.js';
import { warnOnce } from './errors.js';
import type { QueueBinding } from './queue-binding.js';

/** Redis deletes an empty list or set, so these keys of a BullMQ queue exist only while it has work. */
const KEYS = ['wait', 'paused', 'prioritized', 'delayed', 'active', 'waiting-children', 'repeat'];
const CHECK_MS = 5_000;

/** Returns a warning if BullMQ itself has unfinished jobs or schedulers in a queue, such as `bull:mail`. */
export async function leftBehindIn(backend: RedisBackend, qualifiedName: string): Promise<string | null> {
  const keys = KEYS.map((key) => `${qualifiedName}:${key}`);
  if ((await backend.redisConnection().send('exists', keys)) === 0) return null;
  return `BullMQ still has jobs or schedulers in "${qualifiedName}" on this Redis, and these workers do not run them.`;
}

/** Checks until it has warned or `closed` aborts. It keeps no process alive, and never rejects. */
export async function warnOfLeftBehind(
  binding: QueueBinding,
  name: string,
  closed: AbortSignal,
): Promise<void> {
  const { backend } = binding.connection;
  if (!(backend instanceof RedisBackend) || closed.aborted) return;
  try {
    const found = await leftBehindIn(backend, name);
    if (found)
      return warnOnce(`${found} Run kinetis-queue import bullmq (docs/guides/moving-from-bullmq.md).`);
  } catch (error) {
    // The user may not read BullMQ's keys, or the name has no hash tag, which BullMQ needs on a cluster.
    if (/NOPERM|CROSSSLOT/.test(String(error))) return;
  }
  setTimeout(() => void warnOfLeftBehind(binding, name, closed), CHECK_MS).unref();
}
