import type { NewJob } from './store.js';

/**
 * Whether jobs differ in nothing but id and body, and have no unique key, as most do that are stored together. A backend
 * then sends what they share once, and none of them can be a duplicate.
 */
export function areAlike(jobs: readonly NewJob[]): jobs is readonly [NewJob, ...NewJob[]] {
  const [first] = jobs;
  return first !== undefined && jobs.every((job) => isLike(first, job));
}

function isLike(first: NewJob, { queue, delaySeconds, header }: NewJob): boolean {
  return (
    header.uniqueKey === null &&
    queue === first.queue &&
    delaySeconds === first.delaySeconds &&
    header.v === first.header.v &&
    header.serial === first.header.serial &&
    header.attempts === first.header.attempts &&
    header.deferrals === first.header.deferrals &&
    header.graceRounds === first.header.graceRounds &&
    header.leaseSeconds === first.header.leaseSeconds &&
    header.priority === first.header.priority &&
    header.rank === first.header.rank
  );
}
