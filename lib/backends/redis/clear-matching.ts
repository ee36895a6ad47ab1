import type { ClearScope } from '../../contract/index.js';
import type { Argument } from './connection.js';
import type { Keyspace } from './keyspace.js';

/** The delayed jobs come first, so that a job that becomes ready meanwhile is not missed. */
const DELAYED = ['delayed', 'group-delayed'];
const READY = ['prioritized', 'pending', 'group-ready'];

/** The times that `pushedAt` can have, whose year has four digits. */
const EARLIEST = Date.parse('0000-01-01T00:00:00.000Z');
const LATEST = Date.parse('9999-12-31T23:59:59.999Z');

type Reply = [removed: number, spared: Buffer[], ...cursor: Argument[]];

/** Removes the waiting jobs that match, in batches, and returns how many. */
export async function clearMatching(
  keyspace: Keyspace,
  queue: string,
  { state, pushedBefore, group, spare }: ClearScope,
): Promise<number> {
  const before = pushedBefore && new Date(Math.max(EARLIEST, Math.min(pushedBefore.getTime(), LATEST)));
  const filter = [state ?? '', before?.toISOString() ?? '', group ?? '', spare ? 'spare' : ''];
  let total = 0;
  for (const key of state === 'delayed' ? DELAYED : [...DELAYED, ...READY]) {
    if (group !== undefined && !key.startsWith('group')) continue;
    let cursor: Argument[] = [];
    do {
      const args = [key, ...filter, ...cursor];
      const [removed, spared, ...next] = await keyspace.run<Reply>('clearMatching', queue, args);
      for (const id of spared) spare?.(String(id));
      total += removed;
      cursor = next;
    } while (cursor.length > 0);
  }
  return total;
}
