import { QueueServerException } from '../../contract/index.js';
import { Wakeup } from '../../internal/time.js';
import { type FetchContext, Source } from './source.js';

/** The sources of a run. Their polls and consumers work in the background, and report to the fetch loop through here. */
export class Sources {
  /** In the order in which they are offered free slots. */
  all: readonly Source[];
  readonly #context: FetchContext;
  readonly #onResponse: () => void;
  readonly #wakeup = new Wakeup();
  readonly wake = this.#wakeup.wake;
  #failure: { readonly error: unknown } | null = null;
  #wakesAt = 0;

  constructor(context: FetchContext, onResponse: () => void) {
    this.all = context.options.queues.map((name) => new Source(name, context, this.wake));
    this.#context = context;
    this.#onResponse = onResponse;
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
    if (this.hasFailed || this.#context.signal.aborted) return Promise.resolve();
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
