// What `move`, `import bullmq` and `export bullmq` share. Each takes a page at a time: read, store, remove. None stores a
// position, because the next run reads the same page again and recognizes its copies.
import type { BrowsingBackend, JobState, StoredJob } from '../contract/index.js';
import type { CommandContext } from './command.js';

/** A killed move or export leaves at most this many jobs in both stores. */
export const BATCH_SIZE = 100;

/** Yields the jobs of a state to a caller that removes some of them. */
export async function* listedPages(from: BrowsingBackend, queue: string, state: JobState) {
  let page: readonly StoredJob[] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const query = { queue, state, limit: BATCH_SIZE, ...(cursor !== undefined && { cursor }) };
    const { jobs } = await from.listJobs(query);
    if (jobs.length === 0) return;
    // A cursor can be an offset, so it moves only past the jobs that have stayed.
    const stayed = jobs.filter((job) => page.some(({ id }) => id === job.id)).length;
    if (stayed > 0) cursor = (await from.listJobs({ ...query, limit: stayed })).cursor;
    else yield (page = jobs);
  }
}

export function printTallies({ terminal, stop }: CommandContext, fields: object, tallies: object[]): void {
  terminal.printJson({ ...fields, queues: tallies });
  for (const tally of tallies) terminal.print(String(tally));
  if (stop.aborted) terminal.note('Interrupted by a signal. Run the command again to continue.');
}
