// Merges many lists into one that begins with the newest item. Lists whose places can be compared form a scale, such as the
// failed jobs of all queues. A cursor has one place for each scale, so it stays short, and new items do not move its page.
import * as v from 'valibot';
import {
  compareStatePlaces,
  type Placed,
  type PlacedPage,
  type PlacedQuery,
  type StatePlace,
} from '../../contract/index.js';
import { decodeCursor, encodeCursor, scanBudget } from './scan.js';

/** It leaves most of a connection pool to the application. */
const READS_AT_ONCE = 4;
const MAX_READ_SIZE = 200;

const CURSOR = v.record(
  v.string(),
  v.tuple([v.pipe(v.number(), v.safeInteger()), v.pipe(v.string(), v.regex(/^[^\0]*$/))]),
);

/** A list that is read from its newest item. Every item has its time in `at`. */
export interface Feed<Item> {
  readonly scale: string;
  /** The newest item has the highest place. */
  readonly isReversed: boolean;
  read(query: PlacedQuery): Promise<PlacedPage<Item>>;
}

export interface MergedPage<Item> {
  readonly found: readonly Placed<Item>[];
  readonly scanned: number;
  readonly cursor: string | null;
  /** The keys of the feeds that may have left out items. */
  readonly withGaps: readonly string[];
}

/** Holds the items of a feed that were read and not taken yet. */
class Reader<Item> {
  items: Placed<Item>[] = [];
  mayHaveGaps = false;

  constructor(
    readonly key: string,
    readonly feed: Feed<Item>,
    private next: StatePlace | null | undefined,
    private limit: number,
  ) {}

  /** Afterwards, `items` is empty only if the feed has ended. */
  async fill(): Promise<void> {
    while (this.items.length === 0 && this.next !== null) {
      const page = await this.feed.read({ after: this.next, limit: this.limit });
      this.items = [...page.items];
      this.next = page.next;
      this.mayHaveGaps ||= page.mayHaveGaps === true;
      this.limit = Math.min(MAX_READ_SIZE, this.limit * 4);
    }
  }
}

type Head<Item> = Placed<Item> & { readonly reader: Reader<Item> };

/** Returns the next item of each scale, newest first. */
function headsOf<Item>(readers: readonly Reader<Item>[]): Head<Item>[] {
  const heads = new Map<string, Head<Item>>();
  for (const reader of readers) {
    const [first] = reader.items;
    if (first === undefined) continue;
    const { scale, isReversed } = reader.feed;
    const other = heads.get(scale);
    const comesFirst = !other || compareStatePlaces(first.place, other.place) * (isReversed ? -1 : 1) < 0;
    if (comesFirst) heads.set(scale, { ...first, reader });
  }
  return [...heads.values()].sort((a, b) => (b.at ?? 0) - (a.at ?? 0));
}

/** Returns a place that comes before an item, and after every item with a newer position. */
function placeBefore<Item>({ place: [position], reader }: Head<Item>): StatePlace {
  return reader.feed.isReversed ? [position + 1, ''] : [position, ''];
}

export async function mergeNewest<Item>(
  feeds: ReadonlyMap<string, Feed<Item>>,
  isMatch: (item: Item) => boolean,
  { limit, cursor }: { readonly limit: number; readonly cursor?: string | undefined },
): Promise<MergedPage<Item>> {
  const places: Record<string, StatePlace> = cursor === undefined ? {} : decodeCursor(CURSOR, cursor);
  // A scale that had ended is not in the cursor. What it has by now belongs on the first page.
  const open = [...feeds].filter(([, { scale }]) => cursor === undefined || scale in places);
  const share = Math.ceil(limit / open.length) + 1;
  const readers = open.map(([key, feed]) => new Reader(key, feed, places[feed.scale], share));
  const unread = readers.values();
  const fillUnread = async (): Promise<void> => {
    for (const reader of unread) await reader.fill();
  };
  await Promise.all(Array.from({ length: READS_AT_ONCE }, fillUnread));

  const isSpent = scanBudget();
  const found: Placed<Item>[] = [];
  let scanned = 0;
  while (found.length < limit && !isSpent(scanned)) {
    const [newest] = headsOf(readers);
    if (newest === undefined) break;
    const { reader, ...placed } = newest;
    scanned += 1;
    if (isMatch(placed.item)) found.push(placed);
    places[reader.feed.scale] = placed.place;
    reader.items.shift();
    await reader.fill();
  }

  const rest = headsOf(readers).map((head) => {
    const { scale } = head.reader.feed;
    return [scale, places[scale] ?? placeBefore(head)];
  });
  return {
    found,
    scanned,
    cursor: rest.length === 0 ? null : encodeCursor(Object.fromEntries(rest)),
    withGaps: readers.filter(({ mayHaveGaps }) => mayHaveGaps).map(({ key }) => key),
  };
}
