import { Heap } from 'heap-js';
import type { HeaderChanges, JobHeader, NewBody } from '../../contract/index.js';

/** A job of the memory backend. `seq` orders jobs of equal rank, and is kept when the job is released. */
export interface MemoryEntry {
  readonly id: string;
  readonly queue: string;
  readonly body: string;
  group?: string | undefined;
  seq: number;
  /** When the job was pushed, or retried by an operator. */
  storedAt: number;
  /** Null when the header is unreadable, which only a test can cause. */
  header: JobHeader | null;
  /** Counts deliveries and requeues. A receipt is valid while it has the same serial. */
  serial: number;
  /** See `ClaimedMessage`. */
  claim: string | null;
  state: 'ready' | 'delayed' | 'reserved' | 'gone';
  /** When the job became ready, becomes ready or loses its lease, depending on `state`. In milliseconds. */
  dueAt: number;
}

/** Identifies one delivery: the entry, and its serial at the reserve. */
export interface MemoryReceipt {
  readonly entry: MemoryEntry;
  readonly serial: number;
  readonly reservedAt: number;
}

/** An unreadable header counts as rank 0. */
function rankOf(entry: MemoryEntry): number {
  const rank: unknown = entry.header?.rank;
  return typeof rank === 'number' ? rank : 0;
}

export function changeHeader(entry: MemoryEntry, changes: HeaderChanges, step = 1): void {
  entry.serial += step;
  if (entry.header !== null) entry.header = { ...entry.header, ...changes, serial: entry.serial };
}

export function withNewBody(entry: MemoryEntry, { v, body }: NewBody): MemoryEntry {
  return { ...entry, body, header: entry.header && { ...entry.header, v } };
}

function compare(a: MemoryEntry, b: MemoryEntry): number {
  return rankOf(b) - rankOf(a) || a.seq - b.seq;
}

/** Holds jobs in some order. */
interface Line extends Pick<Heap<MemoryEntry>, 'length' | 'peek' | 'pop' | 'toArray' | 'clear'> {
  push(entry: MemoryEntry): void;
}

/**
 * Ordered by rank and then `seq`. Most jobs arrive in that order and go into a list, which costs O(1). Only those that
 * overtake another job go into a heap.
 */
class RankedLine implements Line {
  /** The list is two stacks: its first jobs in reverse, and those added since. */
  #front: MemoryEntry[] = [];
  #back: MemoryEntry[] = [];
  readonly #overtaking = new Heap(compare);

  get length(): number {
    return this.#front.length + this.#back.length + this.#overtaking.length;
  }

  push(entry: MemoryEntry): void {
    const last = this.#back.at(-1) ?? this.#front[0];
    if (last !== undefined && compare(entry, last) < 0) this.#overtaking.push(entry);
    else this.#back.push(entry);
  }

  peek(): MemoryEntry | undefined {
    if (this.#front.length === 0) this.#front = this.#back.splice(0).toReversed();
    const first = this.#front.at(-1);
    const other = this.#overtaking.peek();
    return other !== undefined && (first === undefined || compare(other, first) < 0) ? other : first;
  }

  pop(): MemoryEntry | undefined {
    return this.peek() === this.#front.at(-1) ? this.#front.pop() : this.#overtaking.pop();
  }

  toArray(): MemoryEntry[] {
    return [...this.#front.toReversed(), ...this.#back, ...this.#overtaking.toArray()];
  }

  clear(): void {
    this.#front = [];
    this.#back = [];
    this.#overtaking.clear();
  }
}

/** Removes a job without a search: the job stays in the line and is skipped. */
class WaitingJobs {
  readonly #line: Line;
  #removed: Set<MemoryEntry> | null = null;

  constructor(line: Line) {
    this.#line = line;
  }

  get size(): number {
    return this.#line.length - (this.#removed?.size ?? 0);
  }

  push(entry: MemoryEntry): void {
    this.#line.push(entry);
  }

  peek(): MemoryEntry | undefined {
    this.#skipRemoved();
    return this.#line.peek();
  }

  pop(): MemoryEntry | undefined {
    this.#skipRemoved();
    return this.#line.pop();
  }

  /** In no particular order. */
  values(): readonly MemoryEntry[] {
    return this.#line.toArray().filter((entry) => this.#removed?.has(entry) !== true);
  }

  /** The entry must be here. It must not be pushed again, and its place in the order must not change. */
  remove(entry: MemoryEntry): void {
    const removed = (this.#removed ??= new Set()).add(entry);
    if (removed.size <= this.size) return;
    const kept = this.values();
    this.#removed = null;
    this.#line.clear();
    for (const other of kept) this.#line.push(other);
  }

  #skipRemoved(): void {
    while (this.#removed?.delete(this.#line.peek() as MemoryEntry) === true) this.#line.pop();
  }
}

export class ReadyJobs extends WaitingJobs {
  constructor() {
    super(new RankedLine());
  }
}

export class DelayedJobs extends WaitingJobs {
  constructor() {
    super(new Heap<MemoryEntry>((a, b) => a.dueAt - b.dueAt));
  }
}
