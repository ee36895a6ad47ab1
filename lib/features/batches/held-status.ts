import { newJobOf } from '../../state/index.js';
import { type JobRecord, restored, type Tracker } from '../tracking/index.js';
import { batchIn, countsOf, type MemberPlace } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import { chunkOf, MEMBER, type MemberState } from './member-states.js';

const UNPUSHED: readonly MemberState[] = [MEMBER.held, MEMBER.skipped, MEMBER.released];

/**
 * Derives the status of a job that its flow has not pushed yet. A stored one would cost every such job a write, and another one
 * if the flow ends without it. `last` saves reading the job again.
 */
export async function readHeldStatus(
  tracker: Tracker,
  records: BatchRecords,
  { id, index }: MemberPlace,
  last: JobRecord | null,
): Promise<JobRecord | null> {
  const batch = batchIn(await records.find(id));
  if (batch === null || !(index < batch.numbered)) return null;
  const state = (await records.readStates(id, chunkOf(index))).get(index);
  if (!UNPUSHED.includes(state)) return null;
  const waiting =
    last?.state === 'waiting'
      ? last
      : await records.readPart(id, 'held', index).then((job) => job && tracker.recordOf(newJobOf(job)));
  // Only the retry of a failed member can release a job that was skipped. The counts lag behind the states, so a pending member
  // may be that one.
  const { pending, failed } = countsOf(batch);
  const isGivenUp = state === MEMBER.skipped && batch.state !== 'running' && pending + failed === 0;
  if (waiting === null || !(isGivenUp || batch.state === 'cancelled')) return waiting;
  return restored(waiting, { state: 'cancelled', finishedAt: batch.finishedAt ?? waiting.pushedAt });
}
