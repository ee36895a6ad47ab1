import { intervalMs, type LimitSettings } from '../../contract/index.js';
import { InFlight } from '../../internal/in-flight.js';
import type { ChunkHandler } from '../../jobs/index.js';
import type { Delivery } from '../delivery/delivery.js';

/** More jobs are expected for this long after one has arrived. */
const ACTIVE_MS = 1_000;

/** A job that throws fails at its max attempts, so a later attempt means that a worker crashed while it held the job. */
export function isSuspect({ job, maxAttempts }: Delivery): boolean {
  return job.attempts > Math.max(maxAttempts, 1);
}

/** What a worker knows about a queue that has jobs for chunks, and how many jobs it therefore fetches at a time. */
export class ChunkedQueue {
  /** How many of its jobs wait for their chunks to fill. */
  gathering = 0;
  /** How many of its chunks wait for a slot. */
  ready = 0;
  /** The job that runs alone, because it may crash the worker. */
  isolated: Delivery | null = null;
  /** The latest job was a suspect, so the next one probably is too. */
  hasSuspects = false;
  /** Its last chunk found no slot. The next one does not wait to fill, or it could lose the slot again. */
  isOverdue = false;
  /** The started jobs, except the isolated one. */
  readonly running = new InFlight();
  readonly #limits: LimitSettings | undefined;
  #size = 1;
  /** How many jobs for chunks have arrived since any other job. Others would wait for a slot each, so they are fetched sparingly. */
  #streak = Infinity;
  #activeUntil = 0;

  constructor(limits: LimitSettings | undefined) {
    this.#limits = limits;
  }

  /** A broker's consumer would stop delivering before the chunk is full, so an active queue is polled. */
  get isActive(): boolean {
    return this.gathering > 0 || this.isBlocked || performance.now() < this.#activeUntil;
  }

  get isBlocked(): boolean {
    return this.ready > 0 || this.isolated !== null;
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
    else [this.#streak, this.hasSuspects] = [0, false];
  }

  countArrival(now: number): void {
    this.#streak += 1;
    this.#activeUntil = now + ACTIVE_MS;
  }

  /** Limits count jobs, so a chunk does not wait for more than they allow. */
  sizeOf({ size, waitSeconds }: ChunkHandler, isGrouped: boolean): number {
    const allowedBy = ({ concurrency = Infinity, rate }: Omit<LimitSettings, 'perGroup'> = {}): number =>
      Math.min(concurrency, rate ? rate.burst + Math.floor((waitSeconds * 1_000) / intervalMs(rate)) : size);
    return Math.min(size, allowedBy(this.#limits), isGrouped ? allowedBy(this.#limits?.perGroup) : size);
  }
}
