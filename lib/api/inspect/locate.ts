import {
  canBrowse,
  ID_PATTERN,
  inKnownQueue,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  QueueNotAdministrableException,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import type { Reader } from '../../features/keys/index.js';
import { entryOf, outboxOf, unwrapped } from '../../features/outbox/index.js';
import { Steps } from '../../features/steps/index.js';
import { isErased, isSameEnd, type StatusView, Tracker } from '../../features/tracking/index.js';
import { formatCount } from '../../internal/format.js';
import { inParts, type QueueConnection } from '../../queue/index.js';
import type { JobSummary, Summarizer } from './job-summary.js';
import { knownQueues } from './known-queues.js';

/** Redis runs the scans that arrive together without a break. */
const QUEUES_AT_ONCE = 10;
/** A status has its outcome before the job has left its queue. That is checked for this long. */
export const SETTLING_MS = 5_000;

/** What the servers of a connection have of one job. */
export interface Located {
  readonly id: string;
  readonly status: StatusView | null;
  readonly stored: StoredJob | StoredFailedJob | null;
  readonly isInOutbox: boolean;
  /** Why the job may exist although it was not found. */
  readonly notes: readonly string[];
}

interface Wanted {
  readonly id: string;
  readonly queue?: string | undefined;
  readonly scanAll?: boolean | undefined;
  /** A program asks, and not an operator. The search never gives up, but leaves outboxes and dead letters to the status. */
  readonly isRoutine?: boolean;
  /** Set if the program waits in its transaction. */
  readonly transaction?: Reader | undefined;
}

/**
 * Looks in the order in which a job moves, so that one that moves meanwhile is still found. A retry moves a job back, so a
 * routine search that finds nothing is repeated, until the job has not run in between. `known` is the status for that.
 */
export async function locate(
  connection: QueueConnection,
  wanted: Wanted,
  known?: StatusView,
): Promise<Located> {
  const { id, isRoutine, transaction } = wanted;
  const { browse, failedJobs } = connection.backend.capabilities;
  const { records } = connection.feature(Tracker);
  const readStatus = async () => {
    const view = connection.hasStateStore ? await (transaction?.read(records, id) ?? records.find(id)) : null;
    return view?.value && isErased(view.value) ? { ...view, value: null } : view;
  };
  const status = known ?? (await readStatus());
  const { state, queue = wanted.queue } = status?.value ?? {};
  const notes: string[] = [];
  const located = { id, status, stored: null, isInOutbox: false, notes };
  const isSettling = isRoutine && status?.record && status.now - status.record.updatedAt < SETTLING_MS;
  if (state === 'cancelled' || (state === 'succeeded' && !isSettling)) return located;
  if (isRoutine && !browse && failedJobs !== 'yes') return located;
  const staged = isRoutine ? null : await findInOutbox(connection, id);
  const stored =
    staged ?? (await findInBackend(connection, { ...wanted, queue }, status, notes, known !== undefined));
  if (isRoutine && (stored !== null || state === 'succeeded')) return { ...located, stored };
  const latest = await readStatus();
  if (isRoutine && latest)
    return known && isSameEnd(known.value, latest.value) ? located : locate(connection, wanted, latest);
  const owing = latest && !latest.value && !stored ? await owingStatus(connection, id) : null;
  return { id, status: owing ?? latest, stored, isInOutbox: staged !== null, notes: stored ? [] : notes };
}

/** An owed undo outlasts the history and the failed jobs. */
async function owingStatus(connection: QueueConnection, id: string): Promise<StatusView | null> {
  const { stopped } = connection.feature(Steps);
  const { now, value } = await stopped.records.find(id);
  return value && { now, record: null, value: stopped.statusOf(value) };
}

async function findInOutbox(connection: QueueConnection, id: string): Promise<StoredJob | null> {
  const outbox = outboxOf(connection);
  const row = outbox && (await outbox.backend.findJob(outbox.queue, id));
  return row ? stagedJobOf(row) : null;
}

/** Returns the job in a row of the outbox. It is still waiting while a relay holds that row. */
export function stagedJobOf(row: StoredJob): StoredJob | null {
  const entry = entryOf(row);
  if (!entry) return null;
  return {
    ...unwrapped(row),
    queue: entry.queue,
    ...(row.state === 'reserved' && { state: 'ready', dueAt: null }),
  };
}

async function findInBackend(
  connection: QueueConnection,
  { id, queue, scanAll, isRoutine, transaction }: Wanted,
  status: StatusView | null,
  notes: string[],
  isRepeat: boolean,
): Promise<Located['stored']> {
  const { backend } = transaction ?? connection;
  const { driver } = connection;
  const unlisted = (error: unknown): string[] => {
    if (!(error instanceof QueueNotAdministrableException)) throw error;
    notes.push(error.message);
    return [];
  };
  const queues = queue === undefined ? await knownQueues(connection).catch(unlisted) : [queue];
  const { state, failedDelivery } = status?.value ?? {};
  const hasLeftQueue = isRoutine && !isRepeat && failedDelivery && !failedDelivery.isUnsettled;
  if (canBrowse(backend) && !hasLeftQueue) {
    // A tracked job is found without a scan, and one that has just been retried is among the newest.
    const search = isRoutine && (isRepeat || (state && !failedDelivery)) ? 'newest' : 'all';
    const locateJob =
      !scanAll && !isRoutine && ID_PATTERN.test(id) ? backend.locateJob?.bind(backend) : undefined;
    let found = await findIn(
      queues,
      (name) => locateJob?.(name, id, true) ?? backend.findJob(name, id, search),
    );
    if (locateJob && Array.isArray(found) && found.length > 0) {
      const failed = keepsFailedJobs(backend) ? await backend.findFailed(id, queue) : null;
      if (failed !== null) return failed;
      found = await findIn(found, (name) => locateJob(name, id, false));
    }
    if (!Array.isArray(found)) return found;
    for (const name of found)
      notes.push(
        `The queue "${name}" is so long that only a part of it was searched. Use scanAll or --scan-all.`,
      );
  } else if (!status?.value)
    notes.push(`The ${driver} backend cannot look up a waiting job, unless the job is tracked.`);
  if (!keepsFailedJobs(backend) || state === 'succeeded') return null;
  if (backend.capabilities.failedJobs !== 'scan')
    return (isRoutine && queue ? inKnownQueue(backend) : backend).findFailed(id, queue);
  // Reading a broker's failed jobs requeues them.
  if (isRoutine || (state && state !== 'failed')) return null;
  for (const name of queues) {
    const job = await backend.findFailed(id, name);
    if (job !== null) return job;
  }
  notes.push(
    `The ${driver} backend can read only the oldest ${formatCount(MAX_FAILED_SCAN)} failed jobs of a queue.`,
  );
  return null;
}

/** Returns the job, or else the queues in which `find` gave up. */
async function findIn(
  queues: readonly string[],
  find: (queue: string) => Promise<StoredJob | null | undefined>,
): Promise<StoredJob | string[]> {
  const unsure: string[] = [];
  for (const part of inParts(queues, { maxCount: QUEUES_AT_ONCE })) {
    const found = await Promise.all(part.map(find));
    const job = found.find(Boolean);
    if (job) return job;
    unsure.push(...part.filter((_, index) => found[index] === undefined));
  }
  return unsure;
}

/** The status knows best what has happened, and the stored job what was pushed. */
export function summaryOfLocated({ id, status, stored }: Located, summarizer: Summarizer): JobSummary | null {
  const queued = stored && summarizer.ofStored(stored);
  if (!status?.value) return queued;
  const tracked = summarizer.ofRecord(id, status.value, status);
  if (queued === null) return tracked;
  if (queued.state === 'failed' && tracked.state !== 'failed') return queued;
  const { group, metadata, args, runAt } = queued;
  return { ...tracked, group, metadata, args, runAt, error: queued.error ?? tracked.error };
}
