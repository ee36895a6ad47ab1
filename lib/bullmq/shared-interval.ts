/** Runs the periodic tasks of one connection in the same tick, so that they share their requests. It keeps no process alive. */
export class SharedInterval {
  readonly #byConnection = new WeakMap<
    object,
    { readonly tasks: Set<() => void>; readonly timer: NodeJS.Timeout }
  >();

  constructor(private readonly ms: number) {}

  /** Repeats the task until the returned function is called. Its first run may come early. */
  join(connection: object, task: () => void): () => void {
    const interval = this.#byConnection.get(connection) ?? this.#start();
    this.#byConnection.set(connection, interval);
    interval.tasks.add(task);
    return () => {
      if (!interval.tasks.delete(task) || interval.tasks.size > 0) return;
      clearInterval(interval.timer);
      this.#byConnection.delete(connection);
    };
  }

  #start() {
    const tasks = new Set<() => void>();
    return { tasks, timer: setInterval(() => tasks.forEach((task) => task()), this.ms).unref() };
  }
}
