import { canConsume, canConsumeSeveral, type MultiConsumingBackend } from '../../contract/index.js';
import { unlessAborted } from '../../internal/time.js';
import type { Delivery } from '../delivery/delivery.js';
import { type FetchContext, NO_SAMPLE, REST_MS, type Source } from './source.js';
import type { Sources } from './sources.js';

/** The consumers stop when all slots have been busy for this long, because other workers may be idle. */
const BUSY_MS = 250;
/** A queue counts as active for this long after one of its jobs has arrived or ended. */
const ACTIVE_MS = 250;
/** How long later queues wait for the next job of a backlog. The broker may never send it, if it prefers another consumer. */
const SLOWEST_DELIVERY_MS = 5_000;
/** How often a worker that holds jobs checks whether its consumers must stop. */
const CHECK_MS = 100;
/** How soon the broker is asked again about a queue whose backlog holds up the later queues. */
const BACKLOG_CHECK_MS = 10;
/** A job that has found no slot for this long is requeued, unless the worker prefetches. */
const LONGEST_WAIT_MS = 1_000;
/** Polls are small, so that a backlog of quick jobs gets its consumer soon. */
const POLL_SIZE = 20;
/** The pace of a queue is judged by this many jobs. */
const SAMPLE_SIZE = 10;
/** How often an empty queue is polled while more jobs for a chunk are expected. */
const CHUNK_POLL_MS = 50;

const fillsChunks = ({ chunked }: Source): boolean => chunked?.isActive === true;
const hasConsumer = ({ consumer }: Source): boolean => consumer !== null;
const isActive = ({ activeAt }: Source, now: number): boolean => now - activeAt < ACTIVE_MS;

/**
 * Fetches from a broker that pushes (ADR 0052). The broker sends the next job as soon as one is settled, but that job's slot
 * may be free only later, so arrivals may have to wait even without prefetch.
 *
 * A worker's only queue always has a consumer. Several consumers together deliver more than can start, so one of several
 * queues has a consumer only while that does no harm: when it was empty and the worker had a free slot, or when its jobs are
 * quick. Any other queue is polled for the free slots, which holds nothing.
 */
export class Consumers {
  /** The broker must not send more jobs than the run may take, so the poller fetches the last ones. */
  isFinished = false;
  /** The queues are being polled, or their consumers opened. */
  isInRound = false;
  readonly #context: FetchContext;
  readonly #sources: Sources;
  /** How many of the leading queues the current round has dealt with. They hold up no job. */
  #passed = 0;
  /** The only queue's consumer is being opened. */
  #isOpening = false;
  /** Jobs from before a change of the options or the priority still run. A new consumer would not count them, so even a single queue is polled first. */
  #hasEarlierJobs = false;
  #nextRoundAt = 0;
  #startedJobAt = 0;

  constructor(context: FetchContext, sources: Sources) {
    this.#context = context;
    this.#sources = sources;
    this.readOptions();
  }

  /** Call it while there is no consumer. */
  readOptions(): void {
    const { connection, options, waiting, slots } = this.#context;
    this.#hasEarlierJobs = slots.size > 0 && canConsumeSeveral(connection.backend);
    const canUse = this.#only === null ? canConsumeSeveral : canConsume;
    this.isFinished =
      !canUse(connection.backend) || options.once || this.#sources.all.every((each) => each.needsPermits);
    if (!this.isFinished) waiting.mayStart = (delivery) => this.isFinished || this.#mayStart(delivery);
  }

  /** Stops consumers, polls and opens consumers as needed, or waits until there is more to do. */
  async next(): Promise<void> {
    const { signal, waiting, slots } = this.#context;
    const changesPriority = this.#hasOutdatedPriority;
    await this.#stop(changesPriority ? this.#sources.all : this.#unwanted());
    this.#hasEarlierJobs ||= changesPriority;
    // The other consumers kept delivering meanwhile.
    if (this.#sources.hasFailed || (this.#isNearLimit && this.#hasConsumers)) return;
    this.isFinished = this.#isNearLimit && waiting.size === 0;
    if (signal.aborted || this.isFinished || waiting.isPaused) return;
    this.#hasEarlierJobs &&= slots.size + waiting.size > 0 || this.#hasConsumers;
    const only = this.#only;
    await (only === null ? this.#checkQueues() : this.#keepConsuming(only));
  }

  onFree(): void {
    const now = performance.now();
    if (this.#hasOutdatedPriority) this.#sources.wake();
    if (this.#sources.all.some((source) => source.needsPoll(now))) this.#sources.wakeBy(this.#nextRoundAt);
  }

  /** Resolves when no more prefetched jobs can arrive. */
  async endPrefetch(): Promise<void> {
    if (this.#only?.consumer?.window !== 0) await this.stop();
  }

  /** Resolves when no more jobs can start. It does not wait for a broker that has yet to open the only consumer. */
  async stop(): Promise<void> {
    const stopped = this.#stop(this.#sources.all);
    if (this.#isOpening) this.#context.waiting.close('requeue');
    else await stopped;
  }

  get #only(): Source | null {
    const { all } = this.#sources;
    return all.length === 1 && all[0]?.isLimited === false && !this.#hasEarlierJobs ? all[0] : null;
  }

  get #hasConsumers(): boolean {
    return this.#sources.all.some(hasConsumer);
  }

  /** A consumer's priority is fixed, so it is replaced. That needs a backend that can be polled while earlier jobs run. */
  get #goesLast(): boolean {
    const { connection, pace } = this.#context;
    return pace.givesWay && canConsumeSeveral(connection.backend);
  }

  get #hasOutdatedPriority(): boolean {
    const goesLast = this.#goesLast;
    return this.#sources.all.some(({ consumer }) => consumer !== null && consumer.goesLast !== goesLast);
  }

  get #isNearLimit(): boolean {
    return this.#context.limits.remaining <= this.#context.options.concurrency;
  }

  /** Several queues share the prefetch. For a single one, it ends well before the run does, so that few jobs are requeued. */
  get #wantedWindow(): number {
    const { waiting, limits, options } = this.#context;
    const { size } = waiting.prefetch;
    if (this.#only === null) return Math.floor(size / this.#sources.all.length);
    return limits.remaining > 2 * (options.concurrency + size) ? size : 0;
  }

  async #keepConsuming(only: Source): Promise<void> {
    const { signal, waiting, options } = this.#context;
    // A new consumer knows nothing of the prefetched jobs that are still here.
    if (!hasConsumer(only) && !this.#isNearLimit && (!options.prefetch || waiting.size === 0)) {
      this.#isOpening = true;
      if ((await unlessAborted(this.#open([only]), signal)) === null) return;
      this.#isOpening = false;
      waiting.startWaiting();
      this.#sources.responded();
      if (waiting.size > 0) return;
    }
    await this.#wait(performance.now());
  }

  async #checkQueues(): Promise<void> {
    const { waiting, limits } = this.#context;
    const now = performance.now();
    waiting.longestWaitMs ??= LONGEST_WAIT_MS;
    const due = now < this.#nextRoundAt ? [] : this.#queuesToCheck(now);
    this.isInRound = due.length > 0;
    if (due.length > 0) await this.#round(due).catch(this.#sources.fail);
    else if (limits.reached() === null) await this.#wait(now);
    this.isInRound = false;
  }

  #needsResizing(source: Source, now: number): boolean {
    const wanted = this.#wantedWindow;
    const window = source.consumer?.window ?? wanted;
    const { prefetch, concurrency } = this.#context.options;
    if (wanted === window) return false;
    if (this.#only === null) return wanted < window / 2 || (wanted > 2 * window && isActive(source, now));
    return wanted === prefetch || wanted >= 2 * window + concurrency || wanted <= window / 2;
  }

  #mayStart(delivery: Delivery): boolean {
    const only = this.#only;
    // A consumer cannot be stopped before it is open.
    if (this.#isOpening) return false;
    // Near the limit, a settlement would make the consumer deliver a job too many.
    if (this.#context.limits.reached() !== null || (only?.consumer && this.#isNearLimit)) {
      this.#sources.wake();
      return false;
    }
    if (only !== null) return true;
    const now = performance.now();
    const isNext = this.#queuesAhead(delivery, now).length === 0;
    if (isNext) this.#startedJobAt = now;
    else this.#sources.wakeBy(this.#nextRoundAt);
    return isNext;
  }

  /**
   * The queues that come before the job's queue and may have a job for the slot. A consumer's next job arrives only some
   * time after a settlement, and a later queue must not take the slot meanwhile.
   */
  #queuesAhead({ job }: Delivery, now: number): readonly Source[] {
    if (this.#context.options.queuesTakeTurns) return [];
    const { all } = this.#sources;
    const rank = all.findIndex(({ name }) => name === job.queue);
    return all.slice(this.#passed, rank).filter((source) => this.#mayHaveJobs(source, now));
  }

  #mayHaveJobs(source: Source, now: number): boolean {
    const mayHave = hasConsumer(source) ? now - source.activeAt < SLOWEST_DELIVERY_MS : source.needsPoll(now);
    return mayHave && source.room > 0;
  }

  /** The sources whose consumers must stop. */
  #unwanted(): readonly Source[] {
    const { slots, waiting } = this.#context;
    const { all } = this.#sources;
    const now = performance.now();
    if (this.#isNearLimit) return all;
    if (this.#only !== null) return all.filter((source) => this.#needsResizing(source, now));
    if (slots.free <= 0 && now - this.#startedJobAt > BUSY_MS) return all;
    // Well before its jobs are requeued, so that they do not come straight back.
    const arrivedBy = now - (waiting.longestWaitMs ?? 0) / 2;
    const stuck = new Set(
      waiting.all().flatMap(({ startedAt, job }) => (startedAt < arrivedBy ? job.queue : [])),
    );
    return all.filter(
      (source) => stuck.has(source.name) || fillsChunks(source) || this.#needsResizing(source, now),
    );
  }

  /** The queues about which the worker must ask the broker now, in order. */
  #queuesToCheck(now: number): readonly Source[] {
    const { slots, waiting, options } = this.#context;
    const { all } = this.#sources;
    if (options.queuesTakeTurns)
      return all.filter((source) => source.needsPoll(now) && this.#pollSize(source) > 0);
    // A queue that held up a job may have become inactive.
    waiting.startWaiting();
    if (slots.free <= 0) return [];
    const { next } = waiting;
    if (next !== undefined) return this.#queuesAhead(next, now);
    const due = all.filter((source) => this.#mayHaveJobs(source, now));
    return due.slice(0, due.findLastIndex((source) => !hasConsumer(source)) + 1);
  }

  #pollSize(source: Source): number {
    const { slots, waiting, limits, options } = this.#context;
    // The consumers of other queues may never leave a slot free, so a job of this queue waits in line with theirs.
    const joinsLine =
      options.queuesTakeTurns &&
      this.#hasConsumers &&
      !waiting.all().some(({ job }) => job.queue === source.name);
    const free = Math.max(slots.free, joinsLine ? 1 : 0);
    return Math.min(source.jobsFor(Math.min(free, source.room, POLL_SIZE)), limits.remaining);
  }

  /** Checks the queues until one has a backlog, and then opens consumers. */
  async #round(due: readonly Source[]): Promise<void> {
    const { slots, waiting, signal } = this.#context;
    const empty: Source[] = [];
    let busy: Source | undefined;
    try {
      for (const source of due) {
        if (signal.aborted || (!hasConsumer(source) && this.#pollSize(source) <= 0)) break;
        if (await this.#hasBacklog(source)) {
          busy = source;
          break;
        }
        empty.push(source);
        source.activeAt = -Infinity;
        this.#passed = this.#sources.all.indexOf(source) + 1;
        waiting.startWaiting();
      }
    } finally {
      this.#passed = 0;
    }
    this.#sources.endTurn((source) => source === busy);
    if (busy !== undefined && this.#isQuick(busy)) await this.#open([...empty, busy]);
    else if ((busy === undefined && slots.free > 0) || this.#hasConsumers) await this.#open(empty);
    this.#sources.responded();
  }

  /** Polls the queue. One with a consumer is only asked, because a polled job could overtake those that are on their way. */
  async #hasBacklog(source: Source): Promise<boolean> {
    const { connection, signal } = this.#context;
    if (hasConsumer(source)) {
      const hasJobs = await (connection.backend as MultiConsumingBackend).hasReadyJobs(source.name);
      if (hasJobs) this.#nextRoundAt = performance.now() + BACKLOG_CHECK_MS;
      return hasJobs;
    }
    const size = this.#pollSize(source);
    const result = await source.fetch(size, (limit) =>
      connection.receiver.poll([source.name], { limit, timeoutMs: 0, signal, isRepeated: true }),
    );
    if (result === null) return false;
    const count = result.items.length + (result.skipped ?? 0);
    source.noteFetched(count, size);
    // An empty queue does not end the outage of a later one.
    if (count > 0) this.#sources.responded();
    else if (source.needsPermits) source.rest(source.idlePollMs < Infinity ? source.idlePollMs : REST_MS);
    else if (fillsChunks(source)) source.rest(CHUNK_POLL_MS);
    const arrivedAt = performance.now();
    source.start(result, () => {
      source.activeAt = performance.now();
      const { count: ended, slowestMs } = source.sample;
      source.sample = { count: ended + 1, slowestMs: Math.max(slowestMs, source.activeAt - arrivedAt) };
    });
    return source.needsPermits ? count > 0 : count === size;
  }

  /** Whether the jobs that a consumer delivers would get their slots soon, behind those of the other busy consumers. */
  #isQuick(source: Source): boolean {
    const { count, slowestMs } = source.sample;
    if (hasConsumer(source) || count < SAMPLE_SIZE) return false;
    source.sample = NO_SAMPLE;
    const now = performance.now();
    const others = this.#sources.all.filter((each) => hasConsumer(each) && isActive(each, now));
    return slowestMs < BUSY_MS / (others.length + 1);
  }

  /** Never rejects. */
  async #open(sources: readonly Source[]): Promise<void> {
    const { signal, waiting } = this.#context;
    if (signal.aborted || this.#isNearLimit || waiting.isPaused) return;
    const open = (source: Source): Promise<void> =>
      source.consume(
        { window: this.#wantedWindow, goesLast: this.#goesLast },
        this.#receiver(source),
        this.#sources.fail,
      );
    await Promise.all(
      sources
        .filter((source) => !hasConsumer(source) && !source.needsPermits && !fillsChunks(source))
        .map(open),
    );
  }

  /** The loop is woken only if a consumer may have to change. */
  #receiver(source: Source): FetchContext['start'] {
    const isOnly = this.#only !== null;
    const markActive = isOnly ? undefined : (): void => void (source.activeAt = performance.now());
    return (item, arrivedAt) => {
      markActive?.();
      this.#context.alone.noteArrivals([item]);
      this.#context.start(item, arrivedAt, markActive);
      source.noteDelivered();
      if (this.#isNearLimit || this.#context.waiting.isPaused || fillsChunks(source)) this.#sources.wake();
      else if (!isOnly) this.#sources.wakeBy(arrivedAt + CHECK_MS);
      else if (this.#needsResizing(source, arrivedAt)) this.#sources.wake();
    };
  }

  #stop(sources: readonly Source[]): Promise<unknown> {
    return Promise.all(sources.map((source) => source.stopConsuming(this.#sources.fail)));
  }

  /** Also ends after the poll timeout, so that the loop checks its limits and the worker stays live. */
  async #wait(now: number): Promise<void> {
    const { slots, waiting, limits } = this.#context;
    // Between two batches of quick jobs the worker holds none, and the next arrival would end a longer wait.
    const isBusy = slots.size + waiting.size > 0 || this.#sources.all.some((source) => isActive(source, now));
    const mustCheck = isBusy && this.#only === null && this.#hasConsumers;
    const deadline = now + Math.min(limits.pollMs, mustCheck ? CHECK_MS : Infinity);
    await this.#sources.wait(now, this.#nextRoundAt > now ? Math.min(deadline, this.#nextRoundAt) : deadline);
  }
}
