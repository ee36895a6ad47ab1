import * as v from 'valibot';
import { type FailedJobsBackend, MAX_FAILED_SCAN, NAME } from '../../contract/index.js';
import { BOOLEAN, type EntriesOf, must, strictOptions } from '../../internal/options.js';
import { inParts, type QueueConnection } from '../../queue/index.js';
import {
  errorPatternOf,
  JOB_FILTER,
  type JobFilter,
  type JobSummary,
  matches,
  signatureOf,
  Summarizer,
} from './job-summary.js';
import { failedSource, pagesOf } from './scan.js';

const MAX_SUMMARIZED = 20_000;
const CHANGES_AT_ONCE = 10;

/** Selects failed jobs. */
export interface FailedJobsSelection extends JobFilter {
  /** Defaults to all queues. It is required on RabbitMQ. */
  readonly queue?: string | undefined;
  /** Leaves out later failures. Pass a `lastFailedAt` of the summary to change only the jobs that it counted. */
  readonly failedUntil?: Date | undefined;
}

/** The failed jobs of one queue that have the same name and nearly the same error. */
export interface FailureGroup {
  /** Selects these jobs in a filter, together with `queue`. */
  readonly signature: string;
  readonly queue: string;
  readonly name: string | null;
  /** The first line of the error, with `*` for numbers, ids and email addresses. */
  readonly error: string;
  readonly count: number;
  readonly firstFailedAt: Date;
  readonly lastFailedAt: Date;
  readonly exampleId: string;
}

/** The result of `failed.summary()`. */
export interface FailureSummary {
  /** Largest first. */
  readonly groups: readonly FailureGroup[];
  readonly scanned: number;
  /** False if there are more failed jobs than were read: about the newest 20,000, or on RabbitMQ the oldest 1,000. */
  readonly isComplete: boolean;
}

/** The options of `failed.retryMatching()` and `failed.forgetMatching()`. */
export interface BulkOptions {
  /** Only counts the jobs. */
  readonly dryRun?: boolean | undefined;
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
  /** Stops after the changes in flight. */
  readonly signal?: AbortSignal | undefined;
}

/** The result of `failed.retryMatching()` and `failed.forgetMatching()`. */
export interface BulkResult {
  readonly matched: number;
  /** How many were retried or deleted. */
  readonly changed: number;
  /** How many stay failed, because another job has their unique key. */
  readonly duplicates: number;
  /** False if the signal aborted, or if RabbitMQ has more failed jobs than it can read. Call it again to continue. */
  readonly isComplete: boolean;
}

export const SELECTION = strictOptions({
  ...JOB_FILTER,
  queue: v.optional(NAME),
  failedUntil: v.optional(must('a valid Date', v.date())),
} satisfies EntriesOf<FailedJobsSelection>);

export const BULK_OPTIONS = strictOptions({
  dryRun: v.optional(BOOLEAN),
  onProgress: v.optional(must('a function', v.function())),
  signal: v.optional(must('an AbortSignal', v.instance(AbortSignal))),
} satisfies EntriesOf<BulkOptions>);

/** The failed jobs that match a filter. */
export class FailedSelection {
  constructor(
    private readonly backend: FailedJobsBackend,
    private readonly registry: QueueConnection['registry'],
    private readonly filter: FailedJobsSelection,
  ) {}

  async summary(): Promise<FailureSummary> {
    const groups = new Map<string, { -readonly [Key in keyof FailureGroup]: FailureGroup[Key] }>();
    const add = (job: JobSummary, at: Date): void => {
      const { queue, name, id: exampleId } = job;
      const error = errorPatternOf(job);
      const key = `${queue}\n${name}\n${error}`;
      const group = groups.get(key) ?? {
        signature: signatureOf(job),
        queue,
        name,
        error,
        count: 0,
        firstFailedAt: at,
        lastFailedAt: at,
        exampleId,
      };
      groups.set(key, group);
      group.count += 1;
      if (at < group.firstFailedAt) group.firstFailedAt = at;
      if (at > group.lastFailedAt) group.lastFailedAt = at;
    };
    const extent = await this.#forEach(add, (scanned) => scanned >= MAX_SUMMARIZED);
    return { groups: [...groups.values()].sort((a, b) => b.count - a.count), ...extent };
  }

  /** Selects the jobs first, so that one that fails again meanwhile is not retried twice. The oldest is changed first. */
  async change(
    apply: (id: string, queue: string) => Promise<boolean | 'duplicate'>,
    { dryRun, onProgress, signal }: BulkOptions,
  ): Promise<BulkResult> {
    const jobs: (readonly [id: string, queue: string])[] = [];
    const { isComplete } = await this.#forEach(
      ({ id, queue }) => jobs.push([id, queue]),
      () => signal?.aborted === true,
    );
    const result = { matched: jobs.length, changed: 0, duplicates: 0, isComplete };
    if (dryRun) return result;
    let done = 0;
    // Two scans of a broker's queue would hide jobs from each other.
    for (const part of this.#scans
      ? inParts(jobs, { maxCount: 1 })
      : inParts(jobs.toReversed(), { maxCount: CHANGES_AT_ONCE })) {
      if (signal?.aborted) return { ...result, isComplete: false };
      for (const outcome of await Promise.all(part.map((job) => apply(...job))))
        if (outcome) result[outcome === true ? 'changed' : 'duplicates'] += 1;
      onProgress?.((done += part.length), jobs.length);
    }
    return result;
  }

  get #scans(): boolean {
    return this.backend.capabilities.failedJobs === 'scan';
  }

  async #forEach(visit: (job: JobSummary, failedAt: Date) => unknown, stops: (scanned: number) => boolean) {
    const summarizer = new Summarizer(this.registry, this.filter.showArgs, this.filter.text !== undefined);
    let scanned = 0;
    for await (const { jobs, next } of pagesOf(failedSource(this.backend, this.filter.queue))) {
      for (const stored of jobs) {
        if (this.filter.failedUntil && stored.failedAt > this.filter.failedUntil) continue;
        const job = summarizer.ofStored(stored);
        if (matches(job, this.filter)) visit(job, stored.failedAt);
      }
      scanned += jobs.length;
      if (next !== null && stops(scanned)) return { scanned, isComplete: false };
    }
    return { scanned, isComplete: !this.#scans || scanned < MAX_FAILED_SCAN };
  }
}
