import { hash } from 'node:crypto';
import {
  type BrowsePage,
  type BrowseQuery,
  type JobList,
  type JobSearch,
  type JobState,
  pageOf,
  type PlacedPage,
  placedPage,
  type PlacedQuery,
  placeOfCursor,
  type Reservation,
  type Slice,
  type StoredJob,
} from '../../contract/index.js';
import { Batchers } from '../../internal/batcher.js';
import type { Argument } from './connection.js';
import type { Keyspace } from './keyspace.js';
import { readMember } from './member.js';
import { RedisReceipt } from './receipt.js';
import { SharedScans } from './shared-scans.js';

/** How many values of each key a search for the `newest` jobs scans. */
const NEWEST = 2_000;

/** How many values of each key `locateJob()` scans, and how many it reads on each side of the place that it expects. */
const THOROUGH = { depth: 50_000, neighbours: 3_000 };
export const QUICK = { depth: 1_000, neighbours: 200 };
const NEIGHBOURS_PAGE = 200;

/** The server does nothing else while a script runs. */
export const IDS_PER_SCRIPT = 100;

/** A scan can miss a job without a locator that a worker moves meanwhile. A key whose job was deleted by hand is never found. */
const MOST_SCANS_FOR_KEY = 5;

/** The result of scripts/browse.lua. */
type Pages = (Buffer | null)[][];

/** The result of scripts/find-job.lua. */
type Found = number | [state: Buffer, member: Buffer, dueAt: Buffer, largeBody: Buffer, token?: Buffer];

/**
 * The cursor is an offset, so a job that moves between two pages may be listed twice or missed. Among ready jobs, it has a
 * second offset for the keyed and tracked ones.
 */
export async function listJobs(keyspace: Keyspace, query: BrowseQuery): Promise<BrowsePage> {
  const { queue, state, limit } = query;
  const [, first = query.cursor, second] = /^(\d+)-(\d+)$/.exec(query.cursor ?? '') ?? [];
  const [skip, merged] = [placeOfCursor(first, 0), placeOfCursor(second, 0)];
  const [reply = []] = await keyspace.run<Pages>('browse', queue, [state, skip, limit + 1, merged]);
  const found = jobsIn(reply, queue, state);
  const cursorAfter = (index: number): string => {
    const mergedSoFar = state === 'ready' ? Number(reply[3 * index + 1]) : 0;
    return `${skip + index + 1}${mergedSoFar > 0 ? `-${mergedSoFar}` : ''}`;
  };
  const { jobs, cursor } = pageOf([...found.keys()], limit, (index) => found[index] ?? [], cursorAfter);
  return { jobs: jobs.flat(), cursor };
}

export async function sliceJobs(
  keyspace: Keyspace,
  queue: string,
  lists: readonly JobList[],
  slice: Slice,
): Promise<StoredJob[][]> {
  const { offset, limit, isReversed } = slice;
  const names = lists.map((list) => (list === 'ready' ? 'usual' : list)).join(' ');
  const pages = await keyspace.run<Pages>('browse', queue, [
    names,
    offset,
    limit,
    isReversed ? 'end' : 'start',
  ]);
  return lists.map((list, index) => {
    const jobs = jobsIn(pages[index] ?? [], queue, list === 'low' ? 'ready' : list);
    return (isReversed ? jobs.toReversed() : jobs).flat();
  });
}

/** The result of scripts/newest.lua. */
type Newest = [
  mayHaveGaps: number,
  ...jobs: [micros: number, name: Buffer, member: Buffer, dueAt: Buffer, largeBody: Buffer][],
];

export async function newestJobs(
  keyspace: Keyspace,
  queue: string,
  state: JobState,
  { after = [Number.MAX_SAFE_INTEGER, ''], limit }: PlacedQuery,
): Promise<PlacedPage<StoredJob>> {
  const [mayHaveGaps, ...found] = await keyspace.run<Newest>('newest', queue, [state, limit, ...after]);
  const jobs = found.map(([micros, name, member, dueAt, largeBody]) => ({
    item: storedJobOf(queue, state, member, dueAt, largeBody),
    place: [Number(micros), String(name)] as const,
    at: Math.floor(micros / 1_000),
  }));
  return { ...placedPage(jobs, limit), mayHaveGaps: mayHaveGaps === 1 };
}

function jobsIn(reply: readonly (Buffer | null)[], queue: string, state: JobState): StoredJob[][] {
  return Array.from({ length: reply.length / 3 }, (_, index) => {
    const [member, dueAt, largeBody] = reply.slice(3 * index, 3 * index + 3);
    // A script that stopped between two writes can leave a token without a job.
    return member ? [storedJobOf(queue, state, member, dueAt, largeBody)] : [];
  });
}

interface JobQuery {
  readonly queue: string;
  readonly id: string;
  readonly search?: JobSearch | number | undefined;
  readonly scans?: SharedScans;
}

/** Runs a script that includes scripts/parts/search.lua, until it returns something other than a cursor. */
export async function runOnJob<Reply = number>(
  keyspace: Keyspace,
  script: 'findJob' | 'removeJob' | 'rescheduleJob',
  { queue, id, search, scans }: JobQuery,
  args: readonly Argument[] = [],
): Promise<Reply> {
  const depth = typeof search === 'number' ? search : search === 'newest' ? NEWEST : '';
  for (let cursor = '', page = 1; ; page += 1) {
    const reply = await keyspace.run<Reply | Buffer>(script, queue, [id, depth, cursor, ...args]);
    if (!Buffer.isBuffer(reply)) return reply;
    cursor = String(reply);
    if (scans && page === 1 && depth === '') cursor = await scans.skipAhead(queue, { id, cursor });
  }
}

export async function findJob(keyspace: Keyspace, query: JobQuery): Promise<StoredJob | null> {
  return jobOf(query.queue, await runOnJob<Found>(keyspace, 'findJob', query, ['']));
}

export async function findReservation(
  keyspace: Keyspace,
  queue: string,
  id: string,
): Promise<Reservation | null> {
  const found = await runOnJob<Found>(keyspace, 'findJob', { queue, id }, ['']);
  const job = jobOf(queue, found);
  const token = typeof found === 'number' ? undefined : found[4];
  return job && token ? { job, receipt: new RedisReceipt(queue, String(token)) } : null;
}

/** Finds and removes jobs by id. A queue's calls of one tick share a script, and only the jobs that it misses are searched for. */
export class SingleJobs {
  readonly #keyspace: Keyspace;
  readonly #scans: SharedScans;
  readonly #lookups = this.#sharing<Found>('findLocated');
  readonly #removals = this.#sharing<number>('removeLocated');
  readonly #holders = new Batchers<string, Buffer>((queue) => ({
    maxCount: IDS_PER_SCRIPT,
    send: (keys) => this.#keyspace.run<Buffer[]>('keyHolders', queue, keys),
  }));

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
    this.#scans = new SharedScans(keyspace);
  }

  async find(queue: string, id: string, search?: JobSearch): Promise<StoredJob | null> {
    const located = await this.#lookups.of(queue).add(id);
    return located
      ? jobOf(queue, located)
      : findJob(this.#keyspace, { queue, id, search, scans: this.#scans });
  }

  async keyHolder(queue: string, uniqueKey: string): Promise<string | null> {
    return String(await this.#holders.of(queue).add(uniqueKey)) || null;
  }

  /** Returns the result of scripts/remove-job.lua. */
  async remove(queue: string, id: string, search?: JobSearch): Promise<number> {
    return (
      (await this.#removals.of(queue).add(id)) || runOnJob(this.#keyspace, 'removeJob', { queue, id, search })
    );
  }

  #sharing<Reply>(script: 'findLocated' | 'removeLocated') {
    return new Batchers<string, Reply | 0>((queue) => ({
      maxCount: IDS_PER_SCRIPT,
      send: async (ids) =>
        ids.length === 1 ? [0] : this.#keyspace.run<Reply[]>(script, queue, ['', '', '', ...ids]),
    }));
  }
}

/** Ids begin with the time of their push, so a binary search finds most jobs of a backlog that is too long to scan. */
export async function locateJob(
  keyspace: Keyspace,
  queue: string,
  id: string,
  { depth, neighbours } = THOROUGH,
): Promise<StoredJob | null | undefined> {
  const found = await findJob(keyspace, { queue, id, search: depth });
  if (found !== null) return found;
  const [ready = 0, delayed = 0, reserved = 0] = await keyspace.run<number[]>('count', queue);
  if (ready + delayed + reserved <= depth) return null;
  const read = async (offset: number, limit: number) =>
    (await listJobs(keyspace, { queue, state: 'ready', limit, cursor: String(offset) })).jobs;
  let [low, high] = [0, ready];
  while (high - low > NEIGHBOURS_PAGE) {
    const middle = Math.floor((low + high) / 2);
    const [job] = await read(middle, 1);
    if (job !== undefined && job.id < id) low = middle;
    else high = middle;
  }
  for (let distance = 0, reach = neighbours; distance <= reach; distance += NEIGHBOURS_PAGE) {
    const offsets = [low + distance, low - distance - NEIGHBOURS_PAGE].filter(
      (offset) => offset > -NEIGHBOURS_PAGE && offset < ready,
    );
    const pages = await Promise.all(offsets.map((offset) => read(Math.max(0, offset), NEIGHBOURS_PAGE)));
    const job = pages.flat().find((each) => each.id === id);
    if (job !== undefined) return job;
    // The ids of one millisecond are in no order, and a large push has thousands.
    reach = pages.flat().some((each) => each.id.startsWith(id.slice(0, 12))) ? THOROUGH.depth : neighbours;
  }
  return undefined;
}

export async function findByKey(
  keyspace: Keyspace,
  queue: string,
  uniqueKey: string,
): Promise<StoredJob | null> {
  for (let scans = 1; ; scans += 1) {
    const found = await runOnJob<Found>(keyspace, 'findJob', { queue, id: '' }, [uniqueKey]);
    if (found !== -1 || scans === MOST_SCANS_FOR_KEY) return jobOf(queue, found);
  }
}

export function jobOf(queue: string, found: Found): StoredJob | null {
  if (typeof found === 'number') return null;
  const [state, member, dueAt, largeBody] = found;
  return storedJobOf(queue, String(state) as JobState, member, dueAt, largeBody);
}

export function storedJobOf(
  queue: string,
  state: JobState,
  member: Buffer,
  dueAt: unknown,
  largeBody: unknown,
): StoredJob {
  const { id, header, body } = readMember(member, largeBody);
  return {
    // A malformed member has no id, so its hash is used.
    id: id === '' ? hash('sha256', member).slice(0, 32) : id,
    queue,
    state,
    header,
    body,
    dueAt: state === 'ready' ? null : new Date(Number(String(dueAt))),
  };
}
