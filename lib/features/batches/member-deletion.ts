import type { JobBody } from '../../contract/index.js';
import type { FailedDelivery } from '../tracking/index.js';
import { CALLBACKS } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import { isDeletedMember, withoutJob } from './member-failure.js';

/** Deletes the copies of a member whose failure has been applied. The member stays failed. */
export async function deleteMemberCopies(
  records: BatchRecords,
  job: JobBody,
  { id, index }: { readonly id: string; readonly index: number },
  isDeleted: (delivery: FailedDelivery | undefined) => boolean,
): Promise<void> {
  const key = String(index);
  const [{ value: batch }, known] = await Promise.all([
    records.read(id),
    records.parts(id, 'failure').read(key),
  ]);
  const { value: failure } = await records
    .parts(id, 'failure', batch ?? undefined)
    .update(
      key,
      (stored) => (isDeleted(stored?.failedDelivery) ? withoutJob(job, stored) : undefined),
      known,
    );
  if (batch?.kind === 'flow' && isDeletedMember(failure))
    await records.parts(id, 'held').update(key, () => null);
}

/** Deletes the copy from which a callback was pushed. */
export async function deleteCallbackCopy(
  records: BatchRecords,
  batchId: string,
  jobId: string,
): Promise<void> {
  const held = records.parts(batchId, 'held');
  await Promise.all(
    CALLBACKS.map((name) => held.update(name, (copy) => (copy?.body.id === jobId ? null : undefined))),
  );
}
