interface Interval {
  readonly tasks: Set<() => void>;
  /** An application's test may swap this function for a fake one, and later discard the fake timers. */
  readonly setTimer: typeof setTimeout;
  timer?: NodeJS.Timeout;
}

/** Runs the periodic tasks of one connection in the same tick, so that they share their requests. It keeps no process alive. */
export class SharedInterval {
  readonly #byConnection = new WeakMap<object, Interval>();

  constructor(private readonly ms: number) {}

  /** Repeats the task until the returned function is called. Its first run may come early. */
  join(connection: object, task: () => void): () => void {
    const running = this.#byConnection.get(connection);
    const interval: Interval =
      running?.setTimer === setTimeout ? running : { tasks: new Set(), setTimer: setTimeout };
    this.#byConnection.set(connection, interval);
    interval.tasks.add(task);
    if (interval.timer === undefined) this.#schedule(interval);
    return () => {
      if (!interval.tasks.delete(task) || interval.tasks.size > 0) return;
      clearTimeout(interval.timer);
      if (this.#byConnection.get(connection) === interval) this.#byConnection.delete(connection);
    };
  }

  #schedule(interval: Interval): void {
    if (interval.tasks.size === 0) return;
    interval.timer = interval
      .setTimer(() => {
        for (const task of interval.tasks) task();
        // A test that jumps ahead with fake timers would otherwise run every tick of that jump.
        void Promise.resolve().then(() => this.#schedule(interval));
      }, this.ms)
      .unref();
  }
}
