interface Interval {
  readonly tasks: Set<() => void>;
  timer?: NodeJS.Timeout;
}

/** Runs the periodic tasks of one connection in the same tick, so that they share their requests. It keeps no process alive. */
export class SharedInterval {
  readonly #byConnection = new WeakMap<object, Interval>();

  constructor(private readonly ms: number) {}

  /** Repeats the task until the returned function is called. Its first run may come early. */
  join(connection: object, task: () => void): () => void {
    const interval = this.#byConnection.get(connection) ?? { tasks: new Set() };
    this.#byConnection.set(connection, interval);
    interval.tasks.add(task);
    if (interval.timer === undefined) this.#schedule(interval);
    return () => {
      if (!interval.tasks.delete(task) || interval.tasks.size > 0) return;
      clearTimeout(interval.timer);
      this.#byConnection.delete(connection);
    };
  }

  #schedule(interval: Interval): void {
    if (interval.tasks.size === 0) return;
    interval.timer = setTimeout(() => {
      for (const task of interval.tasks) task();
      // A test that jumps ahead with fake timers would otherwise run every tick of that jump.
      void Promise.resolve().then(() => this.#schedule(interval));
    }, this.ms).unref();
  }
}
