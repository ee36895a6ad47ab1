// The end of a job is always notified. Its start, progress and retries are notified only while a process asks for that, because it
// has too many callers of `watch()` to poll for each. All such processes renew one record.
//
// | The record        | A process that changes a status | A process with many callers of `watch()`                |
// | ----------------- | ------------------------------- | ------------------------------------------------------- |
// | Absent or expired | Announces nothing               | Writes the record, and polls for every caller           |
// | Newly written     | May not have read it yet        | Polls for every caller                                  |
// | Older             | Announces the change            | Renews the record, and lets the callers' statuses rest |
import { BusyMap } from '../../internal/busy-map.js';
import { type AnnouncedSince, POLL_MS, type StateClient } from '../../state/index.js';

const KIND = 'job-watchers';
const NAME = 'all';
const KEPT_MS = 60_000;
const RENEW_MS = 20_000;
/** How long a writer relies on its last read of the record. */
export const RECHECK_MS = 5_000;
/** The changes of this long share a notification. A job that ends meanwhile needs none. */
const COMBINE_MS = 20;

/** Asks all writers to announce their changes. Its times are from `performance.now()`, so clocks need not agree. */
export class WatchRequest {
  readonly #client: () => StateClient;
  #renewAt = -Infinity;
  #since = Infinity;
  #until = -Infinity;

  constructor(client: () => StateClient) {
    this.#client = client;
  }

  /** The request lapses unless this is called regularly. */
  readonly renew: AnnouncedSince = (now) => {
    if (now >= this.#renewAt) void this.#write(now);
    return now < this.#until ? this.#since : Infinity;
  };

  async #write(requestedAt: number): Promise<void> {
    this.#renewAt = requestedAt + RENEW_MS;
    let wasAbsent = false;
    try {
      await this.#client().update(KIND, NAME, ({ record }) => {
        wasAbsent ||= record === null;
        return { value: '', expires: { inMs: KEPT_MS } };
      });
    } catch {
      // The user may lack the permission to write. The callers are then polled.
      return;
    }
    const now = performance.now();
    if (wasAbsent || now >= this.#until) this.#since = now + RECHECK_MS;
    this.#until = requestedAt + KEPT_MS;
  }
}

/** Announces this process's changes of unfinished jobs, if there is a `WatchRequest`. */
export class ChangeAnnouncer {
  readonly #client: () => StateClient;
  #changed = new BusyMap<string, true>();
  #timer: NodeJS.Timeout | undefined;
  #isRequested = false;
  #recheckAt = -Infinity;
  #isReading = false;

  constructor(client: () => StateClient) {
    this.#client = client;
  }

  note(id: string): void {
    if (!this.#client().announces) return;
    this.#changed.set(id, true);
    this.#schedule();
  }

  /** Call when a job has ended. */
  forget(id: string): void {
    this.#changed.delete(id);
  }

  /** Announces the changes, or drops them if no process asks for them. It may have to read the record first. */
  flush(): void {
    if (this.#changed.size === 0) return;
    this.announceIfRequested();
    if (this.#isReading) return;
    if (performance.now() >= this.#recheckAt) void this.#recheck();
    else this.#changed = new BusyMap();
  }

  /** Like `flush()`, without a read. */
  announceIfRequested(): void {
    if (!this.#isRequested || this.#changed.size === 0) return;
    this.#client().announce(this.#changed.keys());
    this.#changed = new BusyMap();
  }

  /** Without a known request, the poll of a running job comes first. Its request then carries the read of the record. */
  #schedule(): void {
    if (this.#timer !== undefined) return;
    const onTime = (): void => {
      this.#timer = undefined;
      if (!this.#client().closed.aborted) this.flush();
    };
    this.#timer = setTimeout(onTime, this.#isRequested ? COMBINE_MS : POLL_MS + COMBINE_MS).unref();
  }

  async #recheck(): Promise<void> {
    this.#isReading = true;
    this.#recheckAt = performance.now() + RECHECK_MS;
    // A needless notification does less harm than a missing one.
    this.#isRequested = await this.#client()
      .read(KIND, NAME)
      .then(
        ({ record }) => record !== null,
        () => true,
      );
    this.#isReading = false;
    this.flush();
  }
}
