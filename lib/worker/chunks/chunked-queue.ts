import { burstOf, hasGroups, intervalMs, limitsOf, type LimitSettings } from '../../contract/index.js';
import type { ChunkHandler } from '../../jobs/index.js';
import type { QueueConnection } from '../../queue/index.js';
import type { Delivery } from '../delivery/delivery.js';

/** More jobs are expected for this long after one has arrived. */
const ACTIVE_MS = 1_000;

/** What a worker knows about a queue that has jobs for chunks, and how many jobs it therefore fetches at a time. */
export class ChunkedQueue {
  /** How many of its jobs wait for their chunks to fill. */
  gathering = 0;
  /** How many of its chunks wait for a slot. */
  ready = 0;
  /** The key of the chunk that the latest job joined, or null if that job was not for a chunk. */
  latestKey: string | null = null;
  /** The job that runs alone, because it may crash the worker. */
  isolated: Delivery | null = null;
  /** The latest job was a suspect, so the next one probably is too. */
  hasSuspects = false;
  /** Its last chunk found no slot. The next one does not wait to fill, or it could lose the slot again. */
  isOverdue = false;
  readonly #longestRateWaitSeconds: number;
  readonly #limits: LimitSettings | undefined;
  #size = 1;
  /** How many turns were for chunks since any other job arrived. Others would wait for a slot each, so they are fetched sparingly. */
  #streak = Infinity;
  #activeUntil = 0;

  constructor({ settings, backend }: QueueConnection, name: string) {
    this.#limits = limitsOf(settings.limits, name);
    // On a broker, jobs wait for the rate after their chunk has started, and its call waits only briefly.
    this.#longestRateWaitSeconds = hasGroups(backend) ? Infinity : 1;
  }

  get isIsolating(): boolean {
    return this.isolated !== null && this.isolated.state !== 'abandoned';
  }

  /** Whether a partial chunk must start, because the queue's limit admits no more jobs, or many groups each have one. */
  isCrowded(slots: number): boolean {
    return this.gathering >= Math.min(this.#limits?.concurrency ?? Infinity, (slots + 1) * this.#size + 1);
  }

  /** A broker's consumer would stop delivering before the chunk is full, so an active queue is polled. */
  get isActive(): boolean {
    return this.gathering > 0 || this.isBlocked || performance.now() < this.#activeUntil;
  }

  get isBlocked(): boolean {
    return this.ready > 0 || this.isIsolating;
  }

  /** How many jobs to fetch for that many free slots. */
  jobsFor(slots: number): number {
    if (this.hasSuspects) return Math.min(slots, 1);
    const missing = slots * this.#size - (this.gathering % this.#size);
    return Math.max(slots, Math.min(missing, this.#streak));
  }

  /** Expects jobs for this handler, or for one without chunks. */
  expect(handler: ChunkHandler | undefined): void {
    if (handler !== undefined) this.#size = handler.size;
    else [this.#streak, this.hasSuspects, this.latestKey] = [0, false, null];
  }

  countArrival(now: number, isNewTurn: boolean): void {
    if (isNewTurn) this.#streak += 1;
    this.#activeUntil = now + ACTIVE_MS;
  }

  /** Limits count jobs, so a chunk does not wait for more than they allow. */
  sizeOf({ size, waitSeconds }: ChunkHandler, isGrouped: boolean): number {
    const waitMs = Math.min(waitSeconds, this.#longestRateWaitSeconds) * 1_000;
    const allowedBy = ({ concurrency = Infinity, rate }: Omit<LimitSettings, 'perGroup'> = {}): number =>
      Math.min(
        concurrency,
        rate?.pace ? rate.max : size,
        rate ? burstOf(rate) + Math.floor(waitMs / intervalMs(rate)) : size,
      );
    return Math.min(size, allowedBy(this.#limits), isGrouped ? allowedBy(this.#limits?.perGroup) : size);
  }
}
