import { setImmediate } from 'node:timers/promises';
import * as v from 'valibot';
import {
  type FailedJobsBackend,
  type FailedParent,
  MAX_FAILED_SCAN,
  mayHaveRecords,
  type StoredFailedJob,
} from '../../contract/index.js';
import { BOOLEAN, type EntriesOf, must, strictOptions } from '../../internal/options.js';
import { GroupOrder, type InGroup, inParts, jobIn } from '../../queue/index.js';
import { type FailedJobsSelection, keyHashOf, matches, queuesOf } from './job-filter.js';
import { errorPatternOf, type JobSummary, signatureOf, Summarizer, type Viewer } from './job-summary.js';
import { failedSource, pagesOf } from './scan.js';

/** A summary stops when it has passed both limits, which is well before the dashboard's timeout. */
const SUMMARY_LIMITS = { jobs: 20_000, ms: 2_500 };
const MAX_CACHED_PATTERNS = 1_000;
const READS_AT_ONCE = 3;
/** Concurrent changes share their requests. Jobs of different kinds take different requests, and can overtake each other. */
const CHANGES_AT_ONCE = { ofOneKind: 100, mixed: 10 };

type SelectedJob = InGroup & { readonly id: string; readonly kind: string };

/** The failed jobs of one queue that have the same name and nearly the same error. */
export interface FailureGroup {
  /** Selects these jobs in a filter, together with `queue`. */
  readonly signature: string;
  readonly queue: string;
  readonly name: string | null;
  /** The error and its causes on one line, with `*` for numbers, ids and email addresses. */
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
  /** False if there are more failed jobs than could be read in 2.5 seconds. RabbitMQ reads only the oldest 1,000. */
  readonly isComplete: boolean;
}

/** The options of `failed.retryMatching()` and `failed.forgetMatching()`. */
export interface BulkOptions {
  /** Only counts the jobs. */
  readonly dryRun?: boolean | undefined;
  /** Called after every few jobs. `total` is the number of selected jobs. */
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
  /** The failed parents of the retried jobs, which need a retry too. It is absent if there are none. */
  readonly parents?: readonly FailedParent[];
  /** False if the signal aborted, or if RabbitMQ has more failed jobs than it can read. Call it again to continue. */
  readonly isComplete: boolean;
}

export const BULK_OPTIONS = strictOptions({
  dryRun: v.optional(BOOLEAN),
  onProgress: v.optional(must('a function', v.function())),
  signal: v.optional(must('an AbortSignal', v.instance(AbortSignal))),
} satisfies EntriesOf<BulkOptions>);

export type RetryGroup = Omit<FailureGroup, 'firstFailedAt' | 'lastFailedAt'>;

/** Counts a job in the group of its queue, name and error. A new group also gets `fields`. */
export function addToGroup<Fields>(
  groups: Map<string, RetryGroup & NoInfer<Fields>>,
  job: JobSummary,
  error: string,
  fields: Fields,
): Fields {
  const { queue, name, id: exampleId } = job;
  const key = `${queue}\n${name}\n${error}`;
  const group = groups.get(key) ?? {
    signature: signatureOf(job),
    queue,
    name,
    error,
    count: 0,
    ...fields,
    exampleId,
  };
  groups.set(key, group);
  return Object.assign(group, { count: group.count + 1 });
}

/** The failed jobs that match a filter. */
export class FailedSelection {
  constructor(
    private readonly backend: FailedJobsBackend,
    private readonly viewer: Viewer,
    private readonly filter: FailedJobsSelection,
  ) {}

  async summary(): Promise<FailureSummary> {
    const groups = new Map<string, FailureGroup>();
    const patterns = new Map<string, string>();
    const add = (job: JobSummary, { failedAt: at }: StoredFailedJob): void => {
      const text = `${job.error?.name}\n${job.error?.message}`;
      const error = patterns.get(text) ?? errorPatternOf(job);
      if (patterns.size < MAX_CACHED_PATTERNS) patterns.set(text, error);
      const group = addToGroup(groups, job, error, { firstFailedAt: at, lastFailedAt: at });
      if (at.getTime() < group.firstFailedAt.getTime()) group.firstFailedAt = at;
      if (at.getTime() > group.lastFailedAt.getTime()) group.lastFailedAt = at;
    };
    const endsAt = performance.now() + SUMMARY_LIMITS.ms;
    const queues = queuesOf(this.filter) ?? (await this.backend.failedQueues?.());
    const stops = (scanned: number): boolean => scanned >= SUMMARY_LIMITS.jobs && performance.now() > endsAt;
    const extent = await this.#forEach(add, stops, queues);
    const newestFirst = [...groups.values()].sort((a, b) => Number(b.lastFailedAt) - Number(a.lastFailedAt));
    return { groups: newestFirst.sort((a, b) => b.count - a.count), ...extent };
  }

  /**
   * Selects the jobs first, so that one that fails again meanwhile is not retried twice. The oldest is changed first.
   * With `keepsOrder`, no job overtakes another of its ordered group.
   */
  async change(
    apply: (id: string, queue: string) => Promise<boolean | 'duplicate'>,
    { dryRun, onProgress, signal }: BulkOptions,
    { keepsOrder = false } = {},
  ): Promise<BulkResult> {
    const jobs: SelectedJob[] = [];
    const { isComplete } = await this.#forEach(
      ({ id, queue, name, group }, stored) => {
        const { header, body } = stored;
        const kind = [name, header?.uniqueKey === null, mayHaveRecords(header?.v, body)].join();
        // A summary may redact the name of a group.
        jobs.push({
          id,
          queue,
          kind,
          group: keepsOrder && group !== null ? jobIn(stored)?.body.group : null,
        });
      },
      () => signal?.aborted === true,
    );
    const result = { matched: jobs.length, changed: 0, duplicates: 0, isComplete };
    if (dryRun) return result;
    let done = 0;
    const order = new GroupOrder(this.backend);
    // Two scans of a broker's queue would hide jobs from each other.
    for (const part of this.#scans ? inParts(jobs, { maxCount: 1 }) : concurrentParts(jobs.toReversed())) {
      if (signal?.aborted) return { ...result, isComplete: false };
      for (const outcome of await order.map(part, ({ id, queue }) => apply(id, queue)))
        if (outcome) result[outcome === true ? 'changed' : 'duplicates'] += 1;
      onProgress?.((done += part.length), jobs.length);
    }
    return result;
  }

  get #scans(): boolean {
    return this.backend.capabilities.failedJobs === 'scan';
  }

  /** The queues take turns and each gets at least one page, so a flood in one queue does not hide the others. */
  async #forEach(
    visit: (job: JobSummary, stored: StoredFailedJob) => unknown,
    stops: (scanned: number) => boolean,
    queues: readonly (string | undefined)[] = queuesOf(this.filter) ?? [undefined],
  ) {
    const summarizer = new Summarizer(this.viewer, this.filter.showArgs, this.filter.text !== undefined);
    const lists = queues.map((queue) => pagesOf(failedSource(this.backend, queue, this.filter.since)));
    let scanned = 0;
    let isComplete = true;
    const read = async (): Promise<void> => {
      for (let list = lists.shift(); list !== undefined; list = lists.shift()) {
        const { jobs = [], next = null } = (await list.next()).value ?? {};
        for (const stored of jobs) {
          const job = summarizer.ofStored(stored);
          if (matches(job, this.filter, { keyHash: () => keyHashOf(stored), isBulk: true }))
            visit(job, stored);
        }
        scanned += jobs.length;
        if (this.#scans && jobs.length >= MAX_FAILED_SCAN) isComplete = false;
        if (next === null) continue;
        // Memory and SQLite never wait, so a long scan would block the process.
        if (scanned > SUMMARY_LIMITS.jobs) await setImmediate();
        if (stops(scanned)) isComplete = false;
        else lists.push(list);
      }
    };
    await Promise.all(Array.from({ length: this.#scans ? 1 : READS_AT_ONCE }, read));
    return { scanned, isComplete };
  }
}

/** A short selection takes small parts too, so that it reports progress and can be stopped. */
function concurrentParts(jobs: readonly SelectedJob[]): SelectedJob[][] {
  const { ofOneKind, mixed } = CHANGES_AT_ONCE;
  return inParts(jobs, { maxCount: jobs.length > ofOneKind ? ofOneKind : mixed }).flatMap((part) =>
    part.every(({ kind }) => kind === part[0]?.kind) ? [part] : inParts(part, { maxCount: mixed }),
  );
}
