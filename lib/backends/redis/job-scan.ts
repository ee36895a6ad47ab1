import { type JobScan, SCAN_PAGE_BYTES, SCAN_PAGE_JOBS, type StoredJob } from '../../contract/index.js';
import type { Argument } from './connection.js';
import { type Found, jobOf, storedJobOf } from './job-browser.js';
import type { Keyspace } from './keyspace.js';
import { translated } from './server-errors.js';

/** The result of scripts/scan-jobs.lua. */
type Reply = [jobs: (Buffer | Found)[], mark: Buffer, ...cursor: Argument[]];

/** Reads one queue after another. scripts/scan-jobs.lua explains why no job is missed. */
export class RedisJobScan implements JobScan {
  readonly #keyspace: Keyspace;
  readonly #queues: readonly string[] | null;
  /** When the last complete scan of each queue began. */
  readonly #marks = new Map<string, string>();

  constructor(keyspace: Keyspace, queues: readonly string[] | null) {
    this.#keyspace = keyspace;
    this.#queues = queues;
  }

  async *pages(): AsyncIterable<readonly StoredJob[]> {
    const queues = this.#queues ?? (await translated('browse()', this.#keyspace.queues()));
    for (const queue of queues) yield* this.#pagesOf(queue);
  }

  async *#pagesOf(queue: string): AsyncIterable<StoredJob[]> {
    let cursor: Argument[] = [];
    let firstMark: string | undefined;
    do {
      const args = [SCAN_PAGE_JOBS, SCAN_PAGE_BYTES, this.#marks.get(queue) ?? '', ...cursor];
      const reply = this.#keyspace.run<Reply>('scanJobs', queue, args);
      const [found, mark, ...next] = await translated('browse()', reply);
      firstMark ??= String(mark);
      cursor = next;
      const jobs = found.flatMap((each) =>
        Buffer.isBuffer(each) ? storedJobOf(queue, 'ready', each, null, null) : (jobOf(queue, each) ?? []),
      );
      if (jobs.length > 0) yield jobs;
    } while (cursor.length > 0);
    this.#marks.set(queue, firstMark);
  }
}
