// Merges many lists into one that begins with the newest item. Lists whose places can be compared form a scale, such as the
// failed jobs of all queues. A cursor has one place for each scale, so it stays short, and new items do not move its page.
import { Heap } from 'heap-js';
import * as v from 'valibot';
import {
  compareStatePlaces,
  type Placed,
  type PlacedPage,
  type PlacedQuery,
  type StatePlace,
} from '../../contract/index.js';
import { mapInParts } from '../../queue/index.js';
import { decodeCursor, encodeCursor, scanBudget } from './scan.js';

const SECOND_READ_SIZE = 25;
const MOST_SECOND_PAGES = 128;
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
  hasOnlyFirstPage = true;

  constructor(
    readonly key: string,
    readonly feed: Feed<Item>,
    private next: StatePlace | null | undefined,
    private limit: number,
  ) {}

  get hasMore(): boolean {
    return this.next !== null;
  }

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

  /** Replaces the items with a longer page. No item up to `after` may be left. */
  readSecondPage(after: StatePlace): Promise<void> {
    this.hasOnlyFirstPage = false;
    this.items = [];
    this.next = after;
    this.limit = Math.max(this.limit, SECOND_READ_SIZE);
    return this.fill();
  }
}

/** Merges the readers of one scale. */
class Scale<Item> {
  /** Has the readers with items, by their first one. */
  readonly #heap = new Heap<Reader<Item>>((a, b) => this.#compare(a.items[0], b.items[0]));
  #secondPages = 0;

  constructor(
    readonly name: string,
    private readonly readers: readonly Reader<Item>[],
    private readonly readsAtOnce: number,
  ) {
    this.#rebuild();
  }

  get isReversed(): boolean {
    return this.readers[0]?.feed.isReversed === true;
  }

  get head(): Placed<Item> | undefined {
    return this.#heap.peek()?.items[0];
  }

  /** Removes the head. */
  async advance(): Promise<void> {
    const reader = this.#heap.pop() as Reader<Item>;
    const { place } = reader.items.shift() as Placed<Item>;
    if (reader.items.length === 0 && reader.hasMore && reader.hasOnlyFirstPage)
      return this.#readSecondPages(place);
    await reader.fill();
    if (reader.items.length > 0) this.#heap.push(reader);
  }

  /**
   * With many queues, the first pages are short, and a long search would send a request for the second page of each. So the
   * readers that will run out next read theirs together, all from the same place, which lets them share a request. Their number
   * doubles each time.
   */
  async #readSecondPages(after: StatePlace): Promise<void> {
    const next = this.readers
      .filter(({ hasMore, hasOnlyFirstPage }) => hasMore && hasOnlyFirstPage)
      .sort((a, b) => this.#compare(a.items.at(-1), b.items.at(-1)))
      .slice(0, Math.min(this.#secondPages + 1, this.readsAtOnce, MOST_SECOND_PAGES));
    this.#secondPages += next.length;
    await Promise.all(next.map((reader) => reader.readSecondPage(after)));
    this.#rebuild();
  }

  #rebuild(): void {
    this.#heap.init(this.readers.filter(({ items }) => items.length > 0));
  }

  /** A missing item comes first. */
  #compare(a: Placed<Item> | undefined, b: Placed<Item> | undefined): number {
    if (a === undefined || b === undefined) return Number(b === undefined) - Number(a === undefined);
    return compareStatePlaces(a.place, b.place) * (this.isReversed ? -1 : 1);
  }
}

/** Returns the next item of each scale that has one, newest first. */
function headsOf<Item>(scales: readonly Scale<Item>[]): { scale: Scale<Item>; head: Placed<Item> }[] {
  return scales
    .flatMap((scale) => (scale.head ? { scale, head: scale.head } : []))
    .sort((a, b) => (b.head.at ?? 0) - (a.head.at ?? 0));
}

/** Returns a place that comes before an item, and after every item with a newer position. */
function placeBefore([position]: StatePlace, isReversed: boolean): StatePlace {
  return isReversed ? [position + 1, ''] : [position, ''];
}

export async function mergeNewest<Item>(
  feeds: ReadonlyMap<string, Feed<Item>>,
  isMatch: (item: Item) => boolean,
  { limit, cursor }: { readonly limit: number; readonly cursor?: string | undefined },
  readsAtOnce: number,
): Promise<MergedPage<Item>> {
  const places: Record<string, StatePlace> = cursor === undefined ? {} : decodeCursor(CURSOR, cursor);
  // A scale that had ended is not in the cursor. What it has by now belongs on the first page.
  const open = [...feeds].filter(([, { scale }]) => cursor === undefined || scale in places);
  const share = Math.ceil(limit / open.length) + 1;
  const readers = open.map(([key, feed]) => new Reader(key, feed, places[feed.scale], share));
  await mapInParts(readers, readsAtOnce, (reader) => reader.fill());
  const scales = [...Map.groupBy(readers, ({ feed }) => feed.scale)].map(
    ([name, own]) => new Scale(name, own, readsAtOnce),
  );

  const isSpent = scanBudget();
  const found: Placed<Item>[] = [];
  let scanned = 0;
  while (found.length < limit && !isSpent(scanned)) {
    const [newest] = headsOf(scales);
    if (newest === undefined) break;
    const { scale, head } = newest;
    scanned += 1;
    if (isMatch(head.item)) found.push(head);
    places[scale.name] = head.place;
    await scale.advance();
  }

  const rest = headsOf(scales).map(({ scale: { name, isReversed }, head }) => [
    name,
    places[name] ?? placeBefore(head.place, isReversed),
  ]);
  return {
    found,
    scanned,
    cursor: rest.length === 0 ? null : encodeCursor(Object.fromEntries(rest)),
    withGaps: readers.filter(({ mayHaveGaps }) => mayHaveGaps).map(({ key }) => key),
  };
}
