// How to read something from each of many queues without a round trip for each, and without taking over a connection pool.
import { FEWEST_SHARED_READS, isBuiltIn, isBuiltInStore } from '../contract/index.js';
import { partsOf } from '../internal/batcher.js';
import type { QueueConnection } from './queue-connection.js';

/** Returns how many of these queues to read in one tick. `otherwise` applies if the reads would not share requests. */
export function readsAtOnce(connection: QueueConnection, queues: number, otherwise = 1): number {
  const { backend, separateStore: store } = connection;
  const most = Math.min(
    queues,
    (isBuiltIn(backend) && backend.readsAtOnce) || 0,
    store === null ? Infinity : (isBuiltInStore(store) && store.readsAtOnce) || 0,
  );
  return most >= FEWEST_SHARED_READS ? most : otherwise;
}

/** Calls `read` for each item, which stands for one queue, and returns the results in order. */
export function readEach<Item, Result>(
  connection: QueueConnection,
  items: readonly Item[],
  read: (item: Item) => Promise<Result>,
  otherwise = 1,
): Promise<Result[]> {
  return mapInParts(items, readsAtOnce(connection, items.length, otherwise), read);
}

export async function mapInParts<Item, Result>(
  items: readonly Item[],
  size: number,
  read: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (const part of partsOf(items, size))
    results.push(...(await Promise.all(part.map((item) => read(item)))));
  return results;
}
