import {
  type BrowsePage,
  type BrowseQuery,
  type HeaderChanges,
  type JobState,
  type NewJob,
  pageOf,
  placeOfCursor,
  type QueueCounts,
  type StoredJob,
} from '../../contract/index.js';
import { BinaryHeap } from '../../internal/binary-heap.js';
import { changeHeader, type MemoryEntry, ReadyJobs } from './memory-entry.js';

/** One queue, with its ready, delayed and reserved jobs. */
export class MemoryQueue {
  readonly #ready = new ReadyJobs();
  readonly #delayed = new BinaryHeap<MemoryEntry>((a, b) => a.dueAt < b.dueAt);
  readonly #reserved = new Set<MemoryEntry>();
  readonly #keys = new Map<string, MemoryEntry>();
  /** No lease ends before this time, so most polls need not check the reservations. */
  #nextExpiry = Infinity;
  paused = false;

  get empty(): boolean {
    return this.#ready.size + this.#delayed.size + this.#reserved.size === 0;
  }

  /** When the next job is due. It is in the past while a job is ready, and `Infinity` when no job will be. */
  get nextDueAt(): number {
    if (this.paused) return Infinity;
    if (this.#ready.size > 0) return -Infinity;
    return Math.min(this.#nextExpiry, this.#delayed.peek()?.dueAt ?? Infinity);
  }

  holdsKey(key: string | null): boolean {
    return key !== null && this.#keys.has(key);
  }

  add(job: NewJob, seq: number, now: number): void {
    const entry: MemoryEntry = {
      id: job.id,
      queue: job.queue,
      body: job.body,
      seq,
      header: job.header,
      serial: 0,
      state: 'ready',
      dueAt: now,
    };
    this.#holdKey(entry);
    this.#place(entry, now, job.delaySeconds);
  }

  /** Puts a failed job back as if it had just been pushed. Its serial keeps counting. */
  restore(entry: MemoryEntry, seq: number, now: number): void {
    entry.seq = seq;
    const priority = entry.header?.priority ?? 0;
    changeHeader(entry, { attempts: 0, deferrals: 0, graceRounds: 0, rank: priority });
    this.#holdKey(entry);
    this.#place(entry, now, 0);
  }

  /** Makes due jobs and jobs with expired leases ready. An expired lease counts as an attempt. */
  promoteDue(now: number): void {
    for (let due = this.#delayed.peek(); due !== undefined && due.dueAt <= now; due = this.#delayed.peek()) {
      this.#delayed.pop();
      due.state = 'ready';
      this.#ready.push(due);
    }
    if (this.#nextExpiry > now) return;
    this.#nextExpiry = Infinity;
    for (const entry of this.#reserved) {
      if (entry.dueAt <= now) this.#reclaim(entry);
      else this.#nextExpiry = Math.min(this.#nextExpiry, entry.dueAt);
    }
  }

  /** Reserves the first ready job. The caller must then call `lease()`. */
  take(): MemoryEntry | undefined {
    const entry = this.#ready.pop();
    if (entry === undefined) return undefined;
    const priority = entry.header?.priority;
    // A deferred job goes first only once.
    changeHeader(entry, priority === undefined ? {} : { rank: priority });
    entry.state = 'reserved';
    this.#reserved.add(entry);
    return entry;
  }

  lease(entry: MemoryEntry, now: number, seconds: number): void {
    entry.dueAt = now + seconds * 1_000;
    this.#nextExpiry = Math.min(this.#nextExpiry, entry.dueAt);
  }

  requeue(entry: MemoryEntry, changes: HeaderChanges, now: number, delaySeconds: number): void {
    this.#reserved.delete(entry);
    changeHeader(entry, changes);
    this.#place(entry, now, delaySeconds);
  }

  /** Removes a reserved job. */
  remove(entry: MemoryEntry): void {
    this.#reserved.delete(entry);
    this.#drop(entry);
  }

  /** All jobs, in no particular order. */
  entries(): readonly MemoryEntry[] {
    return [...this.#ready.values(), ...this.#delayed.values(), ...this.#reserved];
  }

  /** Removes a ready or delayed job. Returns false for any other job. */
  discard(entry: MemoryEntry): boolean {
    if (!this.#ready.remove(entry) && !this.#delayed.remove(entry)) return false;
    this.#drop(entry);
    return true;
  }

  /** Makes a delayed job ready. Returns false for any other job. */
  promote(entry: MemoryEntry, now: number): boolean {
    if (!this.#delayed.remove(entry)) return false;
    this.#place(entry, now, 0);
    return true;
  }

  /** Removes ready and delayed jobs, and returns how many. */
  clear(): number {
    const removed = [...this.#ready.drain(), ...this.#delayed.drain()];
    for (const entry of removed) this.#drop(entry);
    return removed.length;
  }

  /** The cursor is the `seq` of the last job on the page. */
  list({ state, limit, cursor }: BrowseQuery, now: number): BrowsePage {
    const after = placeOfCursor(cursor, 0);
    const found = this.entries()
      .filter((entry) => entry.seq > after && stateOf(entry, now) === state)
      .toSorted((a, b) => a.seq - b.seq);
    return pageOf(
      found,
      limit,
      (entry) => storedJob(entry, now),
      ({ seq }) => seq,
    );
  }

  count(now: number): QueueCounts {
    const counts = { ready: 0, delayed: 0, reserved: 0 };
    let oldest = Infinity;
    for (const entry of this.entries()) {
      const state = stateOf(entry, now);
      counts[state] += 1;
      if (state === 'ready') oldest = Math.min(oldest, entry.dueAt);
    }
    return {
      ...counts,
      failed: null,
      oldestReadySeconds: oldest === Infinity ? null : Math.max(0, (now - oldest) / 1_000),
      paused: this.paused,
    };
  }

  #reclaim(entry: MemoryEntry): void {
    this.#reserved.delete(entry);
    const attempts = entry.header?.attempts;
    // An invalid count is left alone. Adding to it could make it valid, and the decoder would then accept it.
    const counts = attempts !== undefined && Number.isInteger(attempts) && attempts >= 0;
    changeHeader(entry, counts ? { attempts: attempts + 1 } : {});
    entry.state = 'ready';
    this.#ready.push(entry);
  }

  #place(entry: MemoryEntry, now: number, delaySeconds: number): void {
    entry.dueAt = now + Math.ceil(delaySeconds * 1_000);
    entry.state = delaySeconds > 0 ? 'delayed' : 'ready';
    (delaySeconds > 0 ? this.#delayed : this.#ready).push(entry);
  }

  #holdKey(entry: MemoryEntry): void {
    const key = entry.header?.uniqueKey ?? null;
    if (key !== null) this.#keys.set(key, entry);
  }

  #drop(entry: MemoryEntry): void {
    entry.state = 'gone';
    const key = entry.header?.uniqueKey ?? null;
    if (key !== null && this.#keys.get(key) === entry) this.#keys.delete(key);
  }
}

/** A due delayed job and an expired reservation count as ready. */
function stateOf(entry: MemoryEntry, now: number): JobState {
  return entry.state === 'ready' || entry.dueAt <= now ? 'ready' : (entry.state as JobState);
}

export function storedJob(entry: MemoryEntry, now: number): StoredJob {
  const state = stateOf(entry, now);
  const { id, queue, header, body, dueAt } = entry;
  return { id, queue, state, header, body, dueAt: state === 'ready' ? null : new Date(dueAt) };
}
