// Reads many jobs in pages. A statement returns only the small bodies, and the large ones follow in parts of a bounded size.
import {
  type JobScan,
  mayHaveRecords,
  SCAN_PAGE_BYTES,
  SCAN_PAGE_JOBS,
  type StoredJob,
} from '../../contract/index.js';
import { inParts } from '../../internal/batcher.js';
import type { CommonName } from './dialects/sql-dialect.js';
import { seqList, textList, type Values } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { foundJobOf, isStorableId, seqsOf, standingOf } from './job-row.js';

type Read = (statement: CommonName, values: Values) => Promise<readonly SqlRow[]>;

const INLINE_BYTES = SCAN_PAGE_BYTES / SCAN_PAGE_JOBS;

/**
 * A push takes its position, a second push takes the next one and commits, and a scan passes both before the first commits.
 * So a catch-up reads again the rows that were stored up to this long before the last call began.
 */
const COMMIT_MARGIN_MS = 5_000;

/**
 * Walks the table from its last row to its first. A job that enters a queue gets a row after all that exist, also where SQLite
 * reuses a position. So a catch-up ends at the first row that was there before the last call began.
 */
export class SqlJobScan implements JobScan {
  readonly #read: Read;
  readonly #queues: readonly string[] | null;
  readonly #prepare: () => Promise<void>;
  #known = { knownSeq: 0, knownAt: 0 };

  constructor(read: Read, queues: readonly string[] | null, prepare: () => Promise<void>) {
    this.#read = read;
    this.#queues = queues;
    this.#prepare = prepare;
  }

  async *pages(): AsyncIterable<readonly StoredJob[]> {
    if (this.#queues?.length === 0) return;
    await this.#prepare();
    // MySQL rejects an empty list.
    const scope = { ...textList(this.#queues ?? ['']), isAll: Number(this.#queues === null) };
    let range = await this.#rangeBefore(Number.MAX_SAFE_INTEGER);
    const known = { knownSeq: range.last, knownAt: range.now - COMMIT_MARGIN_MS };
    while (range.first <= range.last) {
      const { first, last, isFinal } = range;
      const rows = await this.#read('scanJobs', { ...scope, first, last, inlineBytes: INLINE_BYTES });
      yield* withBodies(this.#read, rows);
      if (isFinal) break;
      range = await this.#rangeBefore(first);
    }
    this.#known = known;
  }

  async #rangeBefore(
    before: number,
  ): Promise<{ first: number; last: number; now: number; isFinal: boolean }> {
    const [row = {}] = await this.#read('scanRange', { before, limit: SCAN_PAGE_JOBS, ...this.#known });
    const knownSeq = row['known_seq'] ?? null;
    return {
      first: knownSeq === null ? Number(row['first_seq'] ?? 1) : Number(knownSeq) + 1,
      last: Number(row['last_seq'] ?? 0),
      now: Number(row['now']),
      isFinal: knownSeq !== null || Number(row['jobs']) < SCAN_PAGE_JOBS,
    };
  }
}

/** Returns those of the ids whose jobs wait and have no records. */
export async function waitingWithoutRecords(
  read: Read,
  queue: string,
  ids: readonly string[],
): Promise<string[]> {
  const storable = ids.filter(isStorableId);
  if (storable.length === 0) return [];
  const rows = await read('scanGivenJobs', { queue, ...textList(storable), inlineBytes: INLINE_BYTES });
  const waiting = rows.filter((row) => standingOf(row).isWaiting);
  const found: string[] = [];
  for await (const jobs of withBodies(read, waiting))
    for (const { id, header, body } of jobs) if (!mayHaveRecords(header?.v, body)) found.push(id);
  return found;
}

async function* withBodies(read: Read, rows: readonly SqlRow[]): AsyncIterable<StoredJob[]> {
  const { small = [], large = [] } = Object.groupBy(rows, ({ body }) => (body === null ? 'large' : 'small'));
  if (small.length > 0) yield small.map(foundJobOf);
  for (const part of inParts(large, { maxSize: SCAN_PAGE_BYTES, sizeOf: (row) => Number(row['bytes']) })) {
    const bodies = new Map(
      (await read('bodies', seqList(seqsOf(part)))).map((row) => [Number(row['seq']), row]),
    );
    const jobs = part.flatMap((row) => {
      const found = bodies.get(Number(row['seq']));
      // The job may have ended, and SQLite may have given its position to another.
      return found && String(found['id']) === String(row['id']) ? foundJobOf({ ...row, ...found }) : [];
    });
    if (jobs.length > 0) yield jobs;
  }
}
