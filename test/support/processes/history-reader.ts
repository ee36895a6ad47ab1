import { existsSync } from 'node:fs';
import type { HistoryLine } from '../apps/history.js';
import { waitFor } from '../eventually.js';
import { GrowingFile } from './growing-file.js';

/** Reads a history as it grows, each line once. */
export class HistoryReader {
  readonly #lines: HistoryLine[] = [];
  readonly #counts = new Map<string, number>();
  readonly #path: string;
  readonly #file: GrowingFile;

  constructor(path: string) {
    this.#path = path;
    this.#file = new GrowingFile(path);
  }

  /** Every line so far, in the order in which they were written. */
  lines(): readonly HistoryLine[] {
    if (existsSync(this.#path)) this.#readNewLines();
    return this.#lines;
  }

  of(event: string): readonly HistoryLine[] {
    return this.lines().filter((line) => line.event === event);
  }

  /** How many lines of an event there are so far. */
  count(event: string): number {
    this.lines();
    return this.#counts.get(event) ?? 0;
  }

  async seen(event: string, count: number, deadlineMs?: number): Promise<void> {
    await waitFor(`${count} × ${event}`, () => this.count(event) >= count, deadlineMs);
  }

  #readNewLines(): void {
    for (const line of this.#file.newLines()) {
      const parsed = JSON.parse(line) as HistoryLine;
      this.#lines.push(parsed);
      this.#counts.set(parsed.event, (this.#counts.get(parsed.event) ?? 0) + 1);
    }
  }
}

/** Returns every complete line of a history file. */
export function readHistory(file: string): readonly HistoryLine[] {
  return new HistoryReader(file).lines();
}
