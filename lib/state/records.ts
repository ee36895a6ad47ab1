import * as v from 'valibot';
import { ID_PATTERN, LIMIT, type StatePut, type StateWrite } from '../contract/index.js';
import { must } from '../internal/options.js';
import { uniqueText } from '../internal/random.js';
import { RecordPoll, type Waitable } from './record-poll.js';
import { putOf, type StateClient, type StateView, type Storage } from './state-client.js';

/** The version of a record that has not changed since its creation. */
export const NEW_VERSION = 'new';

const PAGE_SIZE = 200;

/** The options of a public method that returns a page. */
export const PAGE = {
  limit: v.optional(LIMIT, 50),
  cursor: v.optional(must('the cursor of the previous page', v.string())),
};

export type Awaitable<T> = T | Promise<T>;

/** Like `then()`, but without the cost of a promise for a value that is already there. */
function andThen<From, To>(value: Awaitable<From>, map: (value: From) => Awaitable<To>): Awaitable<To> {
  return value instanceof Promise ? value.then(map) : map(value);
}

/** One sort of record in the state store. */
export interface RecordType<Value> {
  readonly kind: string;
  /** A record's name is this prefix and its id. */
  readonly prefix?: string;
  /** It only checks a value, so the fields of a later version are kept. */
  readonly schema: v.GenericSchema;
  /** The value is a string that is stored as it is. Other values are stored as JSON. */
  readonly isText?: boolean;
  readonly waitable?: Waitable<RecordView<Value>>;
  /** Returns null for a value that needs no record. */
  storage(value: Value, id: string): Awaitable<Storage | null>;
}

/** A record at the store's time `now`. `value` is null if the record is absent or corrupt. */
export interface RecordView<Value> extends StateView {
  readonly value: Value | null;
}

/** Returns the new value, null to delete the record, or undefined to leave it alone. */
export type RecordChange<Value> = (
  value: Value | null,
  view: RecordView<Value>,
) => Awaitable<Value | null | undefined>;

/**
 * Reads, updates and watches the records of one type. A corrupt record counts as absent, so that it blocks nothing. It is
 * logged, and stays until a write replaces it.
 */
export class Records<Value> {
  readonly #client: () => StateClient;
  readonly kind: string;
  readonly #type: RecordType<Value>;
  readonly #prefix: string;
  #poll: RecordPoll<RecordView<Value>> | null = null;

  /** `client` is not called before the first request, because a connection gets its state store after its features. */
  constructor(client: () => StateClient, type: RecordType<Value>) {
    this.#client = client;
    this.kind = type.kind;
    this.#type = type;
    this.#prefix = type.prefix ?? '';
  }

  get client(): StateClient {
    return this.#client();
  }

  get poll(): RecordPoll<RecordView<Value>> {
    const { waitable = { subject: 'record', queueOf: () => undefined } } = this.#type;
    return (this.#poll ??= new RecordPoll(this.client, (id) => this.find(id), waitable, this.#prefix));
  }

  nameOf(id: string): string {
    return this.#prefix + id;
  }

  async read(id: string): Promise<RecordView<Value>> {
    return this.viewOf(await this.client.read(this.kind, this.nameOf(id)));
  }

  /** Reads by an id that may come from a URL. One that no job or batch can have could fail other reads of its request. */
  async find(id: string): Promise<RecordView<Value>> {
    return ID_PATTERN.test(id) ? this.read(id) : { now: 0, record: null, value: null };
  }

  /** See `StateClient.update()`. The watchers of this process see the result at once. */
  async update(id: string, change: RecordChange<Value>, known?: StateView): Promise<RecordView<Value>> {
    let written: { readonly text: string; readonly value: Value } | undefined;
    const encode = (current: StateView): Awaitable<StatePut | null | undefined> => {
      const view = this.viewOf(current);
      return andThen(change(view.value, view), (value) => {
        if (value === undefined) return undefined;
        if (value === null) return null;
        return andThen(this.#type.storage(value, id), (storage) => {
          if (storage === null) return null;
          written = { text: this.#textOf(value), value };
          return putOf('', written.text, storage);
        });
      });
    };
    const after = await this.client.update(this.kind, this.nameOf(id), encode, known);
    const { now, record } = after;
    const isOwn = written !== undefined && written.text === record?.value;
    const view = isOwn ? { now, record, value: written?.value ?? null } : this.viewOf(after);
    if (after !== known) this.#poll?.publish(id, view);
    return view;
  }

  /** The write that creates a record, unless it exists. Only such writes can be part of a transaction. */
  creationOf(id: string, value: Value, storage = this.#type.storage(value, id) as Storage): StateWrite {
    const put = putOf(NEW_VERSION, this.#textOf(value), storage);
    return { kind: this.kind, name: this.nameOf(id), ifVersion: null, put };
  }

  /** The write that replaces this version of a record. Like `creationOf()`, it needs a type whose storage is synchronous. */
  replacementOf(id: string, ifVersion: string, value: Value): StateWrite & { readonly put: StatePut } {
    const put = putOf(uniqueText(), this.#textOf(value), this.#type.storage(value, id) as Storage);
    return { kind: this.kind, name: this.nameOf(id), ifVersion, put };
  }

  /** Deletes a record if it has this version. If that fails, the record expires or is due again. Never rejects. */
  async deleteIf(id: string, version: string): Promise<void> {
    await Promise.allSettled([
      this.client.write({ kind: this.kind, name: this.nameOf(id), ifVersion: version, put: null }),
    ]);
  }

  /** Returns a page of a group. */
  async list(group: string, limit: number, cursor?: string) {
    const page = await this.client.store.list(
      this.kind,
      group,
      cursor === undefined ? { limit } : { limit, cursor },
    );
    const views = page.records.map((record) => ({
      id: record.name.slice(this.#prefix.length),
      ...this.viewOf({ now: page.now, record }),
    }));
    return { views, cursor: page.cursor };
  }

  /** Counts the records of one group for each key. */
  async counts<Key extends string>(
    keys: readonly Key[],
    groupOf: (key: Key) => string,
  ): Promise<Record<Key, number>> {
    const counts = keys.map(async (key) => [key, await this.client.store.count(this.kind, groupOf(key))]);
    return Object.fromEntries(await Promise.all(counts)) as Record<Key, number>;
  }

  /** Deletes all but the first `keep` records of a group. */
  async trim(group: string, keep: number): Promise<void> {
    while ((await this.client.store.trim(this.kind, group, { keep, limit: PAGE_SIZE })) >= PAGE_SIZE);
  }

  /** Visits a whole group, one page at a time. */
  async forEach(group: string, visit: (id: string, view: RecordView<Value>) => unknown): Promise<void> {
    for (let cursor: string | null | undefined; cursor !== null;) {
      const page = await this.list(group, PAGE_SIZE, cursor);
      await Promise.all(page.views.map((view) => visit(view.id, view)));
      cursor = page.cursor;
    }
  }

  viewOf(view: StateView): RecordView<Value> {
    if ('value' in view) return view as RecordView<Value>;
    const { now, record } = view;
    return { now, record, value: record && this.#parse(record.value) };
  }

  #textOf(value: Value): string {
    return this.#type.isText ? String(value) : JSON.stringify(value);
  }

  #parse(text: string): Value | null {
    try {
      const value: unknown = this.#type.isText ? text : JSON.parse(text);
      if (v.is(this.#type.schema, value)) return value as Value;
    } catch {
      // The error would show a part of the record, which may hold a job's arguments.
    }
    this.client.warn(
      `A record of the kind "${this.kind}" is corrupt, or a newer version wrote it. It counts as absent. Check whether ` +
        'another program writes to the state store.',
    );
    return null;
  }
}
