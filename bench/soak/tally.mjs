/** More than a soak of several hours pushes. */
const MOST_JOBS = 64_000_000;

/**
 * Tracks which job numbers were pushed and how often each was completed. It uses byte arrays, which are outside the
 * measured heap.
 */
export class Tally {
  #pushed = new Uint8Array(0);
  #done = new Uint8Array(0);
  /** Accepted pushes. */
  pushed = 0;
  /** Jobs that were completed at least once. */
  handled = 0;
  /** Runs beyond the first. */
  duplicates = 0;
  /** Pushes that were rejected as duplicates of a unique key. */
  refused = 0;
  /** Pushes that threw, so their jobs may or may not be stored. */
  unknown = 0;

  push(n) {
    this.#reach(n);
    this.#pushed[n] = 1;
    this.pushed += 1;
  }

  done(n) {
    this.#reach(n);
    if (this.#done[n] === 0) this.handled += 1;
    else this.duplicates += 1;
    if (this.#done[n] < 255) this.#done[n] += 1;
  }

  /** Approximate, because a job can complete before its push returns. */
  get pending() {
    return this.pushed - this.handled;
  }

  /** Counts jobs that were pushed but never completed, and jobs that were completed without an accepted push. */
  get account() {
    let lost = 0;
    let unexpected = 0;
    for (let n = 0; n < this.#done.length; n += 1) {
      if (this.#pushed[n] === 1 && this.#done[n] === 0) lost += 1;
      if (this.#pushed[n] === 0 && this.#done[n] > 0) unexpected += 1;
    }
    return { lost, unexpected };
  }

  #reach(n) {
    if (n < this.#done.length) return;
    if (n >= MOST_JOBS) throw new RangeError(`Expected at most ${MOST_JOBS} jobs.`);
    const length = Math.min(MOST_JOBS, Math.max(1 << 20, 2 * (n + 1)));
    this.#pushed = grown(this.#pushed, length);
    this.#done = grown(this.#done, length);
  }
}

function grown(bytes, length) {
  const longer = new Uint8Array(length);
  longer.set(bytes);
  return longer;
}
