import { InFlight } from './in-flight.js';

interface Waiter {
  readonly topics: readonly string[];
  readonly wake: () => void;
}

/** Wakes the waiters of this process by topic. A waiter that is not notified wakes when its timeout ends. */
export class Notifier {
  readonly #waiters = new Set<Waiter>();
  /** For each polled topic, whether it was notified since its last poll began. */
  readonly #notified = new Map<string, boolean>();

  /** Call before a poll. The poll may miss what is notified from now on, so that also ends the next wait. */
  beforePoll(topics: readonly string[]): void {
    for (const topic of topics) this.#notified.set(topic, false);
  }

  /** Whether the topic was notified since its last poll began. */
  isNotified(topic: string): boolean {
    return this.#notified.get(topic) === true;
  }

  notify(topic: string): void {
    if (this.#notified.has(topic)) this.#notified.set(topic, true);
    for (const waiter of this.#waiters) if (waiter.topics.includes(topic)) waiter.wake();
  }

  /** Call when notifications may have been lost. */
  notifyAll(): void {
    for (const topic of this.#notified.keys()) this.#notified.set(topic, true);
    this.close();
  }

  /** Resolves when a topic is notified, the timeout ends or the signal aborts. Leaves no timer behind. */
  async wait(topics: readonly string[], timeoutMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted || timeoutMs <= 0 || topics.some((topic) => this.isNotified(topic))) return;
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        signal.removeEventListener('abort', wake);
        this.#waiters.delete(waiter);
        resolve();
      };
      const waiter: Waiter = { topics, wake };
      const timer = setTimeout(wake, timeoutMs);
      signal.addEventListener('abort', wake);
      this.#waiters.add(waiter);
    });
  }

  /** Ends every wait. */
  close(): void {
    for (const waiter of this.#waiters) waiter.wake();
  }
}

const LONGEST_INTERVAL_MS = 50;

/** The interval grows only after this many notifications in it, so that an occasional one is never held for long. */
const BUSY_COUNT = 3;

interface Interval {
  readonly timer: NodeJS.Timeout;
  readonly ms: number;
  /** Notifications held back since the interval began. */
  held: number;
}

/**
 * Throttles notifications to other processes by topic. The first is sent at once, and later ones are combined into one per
 * interval. The interval grows under a steady stream, when receivers poll anyway. A notification that fails is dropped.
 */
export class NotificationThrottle {
  readonly #send: (topic: string) => Promise<unknown>;
  readonly #shortestMs: number;
  readonly #intervals = new Map<string, Interval>();
  readonly #sending = new InFlight();

  constructor(send: (topic: string) => Promise<unknown>, shortestMs: number) {
    this.#send = send;
    this.#shortestMs = shortestMs;
  }

  /** `isStream` lets the interval grow, however few notifications fit into it. */
  notify(topic: string, isStream = false): void {
    const interval = this.#intervals.get(topic);
    if (interval === undefined) this.#sendNow(topic, this.#shortestMs);
    else interval.held += isStream ? BUSY_COUNT : 1;
  }

  /** Returns the topics that may be notified now. The caller must then send those notifications itself. */
  admit(topics: Iterable<string>): ReadonlySet<string> {
    const admitted = new Set([...topics].filter((topic) => !this.#intervals.has(topic)));
    for (const topic of admitted) this.#begin(topic, this.#shortestMs);
    return admitted;
  }

  /** Sends an admitted notification that the caller could not send itself. */
  notifyNow(topic: string): void {
    this.#sendNow(topic, this.#shortestMs);
  }

  /** Sends the notifications that were held back, and waits for all that are in flight. */
  async close(): Promise<void> {
    for (const [topic, { held, ms }] of this.#intervals) if (held > 0) this.#sendNow(topic, ms);
    for (const { timer } of this.#intervals.values()) clearTimeout(timer);
    this.#intervals.clear();
    await this.#sending.ended();
  }

  #sendNow(topic: string, intervalMs: number): void {
    this.#begin(topic, intervalMs);
    void this.#sending.track(this.#send(topic));
  }

  #begin(topic: string, ms: number): void {
    clearTimeout(this.#intervals.get(topic)?.timer);
    const timer = setTimeout(() => {
      this.#intervals.delete(topic);
      if (interval.held === 0) return;
      this.#sendNow(
        topic,
        interval.held >= BUSY_COUNT ? Math.min(LONGEST_INTERVAL_MS, ms * 2) : this.#shortestMs,
      );
    }, ms).unref();
    const interval: Interval = { timer, ms, held: 0 };
    this.#intervals.set(topic, interval);
  }
}
