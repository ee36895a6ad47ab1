import {
  afterRefund,
  afterStarts,
  type ChunkRequest,
  ChunkTurns,
  type LimitSettings,
  type Override,
  parseLimits,
  proposeLimits,
  type Refund,
  type ReserveOptions,
  roomOf,
  type VersionedLimits,
  withOverride,
} from '../../../contract/index.js';
import type { ReserveRequest } from '../dialects/sql-dialect.js';
import type { SqlRow } from '../executor/sql-executor.js';
import { type Candidate, ChunkDealer, dealJobs } from './deal.js';
import {
  encodeGroup,
  expiresAt,
  fitToRate,
  groupedDueAt,
  type GroupRow,
  groupRowOf,
  numberOrNull,
  openAt,
  WHOLE_QUEUE,
} from './group-row.js';
import type { GroupTable, Snapshot } from './group-table.js';

/** The most arrivals, due jobs or waiting groups that one round deals with. It bounds how long the lock is held. */
const BATCH_SIZE = 1_000;

/** Overlapping leases without the lock can only add to the stored list of reserved jobs. It may keep so many that have ended. */
const MAX_ENDED_HOLDERS = 300;

export type RoundRequest = ReserveRequest & ReserveOptions;

export interface RoundResult {
  /** The leased rows, in the order of delivery. */
  readonly rows: readonly SqlRow[];
  /**
   * Why it leased no more.
   *
   * - `full`: it got all that it could take at once, and the limits of the whole queue allow more.
   * - `throttled`: the rate or the timed pause of the whole queue lets nothing start for `wakeInMs`.
   * - `exhausted`: no other job is ready, or another limit holds it back.
   * - `contended`: another connection has the lock, or has just taken what the limits allowed.
   * - `behind`: it had a full batch of other work, and leased nothing. Another round must follow.
   */
  readonly end: 'full' | 'throttled' | 'exhausted' | 'contended' | 'behind';
  /** The milliseconds until a rate, a pause, a delay or a lease ends. */
  readonly wakeInMs: number;
  /** True if the queue has neither limits nor groups now, so a plain reserve will do. */
  readonly isPlain: boolean;
  /** True if it has woken groups or made due jobs ready. */
  readonly hasCaughtUp?: boolean;
  /** This field and the next are absent if the round could not read the queue. */
  readonly override?: Override | null;
  /** It rises whenever any worker starts a job or wakes a group. */
  readonly lastTurn?: number;
}

export const CONTENDED: RoundResult = { rows: [], end: 'contended', wakeInMs: 0, isPlain: false };

/** What a connection brings to a round. */
export interface Proposal {
  /** The limits in its configuration, as JSON. */
  readonly limits: string | null;
  readonly isFirst: boolean;
  /** The queue is expected to have an override, which may limit its concurrency. */
  readonly isOverridden?: boolean;
  /** By the stored name of the group. */
  readonly refunds: ReadonlyMap<string, Refund>;
}

/**
 * One reserve on a queue with limits or groups (ADR 0042). It first wakes the groups that have new jobs, and then deals
 * jobs from the groups in line, a job or a chunk each, until the request or a limit is reached.
 */
export class Round {
  readonly #table: GroupTable;
  readonly #limits: LimitSettings | undefined;
  readonly #snapshot: Snapshot;
  /** The limits to store, if they differ from the stored ones. */
  readonly #proposed: VersionedLimits;
  readonly #proposal: Proposal;
  /** True if the queue's own row has changed since it was read. */
  readonly #isRefitted: boolean;
  /** The groups to write back, and the names of those to delete. */
  readonly #changed: GroupRow[] = [];
  readonly #emptied: string[] = [];
  /** The groups whose hold has expired. */
  readonly #unheld: string[] = [];
  readonly #readAt = performance.now();
  #wakeAt: number;

  private constructor(table: GroupTable, snapshot: Snapshot, proposal: Proposal) {
    const { limits, isFirst } = proposal;
    const { now, own, stored, override } = snapshot;
    this.#table = table;
    this.#snapshot = snapshot;
    this.#proposal = proposal;
    this.#proposed = proposeLimits(stored, limits, isFirst, now);
    this.#limits = limits === null && override === null ? undefined : this.#applied(this.#proposed.limits);
    this.#isRefitted = fitToRate(own, this.#limits?.rate, now);
    // A job that is still due is locked by another transaction. Waking for it at once would spin.
    this.#wakeAt = Math.min(
      snapshot.nextJobAt > snapshot.now ? snapshot.nextJobAt : Infinity,
      snapshot.nextGroupAt,
    );
  }

  static async begin(table: GroupTable, proposal: Proposal, probesLock = false): Promise<Round> {
    const counts = proposal.isOverridden === true || parseLimits(proposal.limits)?.concurrency !== undefined;
    const round = new Round(table, await table.snapshot(counts, probesLock), proposal);
    if (round.#limits?.concurrency === undefined || counts) return round;
    return new Round(table, await table.snapshot(true, probesLock), proposal);
  }

  /** True if the round has something to store that another holder of the lock would not. */
  get mustWrite(): boolean {
    return this.#isChanged || !this.#snapshot.hasOwnRow;
  }

  get isLocked(): boolean {
    return this.#snapshot.isLocked;
  }

  /** Serves a queue that can start nothing, or has no groups. Returns null if the round needs the lock. */
  async reserveWithoutLock(request: RoundRequest, waits: boolean): Promise<RoundResult | null> {
    const { now, hasArrivals, hasPlainReady, hasGroups, hasOwnRow } = this.#snapshot;
    if (this.#isChanged || this.#hasDueJobs || this.#mustStoreHolders) return null;
    if (this.#isPlain && hasOwnRow) return null;
    // Arrivals can wait for a round that may start their jobs.
    if (this.#room === 0 && request.isRepeated) return this.#result([]);
    if (hasArrivals) return null;
    if (Math.min(request.limit, this.#room) === 0) return this.#result([]);
    if (hasPlainReady) return this.#leaseUngrouped(request, waits);
    if (hasGroups && (await this.#table.candidates(now, this.#limits?.perGroup, 1)).length > 0) return null;
    return this.#result([]);
  }

  async #leaseUngrouped(request: RoundRequest, waits: boolean): Promise<RoundResult | null> {
    const { now, own, hasGroups, hasOwnRow } = this.#snapshot;
    if (hasGroups || !hasOwnRow || this.isLocked || !(await this.#table.canLeaseUngrouped())) return null;
    const [room, rate] = [this.#room, this.#limits?.rate];
    const rows = await this.#table.leaseUngrouped(request, { ...own, room, rate }, waits);
    if (rows.length === 0) return request.isRepeated ? { ...this.#result([]), ...CONTENDED } : null;
    for (const row of rows) Object.assign(row, { started_at: now });
    own.lastTurn += rows.length;
    if (rate !== undefined) own.fullAt = afterStarts(rate, own.fullAt, now, rows.length);
    return this.#result(rows, rows.length === Math.min(request.limit, room));
  }

  /** Needs the lock. `isLate` makes it lease jobs even if it is behind with arrivals and due jobs. */
  async reserve(request: RoundRequest, isLate: boolean): Promise<RoundResult> {
    if (!this.#mustCatchUp) return this.#lease(request);
    if ((await this.#catchUp()) && !isLate) return this.#behind();
    const next = await this.#next();
    return { ...(await next.#lease(request)), hasCaughtUp: true };
  }

  /** Needs the lock. Deletes a batch of empty groups. Returns true if there may be more. */
  async tidy(): Promise<boolean> {
    if (await this.#catchUp()) return true;
    const round = await this.#next();
    const candidates = await round.#findCandidates(BATCH_SIZE);
    await round.#write();
    return candidates === null;
  }

  #next(): Promise<Round> {
    return Round.begin(this.#table, { ...this.#proposal, isFirst: false, refunds: new Map() });
  }

  #applied(configured: string | null): LimitSettings | undefined {
    return withOverride(parseLimits(configured), this.#snapshot.override);
  }

  get #isChanged(): boolean {
    return this.#proposed !== this.#snapshot.stored || this.#isRefitted || this.#proposal.refunds.size > 0;
  }

  get #mustStoreHolders(): boolean {
    const { own, storedHolders } = this.#snapshot;
    if (own.holders === null) return false;
    return storedHolders === null || storedHolders > own.holders.length + MAX_ENDED_HOLDERS;
  }

  get #hasDueJobs(): boolean {
    const { now, hasPlainDue, nextJobAt } = this.#snapshot;
    return hasPlainDue || nextJobAt <= now;
  }

  get #mustCatchUp(): boolean {
    return this.#snapshot.hasArrivals || this.#hasDueJobs || this.#isChanged;
  }

  get #isPlain(): boolean {
    const { now, own, stored, hasGroups, override } = this.#snapshot;
    if (override !== null) return false;
    return stored.limits === null && !hasGroups && !this.#mustCatchUp && expiresAt(own) <= now;
  }

  /** How many jobs the limits of the whole queue allow. */
  get #room(): number {
    const { now, own, running, isPaused } = this.#snapshot;
    if (isPaused) return 0;
    return this.#limits === undefined ? Infinity : roomOf(own, this.#limits, running, now).room;
  }

  /** Makes due jobs ready, and wakes the groups with new jobs. Returns true if there may be more of either. */
  async #catchUp(): Promise<boolean> {
    const { now, own, hasArrivals, hasPlainDue, nextJobAt } = this.#snapshot;
    const table = this.#table;
    if (hasPlainDue) await table.promotePlainJobs();
    const due = nextJobAt <= now ? await table.promoteGroupedJobs(BATCH_SIZE) : [];
    const arrived = hasArrivals ? await table.takeArrivals(BATCH_SIZE) : [];
    const turns = [...new Set([...due, ...arrived])].map((name) => [name, ++own.lastTurn] as const);
    await table.wake(turns, now);
    if (this.#proposed !== this.#snapshot.stored) await this.#storeLimits();
    for (const [name, refund] of this.#proposal.refunds) await this.#refund(name, refund);
    this.#changed.push(own);
    await this.#write();
    return due.length === BATCH_SIZE || arrived.length === BATCH_SIZE;
  }

  async #storeLimits(): Promise<void> {
    const { now, stored: before } = this.#snapshot;
    const after = this.#proposed;
    await this.#table.saveLimits(after);
    if (after.version === before.version && after.changedAt === before.changedAt) return;
    const [previous, perGroup] = [before.limits, after.limits].map((json) => this.#applied(json)?.perGroup);
    if (JSON.stringify(previous) !== JSON.stringify(perGroup))
      await this.#table.applyRate(perGroup?.rate, now);
  }

  /** A start that was granted under other limits had another price, and is not refunded. */
  async #refund(name: string, refund: Refund): Promise<void> {
    const { now, own } = this.#snapshot;
    const rate = name === WHOLE_QUEUE ? this.#limits?.rate : this.#limits?.perGroup?.rate;
    if (rate === undefined || refund.since < Math.max(this.#proposed.changedAt, this.#snapshot.overriddenAt))
      return;
    const row = name === WHOLE_QUEUE ? own : await this.#table.find(name);
    row.fullAt = afterRefund(rate, row.fullAt, now, refund);
    if (row !== own) this.#keep(row, Math.min(row.dueAt, openAt(row, rate, now)));
  }

  async #lease({ limit, token, leaseSeconds, chunks }: RoundRequest): Promise<RoundResult> {
    const room = Math.min(limit, this.#room);
    const candidates = room === 0 ? [] : await this.#findCandidates(room);
    const dealt = await (chunks &&
    candidates?.length &&
    this.#snapshot.hasGroups &&
    !this.#limits?.perGroup?.ordered
      ? this.#dealChunks(candidates, room, chunks)
      : dealJobs(this.#table, candidates ?? [], room));
    const leased = await this.#table.lease([...dealt.keys()], token, leaseSeconds);
    const start = { started_at: this.#snapshot.now };
    const bySeq = new Map<number, SqlRow>(
      leased.map((row) => [Number(row['seq']), Object.assign(row, start)]),
    );
    const started = new Map<Candidate, SqlRow[]>();
    for (const [seq, candidate] of dealt) {
      const rows = started.getOrInsert(candidate, []);
      if (bySeq.has(seq)) rows.push(bySeq.get(seq) as SqlRow);
      candidate.row.turn = ++this.#snapshot.own.lastTurn;
    }
    for (const [candidate, rows] of started) this.#endTurn(candidate, rows);
    if (this.#isPlain) this.#emptied.push(WHOLE_QUEUE);
    else if (dealt.size > 0) this.#endQueueTurn(leased);
    else if (this.#mustStoreHolders) this.#changed.push(this.#snapshot.own);
    await this.#write();
    if (candidates === null) return this.#behind();
    return this.#result(
      [...dealt.keys()].map((seq) => bySeq.get(seq)).filter((row) => row !== undefined),
      leased.length >= room,
    );
  }

  /**
   * Returns the first `count` candidates in line, and sets aside the groups before them that are empty or must wait. Returns
   * null if a whole batch of groups was not enough to find them.
   */
  async #findCandidates(count: number): Promise<Candidate[] | null> {
    const { now, own, hasGroups, hasPlainReady } = this.#snapshot;
    const candidates: Candidate[] = [];
    for (const size of hasGroups ? [count, count + BATCH_SIZE] : []) {
      await this.#write();
      const rows = await this.#table.candidates(now, this.#limits?.perGroup, size);
      candidates.splice(0, candidates.length, ...rows.flatMap((row) => this.#candidateOf(row) ?? []));
      if (rows.length < size || candidates.length >= count) break;
      if (size > count) return null;
    }
    if (hasPlainReady) candidates.push({ row: own, room: Infinity, seqs: [], isComplete: false });
    return candidates.sort(({ row: a }, { row: b }) => a.dueAt - b.dueAt || a.turn - b.turn);
  }

  #candidateOf(found: SqlRow): Candidate | null {
    const { now } = this.#snapshot;
    const limits = this.#limits?.perGroup;
    const row = groupRowOf(String(found['group_name']), found);
    const holder = limits?.ordered === true ? numberOrNull(found['holder_seq']) : null;
    const retryAt = holder === null ? -1 : groupedDueAt(found['holder_due_at']);
    const seqs = (holder === null ? [found['first_seq'], found['second_seq']] : [holder]).flatMap(
      (seq) => numberOrNull(seq) ?? [],
    );
    fitToRate(row, limits?.rate, now);
    const { room } = roomOf(row, limits, Number(found['running'] ?? 0), now);
    const heldUntil = numberOrNull(found['held_until']);
    if (heldUntil !== null && heldUntil <= now) this.#unheld.push(row.name);
    if (heldUntil !== null && heldUntil > now) this.#keep(row, heldUntil);
    else if (seqs.length === 0) this.#empty(row);
    else if (room > 0 && retryAt < 0) return { row, room, seqs, isComplete: seqs.length < 2 };
    else this.#keep(row, Math.max(now + 1, retryAt, openAt(row, limits?.rate, now)));
    return null;
  }

  async #dealChunks(
    candidates: readonly Candidate[],
    count: number,
    chunks: ChunkRequest,
  ): Promise<Map<number, Candidate>> {
    const dealer = new ChunkDealer(this.#table, candidates, new ChunkTurns(chunks, count, this.#room));
    if (chunks.partial !== undefined) {
      const name = encodeGroup(chunks.partial.group ?? WHOLE_QUEUE);
      const owner = candidates.find(({ row }) => row.name === name) ?? (await this.#outOfTurn(name));
      if (owner !== null) await dealer.fill(owner, chunks.partial);
    }
    return dealer.deal();
  }

  /** Returns the candidate of a group that is further back in line, or null if it is not in line. */
  async #outOfTurn(name: string): Promise<Candidate | null> {
    if (name === WHOLE_QUEUE) return null;
    const { now } = this.#snapshot;
    const limits = this.#limits?.perGroup;
    // This round may have set the group aside.
    await this.#write();
    const row = await this.#table.find(name);
    if (row.dueAt === 0 || row.dueAt > now) return null;
    const counts = limits?.concurrency
      ? await this.#table.count(name, Math.min(limits.concurrency, 2 ** 31 - 1))
      : {};
    fitToRate(row, limits?.rate, now);
    const { room } = roomOf(row, limits, Number(counts['running'] ?? 0), now);
    return { row, room, seqs: [], isComplete: false };
  }

  /** Sends a candidate to the end of the line. */
  #endTurn({ row, seqs, isComplete }: Candidate, started: readonly SqlRow[]): void {
    const { now } = this.#snapshot;
    if (row.name === WHOLE_QUEUE) return void (row.dueAt = now);
    const { rate, ordered = false } = this.#limits?.perGroup ?? {};
    if (rate !== undefined) row.fullAt = afterStarts(rate, row.fullAt, now, started.length);
    if (ordered && started[0] !== undefined) row.heldBy = String(started[0]['id']);
    // The row of an ordered group must remember its holder.
    if (!ordered && isComplete && started.length === seqs.length) this.#empty(row);
    else this.#keep(row, openAt(row, rate, now));
  }

  #endQueueTurn(started: readonly SqlRow[]): void {
    const { now, own } = this.#snapshot;
    const rate = this.#limits?.rate;
    if (rate !== undefined) own.fullAt = afterStarts(rate, own.fullAt, now, started.length);
    for (const job of started) if (job['group_name'] === null) own.holders?.push(Number(job['seq']));
    this.#changed.push(own);
  }

  /** An empty group keeps its row until its rate and its pause have passed. */
  #empty(row: GroupRow): void {
    if (expiresAt(row) > this.#snapshot.now) this.#keep(row, expiresAt(row));
    else this.#emptied.push(row.name);
  }

  #keep(row: GroupRow, dueAt: number): void {
    this.#changed.push({ ...row, dueAt });
    if (dueAt > this.#snapshot.now) this.#wakeAt = Math.min(this.#wakeAt, dueAt);
  }

  async #write(): Promise<void> {
    await this.#table.save(this.#changed.splice(0));
    await this.#table.drop(this.#emptied.splice(0));
    await this.#table.dropExpiredHolds(this.#unheld.splice(0));
  }

  #behind(): RoundResult {
    return { ...this.#result([]), end: 'behind', wakeInMs: 0, hasCaughtUp: true };
  }

  /** `gotAll` means that the round found as many jobs as it was allowed to take. */
  #result(rows: readonly SqlRow[], gotAll = false): RoundResult {
    const { now, own, running } = this.#snapshot;
    const opensAt = openAt(own, this.#limits?.rate, now);
    const isThrottled = this.#limits !== undefined && opensAt > now;
    const hasPermits = running + rows.length < (this.#limits?.concurrency ?? Infinity);
    const end = gotAll && rows.length > 0 && hasPermits ? 'full' : 'exhausted';
    // While the whole queue must wait, the times of its groups do not matter.
    const wakeAt = isThrottled ? opensAt : Math.min(this.#wakeAt, end === 'full' ? now : Infinity);
    return {
      rows,
      end: isThrottled ? 'throttled' : end,
      wakeInMs: wakeAt - now - (performance.now() - this.#readAt),
      lastTurn: own.lastTurn,
      isPlain: this.#isPlain,
      override: this.#snapshot.override,
    };
  }
}
