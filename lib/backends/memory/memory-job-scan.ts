import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import { type JobScan, SCAN_PAGE_BYTES, SCAN_PAGE_JOBS, type StoredJob } from '../../contract/index.js';
import { inParts } from '../../internal/batcher.js';
import type { MemoryEntry } from './memory-entry.js';
import { storedJob } from './memory-queue.js';

/** Each call reads the queues at one instant. A job that enters a queue gets a higher `seq` than all before it. */
export function scanEntries(entries: () => readonly MemoryEntry[], clock: () => number): JobScan {
  let scannedSeq = 0;
  return {
    async *pages() {
      const [fresh, now] = [entries().filter(({ seq }) => seq > scannedSeq), clock()];
      const lastSeq = fresh.reduce((last, { seq }) => Math.max(last, seq), scannedSeq);
      const jobs = fresh.map((entry) => storedJob(entry, now));
      const sizeOf = ({ body }: StoredJob): number => body.length;
      const pages = inParts(jobs, { maxCount: SCAN_PAGE_JOBS, maxSize: SCAN_PAGE_BYTES, sizeOf });
      for (const [index, page] of pages.entries()) {
        if (index > 0) await nextEventLoopTurn();
        yield page;
      }
      scannedSeq = lastSeq;
    },
  };
}
