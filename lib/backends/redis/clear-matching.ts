import type { ClearScope } from '../../contract/index.js';
import type { Argument } from './connection.js';
import type { Keyspace } from './keyspace.js';

/** The keys are read in the order in which a job moves. Another call can move one from `pending` to `prioritized`. */
const DELAYED = ['delayed', 'group-delayed'];
const READY = ['pending', 'prioritized', 'group-ready'];

/** The times that `pushedAt` can have, whose year has four digits. */
const EARLIEST = Date.parse('0000-01-01T00:00:00.000Z');
const LATEST = Date.parse('9999-12-31T23:59:59.999Z');

type Reply = [removed: number, removedIds: Buffer[], spared: Buffer[], ...cursor: Argument[]];

interface Filter extends Pick<ClearScope, 'state' | 'pushedBefore' | 'group'> {
  readonly spares: boolean;
  /** Matches only the ids that scripts/begin-removal.lua has flagged. The caller deletes those that are found from `missing`. */
  readonly flagged?: { readonly token: string; readonly missing: ReadonlySet<string> };
}

interface ClearedBatch {
  readonly removed: number;
  /** Empty without `flagged`. */
  readonly removedIds: readonly string[];
  readonly spared: readonly string[];
}

/** Removes the waiting jobs that match, and returns how many. */
export async function clearMatching(keyspace: Keyspace, queue: string, scope: ClearScope): Promise<number> {
  let total = 0;
  const filter = { ...scope, spares: scope.spare !== undefined };
  for await (const { removed, spared } of clearBatches(keyspace, queue, filter)) {
    for (const id of spared) scope.spare?.(id);
    total += removed;
  }
  return total;
}

/** Removes the waiting jobs that match, with one script for each batch. */
export async function* clearBatches(
  keyspace: Keyspace,
  queue: string,
  { state, pushedBefore, group, spares, flagged }: Filter,
): AsyncIterable<ClearedBatch> {
  const before = pushedBefore && new Date(Math.max(EARLIEST, Math.min(pushedBefore.getTime(), LATEST)));
  const filter = [state ?? '', before?.toISOString() ?? '', group ?? '', spares ? 'spare' : ''];
  for (const key of state === 'delayed' ? DELAYED : [...DELAYED, ...READY]) {
    if (group !== undefined && !key.startsWith('group')) continue;
    let cursor: Argument[] = [];
    do {
      const args = [key, ...filter, flagged ? `${flagged.token} ${flagged.missing.size}` : '', ...cursor];
      const [removed, ids, spared, ...next] = await keyspace.run<Reply>('clearMatching', queue, args);
      yield { removed, removedIds: ids.map(String), spared: spared.map(String) };
      cursor = next;
    } while (cursor.length > 0);
  }
}
