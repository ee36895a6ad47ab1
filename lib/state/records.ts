import * as v from 'valibot';
import { ID_PATTERN, LIMIT, type StatePut, type StateRecord, type StateWrite } from '../contract/index.js';
import { deleteInBatches } from '../internal/batcher.js';
import { eachPage } from '../internal/each-page.js';
import { must } from '../internal/options.js';
import { uniqueText } from '../internal/random.js';
import type { AckCommit } from './ack-commit.js';
import { type Effects, type Hold, NEW_VERSION } from './commits.js';
import { RecordPoll, type Waitable } from './record-poll.js';
import {
  putOf,
  type StateChange,
  type StateClient,
  type StateView,
  type Storage,
  viewAfter,
} from './state-client.js';
import { isTimerKind } from './timers.js';
import { UnreadableRecord } from './unreadable.js';

const PAGE_SIZE = 200;
/** The value of a record that reads as absent. */
export const TOMBSTONE = 'null';

/** The options of a public method that returns a page. */
export const PAGE = {
  limit: v.optional(LIMIT, 50),
  cursor: v.optional(must('the cursor of the previous page', v.string())),
};

/** Each call of `trim()` may read all the records that it keeps, so it may delete in proportion to them. */
export function trimLimitOf(keep: number): number {
  return Math.max(1_000, Math.ceil(keep / 4));
}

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
  /** Whether a record that fails the schema must be kept, and so cannot count as absent. Defaults to true for a timer. */
  readonly keepsUnreadable?: boolean;
  readonly waitable?: Waitable<RecordView<Value>>;
  /** Adds what the writers of a value do not know. */
  stored?(value: Value): Value;
  /** Translates the formats of earlier versions. */
  loaded?(value: Value): Value;
  /** Returns null for a value that needs no record. */
  storage(value: Value, id: string): Awaitable<Storage | null>;
}

/** A record at the store's time `now`. `value` is null if the record is absent, unreadable or a tombstone. */
export interface RecordView<Value> extends StateView {
  readonly value: Value | null;
}

/** A new value that also changes jobs or other records. */
export class WithEffects<Value> {
  constructor(
    readonly value: Value,
    readonly effects: Effects<Value>,
  ) {}
}

/** Returns the new value, null to delete the record, or undefined to leave it alone. */
export type RecordChange<Value> = (
  value: Value | null,
  view: RecordView<Value>,
) => Awaitable<Value | WithEffects<Value> | null | undefined>;

/**
 * Reads, updates and watches the records of one type. A record that fails its schema is logged. With `keepsUnreadable`, reading
 * or updating it throws `UnreadableRecord`. Otherwise it counts as absent, and stays until a write replaces it.
 */
export class Records<Value> {
  readonly #client: () => StateClient;
  readonly kind: string;
  readonly #type: RecordType<Value>;
  readonly #prefix: string;
  readonly #keepsUnreadable: boolean;
  #poll: RecordPoll<RecordView<Value>> | null = null;

  /** `client` is not called before the first request, because a connection gets its state store after its features. */
  constructor(client: () => StateClient, type: RecordType<Value>) {
    this.#client = client;
    this.kind = type.kind;
    this.#type = type;
    this.#prefix = type.prefix ?? '';
    this.#keepsUnreadable = type.keepsUnreadable ?? isTimerKind(type.kind);
  }

  get client(): StateClient {
    return this.#client();
  }

  get poll(): RecordPoll<RecordView<Value>> {
    const { waitable = { subject: 'record', queueOf: () => undefined } } = this.#type;
    return (this.#poll ??= new RecordPoll(
      this.client,
      (id, last) => this.findToWatch(id, last),
      waitable,
      this.#prefix,
    ));
  }

  nameOf(id: string): string {
    return this.#prefix + id;
  }

  async read(id: string, last?: RecordView<Value>): Promise<RecordView<Value>> {
    const view = await this.client.read(this.kind, this.nameOf(id), last?.record ?? undefined);
    return last?.record === view.record ? { ...last, now: view.now } : this.readableViewOf(view);
  }

  /** Reads by an id that may come from a URL. One that no job or batch can have could fail other reads of its request. */
  async find(id: string, last?: RecordView<Value>): Promise<RecordView<Value>> {
    return ID_PATTERN.test(id) ? this.read(id, last) : { now: 0, record: null, value: null };
  }

  protected findToWatch(id: string, last?: RecordView<Value>): Promise<RecordView<Value>> {
    return this.find(id, last);
  }

  /** Called when `update()` or `end()` has written a record. */
  protected onWritten?(id: string, view: RecordView<Value>): void;

  /** See `StateClient.update()`. The watchers of this process see the result at once. */
  async update(id: string, change: RecordChange<Value>, known?: StateView): Promise<RecordView<Value>> {
    let written: { readonly text: string; readonly value: Value } | undefined;
    const putFor = (value: Value | null): Awaitable<StatePut | null> =>
      value === null
        ? null
        : andThen(this.#type.storage(value, id), (storage) => {
            if (storage === null) return null;
            written = { text: this.#textOf(value), value };
            return putOf(uniqueText(), written.text, storage);
          });
    const encode = (current: StateView): Awaitable<StateChange> => {
      const view = this.readableViewOf(current);
      return andThen(change(view.value, view), (changed): Awaitable<StateChange> => {
        if (!(changed instanceof WithEffects)) return changed === undefined ? undefined : putFor(changed);
        const completion = async () => {
          const done = await changed.effects.completion?.();
          return done && { ...done, value: await putFor(done.value) };
        };
        return andThen(
          putFor(changed.value),
          (put) => put && { ...put, effects: { ...changed.effects, completion } },
        );
      });
    };
    const after = await this.client.update(this.kind, this.nameOf(id), encode, known);
    const { now, record } = after;
    const isOwn = written !== undefined && written.text === record?.value;
    const view = isOwn ? { now, record, value: written?.value ?? null } : this.viewOf(after);
    if (after !== known) this.#poll?.publish(id, view);
    if (isOwn) this.onWritten?.(id, view);
    return view;
  }

  /** Like `update()`, for a pure change that needs more than the record. Returns the facts of the attempt that counted. */
  async decide<Facts>(
    id: string,
    gather: (view: RecordView<Value>) => Awaitable<Facts>,
    change: (facts: Facts, view: RecordView<Value>) => ReturnType<RecordChange<Value>>,
    known?: StateView,
  ): Promise<{ facts: Facts; view: RecordView<Value> }> {
    let facts!: Facts;
    const view = await this.update(id, async (_, seen) => change((facts = await gather(seen)), seen), known);
    return { facts, view };
  }

  /** Like `update()`, and also returns what `change` returned in the attempt that counted. */
  async tryUpdate<Next extends Value | null | undefined>(
    id: string,
    change: (value: Value | null, view: RecordView<Value>) => Next,
  ): Promise<{ written: Next; view: RecordView<Value> }> {
    const decision = (seen: RecordView<Value>) => change(seen.value, seen);
    const { facts, view } = await this.decide(id, decision, (next) => next);
    return { written: facts, view };
  }

  /** The write that creates a record, unless it exists. Only such writes can be part of a transaction. */
  creationOf(id: string, value: Value, storage = this.#type.storage(value, id) as Storage): StateWrite {
    const put = putOf(NEW_VERSION, this.#textOf(value), storage);
    return { kind: this.kind, name: this.nameOf(id), ifVersion: null, put };
  }

  /** The write that replaces the record of a view. Like `creationOf()`, it needs a type whose storage is synchronous. */
  replacementOf(id: string, { record }: StateView, value: Value | null, version = uniqueText()): StateWrite {
    const storage = value === null ? null : (this.#type.storage(value, id) as Storage | null);
    const put = storage && putOf(version, this.#textOf(value as Value), storage);
    return { kind: this.kind, name: this.nameOf(id), ifVersion: record?.version ?? null, put };
  }

  holdOf(id: string, view: RecordView<Value>, value: Value, meanwhile: Value, version?: string): Hold {
    const putFor = (each: Value | null) => this.replacementOf(id, view, each).put;
    return {
      ...this.replacementOf(id, view, value, version),
      meanwhile: putFor(meanwhile) as StatePut,
      before: putFor(view.value),
    };
  }

  /** Changes a record at the end of a delivery: with its ack, or else now. Returns the value that it gets. */
  end(
    ack: AckCommit | undefined,
    id: string,
    change: (value: Value | null, view: StateView) => Value | null | undefined,
    known?: RecordView<Value>,
  ): Awaitable<RecordView<Value>> {
    // A guess that leads to no write would never be checked.
    if (ack === undefined || known === undefined)
      return this.update(id, change, known?.record ? known : undefined);
    const changed = change(known.value, known);
    const value = changed === undefined ? known.value : changed;
    const write = this.replacementOf(id, known, value);
    const viewAt = (now: number) => ({
      now,
      record: viewAfter(write.name, write.put, now).record,
      value: write.put && value,
    });
    ((write.put ?? write.ifVersion) === null ? ack.checks : ack.writes).push(write);
    ack.onApplied.push((now) => {
      const view = viewAt(now);
      this.#poll?.publish(id, view);
      this.onWritten?.(id, view);
    });
    return viewAt(known.now);
  }

  /** Deletes a record if it has this version. If that fails, the record expires or is due again. Never rejects. */
  async deleteIf(id: string, version: string, ack?: AckCommit): Promise<void> {
    const write = { kind: this.kind, name: this.nameOf(id), ifVersion: version, put: null };
    if (ack === undefined) await Promise.allSettled([this.client.write(write)]);
    else ack.writes.push(write);
  }

  /** Replaces a matching JSON record with a tombstone. It reads as absent, but a late write that creates the record conflicts with it. */
  async leaveTombstone(id: string, matches: (value: Value | null) => boolean, inMs: number): Promise<void> {
    await this.client.update(this.kind, this.nameOf(id), (view) =>
      matches(this.readableViewOf(view).value)
        ? putOf(uniqueText(), TOMBSTONE, { expires: { inMs } })
        : undefined,
    );
  }

  /** Returns a page of a group. */
  async list(group: string, limit: number, cursor?: string) {
    const page = await this.client.store.list(
      this.kind,
      group,
      cursor === undefined ? { limit } : { limit, cursor },
    );
    const views = page.records.map((record) => this.listedViewOf(record, page.now));
    return { views, cursor: page.cursor };
  }

  listedViewOf(record: StateRecord, now: number): RecordView<Value> & { readonly id: string } {
    return { id: record.name.slice(this.#prefix.length), ...this.viewOf({ now, record }) };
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
    await deleteInBatches(trimLimitOf(keep), (limit) =>
      this.client.store.trim(this.kind, group, { keep, limit }),
    );
  }

  /** Visits a whole group, one page at a time. It leaves out the unreadable records that are kept. */
  async forEach(group: string, visit: (id: string, view: RecordView<Value>) => unknown): Promise<void> {
    for await (const page of eachPage(({ cursor }) => this.list(group, PAGE_SIZE, cursor))) {
      const views = page.views.filter((view) => !this.#isKeptUnreadable(view));
      await Promise.all(views.map((view) => visit(view.id, view)));
    }
  }

  viewOf(view: StateView): RecordView<Value> {
    if ('value' in view) return view as RecordView<Value>;
    const { now, record } = view;
    return { now, record, value: record && this.#parse(record.value) };
  }

  /** Like `viewOf()`, but throws for an unreadable record that is kept. */
  readableViewOf(current: StateView): RecordView<Value> {
    const view = this.viewOf(current);
    if (view.record && this.#isKeptUnreadable(view)) throw new UnreadableRecord(this.kind, view.record.name);
    return view;
  }

  /** A guess from `newView()` has no value either, but was never written. */
  #isKeptUnreadable({ value, record }: RecordView<Value>): boolean {
    return (
      value === null && this.#keepsUnreadable && Boolean(record?.updatedAt) && record?.value !== TOMBSTONE
    );
  }

  #textOf(value: Value): string {
    return this.#type.isText ? String(value) : JSON.stringify(this.#type.stored?.(value) ?? value);
  }

  #parse(text: string): Value | null {
    if (text === TOMBSTONE && !this.#type.isText) return null;
    try {
      const value: unknown = this.#type.isText ? text : JSON.parse(text);
      if (v.is(this.#type.schema, value)) return this.#type.loaded?.(value as Value) ?? (value as Value);
    } catch {
      // The error would show a part of the record, which may hold a job's arguments.
    }
    this.client.warn(
      `A record of the kind "${this.kind}" is corrupt, or a newer version wrote it. Check whether another program ` +
        'writes to the state store.',
    );
    return null;
  }
}
