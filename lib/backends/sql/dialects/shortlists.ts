import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { queuesOf, seqsOf } from '../job-row.js';
import { type Probe, PROBE_VALID_MS } from './probe.js';
import { all, type NamedStatements } from './statement.js';

/** A probe that passes more dead rows than this is slow. */
const MANY_DEAD_ROWS = 1_000;
/** One slow probe proves nothing: PostgreSQL reads every dead row once, and MySQL's count is an estimate. */
const SLOW_PROBES_IN_A_ROW = 3;
/** Shortlists stay in use for this long after a slow probe. A probe is also fast if a job lies in front of the dead rows. */
const IN_USE_MS = 5_000;

/** The age at which a shortlist is read again. */
const VALID_MS = 1_000;
/** The length of a full shortlist. It must not exceed a batch of `promote`, because more jobs may be due after a full one. */
const FULL_LENGTH = 500;
/** Concurrent pushes commit out of order, so this many positions before the newest known row are read again. */
const OVERLAP = 50;

interface Fetch {
  readonly queues: readonly string[];
  readonly limit: number;
  readonly isRepeated?: boolean | undefined;
}

type PromoteAndProbe = (queues: readonly string[]) => Promise<Probe>;

export interface Candidates {
  /** The `seq` of each job, in the order of delivery. */
  readonly listed: readonly number[];
  /** Takes the rows that the fetch has leased, in the same order. */
  readonly leased: (rows: readonly SqlRow[]) => void;
}

/** The first ready jobs of one queue. Other workers may have taken any of them. */
class Shortlist {
  /** The rank of each job, by its `seq`. */
  readonly #ranks: Map<number, number>;
  /** The highest rank that may have ready jobs beyond the list. New jobs of that rank or lower must not overtake them. */
  readonly #unlistedRank: number;
  readonly #seqAtScan: number;
  readonly expiresAt = performance.now() + VALID_MS;
  /** When the list last got the newest jobs. */
  readAt = performance.now();

  /** `rows` are in the order of delivery, and were read after the row `lastSeq` was stored. */
  constructor(
    rows: readonly SqlRow[],
    public lastSeq: number,
  ) {
    this.#ranks = new Map(rows.map((row) => [Number(row['seq']), Number(row['rank'])]));
    this.#unlistedRank = rows.length < FULL_LENGTH ? -Infinity : Number(rows.at(-1)?.['rank']);
    this.#seqAtScan = lastSeq;
  }

  get isComplete(): boolean {
    return this.#unlistedRank === -Infinity;
  }

  /** Without a scan after many pushes, the next probe would count dead rows that no snapshot holds. */
  canServe(limit: number): boolean {
    const isRecent = performance.now() < this.expiresAt && this.lastSeq - this.#seqAtScan < FULL_LENGTH;
    return isRecent && (this.isComplete || this.#ranks.size >= limit);
  }

  inOrder(): number[] {
    return [...this.#ranks]
      .sort(([seq, rank], [otherSeq, otherRank]) => otherRank - rank || seq - otherSeq)
      .map(([seq]) => seq);
  }

  add(rows: readonly SqlRow[], lastSeq: number): void {
    for (const { seq, rank } of rows) {
      if (Number(rank) > this.#unlistedRank) this.#ranks.set(Number(seq), Number(rank));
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
  /** The newest row that this connection has seen, in any queue. */
  #lastSeq = 0;

  constructor(private readonly sql: NamedStatements<'firstReady' | 'newestRows' | 'lastSeq'>) {}

  /** A single fetch, such as that of `pop()`, must not miss a job. */
  applyTo({ isRepeated, limit }: Fetch): boolean {
    return isRepeated === true && limit > 0 && this.#areInUse;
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
    if (!this.#areInUse) {
      this.#lists.clear();
      this.#lastSeq = 0;
    }
    for (const row of rows) {
      const queue = String(row['queue']);
      const deadRows = Number(row['read_after']) - Number(row['read_before']);
      const isSlow = deadRows > MANY_DEAD_ROWS + 2 * limit;
      const inARow = (this.#slowProbes.get(queue) ?? 0) + 1;
      if (isSlow) this.#slowProbes.set(queue, inARow);
      else this.#slowProbes.delete(queue);
      if (isSlow && (this.#areInUse || inARow >= SLOW_PROBES_IN_A_ROW))
        this.#inUseUntil = performance.now() + IN_USE_MS;
    }
  }

  /** Returns the milliseconds until the next scan, which an idle worker must not sleep through. */
  nextScanInMs(queues: readonly string[]): number {
    const waits = queues.map((queue) => (this.#lists.get(queue)?.expiresAt ?? Infinity) - performance.now());
    // A list may have expired during the last fetch. One that expired earlier belongs to no running worker.
    return Math.max(1, Math.ceil(Math.min(...waits.filter((ms) => ms > -PROBE_VALID_MS))));
  }

  /** Leases jobs from the lists. It tries twice, because other workers may have taken all jobs of an incomplete list. */
  async reserve(
    session: SqlSession,
    fetch: Fetch,
    promoteAndProbe: PromoteAndProbe,
    lease: (seqs: readonly number[]) => Promise<readonly SqlRow[]>,
  ): Promise<readonly SqlRow[]> {
    for (let tries = 1; ; tries += 1) {
      const { listed, leased } = await this.candidates(session, fetch, promoteAndProbe);
      if (listed.length === 0) return [];
      const rows = await lease(listed);
      leased(rows);
      if (rows.length > 0 || tries === 2) return rows;
    }
  }

  /** Returns the jobs that a fetch should try to lease. */
  async candidates(session: SqlSession, fetch: Fetch, promoteAndProbe: PromoteAndProbe): Promise<Candidates> {
    const known = this.#candidatesOf(fetch);
    const readAfter = performance.now() - PROBE_VALID_MS;
    const isFresh = (queue: string): boolean => (this.#lists.get(queue)?.readAt ?? -Infinity) > readAfter;
    if (known.listed.length >= fetch.limit && fetch.queues.every(isFresh)) return known;

    const open = await this.#addNewJobs(session, fetch.queues);
    if (open.every((queue) => this.#lists.get(queue)?.canServe(fetch.limit)))
      return this.#candidatesOf({ ...fetch, queues: open });
    const lastSeq = this.#lastSeq;
    const probe = await promoteAndProbe(open);
    const limit = Math.max(FULL_LENGTH, fetch.limit);
    for (const queue of probe.queues) {
      const rows = probe.open.includes(queue)
        ? await all(session, this.sql.firstReady, { queue, limit })
        : [];
      this.#lists.set(queue, new Shortlist(rows, lastSeq));
    }
    return this.#candidatesOf({ ...fetch, queues: probe.queues });
  }

  #candidatesOf({ queues, limit }: Fetch): Candidates {
    const lists: Shortlist[] = [];
    for (const queue of queues) {
      const list = this.#lists.get(queue);
      if (list !== undefined) lists.push(list);
      // A later queue must not overtake the unlisted jobs of this one.
      if (!list?.isComplete) break;
    }
    const seqs = lists.flatMap((list) => list.inOrder());
    return {
      listed: seqs,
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
      ...seqsOf(areTooMany ? await all(session, this.sql.lastSeq) : rows),
    );
    this.#lastSeq = Math.max(this.#lastSeq, lastSeq);

    const having = (kind: string): SqlRow[] => found.filter((row) => row['kind'] === kind);
    const [ready, paused] = [having('ready'), queuesOf(having('paused'))];
    for (const [queue, list] of lists)
      list.add(
        ready.filter((row) => row['queue'] === queue),
        lastSeq,
      );
    const dropped = areTooMany ? queues : [...paused, ...queuesOf(having('grouped'))];
    for (const queue of dropped) this.#lists.delete(queue);
    return queues.filter((queue) => !paused.includes(queue));
  }
}
