import {
  type BrowsingBackend,
  canBrowse,
  hasGroups,
  type NewJob,
  type QueueBackend,
  type Receipt,
  type ReservedItem,
  type Settlement,
  type StoredJob,
} from '../../contract/index.js';
import { hasOrderedGroups, jobIn, requeueOf, settleAll, splitBySize } from '../../queue/index.js';
import { BATCH_SIZE, listedPages } from '../transfer.js';
import type { Destination, StoreResult } from './destination.js';
import type { MoveTally, SkipReason } from './move-tally.js';

/** A move stops when it holds this many jobs that cannot be moved. */
const MAX_HELD = 1_000;
/** On a backend whose fetch can miss jobs, a queue counts as empty after this many empty fetches in a row. */
const EMPTY_FETCHES = 3;

interface Move {
  readonly tally: MoveTally;
  readonly stop: AbortSignal;
  readonly onBatch: () => void;
}

/**
 * Moves the jobs that cannot be reserved: delayed jobs, with their remaining delays, or about `limit` ready jobs that a limit
 * holds back. A job is stored first and then removed from the source. If a worker fetches it in between, its copy is
 * removed again.
 */
export async function moveListed(
  from: BrowsingBackend,
  to: Destination,
  { tally, stop, onBatch }: Move,
  state: 'delayed' | 'ready',
  limit = Infinity,
): Promise<void> {
  const skipped = new Set<string>();
  const target = tally.processed + limit;
  const maxSkipped = state === 'ready' ? MAX_HELD : Infinity;
  const finish = async (
    job: Pick<NewJob, 'id' | 'queue'> & Partial<Pick<NewJob, 'delaySeconds'>>,
    result: StoreResult | SkipReason,
  ): Promise<void> => {
    if (result !== 'stored' && result !== 'already-there') {
      skipped.add(job.id);
      tally.skip(result);
    } else if (await from.removeJob(job.queue, job.id)) {
      tally[result === 'stored' ? 'moved' : 'alreadyThere'] += 1;
      if (result === 'stored' && job.delaySeconds) tally.delayed += 1;
    } else {
      // A job with an expired lease is still listed as ready.
      skipped.add(job.id);
      if (await to.remove(job)) return;
      tally.moved += 1;
      tally.mayRunTwice += 1;
    }
  };
  const isOrdered = state === 'delayed' && (await hasOrderedGroups(from, tally.queue));
  for await (const page of listedPages(from, tally.queue, state)) {
    if (stop.aborted || tally.processed >= target || skipped.size >= maxSkipped) return;
    const toStore: NewJob[] = [];
    for (const stored of page.filter(({ id }) => !skipped.has(id))) {
      const job = to.convert(stored, delayOf(stored, isOrdered));
      if (typeof job === 'string') await finish(stored, job);
      else if (await to.has(job)) await finish(job, 'already-there');
      else toStore.push(job);
    }
    for (const group of splitBySize(toStore)) {
      const results = await to.store(group);
      for (const [index, job] of group.entries()) await finish(job, results[index] ?? 'refused');
    }
    onBatch();
  }
}

/**
 * A job that has started holds its ordered group, but its copy holds nothing until it starts. So the copy gets no delay, or the
 * jobs behind it would run first.
 */
function delayOf(stored: StoredJob, isOrdered: boolean): number {
  const job = isOrdered ? jobIn(stored) : null;
  if (job?.body.group !== undefined && job.header.attempts + job.header.deferrals > 0) return 0;
  return Math.max(0, ((stored.dueAt?.getTime() ?? 0) - Date.now()) / 1_000);
}

/**
 * Moves up to `limit` ready jobs of a queue. Each batch is reserved, stored at the destination and then acked. If the move
 * is killed in between, the batch returns to the source when its leases expire.
 */
async function moveReady(
  from: QueueBackend,
  to: Destination,
  { tally, stop, onBatch }: Move,
  limit: number,
): Promise<void> {
  // Jobs that cannot be moved stay reserved until the end, so that they are not fetched again.
  const held = new Set<Receipt>();
  const target = tally.processed + limit;
  const maxEmptyFetches = from.capabilities.keepsOrder ? 1 : EMPTY_FETCHES;
  let emptyFetches = 0;
  try {
    while (
      !stop.aborted &&
      tally.processed < target &&
      held.size < MAX_HELD &&
      emptyFetches < maxEmptyFetches
    ) {
      const items = await from.reserve([tally.queue], Math.min(BATCH_SIZE, target - tally.processed));
      emptyFetches = items.length === 0 ? emptyFetches + 1 : 0;
      for (const { receipt } of items) held.add(receipt);
      await moveBatch(from, to, items, held, tally);
      onBatch();
    }
  } finally {
    // If the release fails, the jobs return when their leases expire.
    await settleAll(from, [...held].map(requeueOf)).catch(() => undefined);
  }
}

/** Moves the jobs that were ready at the start, including those that a rate limit or a timed pause keeps from a reserve. */
export async function moveAllReady(
  from: QueueBackend,
  to: Destination,
  move: Move,
  limit: number,
): Promise<void> {
  const { tally } = move;
  const [target, stayed] = [tally.processed + limit, { ...tally.stayed }];
  await moveReady(from, to, move, limit);
  if (tally.processed >= target || move.stop.aborted || !hasGroups(from) || !canBrowse(from)) return;
  const { limits, groups } = await from.limitStatus(tally.queue, 1);
  if (limits === null && groups === 0) return;
  // The list has the jobs that were just skipped too, so they are counted again.
  tally.stayed = stayed;
  await moveListed(from, to, move, 'ready', target - tally.processed);
}

/** Removes the receipts of the moved jobs from `held`. */
async function moveBatch(
  from: QueueBackend,
  to: Destination,
  items: readonly ReservedItem[],
  held: Set<Receipt>,
  tally: MoveTally,
): Promise<void> {
  const receipts = new Map<NewJob, Receipt>();
  const finish = async (jobs: readonly NewJob[], results: readonly StoreResult[]): Promise<void> => {
    const acks: Settlement[] = [];
    for (const [index, job] of jobs.entries()) {
      const result = results[index] ?? 'refused';
      if (result === 'stored' || result === 'already-there') {
        tally[result === 'stored' ? 'moved' : 'alreadyThere'] += 1;
        acks.push({ operation: 'ack', receipt: receipts.get(job) as Receipt, followUps: [] });
      } else tally.skip(result);
    }
    for (const { receipt } of acks) held.delete(receipt);
    tally.mayRunTwice += await settleAll(from, acks);
  };
  const alreadyThere: NewJob[] = [];
  const toStore: NewJob[] = [];
  for (const item of items) {
    const job = to.convert(item, 0);
    if (typeof job === 'string') {
      tally.skip(job);
      continue;
    }
    receipts.set(job, item.receipt);
    // An earlier move cannot have stored a job that is now delivered for the first time.
    (Number(item.header?.serial) > 1 && (await to.has(job)) ? alreadyThere : toStore).push(job);
  }
  await finish(
    alreadyThere,
    alreadyThere.map(() => 'already-there'),
  );
  for (const group of splitBySize(toStore)) await finish(group, await to.store(group));
}
