import type { StateOutcome, StatePut, StateRecord, StateStore, StateWrite } from '../contract/index.js';
import { Batcher, Batchers } from '../internal/batcher.js';
import { randomText } from '../internal/random.js';

const MAX_BATCH_COUNT = 1_000;
const MAX_BATCH_CHARACTERS = 1_000_000;

/** A record as it was at the store's time `now`. It is null if it was absent. */
export interface StateView {
  readonly now: number;
  readonly record: StateRecord | null;
}

/** The new content of a record, null to delete it, or undefined to leave it alone. */
export type StateChange = Omit<StatePut, 'version'> | null | undefined;

/** Combines the reads and writes of one process into batches, and turns conditional writes into updates. */
export class StateClient {
  /** For the operations that need no batching. */
  readonly store: StateStore;
  readonly #reads: Batchers<string, StateView>;
  readonly #writes: Batcher<StateWrite, StateOutcome>;

  constructor(store: StateStore) {
    this.store = store;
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

  read(kind: string, name: string): Promise<StateView> {
    return this.#reads.of(kind).add(name);
  }

  write(write: StateWrite): Promise<StateOutcome> {
    return this.#writes.add(write);
  }

  /**
   * Applies `change` to a record, and calls it again whenever another writer came first. Returns the record as it is
   * afterwards. `known` saves the first read, and may be out of date.
   *
   * It throws the error of a write that failed. That write may have been applied, so a change must be safe to repeat.
   */
  async update(
    kind: string,
    name: string,
    change: (view: StateView) => StateChange | Promise<StateChange>,
    known?: StateView,
  ): Promise<StateView> {
    let view = known ?? (await this.read(kind, name));
    for (;;) {
      const changed = change(view);
      const content = changed instanceof Promise ? await changed : changed;
      if (content === undefined || (content === null && view.record === null)) return view;
      // The spread comes last, because adding a field after it is several times slower.
      const put = content && { version: randomText(9, 'base64url'), ...content };
      const outcome = await this.write({ kind, name, ifVersion: view.record?.version ?? null, put });
      if ('error' in outcome) throw outcome.error;
      const { now } = outcome;
      if (outcome.status === 'applied') {
        return { now, record: put && { name, version: put.version, value: put.value, updatedAt: now } };
      }
      view = { now, record: outcome.current };
    }
  }
}
