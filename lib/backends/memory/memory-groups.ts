import { Heap } from 'heap-js';
import {
  activePause,
  afterRefund,
  afterStarts,
  type ChunkTurns,
  ENDLESS_FROM,
  type GroupStatus,
  jobNameIn,
  latestFullAt,
  type LimitReason,
  type LimitSettings,
  MAX_PAUSED_GROUPS,
  nextStartAt,
  type PartialChunk,
  type Pause,
  type Rate,
  roomOf,
} from '../../contract/index.js';
import { type MemoryEntry, type MemoryReceipt, ReadyJobs } from './memory-entry.js';

/** The concurrency, the rate and the timed pause of a queue or of a group. */
export class Limit {
  #settings: Omit<LimitSettings, 'perGroup'> | undefined;
  #pausedAt = 0;
  fullAt = -Infinity;
  pausedUntil = -Infinity;
  running = 0;

  constructor(settings?: Omit<LimitSettings, 'perGroup'>) {
    this.#settings = settings;
  }

  get #rate(): Rate | undefined {
    return this.#settings?.rate;
  }

  change(settings: Omit<LimitSettings, 'perGroup'> | undefined, now: number): void {
    this.#settings = settings;
    this.fullAt = this.#rate ? Math.min(this.fullAt, latestFullAt(this.#rate, now)) : -Infinity;
  }

  heldBy(now: number): Exclude<LimitReason, 'order'> | null {
    return roomOf(this, this.#settings, this.running, now).heldBy;
  }

  /** How many jobs may start now. */
  room(now: number): number {
    return roomOf(this, this.#settings, this.running, now).room;
  }

  /** The earliest time at which a job may start. It is `Infinity` until a running job ends, if one has to. */
  get opensAt(): number {
    if (this.running >= (this.#settings?.concurrency ?? Infinity)) return Infinity;
    return Math.max(this.pausedUntil, this.#rate ? nextStartAt(this.#rate, this.fullAt) : -Infinity);
  }

  /** From this time on, earlier starts and pauses have no effect. */
  get expiresAt(): number {
    return Math.max(this.pausedUntil, this.fullAt);
  }

  start(now: number): void {
    this.running += 1;
    if (this.#rate !== undefined) this.fullAt = afterStarts(this.#rate, this.fullAt, now, 1);
  }

  refund(since: number, now: number): void {
    if (this.#rate !== undefined)
      this.fullAt = afterRefund(this.#rate, this.fullAt, now, { count: 1, since });
  }

  activePause(group: string | null, now: number): Pause[] {
    return activePause(group, this.#pausedAt, this.pausedUntil, now);
  }

  pauseUntil(time: number, now: number): void {
    if (this.pausedUntil <= now) this.#pausedAt = now;
    this.pausedUntil = Math.max(this.pausedUntil, time);
  }

  resume(): void {
    this.pausedUntil = -Infinity;
  }
}

/** The jobs of one group, or those without a group. */
class Group {
  readonly ready = new ReadyJobs();
  /** Counts the jobs in every state. */
  size = 0;
  /** With strict order, the job that has started and not finished. It is never in `ready`. */
  holder: MemoryEntry | null = null;
  /** With strict order, the failed delivery that the group waits for, and until when. */
  hold: { readonly receipt: MemoryReceipt; readonly until: number } | null = null;
  /** Its place in line, or null if it is not in line. */
  turn: number | null = null;
  /** When its earliest timer fires. */
  wakesAt = Infinity;

  constructor(
    readonly name: string | undefined,
    readonly limit: Limit,
  ) {}

  get heldUntil(): number {
    return this.hold?.until ?? -Infinity;
  }

  get hasNext(): boolean {
    return this.holder === null ? this.ready.size > 0 : this.holder.state === 'ready';
  }

  /** Starts the jobs of one turn. */
  popChunk(turns: ChunkTurns, first: string | PartialChunk, now: number): MemoryEntry[] {
    const taken: MemoryEntry[] = [];
    const passed: MemoryEntry[] = [];
    turns.begin(first, this.name !== undefined, this.limit.room(now));
    while (turns.missing > 0 && this.ready.size > 0) {
      const entry = this.ready.pop() as MemoryEntry;
      const isTaken = turns.offer(jobNameIn(entry.body));
      (isTaken ? taken : passed).push(entry);
      if (isTaken) this.limit.start(now);
    }
    for (const entry of passed) this.ready.push(entry);
    return taken;
  }

  get readyHolder(): MemoryEntry[] {
    return this.holder?.state === 'ready' ? [this.holder] : [];
  }
}

/**
 * The ready jobs of a queue, whose groups take turns. A group gets in line whenever something happens to it. If it cannot
 * start a job when its turn comes, it leaves the line, so a blocked group costs later reserves nothing.
 */
export class MemoryGroups {
  #settings: LimitSettings['perGroup'];
  readonly #plain = new Group(undefined, new Limit());
  readonly #groups = new Map<string, Group>();
  readonly #line = new Heap<Group>((a, b) => (a.turn ?? 0) - (b.turn ?? 0));
  readonly #timers = new Heap<{ at: number; group: Group }>((a, b) => a.at - b.at);
  #turns = 0;

  constructor(settings: LimitSettings['perGroup']) {
    this.#settings = settings;
  }

  /** Call this when a job enters the queue, before `push()`. */
  join(entry: MemoryEntry): void {
    this.#group(entry.group).size += 1;
  }

  /** Call this when a job leaves the queue. */
  leave(entry: MemoryEntry): void {
    const group = this.#group(entry.group);
    group.size -= 1;
    if (group.holder === entry) group.holder = null;
    this.#getInLine(group);
  }

  /** Moves a reserved job into a group. */
  move(entry: MemoryEntry, name: string): void {
    this.finish(entry);
    this.leave(entry);
    entry.group = name;
    this.join(entry);
    this.#group(name).limit.running += 1;
  }

  push(entry: MemoryEntry): void {
    const group = this.#group(entry.group);
    if (group.holder !== entry) group.ready.push(entry);
    this.#getInLine(group);
  }

  /** Starts the next job that the limits of its group allow. */
  pop(now: number): MemoryEntry | undefined {
    const group = this.#groups.size === 0 ? this.#plain : this.#first(now);
    const entry = group?.holder ?? group?.ready.pop();
    if (group === undefined || entry === undefined) return undefined;
    group.limit.start(now);
    if (this.#settings?.ordered === true && group !== this.#plain) group.holder = entry;
    if (this.#groups.size > 0) {
      this.#leaveLine(group);
      this.#getInLine(group);
    }
    return entry;
  }

  get takesTurnsByChunk(): boolean {
    return this.#groups.size > 0 && this.#settings?.ordered !== true;
  }

  /** Starts the jobs of a whole reserve. */
  popChunks(turns: ChunkTurns, partial: PartialChunk | undefined, now: number): MemoryEntry[] {
    const owner = partial?.group === undefined ? this.#plain : this.#groups.get(partial.group);
    const entries = partial && owner ? owner.popChunk(turns, partial, now) : [];
    for (let group = this.#first(now); group !== undefined && turns.wanted > 0; group = this.#first(now)) {
      entries.push(...group.popChunk(turns, jobNameIn(group.ready.peek()?.body), now));
      this.#leaveLine(group);
      this.#getInLine(group);
    }
    return entries;
  }

  /** Call this when a reservation ends in any way. */
  finish(entry: MemoryEntry): void {
    const group = this.#group(entry.group);
    group.limit.running -= 1;
    this.#getInLine(group);
  }

  refund(entry: MemoryEntry, since: number, now: number): void {
    const group = this.#group(entry.group);
    group.limit.refund(since, now);
    this.#getInLine(group);
  }

  pauseUntil(name: string, time: number, now: number): void {
    const group = this.#group(name);
    group.limit.pauseUntil(time, now);
    this.#getInLine(group);
  }

  resume(name: string): void {
    const group = this.#groups.get(name);
    if (group === undefined) return;
    group.limit.resume();
    this.#getInLine(group);
  }

  holdUntil(receipt: MemoryReceipt, until: number): void {
    const { group } = receipt.entry;
    if (group !== undefined && this.#settings?.ordered === true) this.#group(group).hold = { receipt, until };
  }

  release(receipt: MemoryReceipt): void {
    const group = this.#groups.get(receipt.entry.group ?? '');
    if (group?.hold?.receipt !== receipt) return;
    group.hold = null;
    this.#getInLine(group);
  }

  change(settings: LimitSettings['perGroup'], now: number): void {
    this.#settings = settings;
    for (const group of this.#groups.values()) {
      group.limit.change(settings, now);
      this.#getInLine(group);
    }
  }

  /** When `pop()` may next return a job. It is in the past if that is now. */
  nextStartAt(now: number): number {
    return this.#first(now) === undefined ? (this.#timers.peek()?.at ?? Infinity) : -Infinity;
  }

  /** In no particular order. */
  values(): readonly MemoryEntry[] {
    return this.#all().flatMap((group) => [...group.ready.values(), ...group.readyHolder]);
  }

  /** Removes a ready job. The caller must then call `leave()` or `replace()`. */
  remove(entry: MemoryEntry): void {
    const group = this.#group(entry.group);
    if (group.holder !== entry) group.ready.remove(entry);
  }

  /** Lets a new entry of the same job hold the group, if the old entry did. */
  replace(entry: MemoryEntry, next: MemoryEntry): void {
    const group = this.#group(entry.group);
    if (group.holder === entry) group.holder = next;
  }

  /** The groups that have jobs, largest first. */
  status(now: number): GroupStatus[] {
    return [...this.#groups]
      .filter(([, { size }]) => size > 0)
      .map(([group]) => this.statusOf(group, now))
      .sort((a, b) => b.waiting - a.waiting);
  }

  statusOf(group: string, now: number): GroupStatus {
    const { size, limit, holder, heldUntil } = this.#groups.get(group) ?? new Group(group, new Limit());
    return {
      group,
      waiting: size - limit.running,
      running: limit.running,
      heldBy: limit.heldBy(now) ?? (holder?.state === 'delayed' || heldUntil > now ? 'order' : null),
    };
  }

  pauses(now: number): Pause[] {
    return [...this.#groups]
      .flatMap(([name, { limit }]) => limit.activePause(name, now))
      .slice(0, MAX_PAUSED_GROUPS);
  }

  pausedGroups(): string[] {
    return [...this.#groups]
      .filter(([, { limit }]) => limit.pausedUntil >= ENDLESS_FROM)
      .map(([name]) => name);
  }

  /** Returns the first group in line that can start a job, after removing those ahead of it. */
  #first(now: number): Group | undefined {
    for (let due = this.#timers.peek(); due !== undefined && due.at <= now; due = this.#timers.peek()) {
      this.#timers.pop();
      if (due.at !== due.group.wakesAt) continue;
      due.group.wakesAt = Infinity;
      this.#getInLine(due.group);
    }
    for (let group = this.#line.peek(); group !== undefined; group = this.#line.peek()) {
      if (group.hasNext && group.limit.heldBy(now) === null && group.heldUntil <= now) return group;
      this.#leaveLine(group);
      if (group.hasNext) this.#wake(group, Math.max(group.limit.opensAt, group.heldUntil));
      else if (group.size === 0) this.#forget(group, now);
    }
    return undefined;
  }

  /** An empty group is kept while its rate, its pause or its hold would still delay a new job. */
  #forget(group: Group, now: number): void {
    const expiresAt = Math.max(group.limit.expiresAt, group.heldUntil);
    if (expiresAt > now) return this.#wake(group, expiresAt);
    group.wakesAt = Infinity;
    if (group.name !== undefined) this.#groups.delete(group.name);
  }

  #wake(group: Group, at: number): void {
    if (at >= group.wakesAt) return;
    group.wakesAt = at;
    this.#timers.push({ at, group });
  }

  #getInLine(group: Group): void {
    if (group.turn !== null) return;
    this.#turns += 1;
    group.turn = this.#turns;
    this.#line.push(group);
  }

  #leaveLine(first: Group): void {
    this.#line.pop();
    first.turn = null;
  }

  #group(name: string | undefined): Group {
    if (name === undefined) return this.#plain;
    let group = this.#groups.get(name);
    if (group === undefined) this.#groups.set(name, (group = new Group(name, new Limit(this.#settings))));
    return group;
  }

  #all(): Group[] {
    return [this.#plain, ...this.#groups.values()];
  }
}
