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
  #nextAt = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(parent: ParentChannel, run: number) {
    this.#parent = parent;
    this.#run = run;
  }

  /** Returns a promise if the value is sent now. */
  progress(value: WireValue): Promise<void> | undefined {
    (this.#report ??= { lines: [], dropped: 0 }).progress = value;
    return this.#sendIfDue();
  }

  log(line: string): void {
    const report = (this.#report ??= { lines: [], dropped: 0 });
    if (report.lines.push(line) > MAX_LOG_LINES) {
      report.lines.shift();
      report.dropped += 1;
    }
    this.#sendIfDue()?.catch(() => undefined);
  }

  flush(): void {
    this.#send()?.catch(() => undefined);
  }

  /** A handler may never yield to the timer, so each call checks the clock. */
  #sendIfDue(): Promise<void> | undefined {
    if (performance.now() >= this.#nextAt && !this.#parent.isFull) return this.#send();
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#sendIfDue()?.catch(() => undefined);
    }, RATE.intervalMs);
    return undefined;
  }

  #send(): Promise<void> | undefined {
    const report = this.#report;
    if (report === null) return undefined;
    clearTimeout(this.#timer);
    [this.#report, this.#timer] = [null, undefined];
    this.#nextAt = Math.max(this.#nextAt, performance.now() - RATE.burst * RATE.intervalMs) + RATE.intervalMs;
    return this.#parent.call('report', this.#run, report);
  }
}
