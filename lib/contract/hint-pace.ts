/** Time between two hints of a queue on which work streams in, in milliseconds. */
const LONGEST_INTERVAL_MS = 50;

/** Work that came so often within one interval is a stream; a job now and then must not wait for a longer one. */
const STREAM = 3;

/** `leastMs`: shortest time between two hints of one queue that a process sends. */
export interface HintPaceOptions {
  readonly leastMs: number;
}

interface Recent {
  readonly timer: NodeJS.Timeout;
  readonly intervalMs: number;
  /** How often work came since: another hint is due when the interval ends. */
  told: number;
}

/**
 * When a process tells the others that a queue has work: at once the first time, and those of the next moments become
 * one. The moments grow while work streams in, when workers find it without being told, and are short again as soon as it
 * does not. A hint that cannot be sent is lost.
 */
export class HintPace {
  /** Queues of which a hint was sent a moment ago. */
  private readonly recent = new Map<string, Recent>();
  private readonly sending = new Set<Promise<void>>();

  constructor(
    private readonly sendNow: (queue: string) => Promise<unknown>,
    private readonly options: HintPaceOptions,
  ) {}

  /** Call after work was stored. */
  tell(queue: string): void {
    const recent = this.recent.get(queue);
    if (recent === undefined) this.send(queue, this.options.leastMs);
    else recent.told += 1;
  }

  /** Those of the queues whose hint the caller sends by himself, now, with what he stores. */
  claim(queues: Iterable<string>): ReadonlySet<string> {
    const claimed = new Set(queues);
    for (const queue of claimed) {
      if (this.recent.has(queue)) claimed.delete(queue);
      else this.beginInterval(queue, this.options.leastMs);
    }
    return claimed;
  }

  /** Sends what is due, and resolves when everything was sent. */
  async close(): Promise<void> {
    const due = [...this.recent].filter(([, { told }]) => told > 0);
    for (const [queue, { intervalMs }] of due) this.send(queue, intervalMs);
    for (const { timer } of this.recent.values()) clearTimeout(timer);
    this.recent.clear();
    await Promise.all(this.sending);
  }

  private send(queue: string, intervalMs: number): void {
    this.beginInterval(queue, intervalMs);
    const sent = this.sendNow(queue)
      .catch(() => undefined)
      .then(() => void this.sending.delete(sent));
    this.sending.add(sent);
  }

  private beginInterval(queue: string, intervalMs: number): void {
    clearTimeout(this.recent.get(queue)?.timer);
    const timer = setTimeout(() => this.afterInterval(queue), intervalMs).unref();
    this.recent.set(queue, { timer, intervalMs, told: 0 });
  }

  private afterInterval(queue: string): void {
    const recent = this.recent.get(queue);
    this.recent.delete(queue);
    if (recent === undefined || recent.told === 0) return;
    const isStream = recent.told >= STREAM;
    this.send(queue, isStream ? Math.min(LONGEST_INTERVAL_MS, recent.intervalMs * 2) : this.options.leastMs);
  }
}
