import { hasGroups, type QueueBackend } from '../../contract/index.js';
import { inCleanContext } from '../../internal/clean-context.js';
import type { Delivery } from '../delivery/delivery.js';
import type { ChildPool } from './child-pool.js';
import type { Child } from './child-process.js';

/** How long a child is kept for a requeued job, which may have gone to another worker. */
const KEEP_MS = 2_000;

/** A child that a late job would have got. */
interface KeptChild {
  readonly child: Child;
  readonly queue: string;
  readonly jobId: string;
  readonly since: number;
  readonly timer: NodeJS.Timeout;
}

/**
 * Keeps isolated jobs within a rate that has counted them at their reserve (ADR 0067). A job is *late* if it has waited longer
 * than the margin of that rate. When its turn comes, it is requeued, so that the rate counts it again. Its child is kept for
 * its return, or the jobs of other queues would take the child every time.
 */
export class RatedStarts {
  readonly #pool: ChildPool;
  /** Other backends count a job when it has its child. Without a refund, the child could end before the job's next start. */
  readonly #countsAtReserve: boolean;
  readonly #waited = new WeakSet<Delivery>();
  readonly #kept = new Set<KeptChild>();

  constructor(backend: QueueBackend, pool: ChildPool) {
    this.#pool = pool;
    this.#countsAtReserve = hasGroups(backend) && backend.refundStart !== undefined;
  }

  /** Call for an isolated job that could not start on arrival. */
  noteWait(delivery: Delivery): void {
    if (this.#countsAtReserve) this.#waited.add(delivery);
  }

  isLate(delivery: Delivery, now: number): boolean {
    // The other half of the margin is for the reserve and the start itself.
    return this.#waited.has(delivery) && now - delivery.startedAt > delivery.startMarginMs / 2;
  }

  hasChildFor(delivery: Delivery, now: number): boolean {
    return this.#keptFor(delivery, now) !== undefined;
  }

  /**
   * Whether a job leaves a kept child to the job that was requeued for it. A requeued job can lose its turn to another group,
   * or to a reserve that overtakes the requeue. If the other job always ran, the same job could lose every time. If it never
   * ran, the child would be idle whenever the requeued job has gone to another worker. So chance decides.
   */
  givesWay(delivery: Delivery, now: number): boolean {
    const kept = this.#keptFor(delivery, now);
    return kept !== undefined && kept.jobId !== delivery.job.id && Math.random() < 0.5;
  }

  /** Call it only if there is an idle child. */
  keepChildFor({ job }: Delivery, now: number): void {
    const timer = inCleanContext(() => setTimeout(() => this.#release(kept), KEEP_MS).unref());
    const kept = { child: this.#pool.take(), queue: job.queue, jobId: job.id, since: now, timer };
    this.#kept.add(kept);
  }

  takeChildFor(delivery: Delivery, now: number): Child | undefined {
    const kept = this.#keptFor(delivery, now);
    if (kept === undefined) return undefined;
    this.#remove(kept);
    return kept.child;
  }

  releaseChildren(): void {
    for (const kept of this.#kept) this.#release(kept);
  }

  #keptFor(delivery: Delivery, now: number): KeptChild | undefined {
    if (this.#kept.size === 0 || this.isLate(delivery, now)) return undefined;
    const { job, startedAt } = delivery;
    const usable = [...this.#kept].filter(
      ({ child, queue, since }) => queue === job.queue && since <= startedAt && !child.isRetired,
    );
    return usable.find(({ jobId }) => jobId === job.id) ?? usable[0];
  }

  #remove(kept: KeptChild): void {
    clearTimeout(kept.timer);
    this.#kept.delete(kept);
  }

  #release(kept: KeptChild): void {
    this.#remove(kept);
    this.#pool.release(kept.child);
  }
}
