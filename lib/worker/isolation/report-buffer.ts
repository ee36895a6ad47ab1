import type { WireValue } from '../../contract/index.js';
import { MAX_LOG_LINES } from '../../queue/index.js';
import type { ParentChannel, Report } from './protocol.js';

/** A job may send a burst of reports at once, so that its last lines outlive a crash. After that, it sends one in each interval. */
const RATE = { burst: 100, intervalMs: 50 };

/** Sends the progress and the log of a job to the worker, and combines the calls of a job that makes many. */
export class ReportBuffer {
  readonly #parent: ParentChannel;
  readonly #run: number;
  #report: Report | null = null;
  #sending: Promise<void> | undefined;
  #waitedAt = -Infinity;
  #nextAt = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(parent: ParentChannel, run: number) {
    this.#parent = parent;
    this.#run = run;
  }

  /** Once in each interval, it returns a promise for the worker's response. A loop that awaits that gets its abort signal. */
  progress(value: WireValue): Promise<void> | undefined {
    (this.#report ??= { lines: [], dropped: 0 }).progress = value;
    const now = performance.now();
    this.#sendIfDue(now);
    if (now - this.#waitedAt < RATE.intervalMs) return undefined;
    this.#waitedAt = now;
    return this.#sending;
  }

  log(line: string): void {
    const report = (this.#report ??= { lines: [], dropped: 0 });
    if (report.lines.push(line) > MAX_LOG_LINES) {
      report.lines.shift();
      report.dropped += 1;
    }
    this.#sendIfDue();
  }

  flush(): void {
    if (this.#report === null) return;
    clearTimeout(this.#timer);
    this.#nextAt = Math.max(this.#nextAt, performance.now() - RATE.burst * RATE.intervalMs) + RATE.intervalMs;
    this.#sending = this.#parent.call('report', this.#run, this.#report);
    this.#sending.catch(() => undefined);
    this.#report = null;
    this.#timer = undefined;
  }

  /** A handler may never yield to the timer, so each call checks the clock. */
  #sendIfDue(now = performance.now()): void {
    if (now >= this.#nextAt && !this.#parent.isFull) return this.flush();
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#sendIfDue();
    }, RATE.intervalMs);
  }
}
