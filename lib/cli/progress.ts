import { sleep } from '../internal/time.js';
import { formatCount, type Terminal } from './terminal.js';

const BAR_WIDTH = 24;
const CLEAR_LINE = '\r\x1b[2K';
const REDRAW_INTERVAL_MS = 100;
const POLL_INTERVAL_MS = 500;
/** A count may read the whole backlog, so the next one waits this many times as long as the last one took. */
const REST_FACTOR = 10;

/** Shows the progress of a long command: a bar on a terminal, and otherwise a line for every 10 %. */
export class Progress {
  readonly #terminal: Terminal;
  readonly #label: string;
  readonly #total: number;
  #reportedTenths = 0;
  #drawnAtMs = -Infinity;

  constructor(terminal: Terminal, label: string, total: number) {
    this.#terminal = terminal;
    this.#label = label;
    this.#total = total;
  }

  update(done: number): void {
    const total = this.#total;
    if (total <= 0) return;
    const fraction = Math.min(1, Math.max(0, done) / total);
    const text = `${formatCount(Math.min(done, total))} of ${formatCount(total)} (${Math.floor(fraction * 100)} %)`;
    if (this.#terminal.err.isTTY === true) this.#drawBar(fraction, text);
    else this.#printLine(fraction, text);
  }

  /** Removes the bar. */
  end(): void {
    if (this.#drawnAtMs > -Infinity) this.#terminal.err.write(CLEAR_LINE);
  }

  /** Polls the number of remaining jobs until the work ends. */
  async track<Result>(work: Promise<Result>, remaining: () => Promise<number | null>): Promise<Result> {
    const ended = new AbortController();
    // If the server cannot be polled, the work itself reports the error.
    const polling = this.#poll(remaining, ended.signal).catch(() => undefined);
    try {
      return await work;
    } finally {
      ended.abort();
      await polling;
      this.end();
    }
  }

  async #poll(remaining: () => Promise<number | null>, ended: AbortSignal): Promise<void> {
    for (let restMs = POLL_INTERVAL_MS; this.#total > 0 && (await sleep(restMs, ended));) {
      const startedAt = performance.now();
      const count = await remaining();
      restMs = Math.max(POLL_INTERVAL_MS, (performance.now() - startedAt) * REST_FACTOR);
      if (count !== null && !ended.aborted) this.update(this.#total - count);
    }
  }

  #drawBar(fraction: number, text: string): void {
    const nowMs = performance.now();
    if (nowMs - this.#drawnAtMs < REDRAW_INTERVAL_MS && fraction < 1) return;
    this.#drawnAtMs = nowMs;
    const bar = '#'.repeat(Math.round(fraction * BAR_WIDTH)).padEnd(BAR_WIDTH, '-');
    this.#terminal.err.write(`${CLEAR_LINE}${this.#label} [${bar}] ${text}`);
  }

  #printLine(fraction: number, text: string): void {
    const tenths = Math.floor(fraction * 10);
    if (tenths <= this.#reportedTenths) return;
    this.#reportedTenths = tenths;
    this.#terminal.note(`${this.#label}: ${text}`);
  }
}
