// The operations that move jobs from one backend to another, for the outbox relay and `kinetis-queue move`. A job is stored at
// its destination before it is acked at its source, so a crash in between repeats it and never loses it.
import {
  canBrowse,
  decodeItem,
  isRejection,
  type NewJob,
  type QueueBackend,
  type ReservedItem,
  type Settlement,
  type StoreOutcome,
} from '../contract/index.js';
import { inParts } from '../internal/batcher.js';
import { sleep } from '../internal/time.js';

export { inParts };

/** The most characters of bodies that one request stores, unless a single job has more. */
export const MAX_REQUEST_LENGTH = 4 * 1_024 * 1_024;

const SETTLE_ATTEMPTS = 4;
const SETTLE_RETRY_MS = 250;

/** Splits jobs into groups that each fit into one request. */
export function splitBySize<Job extends NewJob>(jobs: Iterable<Job>): Job[][] {
  return inParts(jobs, { maxSize: MAX_REQUEST_LENGTH, sizeOf: ({ body }) => body.length });
}

/**
 * Stores jobs so that each outcome is the job's own. A backend may reject a whole batch because of one job, so rejected jobs
 * are tried again in halves, in their order.
 */
export async function storeEach(
  to: Pick<QueueBackend, 'store'>,
  jobs: readonly NewJob[],
): Promise<readonly StoreOutcome[]> {
  const outcomes = await to.store(jobs);
  if (outcomes.length < jobs.length) throw new TypeError("The backend's store() returned too few outcomes.");
  if (jobs.length === 1 || !outcomes.some(isRejection)) return outcomes;
  const rejected = jobs.filter((_, index) => isRejection(outcomes[index] as StoreOutcome));
  const middle = Math.ceil(rejected.length / 2);
  const again: StoreOutcome[] = [];
  for (const half of [rejected.slice(0, middle), rejected.slice(middle)])
    if (half.length > 0) again.push(...(await storeEach(to, half)));
  return outcomes.map((outcome) => (isRejection(outcome) ? (again.shift() as StoreOutcome) : outcome));
}

/** Decodes a job that is not reserved. Returns null if it is not a job of this version. */
export function jobIn({ queue, header, body }: Pick<ReservedItem, 'queue' | 'header' | 'body'>) {
  const decoded = decodeItem({ queue, receipt: null, header, body, leaseSeconds: null });
  return decoded.kind === 'job' ? decoded.job : null;
}

/** Whether the job is known to be in its queue. After `duplicate`, that means that it holds its unique key itself. */
export async function isInBackend(backend: QueueBackend, { queue, id, header }: NewJob): Promise<boolean> {
  if (!canBrowse(backend)) return false;
  if (header.uniqueKey !== null && backend.uniqueKeyHolder !== undefined)
    return (await backend.uniqueKeyHolder(queue, header.uniqueKey)) === id;
  return (await backend.findJob(queue, id)) !== null;
}

/** Sends settlements, and retries those that the server rejected. Returns how many are not known to be applied. */
export async function settleAll(
  from: QueueBackend,
  settlements: readonly Settlement[],
  attempt = 1,
): Promise<number> {
  if (settlements.length === 0) return 0;
  const outcomes = await from.settle(settlements);
  const notApplied = outcomes.filter(({ status }) => status !== 'applied').length;
  const rejected = settlements.filter((_, index) => outcomes[index]?.status === 'refused');
  if (rejected.length === 0 || attempt === SETTLE_ATTEMPTS) return notApplied;
  await sleep(SETTLE_RETRY_MS);
  return notApplied - rejected.length + (await settleAll(from, rejected, attempt + 1));
}

/** Returns a reserved job to its queue as it was. */
export function requeueOf(receipt: unknown): Settlement {
  return { operation: 'release', receipt, changes: {}, delaySeconds: 0 };
}
