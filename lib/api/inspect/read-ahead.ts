import type { JobPage } from '../../contract/index.js';
import { bytesOf, type Scanned, type Source } from './scan.js';

const GROWTH = 4;
const MOST_LISTS = 256;
/** Fewer lists are read at once if the previous ones would have exceeded this size. */
const AHEAD_BYTES = 4 * 2 ** 20;
/** An older page is read again, because the caller of `searchAll()` can take long for each job. */
const FRESH_MS = 1_000;

/**
 * For a caller that reads the lists of many queues one after another. When it begins a list, the first pages of the next
 * ones are read too, so that they share requests. Their number grows while the caller uses them, up to `most`.
 */
export function readingAhead<Item extends Scanned>(
  sources: readonly Source<Item>[],
  most: number,
): Source<Item>[] {
  let ahead = { from: 0, pages: [] as Promise<JobPage<Item>>[], limit: 0, until: 0 };
  let used = { lists: 0, bytes: 0 };
  let last = -1;
  return sources.map((source, index) => async (query) => {
    if (index <= last || query.cursor !== undefined) return source(query);
    last = index;
    const isUsable = query.limit === ahead.limit && performance.now() < ahead.until;
    let reading = isUsable ? ahead.pages[index - ahead.from] : undefined;
    if (reading === undefined) {
      const size = Math.min(used.lists * Math.min(GROWTH, AHEAD_BYTES / used.bytes), most, MOST_LISTS);
      reading = source(query);
      const pages = [reading, ...sources.slice(index + 1, index + size).map((next) => next(query))];
      // An error counts only if the caller reaches that list.
      void Promise.allSettled(pages);
      ahead = { from: index, pages, limit: query.limit, until: Infinity };
      used = { lists: 0, bytes: 0 };
    }
    const page = await reading;
    ahead.until = Math.min(ahead.until, performance.now() + FRESH_MS);
    used = { lists: used.lists + 1, bytes: used.bytes + bytesOf(page.jobs) };
    return page;
  });
}
