import { setImmediate } from 'node:timers/promises';
import * as v from 'valibot';
import {
  type BrowsingBackend,
  type FailedJobsBackend,
  invalidCursor,
  type JobPage,
  type JobState,
  MAX_FAILED_SCAN,
  type PageQuery,
  type RecordScan,
  type ScannedRecord,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';

/** Pages grow while their jobs are small, so that no request blocks the server for long. */
const FIRST_PAGE_SIZE = 50;
const MAX_PAGE_SIZE = 500;
const PAGE_BYTES = 512 * 1_024;

/** A search returns what it has after this much work. */
const MAX_SCANNED = 10_000;
const MAX_SCAN_MS = 400;

/** SQL orders failed jobs by a sequence. A slow transaction or a corrected clock puts their times out of that order. */
const DISORDER_MS = 5 * 60_000;

export interface Scanned {
  readonly id: string;
  readonly body: { readonly length: number };
  readonly failure?: StoredFailedJob['failure'] | undefined;
}

/** Reads one page of a list. */
export type Source<Item> = (page: PageQuery) => Promise<JobPage<Item>>;

export function queuedSource(backend: BrowsingBackend, queue: string, state: JobState): Source<StoredJob> {
  return (page) => backend.listJobs({ queue, state, ...page });
}

/** With `since`, the list ends soon after the jobs that failed since then. */
export function failedSource(
  backend: FailedJobsBackend,
  queue: string | undefined,
  since?: Date,
): Source<StoredFailedJob> {
  const onlyPage = backend.capabilities.failedJobs === 'scan' && { limit: MAX_FAILED_SCAN };
  return async (query) => {
    const page = await backend.listFailed({ ...(onlyPage || query), ...(queue !== undefined && { queue }) });
    return isPast(since, page.jobs, ({ failedAt }) => failedAt) ? { ...page, cursor: null } : page;
  };
}

/** Whether a list that begins with its newest job has only jobs from before `since` after this page. */
export function isPast<Item>(
  since: Date | undefined,
  page: readonly Item[],
  timeOf: (item: Item) => Date | null,
): boolean {
  if (since === undefined || page.length === 0) return false;
  return page.every((item) => (timeOf(item)?.getTime() ?? Infinity) < since.getTime() - DISORDER_MS);
}

export async function* pagesOf<Item extends Scanned>(
  source: Source<Item>,
  limit = FIRST_PAGE_SIZE,
  start?: string,
) {
  for (let cursor: string | null | undefined = start; cursor !== null;) {
    const page: Awaited<ReturnType<Source<Item>>> = await source({
      limit,
      ...(cursor !== undefined && { cursor }),
    });
    yield { jobs: page.jobs, limit, cursor, next: page.cursor };
    const fitting = (PAGE_BYTES * Math.max(page.jobs.length, 1)) / (bytesOf(page.jobs) + 1);
    limit = Math.min(MAX_PAGE_SIZE, Math.ceil(fitting));
    cursor = page.cursor;
  }
}

export function bytesOf(jobs: readonly Scanned[]): number {
  let bytes = 0;
  for (const { body, failure } of jobs)
    bytes += body.length + (failure?.message.length ?? 0) + (failure?.stack?.length ?? 0);
  return bytes;
}

/** Reads all records of the scans. */
export async function* recordPages(
  scans: readonly RecordScan[],
  signal?: AbortSignal,
): AsyncGenerator<readonly ScannedRecord[]> {
  for (const read of scans) {
    const source = async (page: PageQuery) => {
      const { records, cursor } = await read(page);
      return { jobs: records.map((record) => ({ id: record.name, body: record.value, record })), cursor };
    };
    for await (const { jobs } of pagesOf(source)) {
      // Memory and SQLite never wait, so a long scan would block the process.
      await setImmediate();
      signal?.throwIfAborted();
      yield jobs.map(({ record }) => record);
    }
  }
}

/** A page of a source, and the last job of it that was looked at. */
const PLACE = v.object({
  source: v.string(),
  limit: v.optional(v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(MAX_PAGE_SIZE))),
  cursor: v.optional(v.string()),
  after: v.optional(v.string()),
});

type Place = v.InferOutput<typeof PLACE>;

/** Returns a function that tells whether a scan that begins now has done enough work. */
export function scanBudget(): (scanned: number) => boolean {
  const endsAt = performance.now() + MAX_SCAN_MS;
  // A slow server must not end a small search early.
  return (scanned) => scanned >= MAX_SCANNED || (scanned > MAX_PAGE_SIZE && performance.now() > endsAt);
}

export function encodeCursor(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString('base64url');
}

export function decodeCursor<Value>(schema: v.GenericSchema<unknown, Value>, cursor: string): Value {
  try {
    return v.parse(schema, JSON.parse(Buffer.from(cursor, 'base64url').toString()));
  } catch {
    throw invalidCursor();
  }
}

/** Reads sources in the order of their keys, so a cursor stays valid when a source comes or goes. `stoppedAt` is a key. */
export async function scan<Item extends Scanned>(
  sources: ReadonlyMap<string, Source<Item>>,
  isMatch: (item: Item) => boolean,
  { limit, cursor }: { readonly limit: number; readonly cursor?: string | undefined },
) {
  const start = cursor === undefined ? { source: '' } : decodeCursor(PLACE, cursor);
  const isSpent = scanBudget();
  const found: Item[] = [];
  let scanned = 0;
  const resultAt = (place: Place | null) => ({
    found,
    scanned,
    cursor: place && encodeCursor(place),
    stoppedAt: place?.source ?? null,
  });
  const isDone = (): boolean => found.length >= limit || isSpent(scanned);
  for (const [source, read] of [...sources].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (source < start.source) continue;
    if (isDone()) return resultAt({ source });
    const from: Partial<Place> = source === start.source ? start : {};
    for await (const { jobs, next, ...page } of pagesOf(read, from.limit, from.cursor)) {
      for (const item of jobs.slice(jobs.findIndex(({ id }) => id === from.after) + 1)) {
        scanned += 1;
        if (isMatch(item) && found.push(item) >= limit && item !== jobs.at(-1))
          return resultAt({ source, ...page, after: item.id });
      }
      if (next !== null && isDone()) return resultAt({ source, cursor: next });
    }
  }
  return resultAt(null);
}
