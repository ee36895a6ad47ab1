// How the built-in backends and stores return parts of their lists: by offset, or by place, so that the lists of many queues
// can be merged.
import type { JobState, StoredJob } from '../optional/browsing.js';
import type { StoredFailedJob } from '../optional/failed-jobs.js';
import { compareStatePlaces, type StatePlace } from '../pages.js';
import type { QueueCounts } from '../queue-backend.js';

/** A part of a list. A reversed one counts from the end, and begins with the last item. */
export type Slice = { readonly offset: number; readonly limit: number; readonly isReversed: boolean };

/** `low` has the jobs of `countLowPriority()` by rank, and `ready` the other ready ones. `delayed` is ordered by due time. */
export type JobList = JobState | 'low';

export function sliceOf<Item>(items: readonly Item[], { offset, limit, isReversed }: Slice): Item[] {
  return (isReversed ? items.toReversed() : items).slice(offset, offset + limit);
}

/** An item with its place in a list. The place stays the same while other items come and go. */
export interface Placed<Item> {
  readonly item: Item;
  readonly place: StatePlace;
  /** When the item entered the list, in milliseconds since 1970, if that is not a field of the item. */
  readonly at?: number | undefined;
}

export interface PlacedQuery {
  /** The page begins after this place, which no item needs to have. */
  readonly after: StatePlace | undefined;
  readonly limit: number;
}

export interface PlacedPage<Item> {
  readonly items: readonly Placed<Item>[];
  /** The `after` of the next page, or null if the list has ended. */
  readonly next: StatePlace | null;
  /** The list is stored in another order and is too long to sort, so the page may lack items. */
  readonly mayHaveGaps?: boolean;
}

/** Both lists begin with the highest place. The places of one method can be compared across queues and states. */
export interface MergeableLists {
  newestJobs(queue: string, state: JobState, query: PlacedQuery): Promise<PlacedPage<StoredJob>>;
  newestFailed(queue: string, query: PlacedQuery): Promise<PlacedPage<StoredFailedJob>>;
  /** Adds up several queues, and may stop after `most` ready and `most` failed jobs. Only a backend with a costly `count()` has it. */
  countQueues?(queues: readonly string[], most: number): Promise<QueueCounts>;
}

/** Returns a page of the first items. A full page may be followed by an empty one. */
export function placedPage<Item>(items: readonly Placed<Item>[], limit: number): PlacedPage<Item> {
  return { items: items.slice(0, limit), next: items[limit - 1]?.place ?? null };
}

/** Sorts a whole list, and returns a page of it. A reversed list begins with the highest place. */
export function sortedPage<Item>(
  items: readonly Placed<Item>[],
  { after, limit }: PlacedQuery,
  isReversed: boolean,
): PlacedPage<Item> {
  const sign = isReversed ? -1 : 1;
  const rest = items.filter(
    ({ place }) => after === undefined || sign * compareStatePlaces(place, after) > 0,
  );
  return placedPage(
    rest.sort((a, b) => sign * compareStatePlaces(a.place, b.place)),
    limit,
  );
}
