import { QueueServerException } from '../contract/index.js';
import { setDeadline } from '../internal/deadline.js';

/** How often a process reads the records that it watches. */
export const POLL_MS = 250;

export interface RecordWatcher<View> {
  /** Set if a caller waits. */
  readonly since?: number;
  /** Called after every poll, even if the record has not changed, and after each write of this process. */
  onView(view: View): void;
  /** `isClosed` is true if the connection was closed, and false if a read failed. */
  onError?(error: unknown, isClosed: boolean): void;
}

interface Wait {
  readonly signal: AbortSignal | undefined;
  readonly readsNow: boolean;
  /** 0 seconds mean no timeout. `outage` is the error of the last read, if that failed. */
  readonly timeout?: { readonly seconds: number; errorOf(outage: unknown): Error };
}

interface Watched<View> {
  readonly watchers: RecordWatcher<View>[];
  /** Counts the views that were passed on. A read that another view has overtaken may be out of date. */
  views: number;
  latest: View | null;
}

/** One poll for all the records that a process watches. It has no timer while nothing is watched. */
export class RecordPoll<View> {
  readonly #read: (id: string) => Promise<View>;
  readonly #watched = new Map<string, Watched<View>>();
  #timer: NodeJS.Timeout | undefined;
  #isPolling = false;
  #closedWith: Error | null = null;

  /** `read` must combine the calls of one tick into batches. */
  constructor(read: (id: string) => Promise<View>) {
    this.#read = read;
  }

  add(id: string, watcher: RecordWatcher<View>): void {
    const watched = this.#watched.get(id);
    if (watched === undefined) this.#watched.set(id, { watchers: [watcher], views: 0, latest: null });
    else watched.watchers.push(watcher);
    if (this.#closedWith === null) this.#schedule();
    else watcher.onError?.(this.#closedWith, true);
  }

  remove(id: string, watcher: RecordWatcher<View>): void {
    const watchers = this.#watched.get(id)?.watchers ?? [];
    const index = watchers.indexOf(watcher);
    if (index < 0) return;
    watchers.splice(index, 1);
    if (watchers.length === 0) this.#watched.delete(id);
    if (this.#watched.size > 0) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  publish(id: string, view: View): void {
    const watched = this.#watched.get(id);
    if (watched === undefined) return;
    watched.views += 1;
    watched.latest = view;
    for (const watcher of watched.watchers.slice()) watcher.onView(view);
  }

  /** Reads a watched record without waiting for the next poll. Never rejects. */
  async refresh(id: string): Promise<void> {
    const watched = this.#watched.get(id);
    if (watched === undefined) return;
    const { views } = watched;
    try {
      const view = await this.#read(id);
      if (this.#watched.get(id) === watched && watched.views === views) this.publish(id, view);
    } catch (error) {
      for (const watcher of watched.watchers.slice()) watcher.onError?.(error, false);
    }
  }

  /** Watches a record until a view is accepted. It keeps waiting through an outage of the store. */
  until(id: string, accepts: (view: View) => boolean, { signal, readsNow, timeout }: Wait): Promise<View> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      let outage: unknown;
      const end = (settle: () => void): void => {
        this.remove(id, watcher);
        signal?.removeEventListener('abort', onAbort);
        cancelDeadline?.();
        settle();
      };
      const onAbort = (): void => end(() => reject(signal?.reason));
      const onTimeout = (): void => end(() => reject(timeout?.errorOf(outage)));
      const watcher: RecordWatcher<View> = {
        since: performance.now(),
        onView(view) {
          outage = undefined;
          if (accepts(view)) end(() => resolve(view));
        },
        onError(error, isClosed) {
          if (error instanceof QueueServerException && !isClosed) outage = error;
          else end(() => reject(error));
        },
      };
      const cancelDeadline = timeout?.seconds ? setDeadline(timeout.seconds * 1_000, onTimeout) : null;
      signal?.addEventListener('abort', onAbort);
      this.add(id, watcher);
      if (readsNow) void this.refresh(id);
    });
  }

  /** Yields a status of a record now and whenever it has changed, until the signal aborts. */
  async *changes<Status>(
    id: string,
    statusOf: (view: View) => Status,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Status, void, undefined> {
    let seen: string | undefined;
    const hasChanged = (view: View): boolean => JSON.stringify(statusOf(view)) !== seen;
    for (;;) {
      let status: Status;
      try {
        status = statusOf(await this.until(id, hasChanged, { signal, readsNow: seen === undefined }));
      } catch (error) {
        if (signal?.aborted === true) return;
        throw error;
      }
      seen = JSON.stringify(status);
      yield status;
    }
  }

  /** The calls that are waiting for a record: when each began by `performance.now()`, and what it saw last. */
  waits(): { readonly since: number; readonly view: View }[] {
    return [...this.#watched.values()].flatMap(({ watchers, latest }) =>
      watchers.flatMap(({ since }) =>
        since === undefined || latest === null ? [] : { since, view: latest },
      ),
    );
  }

  close(reason: Error): void {
    this.#closedWith = reason;
    for (const watcher of [...this.#watched.values()].flatMap(({ watchers }) => watchers))
      watcher.onError?.(reason, true);
  }

  #schedule(): void {
    if (this.#isPolling || this.#closedWith !== null || this.#watched.size === 0) return;
    this.#timer ??= setTimeout(() => void this.#poll(), POLL_MS);
  }

  async #poll(): Promise<void> {
    this.#timer = undefined;
    this.#isPolling = true;
    await Promise.all([...this.#watched.keys()].map((id) => this.refresh(id)));
    this.#isPolling = false;
    this.#schedule();
  }
}
