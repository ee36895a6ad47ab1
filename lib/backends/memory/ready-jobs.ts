import { BinaryHeap } from './binary-heap.js';
import { type MemoryEntry, rankOf } from './memory-entry.js';

function before(a: MemoryEntry, b: MemoryEntry): boolean {
  const rankA = rankOf(a);
  const rankB = rankOf(b);
  return rankA === rankB ? a.seq < b.seq : rankA > rankB;
}

/**
 * Jobs in order of rank and place. Most come in that order and stand in a line, which costs the same however long it is;
 * only those that overtake go into a heap.
 */
export class ReadyJobs {
  /** The line: its first jobs, backwards, and those that came since. */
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

  /** Takes all out and returns them, in no particular order. */
  drain(): readonly MemoryEntry[] {
    return [...this.#front.splice(0), ...this.#back.splice(0), ...this.#overtaking.drain()];
  }

  /** Takes one out, wherever it is; O(n). */
  remove(entry: MemoryEntry): boolean {
    const { size } = this;
    this.#front = this.#front.filter((other) => other !== entry);
    this.#back = this.#back.filter((other) => other !== entry);
    return this.size < size || this.#overtaking.remove(entry);
  }
}
