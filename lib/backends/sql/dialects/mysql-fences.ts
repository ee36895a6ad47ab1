// Keeps the locks of a unique key in the application's transaction away from all other keys (ADR 0029).
//
// InnoDB checks a new key if its index has an entry with that key, even the dead entry of a finished job. At every isolation
// level, that locks those entries, the next one and the gaps before them until the transaction ends. The next entry belongs to
// another key. If A has locked it and B waits for it, A's insert into the gap waits behind B, which is a deadlock.
//
// So a job first gets two fences as its key: new values just below and just above the real key. They need no check, and the
// locks of the real key end at their dead entries.
import { randomInt } from 'node:crypto';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { classifyMysql } from './driver-errors.js';
import type { MysqlServer, Packing } from './mysql-server.js';
import { all, run } from './statement.js';

/** The server searches the lists of a statement for each row. */
const ROWS_PER_STATEMENT = 500;
const ROWS: Packing<KeyedJob> = { textOf: () => '', fixedBytes: 150 };
/** No fence is further from its key, and no two hashes are this close. */
const FENCE_RANGE = 1n << 96n;
const HASH = /^[0-9a-f]{64}$/;

export interface KeyedJob {
  readonly id: string;
  readonly queue: string;
  readonly uniqueKey: string;
}

/** Returns the ids of those jobs that a session sees. */
export type FindJobs = (reader: SqlSession, jobs: readonly KeyedJob[]) => Promise<readonly string[]>;

export function canFence(uniqueKey: string): boolean {
  return HASH.test(uniqueKey);
}

/** Returns the range of all fences of a key. */
export function fenceRangeOf(hash: string): Record<'low' | 'high', string> {
  return { low: shifted(hash, -FENCE_RANGE), high: shifted(hash, FENCE_RANGE) };
}

/** Whether a session may move and delete its jobs. It throws any error that does not tell. */
export async function mayFence(session: SqlSession, { sql }: MysqlServer): Promise<boolean> {
  try {
    await run(session, sql.moveKeys, { seqs: null, keys: null });
    await run(session, sql.unstoreFenced, { seqs: null });
    return true;
  } catch (error) {
    if (classifyMysql(error) === 'forbidden') return false;
    throw error;
  }
}

/** The keyed jobs of one push, on their way from the lower fence to their key. */
export class FencedJobs {
  /** It grows with time, so that a later push puts its fences outside the gaps that an open transaction has locked. */
  readonly #distance = (BigInt(Date.now()) << 47n) + BigInt(randomInt(2 ** 47));
  readonly #session: SqlSession;
  readonly #server: MysqlServer;
  readonly #jobs: readonly KeyedJob[];
  readonly #seqs = new Map<string, number>();

  constructor(session: SqlSession, server: MysqlServer, jobs: readonly KeyedJob[]) {
    this.#session = session;
    this.#server = server;
    this.#jobs = jobs;
  }

  /** The key with which a job is inserted. */
  lowerFenceOf(hash: string): string {
    return shifted(hash, -this.#distance);
  }

  /** Finds inserted rows, and returns their ids. Only the primary key changes a row without locking a gap. */
  readonly findInserted: FindJobs = async (reader, jobs) => {
    const rows = await this.#find(reader, jobs, (hash) => this.lowerFenceOf(hash));
    for (const { id, seq } of rows) this.#seqs.set(id, seq);
    return rows.map(({ id }) => id);
  };

  /** Returns the ids of the jobs that have got their key. An earlier call may have stored the same job in another row. */
  readonly findHolders: FindJobs = async (reader, jobs) => {
    const rows = await this.#find(reader, jobs, (hash) => hash);
    return rows.flatMap(({ id, seq }) => (this.#seqs.get(id) === seq ? id : []));
  };

  /** A job whose key is held stays at its upper fence. */
  async moveToKeys(): Promise<void> {
    for (const jobs of await this.#inParts(this.#jobs)) {
      const seqs = this.#seqsOf(jobs);
      const hashes = jobs.map(({ uniqueKey }) => uniqueKey);
      for (const keys of [hashes.map((hash) => shifted(hash, this.#distance)), hashes])
        await run(this.#session, this.#server.sql.moveKeys, { seqs, keys });
    }
  }

  /** Deletes those of the jobs whose rows were found, and returns their ids. */
  async remove(jobs = this.#jobs): Promise<ReadonlySet<string>> {
    const found = jobs.filter(({ id }) => this.#seqs.has(id));
    for (const part of await this.#inParts(found))
      await run(this.#session, this.#server.sql.unstoreFenced, { seqs: this.#seqsOf(part) });
    return new Set(found.map(({ id }) => id));
  }

  async #find(reader: SqlSession, jobs: readonly KeyedJob[], keyOf: (hash: string) => string) {
    const rows: SqlRow[] = [];
    for (const part of await this.#inParts(jobs)) {
      const values = { ids: part.map(({ id }) => id), keys: part.map(({ uniqueKey }) => keyOf(uniqueKey)) };
      rows.push(...(await all(reader, this.#server.sql.findFenced, values)));
    }
    return rows.map((row) => ({ id: String(row['id']), seq: Number(row['seq']) }));
  }

  async #inParts(jobs: readonly KeyedJob[]): Promise<(readonly KeyedJob[])[]> {
    const parts: (readonly KeyedJob[])[] = [];
    for (let from = 0; from < jobs.length; from += ROWS_PER_STATEMENT)
      parts.push(
        ...(await this.#server.split(this.#session, jobs.slice(from, from + ROWS_PER_STATEMENT), ROWS)),
      );
    return parts;
  }

  #seqsOf(jobs: readonly KeyedJob[]): number[] {
    return jobs.map(({ id }) => this.#seqs.get(id) as number);
  }
}

/** A fence is a valid key, so a job still runs if the application commits in the middle of its push. */
function shifted(hash: string, distance: bigint): string {
  const value = BigInt.asUintN(256, BigInt(`0x${hash}`) + distance);
  return value.toString(16).padStart(64, '0');
}
