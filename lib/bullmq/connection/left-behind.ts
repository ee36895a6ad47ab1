import { RedisBackend } from '../../backends/redis/redis.backend.js';
import { Batcher } from '../../internal/batcher.js';
import { warnOnce } from '../names/errors.js';
import type { QueueBinding } from './queue-binding.js';
import { SharedInterval } from './shared-interval.js';

/** Redis deletes an empty list or set, so these keys of a BullMQ queue exist only while it has work. */
const KEYS = ['wait', 'paused', 'prioritized', 'delayed', 'active', 'waiting-children', 'repeat'];
const CHECK_MS = 5_000;
const checks = new SharedInterval(CHECK_MS);
const prechecks = new WeakMap<RedisBackend, Batcher<string, boolean>>();

async function hasKeys(backend: RedisBackend, qualifiedNames: readonly string[]): Promise<boolean> {
  const keys = qualifiedNames.flatMap((name) => KEYS.map((key) => `${name}:${key}`));
  return (await backend.redisConnection().send('exists', keys)) !== 0;
}

/** Usually no queue has such keys, which one request shows for all the queues of a tick. */
function mayHaveKeys(backend: RedisBackend, qualifiedName: string): Promise<boolean> {
  const send = async (names: string[]): Promise<boolean[]> => {
    const isPossible = backend.redisSettings().isCluster || (await hasKeys(backend, names).catch(() => true));
    return names.map(() => isPossible);
  };
  return prechecks.getOrInsertComputed(backend, () => new Batcher({ send })).add(qualifiedName);
}

/** Returns a warning if BullMQ itself has unfinished jobs or schedulers in a queue, such as `bull:mail`. */
export async function leftBehindIn(backend: RedisBackend, qualifiedName: string): Promise<string | null> {
  if (!(await hasKeys(backend, [qualifiedName]))) return null;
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
  const check = async (): Promise<void> => {
    try {
      const found = (await mayHaveKeys(backend, name)) && (await leftBehindIn(backend, name));
      if (!found) return;
      stop();
      warnOnce(`${found} Run kinetis-queue import bullmq (docs/guides/moving-from-bullmq.md).`);
    } catch (error) {
      // The user may not read BullMQ's keys, or the name has no hash tag, which BullMQ needs on a cluster.
      if (/NOPERM|CROSSSLOT/.test(String(error))) stop();
    }
  };
  const stop = checks.join(backend, () => void check());
  closed.addEventListener('abort', stop);
  await check();
}
