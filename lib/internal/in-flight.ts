/** Work that began between two calls of `ended()`. */
interface Generation {
  count: number;
  ended?: () => void;
}

/**
 * Tracks work that must end before a connection closes. Promises are counted rather than kept in a set, because a set that
 * grows and shrinks keeps finished work, with its payloads, alive through minor garbage collections.
 */
export class InFlight {
  #current: Generation = { count: 0 };
  /** Resolves when all earlier generations have ended. It has no value, which would grow with each wait. */
  #earlier: Promise<void> = Promise.resolve();

  track<T>(work: Promise<T>): Promise<T> {
    const generation = this.#current;
    generation.count += 1;
    const over = (): void => {
      generation.count -= 1;
      if (generation.count === 0) generation.ended?.();
    };
    work.then(over, over);
    return work;
  }

  /** Resolves when the work that is in flight now has ended, with or without an error. Later work is not awaited. */
  async ended(): Promise<void> {
    const generation = this.#current;
    if (generation.count > 0) {
      this.#current = { count: 0 };
      const ended = new Promise<void>((resolve) => (generation.ended = resolve));
      this.#earlier = this.#earlier.then(() => ended);
    }
    await this.#earlier;
  }
}
