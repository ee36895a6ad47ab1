import { randomText } from '../../internal/random.js';

/**
 * A worker on standby delays a notification by a random time in this range, so that one of them reacts first. The shortest
 * delay leaves time for a probe, a reserve and its commit.
 */
const DELAY = { shortestMs: 25, longestMs: 100 };

/**
 * On a slow server the announcement comes late, and the polls of all workers would make it later still. So each time that a worker
 * takes over without finding a job, its delay doubles for a while.
 */
const BACKOFF = { largestFactor: 8, forMs: 5_000 };

/** No topic begins with this. */
const ANNOUNCEMENT = '@';

/**
 * Keeps a notification from making every idle worker poll (ADR 0053). A worker that empties a notified queue publishes an
 * announcement on the same channel. The last worker that announced a queue reacts to its notifications at once. The others are on
 * standby: they react after a short delay, unless an announcement shows by then that the queue is empty.
 */
export class Standby {
  readonly #id = `${ANNOUNCEMENT}${randomText(6, 'base64url')}`;
  readonly #notify: (topic: string) => void;
  /** The topics that were notified after their last announcement. */
  readonly #unannounced = new Set<string>();
  /** The topics that another worker announced last, each with the timer of a delayed notification if there is one. */
  readonly #onStandby = new Map<string, NodeJS.Timeout | undefined>();
  #backoff = { factor: 1, endsAt: 0 };

  constructor(notify: (topic: string) => void) {
    this.#notify = notify;
  }

  foundWork(): void {
    this.#backoff.endsAt = 0;
  }

  /** Call with each message of the channel, in order. A message is a topic or an announcement. */
  receive(message: string): void {
    if (message.startsWith(ANNOUNCEMENT)) return this.#receiveAnnouncement(message);
    this.#unannounced.add(message);
    if (!this.#onStandby.has(message)) return this.#notify(message);
    if (this.#onStandby.get(message) !== undefined) return;
    const { shortestMs, longestMs } = DELAY;
    const factor = performance.now() < this.#backoff.endsAt ? this.#backoff.factor : 1;
    const delayMs = factor * (shortestMs + Math.random() * (longestMs - shortestMs));
    const takeOver = (): void => {
      this.#backoff = {
        factor: Math.min(2 * factor, BACKOFF.largestFactor),
        endsAt: performance.now() + BACKOFF.forMs,
      };
      this.#onStandby.delete(message);
      this.#notify(message);
    };
    this.#onStandby.set(message, setTimeout(takeOver, delayMs).unref());
  }

  /** Returns the message to publish atomically with a poll that leaves the topics empty, or null if none is needed. */
  announcementOf(topics: readonly string[]): string | null {
    const notified = topics.filter((topic) => this.#unannounced.has(topic));
    return notified.length === 0 ? null : `${this.#id} ${notified.join(' ')}`;
  }

  close(): void {
    for (const timer of this.#onStandby.values()) clearTimeout(timer);
  }

  #receiveAnnouncement(message: string): void {
    const [id, ...topics] = message.split(' ');
    for (const topic of topics) {
      this.#unannounced.delete(topic);
      clearTimeout(this.#onStandby.get(topic));
      if (id === this.#id) this.#onStandby.delete(topic);
      else this.#onStandby.set(topic, undefined);
    }
  }
}
