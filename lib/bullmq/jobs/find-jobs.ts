import { locate } from '../../api/inspect/index.js';
import {
  ID_PATTERN,
  inKnownQueue,
  type JobBody,
  type JobState as NativeState,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import { Keys, type Reader } from '../../features/keys/index.js';
import { isSameEnd, stateIn, type StatusView } from '../../features/tracking/index.js';
import { eachPage } from '../../internal/each-page.js';
import { parseTime } from '../../internal/time.js';
import { jobIn } from '../../queue/index.js';
import { KEEP_ALL } from '../connection/connection.js';
import type { JobState, QueueBinding } from '../connection/queue-binding.js';
import { findHeld } from '../flows/flow-members.js';
import { keepOf } from './job-options.js';
import { keyOf, type Label, labelOf } from './stored-job.js';

/** A stored job, from its queue, the failed jobs or its status. */
export interface JobEntry {
  /** The id that the program sees. */
  readonly id: string;
  readonly nativeId: string;
  readonly state: JobState;
  readonly name: string;
  readonly label: Label;
  /** A status has them only once its job has finished. */
  readonly args: JobBody['args'] | undefined;
  readonly pushedAt: number;
  readonly isTracked: boolean;
  /** When the job is due or has finished. */
  readonly at?: number | undefined;
  readonly status?: StatusView | undefined;
  readonly failure?: StoredFailedJob['failure'] | undefined;
  /** Tells one failure of a job from the next. */
  readonly serial?: number | undefined;
}

export const NATIVE_STATES = { completed: 'succeeded', failed: 'failed' } as const;
const PAGE_SIZE = 500;
const NO_LABEL: Label = { opts: {} };
export const BROWSED: Partial<Record<JobState, NativeState>> = {
  waiting: 'ready',
  prioritized: 'ready',
  delayed: 'delayed',
  active: 'reserved',
};

export function entryOfBody(body: JobBody, state: JobState): JobEntry {
  const label = labelOf(body.metadata) ?? { opts: { attempts: body.maxAttempts ?? 0 } };
  const { id: nativeId, class: name, args } = body;
  const isTracked = body.track !== undefined;
  return {
    id: label.id ?? nativeId,
    nativeId,
    state,
    name,
    label,
    args,
    pushedAt: parseTime(body.pushedAt),
    isTracked,
  };
}

export function entryOfStored(stored: StoredJob | StoredFailedJob): JobEntry | null {
  const job = jobIn(stored);
  if (job === null) return null;
  if ('failure' in stored) {
    const { failure, failedAt } = stored;
    return { ...entryOfBody(job.body, 'failed'), at: failedAt.getTime(), failure, serial: job.header.serial };
  }
  const states = {
    ready: job.priority < 0 ? 'prioritized' : 'waiting',
    delayed: 'delayed',
    reserved: 'active',
  } as const;
  const at = stored.state === 'delayed' ? stored.dueAt?.getTime() : undefined;
  return { ...entryOfBody(job.body, states[stored.state]), at };
}

export function entryOfStatus(nativeId: string, status: StatusView): JobEntry | null {
  const { value, record, now } = status;
  const native = stateIn(status) ?? 'cancelled';
  if (value === null || record === null || native === 'cancelled') return null;
  const label = labelOf(value.metadata) ?? NO_LABEL;
  const dueAt = record.updatedAt + (value.delaySeconds ?? 0) * 1_000;
  const ready = label.opts.priority ? 'prioritized' : 'waiting';
  const waiting = value.delaySeconds && dueAt > now ? 'delayed' : ready;
  const state = ({ waiting, running: 'active', succeeded: 'completed', failed: 'failed' } as const)[native];
  const { name, args, pushedAt } = value;
  const at = state === 'delayed' ? dueAt : value.finishedAt;
  return {
    id: label.id ?? nativeId,
    nativeId,
    state,
    name,
    label,
    args,
    pushedAt,
    isTracked: true,
    at,
    status,
  };
}

export async function findJob(binding: QueueBinding, id: string | undefined): Promise<JobEntry | null> {
  if (!id) return null;
  const native = ID_PATTERN.test(id) ? await findNative(binding, id) : null;
  return native ?? (await findByOwnId(binding, String(id))) ?? findBeyondHistory(binding, String(id));
}

function hasLimitedHistory({ statuses, queue }: QueueBinding): boolean {
  const { maxAgeSeconds } = statuses.historyOf(queue);
  return statuses.maxCountOf(queue) < KEEP_ALL.maxCount || maxAgeSeconds < KEEP_ALL.maxAgeSeconds;
}

/** A failed job can outlive the record of its id in a limited history. */
async function findBeyondHistory(binding: QueueBinding, id: string): Promise<JobEntry | null> {
  const matches = (entry: JobEntry): boolean => entry.id === id;
  if (binding.failedJobs === null) return (await deadLetters(binding)).find(matches) ?? null;
  if (!hasLimitedHistory(binding)) return null;
  for await (const page of pagesOf(binding, 'failed')) {
    const entry = page.find(matches);
    if (entry !== undefined) return entry;
  }
  return null;
}

async function findByOwnId(binding: QueueBinding, id: string): Promise<JobEntry | null> {
  // The retry of a completed job passes its id to a new job, which may happen between the two lookups.
  for (let missed: string | undefined; ;) {
    const holder = await binding.client.queue.find(keyOf(id), { queue: binding.queue });
    const nativeId =
      holder?.id ?? (await binding.connection.feature(Keys).lastIdOf(binding.queue, keyOf(id)));
    if (nativeId === undefined || nativeId === missed) return null;
    const entry = await findNative(binding, (missed = nativeId));
    if (entry !== null) return entry;
  }
}

export async function findNative(
  binding: QueueBinding,
  id: string,
  transaction?: Reader,
): Promise<JobEntry | null> {
  const { queue, browser, failedJobs, connection } = binding;
  const held = await findHeld(binding, id);
  if (held !== null) return entryOfBody(held, 'waiting-children');
  const { status, stored } = await locate(connection, { id, queue, isRoutine: true, transaction });
  if ((stored ?? status?.value)?.queue !== queue) return null;
  if (stored !== null) return entryOfStored(stored);
  const entry = status && entryOfStatus(id, status);
  // A native worker, or one that crashed, leaves the status of a job that asks to be removed.
  if (entry?.state === 'completed')
    return keepOf(entry.label.opts.removeOnComplete).count === 0 ? null : entry;
  if (entry?.state === 'failed') return failedJobs === null ? entry : null;
  return browser === null || connection.staging !== null ? entry : null;
}

/** Whether a finished job is still kept, and has not run again. */
export async function hasSameEnd(
  binding: QueueBinding,
  { nativeId, status, serial }: JobEntry,
): Promise<boolean> {
  const { backend } = binding.connection;
  if (status === undefined && keepsFailedJobs(backend))
    return (await inKnownQueue(backend).findFailed(nativeId, binding.queue))?.header?.serial === serial;
  return isSameEnd((await binding.statuses.read(nativeId)).value, status?.value ?? null);
}

/** Returns a broker's failed jobs, newest first, if they can outlive their statuses in a limited history. */
export async function deadLetters(binding: QueueBinding): Promise<JobEntry[]> {
  const { connection, failedJobs, statuses, queue } = binding;
  const { backend } = connection;
  if (!hasLimitedHistory(binding) || failedJobs !== null || !keepsFailedJobs(backend)) return [];
  const { jobs } = await backend.listFailed({ queue, limit: MAX_FAILED_SCAN });
  const entries = jobs.flatMap((job) => entryOfStored(job) ?? []);
  const views = await Promise.all(entries.map(({ nativeId }) => statuses.read(nativeId)));
  return entries.filter((_, index) => views[index]?.value?.state !== 'cancelled').toReversed();
}

/** Yields the jobs of a state in the order of their storage. Finished ones begin with the newest. */
export async function* pagesOf(
  binding: QueueBinding,
  state: JobState,
  firstSize = PAGE_SIZE,
): AsyncGenerator<JobEntry[]> {
  // On a broker, the status of a stalled job is still listed with those of the active ones.
  const mayBeStalled = binding.browser === null && BROWSED[state] === 'ready';
  for (const list of mayBeStalled ? (['active', state] as const) : [state]) {
    const pages = eachPage(({ cursor }) => {
      const limit = cursor === undefined ? Math.min(firstSize, PAGE_SIZE) : PAGE_SIZE;
      return pageOf(binding, list, limit, cursor);
    });
    for await (const { entries } of pages)
      yield entries.filter((entry): entry is JobEntry => entry?.state === state);
  }
}

async function pageOf(binding: QueueBinding, state: JobState, limit: number, cursor: string | undefined) {
  const { queue, browser, failedJobs, statuses } = binding;
  if (state === 'waiting-children') {
    const page = await binding.parents.list(queue, limit, cursor);
    const held = await Promise.all(page.views.map(({ id }) => findHeld(binding, id, true)));
    return { entries: held.map((body) => body && entryOfBody(body, state)), cursor: page.cursor };
  }
  const query = { queue, limit, ...(cursor !== undefined && { cursor }) };
  const browsed = BROWSED[state];
  const stored = await (state === 'failed'
    ? failedJobs?.listFailed(query)
    : browsed && browser?.listJobs({ ...query, state: browsed }));
  if (stored) return { entries: stored.jobs.map(entryOfStored), cursor: stored.cursor };
  const page = await statuses.list(groupOf(binding, state), limit, cursor);
  return { entries: page.views.map((view) => entryOfStatus(view.id, view)), cursor: page.cursor };
}

export function groupOf({ statuses, queue }: QueueBinding, state: JobState): string {
  if (hasEnded(state)) return statuses.groupOf(queue, NATIVE_STATES[state]);
  return statuses.groupOf(queue, state === 'active' ? 'running' : 'waiting');
}

export function hasEnded(state: string): state is 'completed' | 'failed' {
  return state === 'completed' || state === 'failed';
}
