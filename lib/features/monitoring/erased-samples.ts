// How error samples are erased without waiting for the workers, which would write them again from their memory.
//
// | Where a sample is  | What removes it                                                                                  |
// | ------------------ | ------------------------------------------------------------------------------------------------ |
// | In a record        | The erasure, which leaves a note in the record of each worker and each queue                     |
// | In a report        | The worker's write conflicts with the note. The worker drops the samples, and overwrites the note |
// | In a merge         | The note in the queue's record, which merges keep for longer than a worker keeps a sample        |
import type { RecordView } from '../../state/index.js';
import { type Erasable, type ErasureNote, type ErrorSample, RECENT_MS } from './metrics.js';

const IN_MEMORY_MS = RECENT_MS / 2;

/** The samples in its memory that a worker may write to a record, which it has just read. */
export function writableSamples(
  samples: readonly ErrorSample[],
  { value, now }: RecordView<Erasable>,
): ErrorSample[] {
  const note = value?.erased;
  // A sample has the time of its worker, and a note has that of the store, so their ages are compared.
  const isErased = ({ id, queue, at }: ErrorSample): boolean =>
    note !== undefined &&
    Date.now() - at >= now - note.until &&
    (note.queues?.includes(queue) ?? true) &&
    !note.keep.includes(id);
  return samples.filter((each) => Date.now() - each.at < IN_MEMORY_MS && !isErased(each));
}

/**
 * The fields that an erasure adds to a record. Its note replaces an earlier one, and covers the queues of both. `kept` are the
 * stored samples that stay, so a note does not grow with the erasure.
 */
export function notedErasure(
  { value, record, now }: RecordView<Erasable>,
  kept: readonly ErrorSample[],
  queues: readonly string[] | null = null,
): Erasable {
  const earlier = value?.erased === undefined ? [] : value.erased.queues;
  const erased: ErasureNote = {
    until: now,
    keep: [...new Set(kept.map(({ id }) => id))],
    ...(queues && earlier && { queues: [...new Set([...earlier, ...queues])] }),
  };
  return { erased, writtenAt: value?.writtenAt ?? record?.updatedAt ?? 0 };
}

/** How much is left of the time for which a record stays after a worker's write. */
export function remainingMs(keptMs: number, { erased, writtenAt }: Erasable): number {
  return erased && writtenAt !== undefined ? Math.ceil(keptMs - (erased.until - writtenAt)) : keptMs;
}
