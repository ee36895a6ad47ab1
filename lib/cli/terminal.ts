import stringWidth from 'string-width';
import { printable, printableJson } from '../internal/describe.js';
import { UNKNOWN } from '../internal/format.js';
import { quoted } from '../module/connections.js';

export * from '../internal/format.js';

export interface OutputStream {
  write(text: string): unknown;
  readonly isTTY?: boolean | undefined;
}

/** Writes a command's result to stdout, as text or as JSON, and everything else to stderr. */
export class Terminal {
  readonly #unsearched = new Set<string>();

  constructor(
    readonly out: OutputStream,
    readonly err: OutputStream,
    readonly isJson = false,
    /** Adds the flags that chose the servers to each suggested command, so that it reaches the same ones. */
    private readonly withFlags = (text: string): string => text,
  ) {}

  /** Prints a line of the result, except with `--json`. */
  print(text: string): void {
    if (!this.isJson) this.out.write(`${this.#shown(text)}\n`);
  }

  /** Prints a table with `formatTable()`, or `ifEmpty` if it has only its titles. */
  printTable(table: readonly (readonly string[])[], ifEmpty: string, numeric?: readonly string[]): void {
    this.print(table.length > 1 ? formatTable(table, numeric) : ifEmpty);
  }

  /** Prints the result, but only with `--json`. */
  printJson(result: object): void {
    if (!this.isJson) return;
    const notSearched = this.#unsearched.size > 0 ? [...this.#unsearched] : undefined;
    this.#unsearched.clear();
    this.out.write(`${printableJson({ ...result, notSearched })}\n`);
  }

  /** Adds sentences that say what the next result leaves out. They become a field of its JSON, or follow its text. */
  addUnsearched(notes: readonly string[]): void {
    for (const note of notes) this.#unsearched.add(note);
  }

  /** Prints the sentences that no JSON has included. */
  noteUnsearched(): void {
    for (const note of this.#unsearched) this.note(note);
    this.#unsearched.clear();
  }

  /** Prints progress, a warning or an error. */
  note(text: string): void {
    this.err.write(`${this.#shown(text)}\n`);
  }

  noteNextPage(cursor: string | null): void {
    if (!this.isJson && cursor !== null) this.note(`For the next page, add --cursor=${cursor}`);
  }

  /** Reports that a signal stopped a command between two queues. */
  noteInterrupted(finished: readonly string[]): void {
    this.note(
      `Interrupted by a signal. Finished queues: ${quoted(finished)}. Run the command again to continue.`,
    );
  }

  #shown(text: string): string {
    return printable(this.withFlags(text), '\n\t');
  }
}

/** Aligns rows in columns, one line each. The columns whose titles are in `numeric` are aligned to the right. */
export function formatTable(table: readonly (readonly string[])[], numeric: readonly string[] = []): string {
  const rows = table.map((cells) => cells.map((cell) => printable(cell)));
  const [titles = []] = rows;
  const widths = titles.map((_, column) =>
    Math.max(...rows.map((cells) => stringWidth(cells[column] ?? ''))),
  );
  const pad = (cell: string, column: number): string => {
    const width = (widths[column] ?? 0) + cell.length - stringWidth(cell);
    return numeric.includes(titles[column] ?? '') ? cell.padStart(width) : cell.padEnd(width);
  };
  return rows.map((cells) => cells.map(pad).join('  ').trimEnd()).join('\n');
}

/** Prints one field per line, with the values aligned. */
export function formatFields(fields: object): string {
  const width = Math.max(...Object.keys(fields).map((name) => name.length)) + 2;
  const lines = Object.entries(fields).map(([name, field]) => {
    const value: unknown = field instanceof Date ? field.toISOString() : field;
    const text = typeof value === 'string' ? value : JSON.stringify(value, null, 2);
    return (
      `${name}:`.padEnd(width) + (value === null ? UNKNOWN : text).replaceAll('\n', `\n${' '.repeat(width)}`)
    );
  });
  return lines.join('\n');
}
