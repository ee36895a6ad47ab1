import type { WorkerOptions } from '../options.js';

/** A long poll ends this long before a stop would be forced, so that its job can still run. It may always last this long. */
const LONG_POLL_MARGIN_MS = 5_000;

/** The limits that end a run: `once`, `maxJobs`, `maxTimeSeconds` and `maxMemoryMb`. */
export class RunLimits {
  readonly #options: WorkerOptions;
  readonly #endsAt: number;
  readonly #pace: { readonly pollMs: number };
  #taken = 0;

  constructor(options: WorkerOptions, pace: { readonly pollMs: number }) {
    this.#pace = pace;
    this.#options = options;
    this.#endsAt = performance.now() + options.maxTimeSeconds * 1_000;
  }

  /** Counts a delivery or a malformed item. */
  take(): void {
    this.#taken += 1;
  }

  /** How many more items may be reserved. */
  get remaining(): number {
    return (this.#options.once ? 1 : this.#options.maxJobs) - this.#taken;
  }

  /** How long the next poll may wait. */
  get pollMs(): number {
    const timeoutMs = Math.min(this.#options.pollTimeoutSeconds * 1_000, this.#pace.pollMs);
    return Math.min(timeoutMs, this.#endsAt - performance.now());
  }

  /** How long a poll may wait that a stop cannot cancel. */
  get longPollMs(): number {
    const beforeForcedStopMs = this.#options.shutdownTimeoutSeconds * 1_000 - LONG_POLL_MARGIN_MS;
    return Math.max(1, Math.min(this.pollMs, Math.max(beforeForcedStopMs, LONG_POLL_MARGIN_MS)));
  }

  /** Describes the limit that was reached, or returns null. */
  reached(): string | null {
    const { maxJobs, maxMemoryMb, maxTimeSeconds, once } = this.#options;
    if (once && this.#taken > 0) return 'one delivery was handled (once)';
    if (this.#taken >= maxJobs) return `${maxJobs} deliveries were handled (maxJobs)`;
    if (performance.now() >= this.#endsAt) return `${maxTimeSeconds} s have passed (maxTimeSeconds)`;
    // Not before the first job, or a limit below the memory needed at startup would keep any job from running.
    if (this.#taken > 0 && maxMemoryMb < Infinity && process.memoryUsage.rss() > maxMemoryMb * 1_048_576) {
      return `the process uses more than ${maxMemoryMb} MB (maxMemoryMb)`;
    }
    return null;
  }
}
