import { type Consumption, limitsOf } from '../../contract/index.js';
import type { Feature, FetchLimit, PollResult, QueueConnection, ReserveResult } from '../../queue/index.js';
import type { ChunkedQueue } from '../chunks/chunked-queue.js';
import type { Chunks } from '../chunks/chunks.js';
import type { RunAlone } from '../crashes/run-alone.js';
import type { PostponementPace } from '../delivery/postponement-pace.js';
import type { IsolatedJobs } from '../isolation/isolated-jobs.js';
import type { WorkerOptions } from '../options.js';
import type { RunLimits } from './run-limits.js';
import type { Skimming } from './skimming.js';
import type { Slots } from './slots.js';
import type { WaitingArea } from './waiting-area.js';

/** What the parts of one run share. Times are from `performance.now()`. */
export interface FetchContext {
  readonly connection: QueueConnection;
  readonly options: WorkerOptions;
  readonly features: readonly Feature[];
  readonly slots: Slots;
  readonly waiting: WaitingArea;
  readonly chunks: Chunks;
  readonly alone: RunAlone;
  /** Null if the application has no isolated job. */
  readonly isolated: IsolatedJobs | null;
  readonly limits: RunLimits;
  readonly pace: PostponementPace;
  readonly skimming: Skimming;
  /** Ends the fetching. Jobs that were reserved by then still start if they have a slot. */
  readonly signal: AbortSignal;
  /** See `PollOptions`. */
  readonly beforeFetch: () => Promise<unknown> | undefined;
  /** Starts a delivery without waiting for it, as soon as it has a slot. `onFree` is called when it frees that slot. */
  start(item: ReserveResult, reservedAt: number, onFree?: () => void): void;
}

/** A subscription to one queue. Its prefetch is fixed, so a large change replaces it. */
interface Consumer {
  /** The part of the prefetch that exceeds the queue's concurrency. */
  readonly window: number;
  readonly goesLast: boolean;
  readonly opening: Promise<Consumption | void>;
  /** Set once it is open, so that it can be stopped before any further settlement is sent. */
  consumption?: Consumption | void;
  stopping?: Promise<void>;
}

/** How long a source rests after an error, or when its queue is empty and it cannot wait on the backend. */
export const REST_MS = 1_000;
export const NO_SAMPLE = { count: 0, slowestMs: 0 };

/** One queue of a worker: whether it may be polled, the permits of its `FetchLimit`s, and its consumer if it has one. */
export class Source {
  readonly limits: readonly FetchLimit[];
  /** A wait on the backend is in flight. */
  isWaiting = false;
  /** Resolves when the job of its latest wait has arrived. */
  lastWait: Promise<void> | undefined;
  /** Set if it has jobs for chunks. */
  chunked: ChunkedQueue | undefined;
  /** It has lately delivered isolated jobs, which may have to wait for a child. */
  hasIsolatedJobs = false;
  /** A limit granted fewer permits than were wanted, and nothing has changed since. */
  isBlocked = false;
  restedAt = -Infinity;
  restsUntil = 0;
  /** The errors of its polls since one succeeded. */
  failures = 0;
  consumer: Consumer | null = null;
  /** When a job last arrived from the consumer or ended. */
  activeAt = -Infinity;
  /** Its latest polled jobs, on a broker that pushes. */
  sample = NO_SAMPLE;
  readonly #context: FetchContext;
  readonly #wake: () => void;
  #unblocks = 0;

  constructor(
    readonly name: string,
    context: FetchContext,
    wake: () => void,
  ) {
    this.#context = context;
    this.#wake = wake;
    this.limits = context.features.flatMap((feature) => feature.fetchLimit?.(name, this.#unblock) ?? []);
  }

  /** Such a queue never has a consumer, because each job needs its permit first. */
  get needsPermits(): boolean {
    return this.limits.length > 0;
  }

  /** A reserve has one limit for all its queues, so such a queue is polled on its own. */
  get isLimited(): boolean {
    const { slots, options } = this.#context;
    return this.holdsJobsBack || slots.concurrencyOf(this.name) < options.concurrency;
  }

  /** Its jobs may have to wait in the worker although they were fetched for a free slot. */
  get holdsJobsBack(): boolean {
    return this.needsPermits || this.chunked !== undefined || this.hasIsolatedJobs;
  }

  /** How many more slots its jobs may take. */
  get room(): number {
    const { slots, waiting } = this.#context;
    if (this.chunked?.isBlocked) return 0;
    if (!this.hasIsolatedJobs) return slots.roomFor(this.name);
    const held = slots.usedBy(this.name) + waiting.all().filter(({ job }) => job.queue === this.name).length;
    return this.#concurrency - held;
  }

  get #concurrency(): number {
    const { slots, isolated } = this.#context;
    return Math.min(slots.concurrencyOf(this.name), isolated?.limitOf(this.name) ?? Infinity);
  }

  jobsFor(slots: number): number {
    return slots > 0 && this.chunked !== undefined ? this.chunked.jobsFor(slots) : slots;
  }

  /** How long it rests while its queue is empty, or Infinity if it may wait on the backend. */
  get idlePollMs(): number {
    return Math.min(...this.limits.map(({ idlePollMs = Infinity }) => idlePollMs));
  }

  needsPoll(now: number): boolean {
    return this.consumer === null && !this.isWaiting && !this.isBlocked && now >= this.restsUntil;
  }

  rest(ms: number): void {
    this.restedAt = performance.now();
    this.restsUntil = this.restedAt + ms;
  }

  /** Sends a request for as many jobs as it gets permits for. Returns null if it gets none. Pass the result to `start()`. */
  fetch(wanted: number, request: (limit: number) => Promise<PollResult>): Promise<PollResult | null> {
    return this.needsPermits ? this.#fetchWithPermits(wanted, request) : request(wanted);
  }

  /** A job releases its permit when it frees its slot. `onFree` is for jobs without permits. */
  start({ items, requestedAt, skipped = 0 }: PollResult, onFree?: () => void): void {
    if (skipped > 0) {
      this.#context.waiting.prefetch.countStart(performance.now(), skipped);
      this.#context.skimming.countPutBack(this.name, skipped);
    }
    const free = this.needsPermits ? (): void => this.#release(1, 'finished') : onFree;
    this.#context.alone.noteArrivals(items);
    for (const item of items) this.#context.start(item, requestedAt, free);
  }

  /** Call with the number of jobs that a fetch has got. A limit can make it short or make it wait, although the queue has more. */
  noteFetched(count: number, wanted: number, hasWaited = false): void {
    const { connection, slots } = this.#context;
    const isFull = !hasWaited && count >= Math.min(wanted, connection.backend.deliveriesPerRequest ?? wanted);
    const isHeldBack =
      limitsOf(connection.settings.limits, this.name) !== undefined && count + slots.usedBy(this.name) > 0;
    connection.receiver.backlogs.note(this.name, isFull || isHeldBack);
  }

  /** Call when its consumer has delivered a job. With a backlog, the broker keeps much of the prefetch in use. */
  noteDelivered(): void {
    const { connection, slots, waiting } = this.#context;
    const prefetch = this.#concurrency + (this.consumer?.window ?? 0);
    connection.receiver.backlogs.note(this.name, slots.size + waiting.size >= prefetch / 2);
  }

  /** Opens a consumer. All its errors go to `ended`. */
  async consume(
    { window, goesLast }: Pick<Consumer, 'window' | 'goesLast'>,
    take: FetchContext['start'],
    ended: (error: Error) => void,
  ): Promise<void> {
    const { connection } = this.#context;
    const prefetch = Math.max(this.#concurrency, 1) + (this.hasIsolatedJobs ? 0 : window);
    const opening = connection.consume(this.name, { prefetch, goesLast, take, ended }).catch(ended);
    // Jobs from a newer version never get to `noteDelivered()`.
    connection.receiver.backlogs.note(this.name, true);
    this.sample = NO_SAMPLE;
    this.consumer = { window, goesLast, opening };
    this.consumer.consumption = await opening;
  }

  /** Resolves when nothing more will arrive. The jobs that have arrived stay valid unless their channel is lost. */
  async stopConsuming(onError: (error: Error) => void): Promise<void> {
    const { consumer } = this;
    if (consumer === null) return;
    consumer.stopping ??= consumer.consumption?.stop() ?? consumer.opening.then((late) => late?.stop());
    await consumer.stopping.catch(onError);
    this.consumer = null;
    this.#context.waiting.startWaiting();
  }

  async #fetchWithPermits(wanted: number, request: (limit: number) => Promise<PollResult>) {
    let unused = await this.#acquire(wanted);
    try {
      const result = unused > 0 ? await request(unused) : null;
      unused -= result?.items.length ?? 0;
      return result;
    } finally {
      this.#release(unused, 'unused');
    }
  }

  async #acquire(wanted: number): Promise<number> {
    const unblocks = this.#unblocks;
    let count = wanted;
    for (const [index, limit] of this.limits.entries()) {
      const unused = count === 0 ? 0 : count - (await limit.acquire(count));
      if (unused > 0) for (const earlier of this.limits.slice(0, index)) earlier.release(unused, 'unused');
      count -= unused;
    }
    this.isBlocked = count < wanted && unblocks === this.#unblocks;
    this.#wake();
    return count;
  }

  #release(count: number, reason: 'unused' | 'finished'): void {
    if (count === 0) return;
    for (const limit of this.limits) limit.release(count, reason);
    this.#unblock();
  }

  readonly #unblock = (): void => {
    this.#unblocks += 1;
    this.isBlocked = false;
    this.#wake();
  };
}
