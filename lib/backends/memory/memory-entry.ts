import type { HeaderChanges, JobHeader } from '../../contract/index.js';
import { BinaryHeap } from '../../internal/binary-heap.js';

/** A job of the memory backend. `seq` orders jobs of equal rank, and is kept when the job is released. */
export interface MemoryEntry {
  readonly id: string;
  readonly queue: string;
  readonly body: string;
  group?: string | undefined;
  seq: number;
  /** Null when the header is unreadable, which only a test can cause. */
  header: JobHeader | null;
  /** Counts deliveries and requeues. A receipt is valid while it has the same serial. */
  serial: number;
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

export function changeHeader(entry: MemoryEntry, changes: HeaderChanges): void {
  entry.serial += 1;
  if (entry.header !== null) entry.header = { ...entry.header, ...changes, serial: entry.serial };
}

function before(a: MemoryEntry, b: MemoryEntry): boolean {
  const rankA = rankOf(a);
  const rankB = rankOf(b);
  return rankA === rankB ? a.seq < b.seq : rankA > rankB;
}

/**
 * Ready jobs, ordered by rank and then `seq`. Most arrive in that order and go into a list, which costs O(1). Only those
 * that overtake another job go into a heap.
 */
export class ReadyJobs {
  /** The list is two stacks: its first jobs in reverse, and those added since. */
  #front: MemoryEntry[] = [];
  #back: MemoryEntry[] = [];
  readonly #overtaking = new BinaryHeap(before);

  get size(): number {
    return this.#front.length + this.#back.length + this.#overtaking.size;
  }

  push(entry: MemoryEntry): void {
    const last = this.#back.at(-1) ?? this.#front[0];
    if (last !== undefined && before(entry, last)) this.#overtaking.push(entry);
    else this.#back.push(entry);
  }

  pop(): MemoryEntry | undefined {
    if (this.#front.length === 0) this.#front = this.#back.splice(0).toReversed();
    const first = this.#front.at(-1);
    const other = this.#overtaking.peek();
    const overtakes = other !== undefined && (first === undefined || before(other, first));
    return overtakes ? this.#overtaking.pop() : this.#front.pop();
  }

  /** In no particular order. */
  values(): readonly MemoryEntry[] {
    return [...this.#front, ...this.#back, ...this.#overtaking.values()];
  }

  /** Removes and returns all jobs, in no particular order. */
  drain(): readonly MemoryEntry[] {
    return [...this.#front.splice(0), ...this.#back.splice(0), ...this.#overtaking.drain()];
  }

  /** Removes a job from any position, in O(n). */
  remove(entry: MemoryEntry): boolean {
    const { size } = this;
    this.#front = this.#front.filter((other) => other !== entry);
    this.#back = this.#back.filter((other) => other !== entry);
    return this.size < size || this.#overtaking.remove(entry);
  }
}
