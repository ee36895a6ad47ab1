import { openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { NewEntry } from './entries.js';

/** Microseconds of the monotonic clock, the same for every process of this machine. */
export function nowUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}

/**
 * Appends the history of one process to its own file in the folder of the run. Each entry is one system call, so it
 * survives a kill.
 */
export class HistoryWriter {
  readonly #fd: number;

  constructor(
    folder: string,
    readonly name: string,
  ) {
    this.#fd = openSync(join(folder, `${name}.history`), 'a');
  }

  write(entry: NewEntry): void {
    writeSync(this.#fd, `${JSON.stringify({ atUs: nowUs(), process: this.name, ...entry })}\n`);
  }
}
