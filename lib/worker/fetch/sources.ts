import { QueueServerException } from '../../contract/index.js';
import { Wakeup } from '../../internal/time.js';
import { type FetchContext, Source } from './source.js';

/** The sources of a run. Their polls and consumers work in the background, and report to the fetch loop through here. */
export class Sources {
  /** In the order in which they are offered free slots. A paused worker has none. */
  all: readonly Source[] = [];
  /** Also those that are not fetched any more, but may still have permits or a long poll. */
  readonly known = new Map<string, Source>();
  /** The fetch loop must end all polls and consumers, and then call `readOptions()`. */
  isChanging = false;
  /** A job has the process to itself. */
  isSuspended = false;
  readonly #context: FetchContext;
  readonly #onResponse: () => void;
  readonly #wakeup = new Wakeup();
  readonly wake = this.#wakeup.wake;
  #failure: { readonly error: unknown } | null = null;
  #wakesAt = 0;

  constructor(context: FetchContext, onResponse: () => void) {
    this.#context = context;
    this.#onResponse = onResponse;
    this.readOptions();
  }

  readOptions(): void {
    const { options, chunks, isolated } = this.#context;
    const names = new Set(options.isPaused || this.isSuspended ? [] : options.queues);
    for (const [name, { needsPermits, isWaiting }] of this.known)
      if (!names.has(name) && !needsPermits && !isWaiting) this.known.delete(name);
    // Queues keep their turns, or frequent changes would favour the first.
    const turns = options.queuesTakeTurns
      ? this.all.map(({ name }) => name).filter((name) => names.has(name))
      : [];
    this.all = [...new Set([...turns, ...names])].map((name) => {
      const source = this.known.getOrInsertComputed(name, () => new Source(name, this.#context, this.wake));
      source.chunked = chunks.queue(name);
      source.hasIsolatedJobs = isolated?.limitOf(name) !== undefined;
      source.restsUntil = 0;
      return source;
    });
    this.isChanging = false;
  }

  /** A list that the user gave is a strict priority. Otherwise queues move behind the others, so that none starves. */
  endTurn(hadTurn: (source: Source) => boolean): void {
    if (this.#context.options.queuesTakeTurns)
      this.all = [...this.all.filter((each) => !hadTurn(each)), ...this.all.filter(hadTurn)];
  }

  get hasFailed(): boolean {
    return this.#failure !== null;
  }

  /** Errors that come together count once. An internal error stops the worker, so a transient error must not hide it. */
  readonly fail = (error: unknown): void => {
    const isWorse =
      this.#failure?.error instanceof QueueServerException && !(error instanceof QueueServerException);
    if (this.#failure === null || isWorse) this.#failure = { error };
    this.wake();
  };

  throwFailure(): void {
    const failure = this.#failure;
    this.#failure = null;
    if (failure !== null) throw failure.error;
  }

  /** Ends an outage, unless another request has failed. */
  responded(): void {
    if (!this.hasFailed) this.#onResponse();
  }

  /** Waits until `wake()`, the end of a source's rest, or the deadline. */
  wait(now: number, deadline: number): Promise<void> {
    if (this.hasFailed || this.isChanging || this.#context.signal.aborted) return Promise.resolve();
    this.#wakesAt = deadline;
    for (const { restsUntil } of this.all)
      if (restsUntil > now && restsUntil < this.#wakesAt) this.#wakesAt = restsUntil;
    return this.#wakeup.wait(this.#wakesAt - now);
  }

  /** Ends the wait, unless it ends by that time anyway. */
  wakeBy(time: number): void {
    if (this.#wakesAt > time) this.wake();
  }
}
