import * as v from 'valibot';
import { NAME, parseArgument, POSITIVE_SECONDS } from '../../contract/index.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import { sleep, unlessAborted } from '../../internal/time.js';
import { ignoreOutage } from '../../queue/index.js';
import { POLL_MS } from '../../state/index.js';
import { FINISHED_STATES, type FinishedJobState, type JobStatus, statusOf } from './job-record.js';
import type { JobRecords } from './job-records.js';

/** How often the overlap is read. The polls in between stop at the first job that they know. */
const OVERLAP_POLL_MS = 5_000;
const FIRST_PAGE_SIZE = 5;
const PAGE_SIZE = 200;

/** The options of `QueueAdmin.events()`. */
export interface JobEventsOptions {
  readonly queues: readonly string[];
  /** Also yields the outcomes since this time, as after a restart. Defaults to the time of the call. */
  readonly since?: Date | undefined;
  /** How late an outcome may be recorded, because of a slow write or a worker's clock. Defaults to 10 seconds. */
  readonly overlapSeconds?: number | undefined;
  /** Ends the stream. */
  readonly signal?: AbortSignal | undefined;
}

/** The outcome of a tracked job. `gap` means that the history may have dropped outcomes before they were read. */
export type JobOutcomeEvent =
  | { readonly type: FinishedJobState; readonly job: JobStatus }
  | { readonly type: 'gap'; readonly queue: string };

const OPTIONS = strictOptions({
  queues: v.pipe(
    must('an array of queue names', v.array(NAME)),
    v.minLength(1, 'must have at least one name.'),
  ),
  since: v.optional(must('a valid Date', v.date()), () => new Date()),
  overlapSeconds: v.optional(POSITIVE_SECONDS, 10),
  signal: v.optional(must('an AbortSignal', v.instance(AbortSignal))),
} satisfies EntriesOf<JobEventsOptions>);

/** It is not a generator itself, so that the stream starts at the call and not at the first `next()`. */
export function jobEvents(
  records: JobRecords,
  options: JobEventsOptions,
): AsyncGenerator<JobOutcomeEvent, void, undefined> {
  const { queues, since, overlapSeconds, signal } = parseArgument('events()', OPTIONS, options);
  const readers = [...new Set(queues)].flatMap((queue) =>
    FINISHED_STATES.map(
      (state) => new HistoryReader(records, queue, state, since.getTime(), overlapSeconds * 1_000),
    ),
  );
  return stream(readers, AbortSignal.any([records.client.closed, ...(signal ? [signal] : [])]));
}

async function* stream(
  readers: readonly HistoryReader[],
  signal: AbortSignal,
): AsyncGenerator<JobOutcomeEvent, void, undefined> {
  while (!signal.aborted) {
    const polls = Promise.all(readers.map((reader) => reader.poll().catch(ignoreOutage)));
    for (const events of (await unlessAborted(polls, signal)) ?? [])
      for (const event of events ?? []) if (!signal.aborted) yield event;
    await sleep(POLL_MS, signal);
  }
}

/** Follows one list of the history, which has its newest job first. */
class HistoryReader {
  /** The times of the outcomes in the overlap that were already returned. */
  readonly #seen = new Map<string, number>();
  #polledAt: number;
  #overlapReadAt = 0;

  constructor(
    private readonly records: JobRecords,
    private readonly queue: string,
    private readonly state: FinishedJobState,
    private from: number,
    private readonly overlapMs: number,
  ) {
    this.#polledAt = from;
  }

  /** A poll that throws changes nothing. */
  async poll(): Promise<JobOutcomeEvent[]> {
    const now = Date.now();
    const readsOverlap = now - this.#overlapReadAt >= OVERLAP_POLL_MS;
    const { fresh, hasMetEarlier } = await this.#read(readsOverlap);
    const { maxAgeSeconds, maxCount } = this.records.historyOf(this.queue);
    // A full list may also have been trimmed between two pages.
    const isFull = async (): Promise<boolean> =>
      fresh.size >= maxCount ||
      (fresh.size >= FIRST_PAGE_SIZE &&
        (await this.records.client.store.count(this.records.kind, this.#group)) >= maxCount);
    const hasGap = !hasMetEarlier && (now - this.#polledAt > maxAgeSeconds * 1_000 || (await isFull()));
    this.#polledAt = now;
    for (const [key, { at }] of fresh) this.#seen.set(key, at);
    if (readsOverlap) {
      this.#overlapReadAt = now;
      this.from = Math.max(this.from, now - this.overlapMs);
      for (const [key, at] of this.#seen) if (at < this.from) this.#seen.delete(key);
    }
    const events = [...fresh.values()].toReversed().map(({ job }) => ({ type: this.state, job }));
    return hasGap ? [{ type: 'gap', queue: this.queue }, ...events] : events;
  }

  get #group(): string {
    return this.records.groupOf(this.queue, this.state);
  }

  async #read(readsOverlap: boolean) {
    const fresh = new Map<string, { readonly at: number; readonly job: JobStatus }>();
    let hasMetEarlier = false;
    for (let cursor: string | null | undefined; cursor !== null;) {
      const page = await this.records.list(
        this.#group,
        cursor === undefined ? FIRST_PAGE_SIZE : PAGE_SIZE,
        cursor,
      );
      cursor = page.cursor;
      for (const view of page.views) {
        const job = statusOf(view.id, view);
        if (job?.state !== this.state) continue;
        const key = `${job.id}:${view.value?.finishedAt}`;
        const at = Math.max(
          Number(job.finishedAt),
          this.state === 'cancelled' ? (view.record?.updatedAt ?? 0) : 0,
        );
        if (at >= this.from && !this.#seen.has(key)) fresh.set(key, { at, job });
        else hasMetEarlier = true;
        if (at < this.from || (hasMetEarlier && !readsOverlap)) cursor = null;
      }
    }
    return { fresh, hasMetEarlier };
  }
}
