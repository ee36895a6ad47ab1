// The history has no job that was removed when it finished. So while a QueueEvents listens, workers also write their
// outcomes in pages, many to a request.
import { randomText } from '../internal/random.js';
import { sleep } from '../internal/time.js';
import { assertWritten, type Records } from '../state/index.js';
import type { FinishedStatus, Store } from './store.js';

/** `text` is the result as JSON, or the reason of the failure. It is null for a result that is too large. */
export type Outcome = readonly [
  state: FinishedStatus,
  id: string,
  text: string | null,
  trackedId: string | null,
  at?: number,
];

interface Page {
  readonly at: number;
  readonly outcomes: readonly Outcome[];
}

const WRITE_MS = 25;
/** How long a page and the mark of a listener last. */
export const KEPT_MS = 60_000;
/** How late a page may be written. Such pages are looked for this often. */
const OVERLAP_MS = 5_000;
const MAX_BYTES = 256 * 1_024;

function recordsOf(store: Store): { pages: Records<Page>; listeners: Records<object> } {
  const expires = { inMs: KEPT_MS };
  return {
    pages: store.records<Page>('outcomes', ({ at }) => ({
      expires,
      listed: { group: store.queue, position: -at },
    })),
    listeners: store.records('listener', () => ({ expires })),
  };
}

export class OutcomeWriter {
  readonly #records: ReturnType<typeof recordsOf>;
  readonly #onError: (error: unknown) => void;
  #waiting: Outcome[] = [];
  #lastAt = 0;
  /** Resolves when all outcomes are written. It never rejects. */
  writing: Promise<void> | undefined;

  constructor(store: Store, onError: (error: unknown) => void) {
    this.#records = recordsOf(store);
    this.#onError = onError;
  }

  add(outcome: Outcome): void {
    this.#waiting.push(outcome);
    this.writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      await sleep(WRITE_MS);
      await this.#write(this.#waiting.splice(0)).catch(this.#onError);
    }
    this.writing = undefined;
  }

  async #write(all: readonly Outcome[]): Promise<void> {
    const { pages, listeners } = this.#records;
    const { record, now } = await listeners.read('');
    if (record === null) return;
    let [outcomes, size]: [Outcome[], number] = [[], 0];
    for (const [index, [state, id, text, ...rest]] of all.entries()) {
      const outcome: Outcome = [state, id, Buffer.byteLength(text ?? '') > MAX_BYTES ? null : text, ...rest];
      outcomes.push(outcome);
      size += Buffer.byteLength(JSON.stringify(outcome));
      if (size < MAX_BYTES && index < all.length - 1) continue;
      this.#lastAt = Math.max(now, this.#lastAt + 1);
      const page = { at: this.#lastAt, outcomes };
      assertWritten([await pages.client.write(pages.creationOf(randomText(12, 'hex'), page))]);
      [outcomes, size] = [[], 0];
    }
  }
}

export class OutcomeReader {
  readonly #records: ReturnType<typeof recordsOf>;
  readonly #queue: string;
  readonly #seen = new Map<string, number>();
  #from: number | undefined;
  #renewAt = 0;

  constructor(store: Store) {
    this.#records = recordsOf(store);
    this.#queue = store.queue;
  }

  /** Returns the outcomes since the first call that were not returned yet. A call that throws loses none. */
  async poll(): Promise<Outcome[]> {
    const { pages, listeners } = this.#records;
    const renewed = performance.now() >= this.#renewAt ? await listeners.update('', () => ({})) : null;
    const from = (this.#from ??= renewed?.now ?? 0);
    const fresh = new Map<string, Page>();
    for (let cursor: string | null | undefined; cursor !== null;) {
      const list = await pages.list(this.#queue, cursor === undefined ? 4 : 20, cursor);
      cursor = list.cursor;
      for (const { id, value } of list.views) {
        if (value === null) continue;
        if (value.at >= from && !this.#seen.has(id)) fresh.set(id, value);
        else if (value.at < from || renewed === null) cursor = null;
      }
    }
    for (const [id, { at }] of fresh) this.#seen.set(id, at);
    if (renewed !== null) {
      this.#renewAt = performance.now() + OVERLAP_MS;
      this.#from = Math.max(from, renewed.now - OVERLAP_MS);
      for (const [id, at] of this.#seen) if (at < this.#from) this.#seen.delete(id);
    }
    return [...fresh.values()].toReversed().flatMap(({ outcomes }) => outcomes);
  }
}
