/** Work that began between two calls of `ended()`. */
interface Generation {
  count: number;
  ended?: () => void;
}

/**
 * Work that has to end before a connection is closed. It is counted and not kept: the table of a set that outgrew it
 * points to the next, and would keep what has ended, with its payload, from a quick garbage collection.
 */
export class UnderWay {
  private current: Generation = { count: 0 };
  /** Without a value: one that held those before it would grow with each wait. */
  private earlier: Promise<void> = Promise.resolve();

  track<T>(work: Promise<T>): Promise<T> {
    const generation = this.current;
    generation.count += 1;
    const over = (): void => {
      generation.count -= 1;
      if (generation.count === 0) generation.ended?.();
    };
    work.then(over, over);
    return work;
  }

  /** Resolves when what is under way now has ended, either way. What begins later is not waited for. */
  async ended(): Promise<void> {
    const generation = this.current;
    if (generation.count > 0) {
      this.current = { count: 0 };
      const ended = new Promise<void>((resolve) => (generation.ended = resolve));
      this.earlier = this.earlier.then(() => ended);
    }
    await this.earlier;
  }
}
