// The successes of a queue are its outcomes, and the records of the jobs that needed one. This file makes one group of the two,
// for every method of the state store that lists, counts or trims a group.
import {
  type BuiltInStateStore,
  compareStatePlaces,
  ID_PATTERN,
  type InMemoryStateStore,
  isInMemory,
  type Outcome,
  type OutcomeQuery,
  type OutcomeStore,
  type PageQuery,
  type PlacedQuery,
  type PlacedRecords,
  placeOfStateCursor,
  type Slice,
  stateCursorOf,
  type StatePage,
  type StatePlace,
  type StateRecord,
  type StateSnapshot,
} from '../../contract/index.js';
import { outcomeVersion, TOMBSTONE } from '../../state/index.js';
import { STATUS_KIND } from './job-record.js';
import { statusTextOf } from './lazy-status.js';

/** It follows every success, whose position is a negated time. */
const OLD_END: StatePlace = [1, '0'];

export interface SuccessSources {
  readonly store: BuiltInStateStore;
  readonly outcomes: OutcomeStore;
  /** Returns the queue whose successes a group of statuses lists, if this backend has that queue. */
  queueOfSuccesses(group: string): string | undefined;
}

interface List {
  readonly group: string;
  readonly queue: string;
}

/** A success in the order of its list. It has an outcome unless it is a record. */
interface Entry {
  readonly place: StatePlace;
  readonly outcome?: Outcome;
}

/** The successes at the old end of a list, beyond those that it keeps. */
interface Excess {
  readonly outcomes: readonly Outcome[];
  /** How many records are among them, and how many other records the list has. */
  readonly records: { readonly limit: number; readonly keep: number };
}

export function recordOfOutcome(outcome: Outcome, value = statusTextOf(outcome)): StateRecord {
  return { name: outcome.id, version: outcomeVersion(outcome.queue), value, updatedAt: outcome.finishedAt };
}

/** A group has the newest position first, but the lowest name. Outcomes have one order for both, so their ids are inverted. */
function placeOfOutcome({ finishedAt, id }: Outcome): StatePlace {
  return [-finishedAt, inverted(id)];
}

function inverted(id: string): string {
  return (BigInt(`0x${id}`) ^ (2n ** 128n - 1n)).toString(16).padStart(32, '0');
}

function afterPlace(place: StatePlace | undefined): OutcomeQuery['after'] {
  return place && { finishedAt: -place[0], id: inverted(ID_PATTERN.test(place[1]) ? place[1] : '0') };
}

function inOrder<Item extends { readonly place: StatePlace }>(items: Item[], isReversed: boolean): Item[] {
  return items.sort((a, b) => (isReversed ? -1 : 1) * compareStatePlaces(a.place, b.place));
}

function merged(places: readonly StatePlace[], outcomes: readonly Outcome[], isReversed: boolean): Entry[] {
  const entries = outcomes.map((outcome) => ({ place: placeOfOutcome(outcome), outcome }));
  return inOrder<Entry>([...places.map((place) => ({ place })), ...entries], isReversed);
}

export class SuccessLists {
  readonly #store: BuiltInStateStore;
  readonly #outcomes: OutcomeStore;
  readonly #queueOf: SuccessSources['queueOfSuccesses'];

  constructor({ store, outcomes, queueOfSuccesses }: SuccessSources) {
    this.#store = store;
    this.#outcomes = outcomes;
    this.#queueOf = queueOfSuccesses;
  }

  /** Each passes any other group on to the store. */
  methods(): Partial<InMemoryStateStore> {
    const store = this.#store as InMemoryStateStore;
    const route =
      <Rest extends unknown[], Result>(
        own: (list: List, ...rest: Rest) => Promise<Result>,
        other: (kind: string, group: string, ...rest: Rest) => Promise<Result>,
      ) =>
      (kind: string, group: string, ...rest: Rest): Promise<Result> => {
        const queue = kind === STATUS_KIND ? this.#queueOf(group) : undefined;
        return queue === undefined ? other(kind, group, ...rest) : own.call(this, { group, queue }, ...rest);
      };
    return {
      list: route(this.#list, (...args) => store.list(...args)),
      listPlaced: route(this.#listPlaced, (...args) => store.listPlaced(...args)),
      listSlice: route(this.#listSlice, (...args) => store.listSlice(...args)),
      count: route(this.#count, (...args) => store.count(...args)),
      trim: route(this.#trim, (...args) => store.trim(...args)),
      ...(isInMemory(store) && {
        listExcess: route(this.#listExcess, (...args) => store.listExcess(...args)),
      }),
      ...(store.countGroups && { countGroups: (...args) => this.#countGroups(...args) }),
    };
  }

  async #list(list: List, { limit, cursor }: PageQuery): Promise<StatePage> {
    const after = cursor === undefined ? undefined : placeOfStateCursor(cursor);
    const { items, next } = await this.#listPlaced(list, { after, limit: limit + 1 }, false);
    const last = items.length > limit ? items[limit - 1]?.place : next;
    return {
      now: items[0]?.item.now ?? Date.now(),
      records: items.slice(0, limit).map(({ item }) => item.record),
      cursor: last ? stateCursorOf(last) : null,
    };
  }

  async #listPlaced({ group, queue }: List, query: PlacedQuery, isReversed: boolean): Promise<PlacedRecords> {
    const { after, limit } = query;
    const [records, { now, records: outcomes }] = await Promise.all([
      this.#store.listPlaced(STATUS_KIND, group, query, isReversed),
      this.#outcomes.list(queue, { isNewestFirst: !isReversed, after: afterPlace(after), limit }),
    ]);
    const lastOutcome = outcomes[limit - 1];
    const ends = [records.next, lastOutcome && placeOfOutcome(lastOutcome)].flatMap((place) =>
      place ? { place } : [],
    );
    const names = new Set(records.items.map(({ item }) => item.record.name));
    const ofOutcomes = outcomes
      .filter(({ id, expiresAt }) => expiresAt > now && !names.has(id))
      .map((outcome) => ({
        item: { now, record: recordOfOutcome(outcome) },
        place: placeOfOutcome(outcome),
      }));
    // Beyond the end of a full page, the other list may have gaps. A stable sort puts that end after the item at its place.
    const all = inOrder([...records.items, ...ofOutcomes, ...ends], isReversed);
    const firstEnd = all.findIndex((each) => !('item' in each));
    const items = all.slice(0, Math.min(firstEnd < 0 ? Infinity : firstEnd, limit)) as PlacedRecords['items'];
    return { items, next: (items[limit - 1] ?? all[firstEnd])?.place ?? null };
  }

  async #listSlice({ group, queue }: List, slice: Slice): Promise<StateSnapshot<StateRecord | null>> {
    const { offset, limit, isReversed } = slice;
    const listing = { isNewestFirst: !isReversed, isBrief: true };
    if ((await this.#outcomes.list(queue, { ...listing, limit: 1 })).records.length === 0)
      return this.#store.listSlice(STATUS_KIND, group, slice);
    const reach = { after: undefined, limit: offset + limit };
    const places = await this.#store.listPlaces(STATUS_KIND, group, reach, isReversed);
    // So many outcomes precede the slice, even if all those records do too.
    const skipped = Math.max(offset - places.length, 0);
    const briefs = await this.#outcomes.list(queue, {
      ...listing,
      offset: skipped,
      limit: reach.limit - skipped,
    });
    const entries = merged(places, briefs.records, isReversed).slice(offset - skipped, reach.limit - skipped);
    const [found, stored] = await Promise.all([
      this.#outcomes.find(entries.flatMap(({ outcome }) => outcome?.id ?? [])),
      this.#store.read(
        STATUS_KIND,
        entries.flatMap(({ outcome, place }) => (outcome ? [] : place[1])),
      ),
    ]);
    const outcomes = found.records.map((each) => (each && 'value' in each ? each : null)).values();
    const records = stored.records.values();
    const recordOf = ({ outcome: brief }: Entry): StateRecord | null => {
      if (brief === undefined) return records.next().value ?? null;
      const outcome = outcomes.next().value;
      return outcome && outcome.expiresAt > found.now ? recordOfOutcome(outcome) : null;
    };
    return { now: stored.now, records: entries.map(recordOf) };
  }

  async #count(list: List, before?: StatePlace): Promise<number> {
    const [records, outcomes] = await this.#counts(list, before);
    return records + outcomes;
  }

  #counts({ group, queue }: List, before?: StatePlace): Promise<[records: number, outcomes: number]> {
    const store = this.#store as InMemoryStateStore;
    return Promise.all([store.count(STATUS_KIND, group, before), this.#outcomes.count([queue])]);
  }

  async #countGroups(kind: string, groups: readonly string[], most: number): Promise<number> {
    const queues = kind === STATUS_KIND ? groups.flatMap((group) => this.#queueOf(group) ?? []) : [];
    const [records = 0, outcomes] = await Promise.all([
      this.#store.countGroups?.(kind, groups, most),
      queues.length === 0 ? 0 : this.#outcomes.count(queues, most),
    ]);
    return Math.min(records + outcomes, most);
  }

  async #trim(
    list: List,
    { keep, limit }: { readonly keep: number; readonly limit: number },
  ): Promise<number> {
    const { group, queue } = list;
    if ((await this.#outcomes.count([queue], 1)) === 0)
      return this.#store.trim(STATUS_KIND, group, { keep, limit });
    const { outcomes, records } = await this.#excessOf(list, keep, { after: undefined, limit });
    await this.#outcomes.remove(
      queue,
      outcomes.map(({ id }) => id),
    );
    return outcomes.length + (records.limit === 0 ? 0 : await this.#store.trim(STATUS_KIND, group, records));
  }

  /** The caller reads a value only to spare a job with its own retention. No outcome has one, so their values are left out. */
  async #listExcess(list: List, keep: number, query: PlacedQuery): Promise<PlacedRecords> {
    const { outcomes, records } = await this.#excessOf(list, keep, query);
    const store = this.#store as InMemoryStateStore;
    const part = { after: query.after, limit: records.limit };
    const stored =
      part.limit === 0 ? null : await store.listExcess(STATUS_KIND, list.group, records.keep, part);
    const ofOutcomes = outcomes.map((outcome) => ({
      item: { now: 0, record: recordOfOutcome(outcome, TOMBSTONE) },
      place: placeOfOutcome(outcome),
    }));
    // The caller continues after `next`, so that must not pass a record which was not read.
    const next = stored?.next ?? (ofOutcomes.length > 0 ? (query.after ?? OLD_END) : null);
    return { items: inOrder([...(stored?.items ?? []), ...ofOutcomes], true), next };
  }

  /**
   * Another worker may trim the list at the same time. The count is then too high for the places that are read after it, which
   * would delete too many. So the old end must be the same before the count and after it.
   */
  async #excessOf(list: List, keep: number, { after, limit: most }: PlacedQuery): Promise<Excess> {
    const none = { outcomes: [], records: { limit: 0, keep } };
    const [oldestPlaces, oldestOutcomes] = await this.#oldEnd(list, { after, limit: 1 });
    const [recordCount, outcomeCount] = await this.#counts(list, after);
    const limit = Math.min(recordCount + outcomeCount - keep, most);
    if (limit <= 0) return none;
    const [places, briefs] = await this.#oldEnd(list, { after, limit });
    if (places[0]?.[1] !== oldestPlaces[0]?.[1] || briefs[0]?.id !== oldestOutcomes[0]?.id) return none;
    const excess = merged(places, briefs, true).slice(0, limit);
    const outcomes = excess.flatMap(({ outcome }) => outcome ?? []);
    const ofRecords = excess.length - outcomes.length;
    return { outcomes, records: { limit: ofRecords, keep: Math.max(recordCount - ofRecords, 0) } };
  }

  /** Returns the oldest places of records, and the oldest outcomes without their values. */
  #oldEnd({ group, queue }: List, query: PlacedQuery): Promise<[StatePlace[], readonly Outcome[]]> {
    const briefs = this.#outcomes.list(queue, { isNewestFirst: false, isBrief: true, limit: query.limit });
    return Promise.all([
      this.#store.listPlaces(STATUS_KIND, group, query, true),
      briefs.then(({ records }) => records),
    ]);
  }
}
