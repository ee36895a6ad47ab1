import * as v from 'valibot';
import { type EntriesOf, must, type Schema, strictOptions } from '../internal/options.js';
import type { Capabilities } from './capabilities.js';
import { byQueue, MAX_DELAY_SECONDS } from './checks.js';

/**
 * How long the failed jobs of each queue are kept. The first limit that is reached applies. With `false`, a job that fails
 * permanently is deleted, and only its event and log line remain.
 *
 * @publicApi
 */
export type FailedJobsOption =
  | false
  | {
      /** Defaults to 30 days. `Infinity` keeps jobs of any age. */
      readonly maxAgeSeconds?: number;
      /** The most jobs per queue. Defaults to `Infinity`, and to 100,000 for `memory()`. */
      readonly maxCount?: number;
      /** Other limits by queue name, or `false` to keep none of that queue. An omitted limit is the one above. */
      readonly queues?: Readonly<
        Record<string, false | { readonly maxAgeSeconds?: number; readonly maxCount?: number }>
      >;
    };

/** The option `failedJobs` with its defaults. `Infinity` becomes a limit that is never reached and that every server can store. */
export interface FailedJobsRetention {
  readonly maxAgeSeconds: number;
  readonly maxCount: number;
  /** The queues that have their own retention. Read it with `retentionOf()`. */
  readonly queues?: Readonly<Record<string, FailedJobsRetention | null>>;
}

/** Returns the retention of one queue, or null if none of its failed jobs are kept. */
export function retentionOf(all: FailedJobsRetention | null, queue: string): FailedJobsRetention | null {
  return all?.queues !== undefined && Object.hasOwn(all.queues, queue) ? (all.queues[queue] ?? null) : all;
}

const DEFAULT_AGE_SECONDS = 30 * 24 * 3_600;
/** Only `memory()` has a count by default. */
export const MEMORY_FAILED_COUNT = 100_000;

/** Whether a failed job of the queue stays at least as long as it does by default. The limits of a custom backend are unknown. */
export function keepsFailedJobsLong(
  {
    capabilities,
    failedJobsRetention,
  }: { readonly capabilities: Capabilities; readonly failedJobsRetention?: FailedJobsRetention | null },
  queue: string,
): boolean {
  if (failedJobsRetention === undefined) return capabilities.failedJobs !== 'no';
  const retention = retentionOf(failedJobsRetention, queue);
  const defaultCount = capabilities.durable ? Number.MAX_SAFE_INTEGER : MEMORY_FAILED_COUNT;
  return (
    retention !== null && retention.maxAgeSeconds >= DEFAULT_AGE_SECONDS && retention.maxCount >= defaultCount
  );
}

const MAX_AGE = must('a positive number of seconds', v.pipe(v.number(), v.gtValue(0)));
const MAX_COUNT = must(
  'an integer of 1 or more',
  v.union([v.literal(Infinity), v.pipe(v.number(), v.safeInteger(), v.minValue(1))]),
  { advice: 'Set `failedJobs: false` to keep none.' },
);

function falseOr<Limits extends v.GenericSchema>(limits: Limits) {
  return must(
    'false or { maxAgeSeconds, maxCount }',
    v.lazy((input) => (input === false ? v.literal(false) : limits)),
  );
}

const retentionWith = (defaultCount: number, defaultAgeSeconds: number) =>
  strictOptions({
    maxAgeSeconds: v.optional(MAX_AGE, defaultAgeSeconds),
    maxCount: v.optional(MAX_COUNT, defaultCount),
    queues: v.optional(
      byQueue(
        'retention',
        falseOr(strictOptions({ maxAgeSeconds: v.optional(MAX_AGE), maxCount: v.optional(MAX_COUNT) })),
      ),
    ),
  } satisfies EntriesOf<FailedJobsRetention>);

function storable(maxAgeSeconds: number, maxCount: number): FailedJobsRetention {
  return {
    maxAgeSeconds: Math.min(maxAgeSeconds, MAX_DELAY_SECONDS),
    maxCount: Math.min(maxCount, Number.MAX_SAFE_INTEGER),
  };
}

/** The `failedJobs` option of a backend. Its output is null when no failed jobs are kept. */
export function failedJobsOption(
  defaultCount: number,
  defaultAgeSeconds = DEFAULT_AGE_SECONDS,
): Schema<FailedJobsRetention | null> {
  return v.pipe(
    v.optional(falseOr(retentionWith(defaultCount, defaultAgeSeconds)), {}),
    v.transform((limits) => {
      if (limits === false) return null;
      const { maxAgeSeconds, maxCount, queues } = limits;
      if (queues === undefined) return storable(maxAgeSeconds, maxCount);
      const own = Object.entries(queues).map(([queue, each]) => [
        queue,
        each === false ? null : storable(each.maxAgeSeconds ?? maxAgeSeconds, each.maxCount ?? maxCount),
      ]);
      return { ...storable(maxAgeSeconds, maxCount), queues: Object.fromEntries(own) };
    }),
  );
}

/** The `failedJobs` option of a durable backend. No number of failures deletes a job. */
export const FAILED_JOBS = failedJobsOption(Infinity);

const WARNING_INTERVAL_MS = 60_000;

/**
 * Warns that retention deleted failed jobs. The first deletion from a queue is logged at once. Later ones are added up
 * and logged once a minute, and when the backend closes.
 */
export class RetentionWarnings {
  readonly #warn: (message: string) => void;
  /** The queues that were warned about in the last minute, with the deletions since then. */
  readonly #recent = new Map<string, { count: number; readonly timer: NodeJS.Timeout }>();

  constructor(warn: (message: string) => void) {
    this.#warn = warn;
  }

  /** Never throws, because a logger must not change the outcome of a settlement. */
  deleted(queue: string, count: number): void {
    if (count === 0) return;
    const recent = this.#recent.get(queue);
    if (recent !== undefined) {
      recent.count += count;
      return;
    }
    const timer = setTimeout(() => this.deleted(queue, this.#take(queue)), WARNING_INTERVAL_MS).unref();
    this.#recent.set(queue, { count: 0, timer });
    this.#log(queue, count);
  }

  close(): void {
    for (const queue of this.#recent.keys()) {
      const count = this.#take(queue);
      if (count > 0) this.#log(queue, count);
    }
  }

  #take(queue: string): number {
    const recent = this.#recent.get(queue);
    clearTimeout(recent?.timer);
    this.#recent.delete(queue);
    return recent?.count ?? 0;
  }

  #log(queue: string, count: number): void {
    try {
      this.#warn(
        `Deleted ${count} failed ${count === 1 ? 'job' : 'jobs'} of the queue "${queue}" because of the retention ` +
          'limit. To keep more, raise failedJobs.maxCount or failedJobs.maxAgeSeconds.',
      );
    } catch {
      // There is nowhere left to report it.
    }
  }
}
