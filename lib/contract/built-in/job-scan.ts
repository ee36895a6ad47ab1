import type { StoredJob } from '../optional/browsing.js';

/** A search for every ready, delayed and reserved job of some queues, while workers run. */
export interface JobScan {
  /**
   * The first call yields every job that exists throughout the call. Each later call catches up: it yields at least the jobs
   * that have entered the queues since the last complete call began. A job that is requeued during a call may be left to the
   * next call. Jobs come in any order and may repeat, and a job may have ended since it was read. No page is empty.
   */
  pages(): AsyncIterable<readonly StoredJob[]>;
}

/** The most jobs on a page of a scan. */
export const SCAN_PAGE_JOBS = 1_000;

/** The bodies of a page have about this many bytes at most, plus one body of any size. */
export const SCAN_PAGE_BYTES = 2_000_000;
