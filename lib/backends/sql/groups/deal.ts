// Chooses the jobs that a round leases. Each way returns the candidate of each job by its `seq`, in the order of delivery.
import type { ChunkTurns, PartialChunk } from '../../../contract/index.js';
import { type GroupRow, WHOLE_QUEUE } from './group-row.js';
import type { GroupTable } from './group-table.js';

/** About how many jobs of later turns are read together with those of the current turn. */
const READ_AHEAD = 500;

/** A group that may start jobs, or the jobs without a group. */
export interface Candidate {
  readonly row: GroupRow;
  /** How many jobs its limits allow. */
  readonly room: number;
  /** Its first ready jobs, as far as they have been read. */
  readonly seqs: number[];
  /** True if it has no other ready jobs. */
  isComplete: boolean;
}

/** Takes one job from each candidate, again and again. */
export async function dealJobs(
  table: GroupTable,
  candidates: readonly Candidate[],
  count: number,
): Promise<Map<number, Candidate>> {
  const dealt = new Map<number, Candidate>();
  for (let index = 0; dealt.size < count && candidates.length > 0; index += 1) {
    const left = count - dealt.size;
    candidates = candidates.filter(({ room }) => room > index);
    const unread = candidates.filter(({ seqs, isComplete }) => seqs.length <= index && !isComplete);
    // One more job than the share tells whether the group is empty afterwards.
    if (unread.length > 0) await readJobs(table, unread, index + Math.ceil(left / candidates.length) + 1);
    candidates = candidates.filter(({ seqs }) => seqs.length > index);
    for (const candidate of candidates.slice(0, left)) dealt.set(candidate.seqs[index] as number, candidate);
  }
  return dealt;
}

async function readJobs(table: GroupTable, candidates: readonly Candidate[], limit: number): Promise<void> {
  const found = new Map(candidates.map(({ row }) => [row.name, [] as number[]]));
  for (const job of await table.firstJobs([...found.keys()], limit)) {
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

/** Takes a chunk from each candidate, again and again. */
export class ChunkDealer {
  readonly #table: GroupTable;
  readonly #turns: ChunkTurns;
  readonly #line: Set<Candidate>;
  readonly #dealt = new Map<number, Candidate>();
  readonly #names = new Map<number, string>();
  /** How many jobs each candidate was dealt. They are moved to the front of its `seqs`. */
  readonly #taken = new Map<Candidate, number>();

  constructor(table: GroupTable, candidates: readonly Candidate[], turns: ChunkTurns) {
    this.#table = table;
    this.#turns = turns;
    this.#line = new Set(candidates);
  }

  /** Call before `deal()`. The candidate need not be in line. */
  async fill(candidate: Candidate, partial: PartialChunk): Promise<void> {
    await this.#takeTurn(candidate, partial);
  }

  async deal(): Promise<Map<number, Candidate>> {
    for (const candidate of this.#line) {
      if (this.#turns.wanted <= 0) break;
      const taken = this.#taken.get(candidate) ?? 0;
      const first = taken < candidate.room ? await this.#nameAt(candidate, taken, 1) : undefined;
      if (first === undefined) this.#line.delete(candidate);
      else await this.#takeTurn(candidate, first);
    }
    return this.#dealt;
  }

  async #takeTurn(candidate: Candidate, first: string | PartialChunk): Promise<void> {
    const { row, room, seqs } = candidate;
    const before = this.#taken.get(candidate) ?? 0;
    let taken = before;
    this.#turns.begin(first, row.name !== WHOLE_QUEUE, room - taken);
    for (let index = taken; this.#turns.missing > 0; index += 1) {
      const name = await this.#nameAt(candidate, index, this.#turns.missing);
      if (name === undefined) break;
      if (!this.#turns.offer(name)) continue;
      const seq = seqs[index] as number;
      seqs.copyWithin(taken + 1, taken, index);
      seqs[taken++] = seq;
      this.#dealt.set(seq, candidate);
    }
    this.#taken.set(candidate, taken);
    if (taken > before && this.#line.delete(candidate)) this.#line.add(candidate);
  }

  /** Returns undefined after the candidate's last job. `wanted` is how many jobs from `index` on will be needed. */
  async #nameAt(candidate: Candidate, index: number, wanted: number): Promise<string | undefined> {
    const { seqs } = candidate;
    if (index >= seqs.length && !candidate.isComplete) {
      const share = Math.ceil(this.#turns.wanted / Math.max(this.#line.size, 1));
      const limit = index + Math.max(wanted, index, share) + 1;
      const perTurn = this.#dealt.size > index ? this.#dealt.size / Math.max(this.#taken.size, 1) : wanted;
      const next = this.#withNext(candidate, Math.min(this.#turns.wanted / perTurn, READ_AHEAD / limit));
      const unread = next.filter((each) => !each.isComplete && each.seqs.length < limit);
      await readJobs(this.#table, unread, limit);
    }
    const seq = seqs[index];
    if (seq === undefined) return undefined;
    if (!this.#names.has(seq)) await this.#readNames(this.#withNext(candidate, READ_AHEAD / 2));
    return this.#names.get(seq);
  }

  #withNext(candidate: Candidate, count: number): Candidate[] {
    return [...new Set([candidate, ...[...this.#line].slice(0, Math.max(Math.ceil(count), 0))])];
  }

  async #readNames(candidates: readonly Candidate[]): Promise<void> {
    const unnamed = candidates.flatMap(({ seqs }) => seqs).filter((seq) => !this.#names.has(seq));
    const found = await this.#table.jobNames(unnamed);
    for (const seq of unnamed) this.#names.set(seq, found.get(seq) ?? '');
  }
}
