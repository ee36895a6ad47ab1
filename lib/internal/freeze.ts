import { endsWithin } from './deadline.js';

/** How often the clocks are read. */
const TICK_MS = 100;
/** A longer gap between two readings counts as a freeze. */
const FREEZE_MS = 500;
/** How long a connection gets to respond after a freeze. */
const PING_MS = 1_000;

/**
 * Notices that this process did not run for a while, as between two requests on Lambda. A server may have closed an idle
 * socket meanwhile, or a gateway may have forgotten it, and a push on such a socket would have an unknown outcome.
 *
 * A blocked event loop looks the same. So a connection is pinged rather than dropped, and settlements do not wait for the
 * ping: a handler that blocks again would delay a lease renewal, and a worker repeats a settlement that fails.
 */
export class FreezeWatch {
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #wallMs = 0;
  #monotonicMs = 0;
  #count = 0;
  #checkedCount = 0;
  #checking: Promise<void> | undefined;

  /** The check that `afterFreeze()` has started, while it runs. */
  get checking(): Promise<void> | undefined {
    return this.#checking;
  }

  /** Returns the number of freezes since the first call. It includes one that has ended before any timer could run. */
  count(): number {
    if (this.#isClosed) return this.#count;
    // Either clock may stand still during a freeze.
    const wallMs = Date.now();
    const monotonicMs = performance.now();
    if (this.#timer === undefined) this.#timer = setInterval(() => this.count(), TICK_MS).unref();
    else if (Math.max(wallMs - this.#wallMs, monotonicMs - this.#monotonicMs) > FREEZE_MS) this.#count += 1;
    this.#wallMs = wallMs;
    this.#monotonicMs = monotonicMs;
    return this.#count;
  }

  /** Calls `check` once after each freeze. Returns a promise while a check is running, and otherwise nothing. */
  afterFreeze(check: () => Promise<unknown>): Promise<void> | undefined {
    if (this.count() === this.#checkedCount) return this.#checking;
    this.#checkedCount = this.#count;
    const checking: Promise<void> = Promise.allSettled([this.#checking, check()]).then(() => {
      if (this.#checking === checking) this.#checking = undefined;
    });
    return (this.#checking = checking);
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }
}

/**
 * Whether a connection responds to a ping soon. A slow server must not cost the requests in flight their responses, even
 * those sent after the ping. So the connection counts as silent only when `requestsEnded()` has resolved. Never rejects.
 */
export async function responds(
  ping: Promise<unknown>,
  requestsEnded?: () => Promise<unknown>,
): Promise<boolean> {
  const response = ping.then(
    () => true,
    () => false,
  );
  if (await endsWithin(PING_MS, response)) return response;
  await Promise.race([response, requestsEnded?.()]);
  return Promise.race([response, false]);
}
