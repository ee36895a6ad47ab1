// A batch retries a member from its own copy if the job is not among the failed jobs. So that copy follows new arguments.
import { isDeepStrictEqual } from 'node:util';
import type { JobTemplate } from '../../state/index.js';
import { waitForWorker } from '../tracking/index.js';
import { batchIn } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import { type MemberFailure, withArgumentsOf } from './member-failure.js';

/** Changes the copy of a failed member. Each method is safe to repeat. */
export interface MemberArguments {
  replace(): Promise<unknown>;
  /** Takes back `replace()`, unless another call has changed the arguments since. */
  restore(): Promise<unknown>;
}

/**
 * `job` is the failed job with its new arguments. Returns undefined if no batch has a copy. Returns `unreported` if the batch has yet
 * to store this failure, which would then bring the old arguments back.
 */
export async function memberArguments(
  records: BatchRecords,
  job: JobTemplate,
  old: JobTemplate,
): Promise<MemberArguments | 'unreported' | undefined> {
  const { id, index } = job.body.batch ?? {};
  if (id === undefined || index === undefined) return undefined;
  const batch = batchIn(await records.read(id));
  // Nothing of a cancelled batch runs again.
  if (batch === null || batch.state === 'cancelled') return undefined;
  const reported = await waitForWorker(
    () => records.readPart(id, 'failure', index),
    (failure) => failure?.body.id !== job.body.id || failure.isResumed === true,
  );
  if (!reported) return 'unreported';
  const change = (to: JobTemplate, applies: (stored: MemberFailure) => boolean) =>
    records.parts(id, 'failure', batch).update(String(index), (stored) => {
      const next = stored && applies(stored) ? withArgumentsOf(to, stored) : stored;
      return next === stored ? undefined : next;
    });
  return {
    // A later failure has its own arguments.
    replace: () => change(job, ({ failedAt }) => failedAt === reported.failedAt),
    restore: () =>
      change(
        old,
        ({ failedAt, body }) => failedAt === reported.failedAt && isDeepStrictEqual(body.args, job.body.args),
      ),
  };
}
