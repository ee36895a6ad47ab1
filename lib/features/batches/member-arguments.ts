// A batch retries a member from its own copy if the job is not among the failed jobs. So that copy follows new arguments.
import { isDeepStrictEqual } from 'node:util';
import type { JobTemplate } from '../../state/index.js';
import { waitForWorker } from '../tracking/index.js';
import { batchIn } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import { isDeletedMember, isErasedMember, type MemberFailure, withArgumentsOf } from './member-failure.js';

/** Changes the copy of a failed member. */
export interface MemberArguments {
  replace(): Promise<unknown>;
  /** Call it once the job is retried. A concurrent call may have written its own arguments since `replace()`. */
  confirm(): Promise<unknown>;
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
  const failures = records.parts(id, 'failure', batch);
  // A later failure has its own arguments, and a deleted job must get none.
  const isCurrent = (stored: MemberFailure | null): stored is MemberFailure =>
    stored?.failedAt === reported.failedAt && !isDeletedMember(stored);
  const isChanged = ({ body }: MemberFailure) => isDeepStrictEqual(body.args, job.body.args);
  let replaced: MemberFailure | null = null;
  const replace = async (): Promise<void> => {
    ({ facts: replaced } = await failures.decide(
      String(index),
      ({ value }) => (isCurrent(value) && !isChanged(value) ? value : null),
      (stored) => (stored ? withArgumentsOf(job, stored) : undefined),
    ));
  };
  return {
    replace,
    async confirm() {
      await replace();
      // A flow also keeps the copy from which it has pushed the job.
      if (batch.kind === 'flow')
        await records
          .parts(id, 'held', batch)
          .update(String(index), (held) =>
            held && !isErasedMember(held) ? withArgumentsOf(job, held) : undefined,
          );
    },
    restore: () =>
      failures.update(String(index), (stored) =>
        replaced && isCurrent(stored) && isChanged(stored) ? withArgumentsOf(replaced, stored) : undefined,
      ),
  };
}
