import type {
  StateOutcome,
  StatePut,
  StateRecord,
  StateStore,
  StateWrite,
  StoreOutcome,
} from '../contract/index.js';
import { Batcher, Batchers } from '../internal/batcher.js';
import { randomText } from '../internal/random.js';
import { backoffMs, sleep } from '../internal/time.js';

const MAX_BATCH_COUNT = 1_000;
const MAX_BATCH_CHARACTERS = 1_000_000;
const CONFLICT_BACKOFF = { firstMs: 2, longestMs: 50, jitter: true };

/** A record as it was at the store's time `now`. It is null if it was absent. */
export interface StateView {
  readonly now: number;
  readonly record: StateRecord | null;
}

/** Returns the new content of a record, null to delete it, or undefined to leave it alone. */
type Change = (view: StateView) => StateChange | Promise<StateChange>;
type StateChange = Omit<StatePut, 'version'> | null | undefined;

interface Update {
  readonly change: Change;
  readonly known: StateView | undefined;
  readonly resolve: (view: StateView) => void;
  readonly reject: (error: unknown) => void;
  /** What the latest call of `change` threw. */
  thrown?: { readonly error: unknown } | undefined;
}

/** A call that waits for a record. `since` is from `performance.now()`, and `queue` is from `Waitable.queueOf()`. */
export interface Wait {
  readonly since: number;
  queue: string | null | undefined;
  fail(error: unknown): void;
}

export function assertWritten(outcomes: readonly (StateOutcome | StoreOutcome)[]): void {
  for (const outcome of outcomes) if ('error' in outcome) throw outcome.error;
}

/** Combines the reads and writes of one process into batches, and turns conditional writes into updates. */
export class StateClient {
  /** For the operations that need no batching. */
  readonly store: StateStore;
  readonly warn: (message: string) => void;
  readonly waits = new Set<Wait>();
  readonly #closed = new AbortController();
  readonly #reads: Batchers<string, StateView>;
  readonly #writes: Batcher<StateWrite, StateOutcome>;

  /** By record. While one update is in flight, the later ones wait here. */
  readonly #updates = new Map<string, Update[]>();

  constructor(store: StateStore, warn: (message: string) => void) {
    this.store = store;
    this.warn = warn;
    this.#reads = new Batchers((kind) => ({
      maxCount: MAX_BATCH_COUNT,
      send: async (names) => {
        const { now, records } = await store.read(kind, names);
        return records.map((record) => ({ now, record }));
      },
    }));
    this.#writes = new Batcher({
      maxCount: MAX_BATCH_COUNT,
      maxSize: MAX_BATCH_CHARACTERS,
      sizeOf: ({ put }) => put?.value.length ?? 0,
      keyOf: ({ kind, name }) => `${kind}\n${name}`,
      send: (writes) => store.write(writes),
    });
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Rejects the calls that wait, now and later. Requests still work until the store's backend closes. */
  close(reason: Error): void {
    this.#closed.abort(reason);
    for (const { fail } of this.waits) fail(reason);
  }

  read(kind: string, name: string): Promise<StateView> {
    return this.#reads.of(kind).add(name);
  }

  write(write: StateWrite): Promise<StateOutcome> {
    return this.#writes.add(write);
  }

  /**
   * Applies `change` to a record, and calls it again whenever another writer came first. Returns the record as it is
   * afterwards. `known` saves the first read, and may be out of date. The updates that wait for one record are applied in
   * order, and share one write.
   *
   * It throws the error of a write that failed. That write may have been applied, so a change must be safe to repeat.
   */
  update(kind: string, name: string, change: Change, known?: StateView): Promise<StateView> {
    return new Promise((resolve, reject) => {
      const update = { change, known, resolve, reject };
      if (this.#updates.get(`${kind}\n${name}`)?.push(update) === undefined)
        void this.#applyInTurn(kind, name, update);
    });
  }

  async #applyInTurn(kind: string, name: string, first: Update): Promise<void> {
    const key = `${kind}\n${name}`;
    const waiting: Update[] = [];
    this.#updates.set(key, waiting);
    for (let updates = [first]; updates.length > 0; updates = waiting.splice(0)) {
      try {
        const view = await this.#apply(kind, name, updates);
        for (const { thrown, resolve, reject } of updates) {
          if (thrown === undefined) resolve(view);
          else reject(thrown.error);
        }
      } catch (error) {
        for (const { reject } of updates) reject(error);
      }
    }
    this.#updates.delete(key);
  }

  async #apply(kind: string, name: string, updates: readonly Update[]): Promise<StateView> {
    let stored = (updates.length === 1 && updates[0]?.known) || (await this.read(kind, name));
    for (let conflicts = 0; ; conflicts += 1) {
      let put: StatePut | null | undefined;
      for (const update of updates) {
        update.thrown = undefined;
        try {
          const changed = update.change(put === undefined ? stored : viewAfter(name, put, stored.now));
          const content = changed instanceof Promise ? await changed : changed;
          // The spread comes last, because adding a field after it is several times slower.
          if (content !== undefined) put = content && { version: randomText(9, 'base64url'), ...content };
        } catch (error) {
          update.thrown = { error };
        }
      }
      if (put === undefined || (put === null && stored.record === null)) return stored;
      const outcome = await this.write({ kind, name, ifVersion: stored.record?.version ?? null, put });
      if ('error' in outcome) throw outcome.error;
      if (outcome.status === 'applied') return viewAfter(name, put, outcome.now);
      // The first conflict usually means only that `known` was out of date.
      if (conflicts > 0) await sleep(backoffMs(conflicts, CONFLICT_BACKOFF));
      stored = conflicts > 0 ? await this.read(kind, name) : { now: outcome.now, record: outcome.current };
    }
  }
}

function viewAfter(name: string, put: StatePut | null, now: number): StateView {
  return { now, record: put && { name, version: put.version, value: put.value, updatedAt: now } };
}
