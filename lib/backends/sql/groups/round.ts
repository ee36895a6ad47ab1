import { afterStarts, type LimitSettings } from '../../../contract/index.js';
import type { ReserveRequest } from '../dialects/sql-dialect.js';
import type { SqlRow } from '../executor/sql-executor.js';
import {
  expiresAt,
  GROUP_TIMED,
  type GroupRow,
  groupRowOf,
  numberOrNull,
  openAt,
  roomOf,
  WHOLE_QUEUE,
} from './group-row.js';
import type { GroupTable, Snapshot } from './group-table.js';

/** The most arrivals, due jobs or waiting groups that one round deals with. It bounds how long the lock is held. */
const BATCH_SIZE = 1_000;

export interface RoundResult {
  /** The leased rows, in the order of delivery. */
  readonly rows: readonly SqlRow[];
  /** True if the round leased nothing because it had a full batch of other work. Another one must follow. */
  readonly isBehind: boolean;
  /** The milliseconds until a rate, a pause, a delay or a lease ends. */
  readonly wakeInMs: number;
  /** True if the queue has neither limits nor groups now, so a plain reserve will do. */
  readonly isPlain: boolean;
}

/** A group that may start jobs, or the jobs without a group. */
interface Candidate {
  readonly row: GroupRow;
  /** How many jobs its limits allow. */
  readonly room: number;
  /** Its first ready jobs, as far as they have been read. */
  readonly seqs: number[];
  /** True if it has no other ready jobs. */
  isComplete: boolean;
}

/**
 * One reserve on a queue with limits or groups (ADR 0042). It first wakes the groups that have new jobs, and then deals
 * jobs from the groups in line, one each, until the request or a limit is reached.
 */
export class Round {
  readonly #table: GroupTable;
  readonly #limits: LimitSettings | undefined;
  readonly #snapshot: Snapshot;
  /** The groups to write back, and the names of those to delete. */
  readonly #changed: GroupRow[] = [];
  readonly #emptied: string[] = [];
  #wakeAt: number;

  private constructor(table: GroupTable, limits: LimitSettings | undefined, snapshot: Snapshot) {
    this.#table = table;
    this.#limits = limits;
    this.#snapshot = snapshot;
    // A job that is still due is locked by another transaction. Waking for it at once would spin.
    this.#wakeAt = Math.min(
      snapshot.nextJobAt > snapshot.now ? snapshot.nextJobAt : Infinity,
      snapshot.nextGroupAt,
    );
  }

  static async begin(table: GroupTable, limits: LimitSettings | undefined): Promise<Round> {
    return new Round(table, limits, await table.snapshot(limits));
  }

  /** Returns the result if a round would change nothing, or else null. It needs no lock. */
  async idleResult(): Promise<RoundResult | null> {
    const { now, hasPlainReady, hasGroups, hasOwnRow } = this.#snapshot;
    if (this.#mustCatchUp || (this.#isPlain && hasOwnRow)) return null;
    if (this.#room > 0) {
      if (hasPlainReady) return null;
      const concurrency = this.#limits?.perGroup?.concurrency;
      if (hasGroups && (await this.#table.candidates(now, concurrency, 1)).length > 0) return null;
    }
    return this.#result([]);
  }

  /** Needs the lock. `isLate` makes it lease jobs even if it is behind with arrivals and due jobs. */
  async reserve(request: ReserveRequest, isLate: boolean): Promise<RoundResult> {
    if (!this.#mustCatchUp) return this.#lease(request);
    if ((await this.#catchUp()) && !isLate) return this.#result([], true);
    return (await Round.begin(this.#table, this.#limits)).#lease(request);
  }

  /** Needs the lock. Deletes a batch of empty groups. Returns true if there may be more. */
  async tidy(): Promise<boolean> {
    if (await this.#catchUp()) return true;
    const round = await Round.begin(this.#table, this.#limits);
    const candidates = await round.#findCandidates(BATCH_SIZE);
    await round.#write();
    return candidates === null;
  }

  get #limitsText(): string | null {
    return this.#limits === undefined ? null : JSON.stringify(this.#limits);
  }

  get #mustCatchUp(): boolean {
    const { now, own, hasArrivals, hasPlainDue, nextJobAt } = this.#snapshot;
    return hasArrivals || hasPlainDue || nextJobAt <= now || own.limits !== this.#limitsText;
  }

  get #isPlain(): boolean {
    const { now, own, hasGroups } = this.#snapshot;
    return this.#limits === undefined && !hasGroups && !this.#mustCatchUp && expiresAt(own) <= now;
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
    if (own.limits !== this.#limitsText) await table.wakeAll(now);
    await table.save([{ ...own, limits: this.#limitsText }]);
    return due.length === BATCH_SIZE || arrived.length === BATCH_SIZE;
  }

  async #lease({ limit, token, leaseSeconds }: ReserveRequest): Promise<RoundResult> {
    const room = Math.min(limit, this.#room);
    const candidates = room === 0 ? [] : await this.#findCandidates(room);
    const dealt = await this.#deal(candidates ?? [], room);
    const leased = await this.#table.lease([...dealt.keys()], token, leaseSeconds);
    const bySeq = new Map(leased.map((row) => [Number(row['seq']), row]));
    const started = new Map<Candidate, SqlRow[]>();
    for (const [seq, candidate] of dealt) {
      const rows = started.get(candidate) ?? [];
      if (bySeq.has(seq)) rows.push(bySeq.get(seq) as SqlRow);
      started.set(candidate, rows);
      candidate.row.turn = ++this.#snapshot.own.lastTurn;
    }
    for (const [candidate, rows] of started) this.#endTurn(candidate, rows);
    if (this.#isPlain) this.#emptied.push(WHOLE_QUEUE);
    else if (dealt.size > 0) this.#endQueueTurn(leased.length);
    await this.#write();
    return this.#result(
      [...dealt.keys()].map((seq) => bySeq.get(seq)).filter((row) => row !== undefined),
      candidates === null,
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
      const rows = await this.#table.candidates(now, this.#limits?.perGroup?.concurrency, size);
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
    const retryAt = holder === null ? -1 : Number(found['holder_due_at']) - GROUP_TIMED;
    const seqs = (holder === null ? [found['first_seq'], found['second_seq']] : [holder]).flatMap(
      (seq) => numberOrNull(seq) ?? [],
    );
    const { room } = roomOf(row, limits, Number(found['running'] ?? 0), now);
    if (seqs.length === 0) this.#empty(row);
    else if (room > 0 && retryAt < 0) return { row, room, seqs, isComplete: seqs.length < 2 };
    else this.#keep(row, Math.max(now + 1, retryAt, openAt(row, limits?.rate, now)));
    return null;
  }

  /** Takes one job from each candidate, again and again. Returns the candidate of each job, in the order of delivery. */
  async #deal(candidates: readonly Candidate[], count: number): Promise<Map<number, Candidate>> {
    const dealt = new Map<number, Candidate>();
    for (let index = 0; dealt.size < count && candidates.length > 0; index += 1) {
      const left = count - dealt.size;
      candidates = candidates.filter(({ room }) => room > index);
      const unread = candidates.filter(({ seqs, isComplete }) => seqs.length <= index && !isComplete);
      // One more job than the share tells whether the group is empty afterwards.
      if (unread.length > 0) await this.#read(unread, index + Math.ceil(left / candidates.length) + 1);
      candidates = candidates.filter(({ seqs }) => seqs.length > index);
      for (const candidate of candidates.slice(0, left))
        dealt.set(candidate.seqs[index] as number, candidate);
    }
    return dealt;
  }

  async #read(candidates: readonly Candidate[], limit: number): Promise<void> {
    const found = new Map(candidates.map(({ row }) => [row.name, [] as number[]]));
    for (const job of await this.#table.firstJobs([...found.keys()], limit)) {
      found.get(String(job['group_name']))?.push(Number(job['seq']));
    }
    for (const candidate of candidates) {
      const seqs = found.get(candidate.row.name) ?? [];
      // A push may have changed the order since the last read. The jobs that were dealt keep their places.
      const known = new Set(candidate.seqs);
      candidate.seqs.push(...seqs.filter((seq) => !known.has(seq)));
      candidate.isComplete = seqs.length < limit;
    }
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

  #endQueueTurn(started: number): void {
    const { now, own } = this.#snapshot;
    const rate = this.#limits?.rate;
    if (rate !== undefined) own.fullAt = afterStarts(rate, own.fullAt, now, started);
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
  }

  #result(rows: readonly SqlRow[], isBehind = false): RoundResult {
    const { now, own } = this.#snapshot;
    const opensAt = openAt(own, this.#limits?.rate, now);
    // While the whole queue must wait, the times of its groups do not matter.
    const wakeAt = this.#limits !== undefined && opensAt > now ? opensAt : this.#wakeAt;
    return { rows, isBehind, wakeInMs: wakeAt - now, isPlain: this.#isPlain };
  }
}
