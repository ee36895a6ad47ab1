// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { type BatchRecord, countsOf, withTallies } from '../../../lib/features/batches/batch-record.js';

const RUNNING: BatchRecord = {
  kind: 'batch',
  name: null,
  state: 'running',
  reason: null,
  sealed: true,
  sealsWhenFull: false,
  createdAt: 1_000,
  deadlineSeconds: 60,
  deadlineMs: 60_000,
  finishedAt: null,
  numbered: 20,
  tallies: {},
  callbacks: {},
};

/** Each revision of a chunk of ten members has one more success. */
function tallyOf(chunk: number, revision: number) {
  const counts = { pending: 10 - revision, succeeded: revision, failed: 0, cancelled: 0, skipped: 0 };
  return { chunk, tally: { ...counts, revision } };
}

describe('the counts of a batch', () => {
  it('are those of the newest tally of each chunk, in whichever order the tallies arrive', () => {
    const tallies = [tallyOf(0, 1), tallyOf(0, 5), tallyOf(1, 2), tallyOf(0, 3), tallyOf(1, 1)];
    for (const order of [tallies, tallies.toReversed()]) {
      const batch = order.reduce((before, tally) => withTallies(before, [tally]), RUNNING);
      expect(countsOf(batch)).toMatchObject({ succeeded: 7, pending: 13 });
    }
  });
});
