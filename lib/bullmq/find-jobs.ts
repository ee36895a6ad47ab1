import {
  ID_PATTERN,
  type JobBody,
  type JobState as NativeState,
  type StoredFailedJob,
  type StoredJob,
} from '../contract/index.js';
import { Keys } from '../features/keys/index.js';
import { isFinished, stateIn, type StatusView } from '../features/tracking/index.js';
import { jobIn } from '../queue/index.js';
import { findHeld } from './flow-members.js';
import { keepOf } from './job-options.js';
import type { JobState, Store } from './store.js';
import { keyOf, type Label, labelOf } from './stored-job.js';

/** A stored job, from its queue, the failed jobs or its status. */
export interface Entry {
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
}

export const NATIVE_STATES = { completed: 'succeeded', failed: 'failed' } as const;
const PAGE_SIZE = 500;
/** A status has its outcome before the job has left its queue. That is checked for this long. */
const SETTLING_MS = 5_000;
const NO_LABEL: Label = { opts: {} };
const BROWSED: Partial<Record<JobState, NativeState>> = {
  waiting: 'ready',
  prioritized: 'ready',
  delayed: 'delayed',
  active: 'reserved',
};

export function entryOfBody(body: JobBody, state: JobState): Entry {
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
    pushedAt: Date.parse(body.pushedAt),
    isTracked,
  };
}

function entryOfStored(stored: StoredJob | StoredFailedJob): Entry | null {
  const job = jobIn(stored);
  if (job === null) return null;
  if ('failure' in stored)
    return { ...entryOfBody(job.body, 'failed'), at: stored.failedAt.getTime(), failure: stored.failure };
  const states = {
    ready: job.priority < 0 ? 'prioritized' : 'waiting',
    delayed: 'delayed',
    reserved: 'active',
  } as const;
  const at = stored.state === 'delayed' ? stored.dueAt?.getTime() : undefined;
  return { ...entryOfBody(job.body, states[stored.state]), at };
}

export function entryOfStatus(nativeId: string, status: StatusView): Entry | null {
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

export async function findJob(store: Store, id: string | undefined): Promise<Entry | null> {
  if (!id) return null;
  const native = ID_PATTERN.test(id) ? await findNative(store, id) : null;
  return native ?? findByOwnId(store, String(id));
}

export async function findByOwnId(store: Store, id: string): Promise<Entry | null> {
  const holder = await store.client.queue.find(keyOf(id), { queue: store.queue });
  // A parent has its key before it reaches its queue.
  const found = holder ?? (await store.connection.feature(Keys).lastOf(store.queue, keyOf(id)));
  return found ? findNative(store, found.id) : null;
}

/** Looks in the order in which a job moves, so that it is not missed. */
export async function findNative(store: Store, id: string): Promise<Entry | null> {
  const { queue, browser, failedJobs, statuses } = store;
  const held = await findHeld(store, id);
  if (held !== null) return entryOfBody(held, 'waiting-children');
  let status = await statuses.read(id);
  const { value, record, now } = status;
  if (value !== null && (value.queue !== queue || value.state === 'cancelled')) return null;
  const hasOutcome = value !== null && isFinished(value.state);
  const isUnsettled = value?.failedDelivery?.isUnsettled === true;
  if (browser !== null && (!hasOutcome || isUnsettled || now - (record?.updatedAt ?? 0) < SETTLING_MS)) {
    const stored = await browser.findJob(queue, id, value === null || isUnsettled ? 'all' : 'newest');
    if (stored !== null) return entryOfStored(stored);
    if (value !== null && !hasOutcome) status = await statuses.read(id);
  }
  const entry = entryOfStatus(id, status);
  // A native worker, or one that crashed, leaves the status of a job that asks to be removed.
  if (entry?.state === 'completed')
    return keepOf(entry.label.opts.removeOnComplete).count === 0 ? null : entry;
  const failed = await failedJobs?.findFailed(id, queue);
  if (failed?.queue === queue) return entryOfStored(failed);
  if (entry?.state === 'failed') return failedJobs === null ? entry : null;
  return browser === null || store.connection.staging !== null ? entry : null;
}

/** Whether a finished job is still kept, and has not run again. */
export async function hasSameEnd(store: Store, { nativeId, status, at }: Entry): Promise<boolean> {
  if (status !== undefined) return entryOfStatus(nativeId, await store.statuses.read(nativeId))?.at === at;
  return (await store.failedJobs?.findFailed(nativeId, store.queue))?.failedAt.getTime() === at;
}

/** Yields the jobs of a state in the order of their storage. Finished ones begin with the newest. */
export async function* pagesOf(
  store: Store,
  state: JobState,
  firstSize = PAGE_SIZE,
  from?: string,
): AsyncGenerator<Entry[]> {
  if ((state as string) === 'none') return;
  let cursor: string | null | undefined = from;
  for (let limit = Math.min(firstSize, PAGE_SIZE); cursor !== null; limit = PAGE_SIZE) {
    const page = await pageOf(store, state, limit, cursor);
    cursor = page.cursor;
    yield page.entries.filter((entry): entry is Entry => entry?.state === state);
  }
}

async function pageOf(store: Store, state: JobState, limit: number, cursor: string | undefined) {
  const { queue, browser, failedJobs, statuses } = store;
  if (state === 'waiting-children') {
    const page = await store.parents.list(queue, limit, cursor);
    const held = await Promise.all(page.views.map(({ id }) => findHeld(store, id, true)));
    return { entries: held.map((body) => body && entryOfBody(body, state)), cursor: page.cursor };
  }
  const query = { queue, limit, ...(cursor !== undefined && { cursor }) };
  const browsed = BROWSED[state];
  const stored = await (state === 'failed'
    ? failedJobs?.listFailed(query)
    : browsed && browser?.listJobs({ ...query, state: browsed }));
  if (stored) return { entries: stored.jobs.map(entryOfStored), cursor: stored.cursor };
  const page = await statuses.list(groupOf(store, state), limit, cursor);
  return { entries: page.views.map((view) => entryOfStatus(view.id, view)), cursor: page.cursor };
}

export function groupOf({ statuses, queue }: Store, state: JobState): string {
  if (hasEnded(state)) return statuses.groupOf(queue, NATIVE_STATES[state]);
  return statuses.groupOf(queue, state === 'active' ? 'running' : 'waiting');
}

export function hasEnded(state: string): state is 'completed' | 'failed' {
  return state === 'completed' || state === 'failed';
}

/** Jobs that compare as equal keep the order of their storage. */
function compare(a: Entry, b: Entry): number {
  const priorities =
    a.state === 'prioritized' ? (a.label.opts.priority ?? 0) - (b.label.opts.priority ?? 0) : 0;
  const order = priorities || (a.at ?? 0) - (b.at ?? 0);
  if (order !== 0 || a.status === undefined) return order;
  const starts = (a.status.value?.startedAt ?? 0) - (b.status?.value?.startedAt ?? 0);
  return starts || a.pushedAt - b.pushedAt || (a.label.serial ?? 0) - (b.label.serial ?? 0);
}

/** Returns the first `count` matching jobs in BullMQ's order. Unless they are stored in that order, all are read. */
export async function firstJobs(
  store: Store,
  state: JobState,
  count: number,
  isAscending: boolean,
  matches: (entry: Entry) => boolean = () => true,
): Promise<Entry[]> {
  const isForward = isAscending !== hasEnded(state);
  const isSorted = (state !== 'delayed' && state !== 'prioritized') || store.connection.driver === 'redis';
  const sorted = (entries: Entry[]): Entry[] =>
    entries.sort(hasEnded(state) ? (a, b) => compare(b, a) : compare);
  let kept: Entry[] = [];
  for await (const page of pagesOf(store, state, count + 20)) {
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

export async function countJobs(store: Store, states: readonly JobState[]): Promise<number[]> {
  const { queue, browser, statuses } = store;
  const listed = (state: JobState) => statuses.client.store.count(statuses.kind, groupOf(store, state));
  const scanned = async (state: JobState): Promise<number> => {
    let count = 0;
    for await (const page of pagesOf(store, state)) count += page.length;
    return count;
  };
  const [counts, low] = await Promise.all([
    states.some((state) => state !== 'completed') ? browser?.count(queue) : undefined,
    browser && states.some((state) => BROWSED[state] === 'ready')
      ? (browser.countLowPriority?.(queue) ?? scanned('prioritized'))
      : 0,
  ]);
  const known: Partial<Record<JobState, number | null>> | undefined = counts && {
    waiting: Math.max(counts.ready - low, 0),
    prioritized: low,
    delayed: counts.delayed,
    active: counts.reserved,
    failed: store.failedJobs && counts.failed,
  };
  return Promise.all(
    states.map(async (state) => known?.[state] ?? (hasEnded(state) ? listed : scanned)(state)),
  );
}
