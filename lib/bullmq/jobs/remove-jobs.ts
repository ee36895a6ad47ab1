import { clearWithOptions } from '../../api/index.js';
import { inKnownQueue, isClearing, keepsFailedJobs, stateCursorOf } from '../../contract/index.js';
import { Batches, placeOf } from '../../features/batches/index.js';
import { Keys } from '../../features/keys/index.js';
import {
  type Cancellation,
  cancelStatus,
  cancelTracked,
  claimLeftMs,
  forgetFailedJob,
  type JobRecord,
  remembered,
  removeReserved,
  Tracker,
} from '../../features/tracking/index.js';
import { Batchers } from '../../internal/batcher.js';
import { EveryNth } from '../../internal/every-nth.js';
import { hashUniqueKey } from '../../queue/index.js';
import { newView } from '../../state/index.js';
import type { FinishedStatus, JobState, QueueBinding } from '../connection/queue-binding.js';
import { afterMember, leaveTrees, parentsOf } from '../flows/flow-members.js';
import { isNextJob } from '../schedulers/stored-scheduler.js';
import {
  type JobEntry,
  entryOfBody,
  entryOfStatus,
  findNative,
  groupOf,
  hasEnded,
  NATIVE_STATES,
  pagesOf,
} from './find-jobs.js';
import type { Keep } from './job-options.js';
import { countJobs, jobsInRange } from './list-jobs.js';
import { digestOf, keyOf } from './stored-job.js';

const AT_ONCE = 100;
const MAX_TRIMMED = 5_000;
/** Finding the oldest jobs passes all that are kept, so a large count may be exceeded by this share. */
const SLACK = 0.01;
/** Up to this count, completed jobs get no slack. */
const EXACT_COUNT = 1_000;
/** The notes and keys of trimmed jobs are invisible, so they are trimmed only this often. */
const LEFTOVERS_MS = 1_000;
const UNLESS_ACTIVE: Cancellation = { isCurrent: (status) => Promise.resolve(claimLeftMs(status) === 0) };

/** Calls `work` for each item, a limited number at a time. Returns the items for which it has returned true. */
export async function applyToEach<Item>(
  items: readonly Item[],
  work: (item: Item) => Promise<unknown>,
): Promise<Item[]> {
  const results: unknown[] = [];
  while (results.length < items.length)
    results.push(...(await Promise.all(items.slice(results.length, results.length + AT_ONCE).map(work))));
  return items.filter((_, index) => results[index] === true);
}

/** Returns false if the job is active, is the next one of a scheduler, or has left the state in which it was found. */
export function removeJob(binding: QueueBinding, entry: JobEntry, remove = deleteJob): Promise<boolean> {
  let tries = 0;
  return binding.calls.outlast(async () => {
    tries += 1;
    if (await isNextJob(binding, entry)) return false;
    if (!(await remove(binding, entry))) {
      // After a lost reply the job may be gone, but not its records.
      if (tries === 1 || (await findNative(binding, entry.nativeId)) !== null) return false;
      await deleteRecords(binding, entry, endOf(entry));
    }
    await releaseOriginal(binding, entry);
    return true;
  });
}

const endOf = ({ state }: JobEntry) => (hasEnded(state) ? NATIVE_STATES[state] : 'cancelled');

/** Like `removeJob()`, but the job's deduplication id stays taken. After `isRetention`, a flow still knows why the job failed. */
export async function deleteJob(
  binding: QueueBinding,
  entry: JobEntry,
  { hasNotes = true, isRetention = false } = {},
): Promise<boolean> {
  const { client, queue, browser, connection } = binding;
  const { nativeId, state } = entry;
  if (state === 'active') return false;
  if (state === 'waiting-children') {
    if ((await leaveTrees(binding, [nativeId])).size === 0) return false;
  } else if (state === 'failed' && keepsFailedJobs(connection.backend)) {
    const isForgotten = await forgetFailedJob(
      inKnownQueue(connection.backend),
      connection.feature(Tracker),
      nativeId,
      queue,
      { keepsData: isRetention },
    );
    if (!isForgotten && (binding.failedJobs !== null || !(await cancelFailed(binding, nativeId))))
      return false;
  } else if (!hasEnded(state)) {
    const isOnlyInBackend = browser !== null && entry.status === undefined;
    const isRemoved = isOnlyInBackend
      ? (await client.admin.browse.remove(queue, nativeId)) || (await removeStalled(binding, entry))
      : await cancelTracked(connection.feature(Tracker), nativeId, UNLESS_ACTIVE);
    if (!isRemoved) return false;
  }
  const isDeleted = await deleteRecords(binding, entry, endOf(entry), hasNotes);
  // A retry may have replaced a completed job.
  return isDeleted || state !== 'completed';
}

/** A stalled job stays reserved until a worker's next poll, and an untracked one has no status that could stop it. */
async function removeStalled(
  { browser, queue, connection }: QueueBinding,
  { nativeId, isTracked }: JobEntry,
): Promise<boolean> {
  const reservation = isTracked ? null : await browser?.findReservation?.(queue, nativeId);
  return reservation?.job.state === 'ready' && removeReserved(connection.feature(Tracker), reservation);
}

/** A job that a broker does not show as failed may be on its way back to its queue. Only its status can stop it there. */
async function cancelFailed({ statuses }: QueueBinding, nativeId: string): Promise<boolean> {
  const { view } = await cancelStatus(statuses, nativeId, {
    select: ({ value }) => ({ status: value?.state === 'failed' ? value : null }),
  });
  return view.value?.state === 'cancelled';
}

/** Returns whether it has deleted the status. Does nothing if that shows that the job has moved on from `state`. */
export async function deleteRecords(
  binding: QueueBinding,
  entry: Pick<JobEntry, 'nativeId' | 'isTracked' | 'label'>,
  state: string,
  hasNotes = true,
): Promise<boolean> {
  const { nativeId, isTracked, label } = entry;
  let isDeleted = false;
  // Only this status shows a scheduler that its next job has not run.
  if (state === 'cancelled' && (await isNextJob(binding, { nativeId, label, state: 'waiting' })))
    return false;
  // Until its flow knows of its end, only its status keeps a member from being pushed again.
  const tree = label.flow && placeOf(nativeId);
  if (tree) await binding.connection.feature(Batches).applied(tree.id);
  if (isTracked) {
    // Only its status keeps a cancelled job that is still queued from running. A broker may also deliver the job again after the
    // ack, so there a hidden status stays for a few minutes.
    const rest = (record: JobRecord) =>
      state === 'cancelled' && binding.browser === null ? remembered(record) : null;
    const {
      written,
      view: { value },
    } = await binding.statuses.tryUpdate(nativeId, (record, view) =>
      record?.state === state && !record.isQueued && claimLeftMs(view) === 0 ? rest(record) : undefined,
    );
    isDeleted = written === null;
    if (value !== null && value.state !== 'cancelled') return false;
    if (label.id !== undefined)
      await binding.connection
        .feature(Keys)
        .forgetLast(binding.queue, hashUniqueKey(keyOf(label.id)), nativeId);
  }
  await Promise.all([
    tree && afterMember(binding, entry, { count: 0 }),
    hasNotes && binding.notes.update(nativeId, () => null),
  ]);
  return isDeleted;
}

/** Frees the deduplication id of a job, and returns whether the job had it. */
export async function releaseOriginal(
  binding: QueueBinding,
  { id, label, nativeId, state = 'completed' }: Pick<JobEntry, 'id' | 'label'> & Partial<JobEntry>,
  hasFinished = false,
): Promise<boolean> {
  const { deduplication } = label.opts;
  if (!deduplication) return false;
  // The record gets the job's native id as its version, so a read is rarely needed.
  const guess = nativeId && !deduplication.ttl ? { ...newView('', nativeId), value: { id } } : undefined;
  const key = digestOf(String(deduplication.id));
  const { facts: isOwn } = await binding.originals.decide(
    key,
    ({ value: original }) => original?.id === id && !original.lockedUntil && !(hasFinished && original.until),
    (own) => (own ? null : undefined),
    guess,
  );
  if (isOwn && !hasFinished && !hasEnded(state) && deduplication.keepLastIfActive)
    await binding.successors.update(key, () => null);
  return isOwn;
}

/** As in BullMQ, draining or cleaning the last pending child removes a parent in the same queue. */
export async function removeParentsOf(binding: QueueBinding, childIds: readonly string[]): Promise<void> {
  const parents = await parentsOf(binding, childIds);
  const ids = parents.map(({ id }) => id);
  await binding.calls.outlast(async () => {
    const removed = await leaveTrees(binding, ids);
    const entries = parents
      .filter(({ id }) => removed.has(id))
      .map((body) => entryOfBody(body, 'waiting-children'));
    await applyToEach(entries, (entry) => deleteRecords(binding, entry, 'cancelled'));
  });
}

/** Returns the jobs of schedulers that it could not spare. */
export async function drain(binding: QueueBinding, includesDelayed: boolean): Promise<JobEntry[]> {
  const states: JobState[] = ['waiting', 'prioritized', ...(includesDelayed ? ['delayed' as const] : [])];
  const tracked: JobEntry[] = [];
  for (const state of states) {
    for await (const page of pagesOf(binding, state))
      tracked.push(
        ...page.filter(({ isTracked }) => isTracked).map((entry) => ({ ...entry, args: undefined })),
      );
  }
  const { browser, connection, queue } = binding;
  if (browser === null || !isClearing(browser)) {
    await removeParentsOf(
      binding,
      tracked.map(({ nativeId }) => nativeId),
    );
    await applyToEach(tracked, (entry) => removeJob(binding, entry));
    return [];
  }
  // The clearing also removes children that were added after the list, and their parents must not run without them.
  const beforeRemoval = (ids: readonly string[]) => removeParentsOf(binding, ids);
  // A second list would miss the jobs that are gone, so only these operations are repeated after an outage.
  await binding.calls.outlast(() =>
    clearWithOptions(connection, queue, includesDelayed ? {} : { state: 'ready' }, beforeRemoval),
  );
  const forget = async (entry: JobEntry): Promise<void> => {
    // A worker may have taken the job since it was listed.
    if (((await binding.statuses.read(entry.nativeId)).value?.state ?? 'cancelled') !== 'cancelled') return;
    await Promise.all([deleteRecords(binding, entry, 'cancelled'), releaseOriginal(binding, entry)]);
  };
  await binding.calls.outlast(() => applyToEach(tracked, forget));
  return tracked.filter(({ label }) => label.scheduler);
}

/** Applies `removeOnComplete` and `removeOnFail` when a job has finished. Jobs that finish together share the requests. */
export class Retention {
  readonly #binding: QueueBinding;
  #leftoversAt = 0;
  /** By state and count. */
  readonly #paces = new Map<string, EveryNth>();
  readonly #trims = new Batchers<Keep, undefined>((state) => ({
    overlap: 'never',
    send: async (rules) => {
      for (const rule of new Map(rules.map((each) => [`${each.count}:${each.age}`, each])).values())
        await this.#trim(state as FinishedStatus, rule);
      return rules.map(() => undefined);
    },
  }));

  constructor(binding: QueueBinding) {
    this.#binding = binding;
  }

  /** Returns no promise if there is nothing to do. */
  after(entry: JobEntry, state: FinishedStatus, keep: Keep, hasNotes: boolean): Promise<unknown> | undefined {
    const binding = this.#binding;
    const operations: (() => Promise<unknown>)[] = [];
    if (entry.label.opts.deduplication) operations.push(() => releaseOriginal(binding, entry, true));
    if (keep.count === 0) {
      if (entry.isTracked || hasNotes || state === 'failed')
        operations.push(() => deleteJob(binding, { ...entry, state }, { hasNotes, isRetention: true }));
    } else {
      if (entry.label.flow)
        operations.push(() => afterMember(binding, entry, state === 'completed' ? keep : undefined));
      if (hasNotes && state === 'completed')
        operations.push(() => binding.annotate(entry.nativeId, () => ({ end: { state, at: Date.now() } })));
      const { count, ...byAge } = keep;
      const due: Keep = this.#isCountDue(state, count ?? 0) ? keep : byAge;
      if ((due.count ?? due.age ?? null) !== null) operations.push(() => this.#trims.of(state).add(due));
    }
    return operations.length === 0
      ? undefined
      : Promise.all(operations.map((each) => binding.calls.insist(each)));
  }

  /** SQL reads all the kept jobs to find the excess, so only some of the finished jobs apply a large count. */
  #isCountDue(state: FinishedStatus, count: number): boolean {
    if (!this.#isSql || (state === 'completed' && count <= EXACT_COUNT)) return true;
    return this.#paces.getOrInsert(`${state}:${count}`, new EveryNth()).selects(1, count * SLACK);
  }

  get #isSql(): boolean {
    return this.#binding.connection.driver === 'sql';
  }

  async #trim(state: FinishedStatus, { count, age, limit }: Keep): Promise<void> {
    const binding = this.#binding;
    if (typeof age === 'number') await this.#removeOlder(state, age, limit || 1_000);
    if (typeof count !== 'number' || count < 0) return;
    if (state === 'failed') return this.#trimFailed(count);
    await binding.statuses.trim(groupOf(binding, state), Math.ceil(count));
    if (performance.now() < this.#leftoversAt) return;
    this.#leftoversAt = performance.now() + LEFTOVERS_MS;
    // These lists are not in exactly the same order.
    const keep = 2 * Math.ceil(count) + AT_ONCE;
    await binding.connection.feature(Keys).trim(binding.queue, 'succeeded', keep);
    await binding.notes.trim(`${binding.queue}:${state}`, keep);
  }

  async #removeOlder(state: FinishedStatus, age: number, limit: number): Promise<void> {
    const binding = this.#binding;
    const isIndexed = state === 'failed' && binding.failedJobs !== null;
    if (isIndexed)
      await binding.failedJobs?.flushFailedBefore?.(new Date(Date.now() - age * 1_000), binding.queue);
    const cursor = stateCursorOf([-Math.max(Math.floor(Date.now() - age * 1_000), 1), ' ']);
    const { views } = await binding.statuses.list(groupOf(binding, state), limit, cursor);
    const old = views
      .flatMap((view) => entryOfStatus(view.id, view) ?? [])
      .filter((entry) => entry.state === state);
    if (isIndexed)
      await applyToEach(old, ({ nativeId }) => binding.connection.feature(Batches).dropFailed(nativeId));
    await applyToEach(old, (entry) =>
      isIndexed ? deleteRecords(binding, entry, state) : deleteJob(binding, entry, { isRetention: true }),
    );
  }

  async #trimFailed(count: number): Promise<void> {
    // On SQL, a count would also read the backlog.
    const [stored = Infinity] = this.#isSql ? [] : await countJobs(this.#binding, ['failed']);
    if (stored <= count * (1 + SLACK)) return;
    const excess = await jobsInRange(this.#binding, 'failed', {
      start: count,
      end: count + MAX_TRIMMED - 1,
      isAscending: false,
    });
    await applyToEach(excess, (entry) => deleteJob(this.#binding, entry, { isRetention: true }));
  }
}
