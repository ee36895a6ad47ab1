import { hasGroups, limitsOf } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import type { WorkerOptions } from '../options.js';

/** A worker prefetches no more jobs than it started in this time, so that each waits for about this long at most. */
const PERIOD_MS = 1_000;

/**
 * Says why the worker cannot prefetch, or returns null. A job that is prefetched only `briefly` may hold a place of its limit, but
 * it would still start later than a rate has counted it.
 */
export function whyNoPrefetch(
  { backend, settings }: QueueConnection,
  options: WorkerOptions,
  hasChunks: (queue: string) => boolean,
  briefly = false,
): string | null {
  if (!backend.capabilities.freeDeferral) return `requeueing a job spends an attempt on "${backend.driver}"`;
  if (backend.capabilities.extend && !options.renewLeases) return 'the worker does not renew leases';
  const hasLimits = (queue: string): boolean => {
    const limits = limitsOf(settings.limits, queue);
    if (limits === undefined) return false;
    return !briefly || !hasGroups(backend) || (limits.rate ?? limits.perGroup?.rate) !== undefined;
  };
  const limited = options.queues.find(
    (queue) =>
      hasChunks(queue) ||
      hasLimits(queue) ||
      (options.concurrencyByQueue?.get(queue) ?? Infinity) < options.concurrency,
  );
  return limited === undefined ? null : `the queue "${limited}" has limits, chunks or its own concurrency`;
}

type WindowOptions = Pick<WorkerOptions, 'prefetch' | 'concurrency'>;

/** How many jobs a worker may reserve beyond its free slots. It follows the pace of the handlers, so slow ones get none. */
export class PrefetchWindow {
  readonly #options: WindowOptions;
  #periodEndsAt = 0;
  #started = 0;
  #startedBefore = 0;
  /** The queue is delivering jobs that may crash the worker. */
  isSuspended = false;

  constructor(options: WindowOptions) {
    this.#options = options;
  }

  get size(): number {
    const { prefetch = 0, concurrency } = this.#options;
    if (prefetch === 0 || this.isSuspended) return 0;
    this.#advance(performance.now());
    // Filling the slots once says nothing about the pace.
    const pace = Math.max(this.#started, this.#startedBefore) - concurrency;
    return Math.max(0, Math.min(prefetch, pace));
  }

  countStart(now: number, count = 1): void {
    this.#advance(now);
    this.#started += count;
  }

  #advance(now: number): void {
    if (now < this.#periodEndsAt) return;
    this.#startedBefore = now < this.#periodEndsAt + PERIOD_MS ? this.#started : 0;
    this.#started = 0;
    this.#periodEndsAt = now + PERIOD_MS;
  }
}
