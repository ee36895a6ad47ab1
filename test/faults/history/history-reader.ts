import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { waitFor } from '../../support/eventually.js';
import { GrowingFile } from '../../support/processes/growing-file.js';
import type { EntryKind, HistoryEntry } from './entries.js';

/** How long a scenario waits for its jobs. They come after those of the features, which take a minute on a slow machine. */
export const PROGRESS_MS = 120_000;

const SUFFIX = '.history';

/** An entry of that kind. */
export type EntryOf<Kind extends EntryKind, Entry = HistoryEntry> = Entry extends HistoryEntry
  ? Kind extends Entry['kind']
    ? Entry & { readonly kind: Kind }
    : never
  : never;

/** Follows the history files in the folder of a run. */
export class HistoryReader {
  readonly #files = new Map<string, GrowingFile>();
  #entries: HistoryEntry[] = [];

  constructor(readonly folder: string) {}

  /** Returns all complete entries so far, ordered by the shared monotonic clock. */
  entries(): readonly HistoryEntry[] {
    const news: HistoryEntry[] = [];
    for (const name of readdirSync(this.folder)) {
      if (!name.endsWith(SUFFIX)) continue;
      const file = this.#files.get(name) ?? new GrowingFile(join(this.folder, name));
      this.#files.set(name, file);
      for (const line of file.newLines()) news.push(JSON.parse(line) as HistoryEntry);
    }
    if (news.length > 0) this.#entries = [...this.#entries, ...news].sort((a, b) => a.atUs - b.atUs);
    return this.#entries;
  }

  of<Kind extends EntryKind>(kind: Kind, process?: string): readonly EntryOf<Kind>[] {
    return this.entries().filter(
      (entry) => entry.kind === kind && (process === undefined || entry.process === process),
    ) as unknown as readonly EntryOf<Kind>[];
  }

  /** Waits for `count` entries of a kind, from one process or from all. */
  async seen(
    kind: EntryKind,
    count: number,
    options: { readonly process?: string; readonly deadlineMs?: number } = {},
  ): Promise<void> {
    const { process, deadlineMs = PROGRESS_MS } = options;
    const whose = process === undefined ? '' : ` of ${process}`;
    await waitFor(`${count} × ${kind}${whose}`, () => this.of(kind, process).length >= count, deadlineMs);
  }
}
