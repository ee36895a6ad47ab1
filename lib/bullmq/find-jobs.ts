import { locate } from '../api/inspect/index.js';
import {
  ID_PATTERN,
  isBuiltIn,
  type JobBody,
  type JobState as NativeState,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  type Slice,
  type StoredFailedJob,
  type StoredJob,
} from '../contract/index.js';
import { Keys } from '../features/keys/index.js';
import { isSameEnd, stateIn, type StatusView, timeOf } from '../features/tracking/index.js';
import { jobIn } from '../queue/index.js';
import { KEEP_ALL } from './connection.js';
import { findHeld } from './flow-members.js';
import { keepOf } from './job-options.js';
import type { JobState, QueueBinding } from './queue-binding.js';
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
/** The most jobs that one request reads. */
const MAX_SLICE = 10_000;
const ANY = (_entry: JobEntry) => true;
const NO_LABEL: Label = { opts: {} };
const BROWSED: Partial<Record<JobState, NativeState>> = {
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
    pushedAt: timeOf(body.pushedAt),
    isTracked,
  };
}

function entryOfStored(stored: StoredJob | StoredFailedJob): JobEntry | null {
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
  const { maxCount, maxAgeSeconds } = statuses.historyOf(queue);
  return maxCount < KEEP_ALL.maxCount || maxAgeSeconds < KEEP_ALL.maxAgeSeconds;
}

/** A failed job can outlive the record of its id in a limited history. */
async function findBeyondHistory(binding: QueueBinding, id: string): Promise<JobEntry | null> {
  const matches = (entry: JobEntry): boolean => entry.id === id;
  if (binding.failedJobs === null) return (await deadLetters(binding)).find(matches) ?? null;
  if (!hasLimitedHistory(binding)) return null;
  return (await scanJobs(binding, 'failed', 1, false, matches))[0] ?? null;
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

export async function findNative(binding: QueueBinding, id: string): Promise<JobEntry | null> {
  const { queue, browser, failedJobs, connection } = binding;
  const held = await findHeld(binding, id);
  if (held !== null) return entryOfBody(held, 'waiting-children');
  const { status, stored } = await locate(connection, { id, queue, isRoutine: true });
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
    return (await backend.findFailed(nativeId, binding.queue))?.header?.serial === serial;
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
  let cursor: string | null | undefined;
  for (let limit = Math.min(firstSize, PAGE_SIZE); cursor !== null; limit = PAGE_SIZE) {
    const page = await pageOf(binding, state, limit, cursor);
    cursor = page.cursor;
    yield page.entries.filter((entry): entry is JobEntry => entry?.state === state);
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

/** Jobs that compare as equal keep the order of their storage. */
function compare(a: JobEntry, b: JobEntry): number {
  const priorities =
    a.state === 'prioritized' ? (a.label.opts.priority ?? 0) - (b.label.opts.priority ?? 0) : 0;
  const order = priorities || (a.at ?? 0) - (b.at ?? 0);
  if (order !== 0 || a.status === undefined) return order;
  const starts = (a.status.value?.startedAt ?? 0) - (b.status?.value?.startedAt ?? 0);
  return starts || a.pushedAt - b.pushedAt || (a.label.serial ?? 0) - (b.label.serial ?? 0);
}

/** Reads only the jobs of a slice, or returns null if the server cannot skip the others. */
async function readSlice(binding: QueueBinding, state: JobState, slice: Slice): Promise<JobEntry[] | null> {
  if (slice.limit > MAX_SLICE || state === 'waiting-children') return null;
  const backend = state === 'failed' ? binding.failedJobs : binding.browser;
  if (state === 'completed' || (state === 'failed' && backend === null))
    return readEnded(binding, state, slice);
  if (backend === null || !isBuiltIn(backend)) return null;
  const list = state === 'prioritized' ? 'low' : (BROWSED[state] ?? 'failed');
  const jobs = await backend.listSlice(binding.queue, list, slice);
  return jobs && jobs.flatMap((job) => entryOfStored(job) ?? []);
}

/** The history does not order the jobs of one millisecond, so the slice is widened until it splits none of those. */
async function readEnded(
  binding: QueueBinding,
  state: JobState,
  slice: Slice,
  margin = 2,
): Promise<JobEntry[] | null> {
  const { statuses } = binding;
  if (!isBuiltIn(statuses.client.store)) return null;
  const before = Math.min(margin, slice.offset);
  const wider = { ...slice, offset: slice.offset - before, limit: before + slice.limit + margin };
  const { now, records } = await statuses.client.store.listSlice(
    statuses.kind,
    groupOf(binding, state),
    wider,
  );
  const entries = records
    .flatMap((record) => (record && entryOfStatus(record.name, statuses.viewOf({ now, record }))) ?? [])
    .sort(slice.isReversed ? compare : (a, b) => compare(b, a));
  if (entries.length < records.length) return null;
  const page = entries.slice(before, before + slice.limit);
  const splitsFirst = wider.offset > 0 && page.length > 0 && entries[0]?.at === page[0]?.at;
  const splitsLast = entries.length === wider.limit && entries.at(-1)?.at === page.at(-1)?.at;
  return splitsFirst || splitsLast ? readEnded(binding, state, slice, margin * 4) : page;
}

/** Returns the jobs from `start` to `end` in BullMQ's order, with the indexes of `rangeOf()`. */
export async function jobsInRange(
  binding: QueueBinding,
  state: JobState,
  start: number,
  end: number,
  asc: boolean,
) {
  if (start === 0 && end === -1) return scanJobs(binding, state, Infinity, asc);
  const [total = Infinity] = start < 0 || end < 0 || end > MAX_SLICE ? await countJobs(binding, [state]) : [];
  const offset = Math.trunc(start < 0 ? Math.max(total + start, 0) : start || 0);
  const reach = Math.trunc(Math.min((end < 0 ? total + end : end) + 1, total));
  if (!(reach > offset)) return [];
  const slice = { offset, limit: reach - offset, isReversed: asc === hasEnded(state) };
  return (
    (await readSlice(binding, state, slice)) ?? (await scanJobs(binding, state, reach, asc)).slice(offset)
  );
}

/** Returns the first `count` matching jobs in BullMQ's order. Among finished jobs, those that match must come first. */
export async function firstJobs(
  binding: QueueBinding,
  state: JobState,
  count: number,
  isAscending: boolean,
  matches = ANY,
): Promise<JobEntry[]> {
  const slice = { offset: 0, limit: Math.trunc(count), isReversed: isAscending === hasEnded(state) };
  const first = (await readSlice(binding, state, slice))?.filter((entry) => entry.state === state);
  // Only a slice of the history has no gaps. Another short slice may have skipped jobs that cannot be read.
  const isWhole = state === 'completed' || first?.length === count;
  if (first && isWhole && (hasEnded(state) || first.every(matches))) return first.filter(matches);
  return scanJobs(binding, state, count, isAscending, matches);
}

/** Unless the jobs are stored in the order that is asked for, all are read. */
async function scanJobs(
  binding: QueueBinding,
  state: JobState,
  count: number,
  isAscending: boolean,
  matches = ANY,
) {
  const isForward = isAscending !== hasEnded(state);
  const isSorted = (state !== 'delayed' && state !== 'prioritized') || binding.connection.driver === 'redis';
  const sorted = (entries: JobEntry[]): JobEntry[] =>
    entries.sort(hasEnded(state) ? (a, b) => compare(b, a) : compare);
  let kept: JobEntry[] = [];
  for await (const page of pagesOf(binding, state, count + 20)) {
    kept.push(...page.filter(matches));
    if (kept.length < count) continue;
    kept = isForward ? sorted(kept).slice(0, count) : sorted(kept).slice(-count);
    if (isForward && isSorted) break;
  }
  return isForward ? sorted(kept) : sorted(kept).toReversed();
}

/** `end` is included, and a negative index counts from the last item. */
export function rangeOf<Item>(items: readonly Item[], start: number, end: number): Item[] {
  return items.slice(start, end === -1 ? undefined : end + 1);
}

export async function countJobs(
  binding: QueueBinding,
  states: readonly (JobState | null)[],
): Promise<number[]> {
  const { queue, browser, statuses } = binding;
  const listed = (state: JobState) => statuses.client.store.count(statuses.kind, groupOf(binding, state));
  const scanned = async (state: JobState): Promise<number> => {
    let count = 0;
    for await (const page of pagesOf(binding, state)) count += page.length;
    return count;
  };
  const [counts, low] = await Promise.all([
    states.some((state) => state !== 'completed') ? browser?.count(queue) : undefined,
    browser && states.some((state) => state && BROWSED[state] === 'ready')
      ? (browser.countLowPriority?.(queue) ?? scanned('prioritized'))
      : 0,
  ]);
  const known: Partial<Record<JobState, number | null>> | undefined = counts && {
    waiting: Math.max(counts.ready - low, 0),
    prioritized: low,
    delayed: counts.delayed,
    active: counts.reserved,
    failed: binding.failedJobs && counts.failed,
  };
  return Promise.all(
    states.map(async (state) =>
      state === null ? 0 : (known?.[state] ?? (hasEnded(state) ? listed : scanned)(state)),
    ),
  );
}
