import * as v from 'valibot';
import { type EntriesOf, must, parseOptions, type Schema } from '../internal/options.js';
import { MAX_DELAY_SECONDS } from './checks.js';
import { QueueConfigurationException } from './exceptions.js';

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
      /** Defaults to 10,000 jobs per queue. `Infinity` keeps any number. */
      readonly maxCount?: number;
    };

/** The option with its defaults. `Infinity` becomes a limit that is never reached and that every server can store. */
export interface FailedJobsRetention {
  readonly maxAgeSeconds: number;
  readonly maxCount: number;
}

const RETENTION = v.object({
  maxAgeSeconds: v.optional(
    must('a positive number of seconds', v.pipe(v.number(), v.gtValue(0))),
    30 * 24 * 3_600,
  ),
  maxCount: v.optional(
    must(
      'an integer of 1 or more',
      v.union([v.literal(Infinity), v.pipe(v.number(), v.safeInteger(), v.minValue(1))]),
      {
        advice: 'Set `failedJobs: false` to keep none.',
      },
    ),
    10_000,
  ),
} satisfies EntriesOf<FailedJobsRetention>);

/** The `failedJobs` option of a backend. Its output is null when no failed jobs are kept. */
export const FAILED_JOBS: Schema<FailedJobsRetention | null> = v.pipe(
  v.optional(
    must(
      'false or { maxAgeSeconds, maxCount }',
      v.lazy((input) => (input === false ? v.literal(false) : RETENTION)),
    ),
    {},
  ),
  v.transform((limits) =>
    limits === false
      ? null
      : {
          maxAgeSeconds: Math.min(limits.maxAgeSeconds, MAX_DELAY_SECONDS),
          maxCount: Math.min(limits.maxCount, Number.MAX_SAFE_INTEGER),
        },
  ),
);

/** Validates the `failedJobs` option of a custom backend. `what` begins the error message, such as "memory()". */
export function failedJobsRetention(
  option: FailedJobsOption | undefined,
  what: string,
): FailedJobsRetention | null {
  const schema = v.object({ failedJobs: FAILED_JOBS });
  return parseOptions(what, schema, { failedJobs: option }, QueueConfigurationException).failedJobs;
}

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
