import { type Batch, Batchers } from '../../internal/batcher.js';
import type { Keyspace } from './keyspace.js';

/** A cursor of scripts/parts/search.lua that is past every key. The search then only follows the job's locator. */
const END = '99 0 0';

interface Search {
  readonly id: string;
  readonly cursor: string;
}

/** Lets concurrent searches of a long queue share a scan. After a failover, a timer can look for thousands of lost jobs. */
export class SharedScans {
  readonly #keyspace: Keyspace;
  readonly #batchers = new Batchers<Search, string>((queue) => ({
    overlap: 'never',
    send: async (searches, batch) =>
      searches.length === 1 ? searches.map(({ cursor }) => cursor) : this.#scan(queue, batch),
  }));

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
  }

  /** Returns the cursor from which a search should continue. */
  skipAhead(queue: string, search: Search): Promise<string> {
    return this.#batchers.of(queue).add(search);
  }

  async #scan(queue: string, searches: Batch<Search, string>): Promise<void> {
    const open = new Set(searches);
    for (let cursor = ''; cursor !== END && open.size > 0;) {
      const [page, next = END] = await this.#keyspace.run<Buffer[]>('scanIds', queue, ['', '', cursor]);
      const ids = new Set(String(page).split('|'));
      for (const search of open) {
        if (!ids.has(search.request.id)) continue;
        open.delete(search);
        search.resolve(cursor);
      }
      cursor = String(next);
    }
    for (const { resolve } of open) resolve(END);
  }
}
