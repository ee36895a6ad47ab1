import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { queuesOf, seqsOf } from '../job-row.js';
import { type Probe, PROBE_VALID_MS } from './probe.js';
import { all, type NamedStatements } from './statement.js';

/** A probe that passes more dead rows than this is slow. */
const MANY_DEAD_ROWS = 1_000;
/** One slow probe proves nothing: PostgreSQL reads every dead row once, and MySQL's count is an estimate. */
const SLOW_PROBES_IN_A_ROW = 3;
/** Shortlists then stay in use for this long. */
const IN_USE_MS = 10_000;
/** The scans of these last milliseconds probe again. One may fail to see the dead rows, because a job lies in front of them. */
const RENEWAL_MS = 3_000;

/** The age at which a shortlist is read again. */
const VALID_MS = 1_000;
/** The length of a full shortlist. It must not exceed a batch of `promote`, because more jobs may be due after a full one. */
const FULL_LENGTH = 500;
/** Concurrent pushes commit out of order, so this many positions before the newest known row are read again. */
const OVERLAP = 50;
const MAX_TRIES = 3;

export interface Fetch {
  /** Polled in this order. */
  readonly queues: readonly string[];
  readonly limit: number;
  /** See `ClaimingOptions`. */
  readonly isRepeated?: boolean | undefined;
}

type PromoteAndProbe = (queues: readonly string[]) => Promise<Probe>;

export interface Candidates {
  /** The `seq` of each job, in the order of delivery. */
  readonly listed: readonly number[];
  /** False if the queues may have more ready jobs. */
  readonly areAll: boolean;
  /** Takes the rows that the fetch has leased, in the same order. */
  readonly leased: (rows: readonly SqlRow[]) => void;
}

/** The first ready jobs of one queue. Other workers may have taken any of them. */
class Shortlist {
  /** The rank of each job, by its `seq`. */
  readonly #ranks = new Map<number, number>();
  /** The last job that was read, if the queue may have more. New jobs of its rank or lower must not overtake those. */
  end: { readonly rank: number; readonly seq: number } | undefined;
  readonly expiresAt = performance.now() + VALID_MS;
  /** When the list last got the newest jobs. */
  readAt = performance.now();

  /** `rows` were read after the row `lastSeq` was stored. */
  constructor(
    rows: readonly SqlRow[],
    public lastSeq: number,
  ) {
    this.append(rows);
  }

  get size(): number {
    return this.#ranks.size;
  }

  /** Takes the next jobs of the queue, in order. */
  append(rows: readonly SqlRow[]): void {
    const jobs = rows.map(({ rank, seq }) => ({ rank: Number(rank), seq: Number(seq) }));
    for (const { rank, seq } of jobs) this.#ranks.set(seq, rank);
    this.end = jobs.length < FULL_LENGTH ? undefined : jobs.at(-1);
  }

  inOrder(): number[] {
    return [...this.#ranks]
      .sort(([seq, rank], [otherSeq, otherRank]) => otherRank - rank || seq - otherSeq)
      .map(([seq]) => seq);
  }

  addNewest(rows: readonly SqlRow[], lastSeq: number): void {
    for (const { seq, rank } of rows) {
      if (this.end === undefined || Number(rank) > this.end.rank) this.#ranks.set(Number(seq), Number(rank));
    }
    this.lastSeq = Math.max(this.lastSeq, lastSeq);
    this.readAt = performance.now();
  }

  remove(seqs: readonly number[]): void {
    for (const seq of seqs) this.#ranks.delete(seq);
  }
}

/**
 * Keeps fetches cheap while an old snapshot keeps dead rows at the front of the indexes (ADR 0079). A worker then scans those
 * indexes once a second. In between, it reads only the newest rows of the table, and leases the jobs that it knows by
 * primary key. An old row that becomes ready waits for the next scan.
 */
export class Shortlists {
  readonly #lists = new Map<string, Shortlist>();
  /** For each queue whose last probe was slow, the number of such probes in a row. */
  readonly #slowProbes = new Map<string, number>();
  #inUseUntil = -Infinity;
  /** The newest row that this connection has seen, in any queue. Without one, all dead rows would count as new. */
  #lastSeq = 0;

  constructor(
    private readonly sql: NamedStatements<'firstReady' | 'firstReadyContinued' | 'newestRows' | 'lastSeq'>,
    private readonly slowProbesToBegin = SLOW_PROBES_IN_A_ROW,
  ) {}

  /** A single fetch, such as that of `pop()`, must not miss a job. */
  applyTo({ isRepeated, limit }: Fetch): boolean {
    return isRepeated === true && limit > 0 && this.#lastSeq > 0 && this.#areInUse;
  }

  get #areInUse(): boolean {
    return performance.now() < this.#inUseUntil;
  }

  /** True while further probes must show whether dead rows slow one of the queues. */
  needProbe(queues: readonly string[]): boolean {
    return this.#slowProbes.size > 0 && queues.some((queue) => this.#slowProbes.has(queue));
  }

  /** Takes the rows of `probe`. The last two batches of a worker are dead without any snapshot. */
  probed(rows: readonly SqlRow[], { limit }: Fetch): void {
    if (!this.#areInUse) this.#lists.clear();
    const needed = this.#areInUse ? SLOW_PROBES_IN_A_ROW : this.slowProbesToBegin;
    for (const row of rows) {
      const queue = String(row['queue']);
      const deadRows = Number(row['read_after']) - Number(row['read_before']);
      const inARow = deadRows > MANY_DEAD_ROWS + 2 * limit ? (this.#slowProbes.get(queue) ?? 0) + 1 : 0;
      if (inARow > 0) this.#slowProbes.set(queue, inARow);
      else this.#slowProbes.delete(queue);
      if (inARow >= needed) this.#inUseUntil = performance.now() + IN_USE_MS;
    }
  }

  /** Takes the rows that any fetch has leased. */
  noteLeased(rows: readonly SqlRow[]): void {
    const seq = Number(rows.at(-1)?.['seq'] ?? this.#lastSeq);
    // A table that was restored or created again has lower positions.
    this.#lastSeq = this.#areInUse ? Math.max(this.#lastSeq, seq) : seq;
  }

  /** Returns the milliseconds until the next scan, which an idle worker must not sleep through. */
  nextScanInMs(queues: readonly string[]): number {
    const waits = queues.map((queue) => (this.#lists.get(queue)?.expiresAt ?? Infinity) - performance.now());
    // A list may have expired during the last fetch. One that expired earlier belongs to no running worker.
    return Math.max(1, Math.ceil(Math.min(...waits.filter((ms) => ms > -PROBE_VALID_MS))));
  }

  /** Returns null if the fetch must do without the lists: they do not apply, or others keep taking the start of a backlog. */
  async reserve(
    session: SqlSession,
    fetch: Fetch,
    promoteAndProbe: PromoteAndProbe,
    lease: (seqs: readonly number[]) => Promise<readonly SqlRow[]>,
  ): Promise<readonly SqlRow[] | null> {
    for (let tries = 0; tries < MAX_TRIES && this.applyTo(fetch); tries += 1) {
      const { listed, areAll, leased } = await this.candidates(session, fetch, promoteAndProbe);
      const rows = listed.length === 0 ? [] : await lease(listed);
      leased(rows);
      if (rows.length > 0 || areAll) return rows;
    }
    return null;
  }

  /** Returns the jobs that a fetch should try to lease. */
  async candidates(session: SqlSession, fetch: Fetch, promoteAndProbe: PromoteAndProbe): Promise<Candidates> {
    const known = this.#candidatesOf(fetch);
    const readAfter = performance.now() - PROBE_VALID_MS;
    const isFresh = (queue: string): boolean => (this.#lists.get(queue)?.readAt ?? -Infinity) > readAfter;
    if (known.listed.length >= fetch.limit && fetch.queues.every(isFresh)) return { ...known, areAll: false };

    const open = await this.#addNewJobs(session, fetch.queues);
    const request = { ...fetch, queues: open };
    if (await this.#refill(session, request)) return this.#candidatesOf(request);
    return this.#candidatesOf({ ...fetch, queues: await this.#scan(session, request, promoteAndProbe) });
  }

  /** Continues the lists that run out in a backlog. Returns false if the queues need a scan. */
  async #refill(session: SqlSession, { queues, limit }: Fetch): Promise<boolean> {
    for (const queue of queues) {
      const list = this.#lists.get(queue);
      if (list === undefined || list.expiresAt <= performance.now()) return false;
      if (list.end === undefined || list.size >= limit) continue;
      const values = { ...list.end, queue, limit: Math.max(FULL_LENGTH, limit) };
      const rows = await all(session, this.sql.firstReadyContinued, values);
      if (rows.length < values.limit) return false;
      list.append(rows);
    }
    return true;
  }

  /** Reads new lists from the start of the indexes. Returns the queues before the first one with grouped jobs. */
  async #scan(
    session: SqlSession,
    fetch: Fetch,
    promoteAndProbe: PromoteAndProbe,
  ): Promise<readonly string[]> {
    const { queues } = fetch;
    const lastSeq = this.#lastSeq;
    // Probes that are a second apart would each find new dead rows, even without a snapshot.
    for (const queue of queues) this.#slowProbes.delete(queue);
    let probe = await promoteAndProbe(queues);
    for (let probes = 1; probes < SLOW_PROBES_IN_A_ROW && this.needProbe(queues); probes += 1) {
      if (this.#inUseUntil - performance.now() < RENEWAL_MS) probe = await promoteAndProbe(queues);
    }
    const limit = Math.max(FULL_LENGTH, fetch.limit);
    const found = new Map<string, readonly SqlRow[]>();
    for (const queue of probe.open)
      found.set(queue, await all(session, this.sql.firstReady, { queue, limit }));
    for (const queue of probe.queues) this.#lists.set(queue, new Shortlist(found.get(queue) ?? [], lastSeq));
    return probe.queues;
  }

  #candidatesOf({ queues, limit }: Fetch): Candidates {
    const ofQueues = queues.map((queue) => this.#lists.get(queue));
    // A later queue must not overtake the unlisted jobs of an earlier one.
    const incomplete = ofQueues.findIndex((list) => list === undefined || list.end !== undefined);
    const areAll = incomplete === -1;
    const lists = (areAll ? ofQueues : ofQueues.slice(0, incomplete + 1)).filter(
      (list) => list !== undefined,
    );
    const seqs = lists.flatMap((list) => list.inOrder());
    return {
      listed: seqs,
      areAll,
      leased(rows) {
        const last = rows[limit - 1];
        const tried = last === undefined ? seqs : seqs.slice(0, seqs.indexOf(Number(last['seq'])) + 1);
        for (const list of lists) list.remove(tried);
      },
    };
  }

  /** Adds the newest jobs to the lists, and drops the lists that need a scan. Returns the queues that are not paused. */
  async #addNewJobs(session: SqlSession, queues: readonly string[]): Promise<readonly string[]> {
    // Another fetch may replace a list meanwhile, and these rows could be too new for that one.
    const lists = new Map([...this.#lists].filter(([queue]) => queues.includes(queue)));
    const after = Math.min(this.#lastSeq, ...[...lists.values()].map(({ lastSeq }) => lastSeq)) - OVERLAP;
    const values = { queues, given: JSON.stringify(queues), after, limit: FULL_LENGTH };
    const found = await all(session, this.sql.newestRows, values);
    const rows = found.filter((row) => row['seq'] !== null);
    const areTooMany = rows.length === FULL_LENGTH;
    const lastSeq = Math.max(
      after + OVERLAP,
      ...seqsOf(areTooMany ? await all(session, this.sql.lastSeq, values) : rows),
    );
    this.#lastSeq = Math.max(this.#lastSeq, lastSeq);

    const having = (kind: string): SqlRow[] => found.filter((row) => row['kind'] === kind);
    const [ready, paused] = [having('ready'), queuesOf(having('paused'))];
    for (const [queue, list] of lists)
      list.addNewest(
        ready.filter((row) => row['queue'] === queue),
        lastSeq,
      );
    const dropped = areTooMany ? queues : [...paused, ...queuesOf(having('grouped'))];
    for (const queue of dropped) this.#lists.delete(queue);
    return queues.filter((queue) => !paused.includes(queue));
  }
}
