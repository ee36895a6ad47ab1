/**
 * Selects one in `n` events. It starts at a random point, so that many processes select the same share between them, however
 * few events each one sees.
 */
export class EveryNth {
  /** How much of the way to the next selected event has passed. */
  #progress = Math.random();

  /** Counts events, and returns whether one of them is selected. With an `n` of at most 1, it always returns true. */
  selects(events: number, n: number): boolean {
    if (n <= 1) return true;
    const progress = this.#progress + events / n;
    this.#progress = progress % 1;
    return progress >= 1;
  }
}
