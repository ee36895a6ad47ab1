import { closeSync, openSync, readSync } from 'node:fs';

const CHUNK_BYTES = 1 << 18;

/** Reads the lines that another process appends to a file. A line without its newline yet is held back. */
export class GrowingFile {
  #offset = 0;
  #rest = '';

  constructor(private readonly path: string) {}

  newLines(): readonly string[] {
    const fd = openSync(this.path, 'r');
    const lines: string[] = [];
    try {
      const buffer = Buffer.alloc(CHUNK_BYTES);
      for (;;) {
        const length = readSync(fd, buffer, 0, CHUNK_BYTES, this.#offset);
        if (length === 0) return lines;
        this.#offset += length;
        const parts = (this.#rest + buffer.toString('utf8', 0, length)).split('\n');
        this.#rest = parts.pop() ?? '';
        lines.push(...parts);
      }
    } finally {
      closeSync(fd);
    }
  }
}
