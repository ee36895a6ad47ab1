import { isDeepStrictEqual } from 'node:util';
import {
  activeOverride,
  activePause,
  type BrowsePage,
  type BrowseQuery,
  type ChunkRequest,
  ChunkTurns,
  type ClearScope,
  controlStatus,
  type GroupStatus,
  hasRate,
  type HeaderChanges,
  type Interventions,
  type JobReschedule,
  type JobState,
  type LimitSettings,
  type LimitStatus,
  mayHaveRecords,
  mergeOverride,
  type NewJob,
  type Override,
  pageOf,
  type PlacedPage,
  type PlacedQuery,
  placeOfCursor,
  type QueueCounts,
  sortedPage,
  type StoredJob,
  wasPushedBefore,
  withOverride,
} from '../../contract/index.js';
import { changeHeader, DelayedJobs, type MemoryEntry, type MemoryReceipt } from './memory-entry.js';
import { Limit, MemoryGroups } from './memory-groups.js';

export class MemoryQueue {
  readonly #settings: LimitSettings | undefined;
  readonly #limit: Limit;
  readonly #ready: MemoryGroups;
  readonly #delayed = new DelayedJobs();
  readonly #reserved = new Set<MemoryEntry>();
  readonly #keys = new Map<string, MemoryEntry>();
  /** The first search for an id builds this, so other queues pay nothing. Another program may use an id twice. */
  #ids: Map<string, readonly MemoryEntry[]> | null = null;
  /** No lease ends before this time, so most polls need not check the reservations. */
  #nextExpiry = Infinity;
  #size = 0;
  #override: Override | null = null;
  #overriddenAt = 0;
  pausedAt: number | null = null;

  constructor(settings?: LimitSettings) {
    this.#settings = settings;
    this.#limit = new Limit(settings);
    this.#ready = new MemoryGroups(settings?.perGroup);
  }

  get empty(): boolean {
    return this.#size === 0;
  }

  get currentOverride(): Override | null {
    return this.#override;
  }

  get hasLimits(): boolean {
    return this.#settings !== undefined || this.#override !== null;
  }

  /** When the next job is due. It is in the past while a job can start, and `Infinity` when no job will be. */
  nextDueAt(now: number): number {
    if (this.paused) return Infinity;
    const startsAt = Math.max(this.#ready.nextStartAt(now), this.#limit.opensAt);
    return Math.min(startsAt, this.#nextExpiry, this.#delayed.peek()?.dueAt ?? Infinity);
  }

  holdsKey(key: string | null): boolean {
    return key !== null && this.#keys.has(key);
  }

  findByKey(key: string): MemoryEntry | undefined {
    return this.#keys.get(key);
  }

  find(id: string): MemoryEntry | undefined {
    if (this.#ids === null) {
      this.#ids = new Map();
      for (const entry of this.entries()) this.#index(entry);
    }
    const found = this.#ids.get(id);
    return found?.find(isWaiting) ?? found?.[0];
  }

  add(job: NewJob, seq: number, now: number, runAt?: number): void {
    const entry: MemoryEntry = {
      id: job.id,
      queue: job.queue,
      body: job.body,
      group: job.group,
      seq,
      storedAt: now,
      header: job.header,
      serial: Number.isSafeInteger(job.header?.serial) ? job.header.serial : 0,
      claim: null,
      state: 'ready',
      dueAt: now,
    };
    this.#enter(entry);
    this.#place(entry, now, job.delaySeconds, runAt);
  }

  /** Puts a failed job back as if it had just been pushed. Its serial keeps counting. */
  restore(entry: MemoryEntry, seq: number, now: number): void {
    entry.seq = seq;
    entry.storedAt = now;
    entry.claim = null;
    const priority = entry.header?.priority ?? 0;
    changeHeader(entry, { attempts: 0, deferrals: 0, graceRounds: 0, rank: priority });
    this.#enter(entry);
    this.#place(entry, now, 0);
  }

  /** Makes due jobs and jobs with expired leases ready. An expired lease counts as an attempt. */
  promoteDue(now: number): void {
    for (let due = this.#delayed.peek(); due !== undefined && due.dueAt <= now; due = this.#delayed.peek()) {
      this.#delayed.pop();
      due.state = 'ready';
      this.#ready.push(due);
    }
    if (this.#nextExpiry > now) return;
    this.#nextExpiry = Infinity;
    for (const entry of this.#reserved) {
      if (entry.dueAt <= now) this.#reclaim(entry);
      else this.#nextExpiry = Math.min(this.#nextExpiry, entry.dueAt);
    }
  }

  /** Reserves the next jobs that the limits allow. The caller must then call `lease()` for each. */
  take(now: number, limit: number, chunks?: ChunkRequest): MemoryEntry[] {
    if (chunks !== undefined && this.#ready.takesTurnsByChunk) {
      const turns = new ChunkTurns(chunks, limit, this.#limit.room(now));
      return this.#ready.popChunks(turns, chunks.partial, now).map((entry) => this.#reserve(entry, now));
    }
    const entries: MemoryEntry[] = [];
    while (entries.length < limit) {
      const entry = this.#limit.heldBy(now) === null ? this.#ready.pop(now) : undefined;
      if (entry === undefined) break;
      entries.push(this.#reserve(entry, now));
    }
    return entries;
  }

  #reserve(entry: MemoryEntry, now: number): MemoryEntry {
    this.#limit.start(now);
    const priority = entry.header?.priority;
    // A deferred job goes first only once.
    changeHeader(entry, priority === undefined ? {} : { rank: priority });
    entry.state = 'reserved';
    this.#reserved.add(entry);
    return entry;
  }

  lease(entry: MemoryEntry, now: number, seconds: number): void {
    entry.dueAt = now + seconds * 1_000;
    this.#nextExpiry = Math.min(this.#nextExpiry, entry.dueAt);
  }

  requeue(entry: MemoryEntry, changes: HeaderChanges, now: number, delaySeconds: number): void {
    this.#unreserve(entry);
    changeHeader(entry, changes);
    this.#place(entry, now, delaySeconds);
  }

  /** Moves a reserved job without a group to the end of a group. The caller must then call `requeue()`. */
  regroup(entry: MemoryEntry, group: string, seq: number): void {
    this.#ready.move(entry, group);
    entry.seq = seq;
  }

  refundStart({ entry, reservedAt }: MemoryReceipt, now: number): void {
    this.#limit.refund(reservedAt, now);
    this.#ready.refund(entry, reservedAt, now);
  }

  /** Pauses a group, or the whole queue if `group` is null and the queue has limits. */
  pauseUntil(group: string | null, time: number, now: number): void {
    if (group !== null) this.#ready.pauseUntil(group, time, now);
    else if (this.hasLimits) this.#limit.pauseUntil(time, now);
  }

  holdGroup(receipt: MemoryReceipt, until: number): void {
    this.#ready.holdUntil(receipt, until);
  }

  releaseGroup(receipt: MemoryReceipt): void {
    this.#ready.release(receipt);
  }

  resumeGroup(group: string): void {
    this.#ready.resume(group);
  }

  override(override: Override | null, now: number): void {
    const merged = override && mergeOverride(this.#override, override);
    if (!isDeepStrictEqual(merged, this.#override)) this.#overriddenAt = now;
    this.#override = merged;
    const limits = withOverride(this.#settings, this.#override);
    this.#limit.change(limits, now);
    this.#ready.change(limits?.perGroup, now);
  }

  groupStatus(group: string, now: number): GroupStatus {
    return this.#ready.statusOf(group, now);
  }

  isThrottled(group: string | undefined, now: number): boolean {
    if (this.paused || this.#limit.pausedUntil > now) return true;
    if (hasRate(withOverride(this.#settings, this.#override), group)) return true;
    return group !== undefined && this.groupStatus(group, now).heldBy === 'paused';
  }

  get paused(): boolean {
    return this.pausedAt !== null;
  }

  interventions(now: number): Interventions {
    return {
      pauses: [
        ...(this.paused ? activePause(null, this.pausedAt, Infinity, now) : []),
        ...this.#limit.activePause(null, now),
        ...this.#ready.pauses(now),
      ],
      override: activeOverride(this.#override, this.#settings, this.#overriddenAt, now),
    };
  }

  limitStatus(largest: number, now: number): LimitStatus {
    const groups = this.#ready.status(now);
    return {
      limits: withOverride(this.#settings, this.#override) ?? null,
      heldBy: this.#limit.heldBy(now),
      groups: groups.length,
      largestGroups: groups.slice(0, largest),
      ...controlStatus(this.#settings, this.#override, this.#ready.pausedGroups()),
    };
  }

  /** Removes a reserved job. */
  remove(entry: MemoryEntry): void {
    this.#unreserve(entry);
    this.#drop(entry);
  }

  /** All jobs, in no particular order. */
  entries(): readonly MemoryEntry[] {
    return [...this.#ready.values(), ...this.#delayed.values(), ...this.#reserved];
  }

  /** Removes a ready or delayed job. Returns false for any other job. */
  discard(entry: MemoryEntry): boolean {
    if (!isWaiting(entry)) return false;
    this.#unplace(entry);
    this.#drop(entry);
    return true;
  }

  /** Gives a ready or delayed job a new delay. Returns false for any other job. */
  reschedule(entry: MemoryEntry, { delaySeconds, body = entry.body }: JobReschedule, now: number): boolean {
    if (!isWaiting(entry)) return false;
    // A removed entry cannot be pushed again, so a copy takes over.
    const next = { ...entry, body };
    const staysReady = delaySeconds <= 0 && stateOf(entry, now) === 'ready';
    this.#unplace(entry);
    this.#ready.replace(entry, next);
    this.#enter(next);
    this.#drop(entry);
    this.#place(next, staysReady ? entry.dueAt : now, delaySeconds);
    return true;
  }

  clear({ state, pushedBefore, group, spare }: ClearScope, now: number): number {
    const matching = this.entries().filter(
      (entry) =>
        isWaiting(entry) &&
        (group === undefined || entry.group === group) &&
        (state === undefined || stateOf(entry, now) === state) &&
        (pushedBefore === undefined || wasPushedBefore(entry.body, pushedBefore)),
    );
    const isSpared = ({ header, body }: MemoryEntry) => spare && mayHaveRecords(header?.v, body);
    for (const { id } of matching.filter(isSpared)) spare?.(id);
    return matching.filter((entry) => !isSpared(entry) && this.discard(entry)).length;
  }

  /** The cursor is the `seq` of the last job on the page. */
  list({ state, limit, cursor }: BrowseQuery, now: number): BrowsePage {
    const after = placeOfCursor(cursor, 0);
    const found = this.entries()
      .filter((entry) => entry.seq > after && stateOf(entry, now) === state)
      .toSorted((a, b) => a.seq - b.seq);
    return pageOf(
      found,
      limit,
      (entry) => storedJob(entry, now),
      ({ seq }) => seq,
    );
  }

  newest(state: JobState, query: PlacedQuery, now: number): PlacedPage<StoredJob> {
    const jobs = this.entries()
      .filter((entry) => stateOf(entry, now) === state)
      .map((entry) => ({ item: storedJob(entry, now), place: [entry.seq, ''] as const, at: entry.storedAt }));
    return sortedPage(jobs, query, true);
  }

  count(now: number): QueueCounts {
    const counts = { ready: 0, delayed: 0, reserved: 0 };
    let oldest = Infinity;
    for (const entry of this.entries()) {
      const state = stateOf(entry, now);
      counts[state] += 1;
      if (state === 'ready') oldest = Math.min(oldest, entry.dueAt);
    }
    return {
      ...counts,
      failed: null,
      oldestReadySeconds: oldest === Infinity ? null : Math.max(0, (now - oldest) / 1_000),
      paused: this.paused,
    };
  }

  #reclaim(entry: MemoryEntry): void {
    this.#unreserve(entry);
    const attempts = entry.header?.attempts;
    // An invalid count is left alone. Adding to it could make it valid, and the decoder would then accept it.
    const counts = attempts !== undefined && Number.isInteger(attempts) && attempts >= 0;
    changeHeader(entry, counts ? { attempts: attempts + 1 } : {});
    entry.state = 'ready';
    this.#ready.push(entry);
  }

  #place(entry: MemoryEntry, now: number, delaySeconds: number, runAt?: number): void {
    entry.dueAt = runAt ?? now + Math.ceil(delaySeconds * 1_000);
    entry.state = delaySeconds > 0 ? 'delayed' : 'ready';
    (delaySeconds > 0 ? this.#delayed : this.#ready).push(entry);
  }

  #unplace(entry: MemoryEntry): void {
    (entry.state === 'delayed' ? this.#delayed : this.#ready).remove(entry);
  }

  #unreserve(entry: MemoryEntry): void {
    this.#reserved.delete(entry);
    this.#limit.running -= 1;
    this.#ready.finish(entry);
  }

  #enter(entry: MemoryEntry): void {
    this.#size += 1;
    this.#ready.join(entry);
    this.#index(entry);
    const key = entry.header?.uniqueKey ?? null;
    if (key !== null) this.#keys.set(key, entry);
  }

  #drop(entry: MemoryEntry): void {
    entry.state = 'gone';
    this.#size -= 1;
    this.#ready.leave(entry);
    this.#unindex(entry);
    const key = entry.header?.uniqueKey ?? null;
    if (key !== null && this.#keys.get(key) === entry) this.#keys.delete(key);
  }

  #index(entry: MemoryEntry): void {
    this.#ids?.set(entry.id, [...(this.#ids.get(entry.id) ?? []), entry]);
  }

  #unindex(entry: MemoryEntry): void {
    const others = this.#ids?.get(entry.id)?.filter((other) => other !== entry);
    if (others !== undefined && others.length > 0) this.#ids?.set(entry.id, others);
    else this.#ids?.delete(entry.id);
  }
}

export function isWaiting(entry: MemoryEntry): boolean {
  return entry.state === 'ready' || entry.state === 'delayed';
}

function stateOf(entry: MemoryEntry, now: number): JobState {
  return entry.state === 'ready' || entry.dueAt <= now ? 'ready' : (entry.state as JobState);
}

export function storedJob(entry: MemoryEntry, now: number): StoredJob {
  const state = stateOf(entry, now);
  const { id, queue, header, body, dueAt } = entry;
  return { id, queue, state, header, body, dueAt: state === 'ready' ? null : new Date(dueAt) };
}
