import { randomBytes } from 'node:crypto';
import {
  type FailedJobsPage,
  type FailedJobsQuery,
  type FailedJobsRetention,
  type FailSettlement,
  type Failure,
  type JobRun,
  pageOf,
  type PlacedPage,
  type PlacedQuery,
  placeOfCursor,
  retentionOf,
  sortedPage,
  type StoredFailedJob,
} from '../../contract/index.js';
import type { MemoryEntry } from './memory-entry.js';

interface FailedEntry {
  readonly id: string;
  readonly place: number;
  readonly entry: MemoryEntry;
  readonly failure: Failure;
  readonly run: JobRun | undefined;
  readonly failedAt: number;
}

/** The failed jobs of a memory backend, oldest first. */
export class MemoryFailedJobs {
  readonly #retention: FailedJobsRetention;
  readonly #failed = new Map<string, FailedEntry>();
  readonly #counts = new Map<string, number>();
  #place = 0;

  constructor(retention: FailedJobsRetention) {
    this.#retention = retention;
  }

  queues(): string[] {
    return [...this.#counts.keys()];
  }

  count(queue: string): number {
    return this.#counts.get(queue) ?? 0;
  }

  /** Adds a job, applies the retention to its queue, and returns how many jobs that deleted. */
  add(entry: MemoryEntry, { failure, run }: FailSettlement, now: number): number {
    const retention = retentionOf(this.#retention, entry.queue);
    if (retention === null) return 0;
    // Two jobs share an id only when another program stored one of them.
    const id = this.#failed.has(entry.id) ? randomBytes(16).toString('hex') : entry.id;
    this.#place += 1;
    this.#failed.set(id, { id, place: this.#place, entry, failure, run, failedAt: now });
    const count = this.count(entry.queue) + 1;
    this.#counts.set(entry.queue, count);
    this.#prune(entry.queue, retention, now);
    return count - this.count(entry.queue);
  }

  list({ queue, limit, cursor }: FailedJobsQuery): FailedJobsPage {
    const before = placeOfCursor(cursor, Infinity);
    const found = [...this.#failed.values()]
      .filter((failed) => failed.place < before && (queue === undefined || failed.entry.queue === queue))
      .toReversed();
    return pageOf(found, limit, stored, ({ place }) => place);
  }

  newest(queue: string, query: PlacedQuery): PlacedPage<StoredFailedJob> {
    const jobs = [...this.#failed.values()]
      .filter(({ entry }) => entry.queue === queue)
      .map((failed) => ({ item: stored(failed), place: [failed.place, ''] as const }));
    return sortedPage(jobs, query, true);
  }

  find(id: string): StoredFailedJob | null {
    const failed = this.#failed.get(id);
    return failed === undefined ? null : stored(failed);
  }

  entry(id: string): MemoryEntry | undefined {
    return this.#failed.get(id)?.entry;
  }

  ids(queue: string | undefined, before = Infinity): readonly string[] {
    const all = [...this.#failed.values()].filter(({ failedAt }) => failedAt < before);
    return all.filter(({ entry }) => queue === undefined || entry.queue === queue).map(({ id }) => id);
  }

  flush(queue: string | undefined, before: number): number {
    return this.ids(queue, before).filter((id) => this.remove(id)).length;
  }

  remove(id: string): boolean {
    const failed = this.#failed.get(id);
    if (failed === undefined) return false;
    this.#failed.delete(id);
    this.#counts.set(failed.entry.queue, this.count(failed.entry.queue) - 1);
    return true;
  }

  #prune(queue: string, { maxAgeSeconds, maxCount }: FailedJobsRetention, now: number): void {
    const oldest = now - maxAgeSeconds * 1_000;
    for (const { id, entry, failedAt } of this.#failed.values()) {
      const tooMany = this.count(queue) > maxCount;
      if (failedAt >= oldest && !tooMany) return;
      if (entry.queue === queue) this.remove(id);
    }
  }
}

function stored({ id, place, entry, failure, run, failedAt }: FailedEntry): StoredFailedJob {
  return {
    id,
    queue: entry.queue,
    header: entry.header,
    body: entry.body,
    failure,
    failedAt: new Date(failedAt),
    place,
    ...(run && { run }),
  };
}
