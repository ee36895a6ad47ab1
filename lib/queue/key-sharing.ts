// Which jobs may be duplicates of each other. A unique key and a debounce key belong to a queue, so two unrelated classes that use
// the same id as their key would drop or replace each other's jobs. That is a clash.
import { InvalidQueueArgumentException, type JobBody } from '../contract/index.js';
import { withLoadedRelatives } from '../jobs/index.js';

/** The body or the status of a job. */
export type NamedJob = ({ readonly class: string } | { readonly name: string }) &
  Pick<JobBody, 'relatives'> & { readonly metadata?: JobBody['metadata'] | undefined };

/** Whether two jobs with one key have unrelated classes. It is false if the other job could not be read. */
export function clashes(job: NamedJob, other: NamedJob | null | undefined): boolean {
  if (other == null || jobNameOf(job) === jobNameOf(other)) return false;
  const names = familyOf(job);
  return !familyOf(other).some((name) => names.includes(name)) && !isFromBullMq(job) && !isFromBullMq(other);
}

/** The error of the job that came second. A key may hold a secret, so it is not shown. */
export function keyClash(job: NamedJob, holder: NamedJob, queue: string, key = 'unique key'): Error {
  return new InvalidQueueArgumentException(
    `Job ${jobNameOf(job)} was rejected, because a job of another class, ${jobNameOf(holder)}, has the same ${key} in the queue ` +
      `"${queue}". If both jobs should run, begin each key with the name of its class. Only a class and its aliases, classes ` +
      'with a common parent job, and the BullMQ classes share keys.',
  );
}

export function jobNameOf(job: NamedJob): string {
  return 'class' in job ? job.class : job.name;
}

/** A job lacks its relatives if its class had none at the push, or if a release before 0.7.0 pushed it. */
function familyOf(job: NamedJob): readonly string[] {
  return [...withLoadedRelatives(jobNameOf(job)), ...(job.relatives ?? [])];
}

/** A `jobId` of BullMQ is unique in its queue, whatever the job's name. */
function isFromBullMq({ metadata }: NamedJob): boolean {
  return metadata?.['bullmq'] !== undefined;
}
