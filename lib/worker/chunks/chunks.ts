import { limitsOf } from '../../contract/index.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { unlessAborted } from '../../internal/time.js';
import type { ChunkHandler } from '../../jobs/index.js';
import { DeliveryData, type Feature, type HeldDelivery, type Verdict } from '../../queue/index.js';
import type { Delivery } from '../delivery/delivery.js';
import { requeue } from '../delivery/verdict.js';
import type { Slots } from '../fetch/slots.js';
import { jobsOn, type WorkerDependencies, type WorkerOptions } from '../options.js';
import { Chunk, type ChunkSettings } from './chunk.js';
import { ChunkedQueue, isSuspect } from './chunked-queue.js';

/** A chunk is requeued after this long without a slot, because another worker may be idle. */
const LONGEST_WAIT_MS = 30_000;
/** During a shutdown, a chunk waits for a slot for this share of the timeout. The rest is for running it. */
const SHUTDOWN_SHARE = 1 / 2;

const NO_SLOT = "The job's chunk waited too long for a slot.";
const NEXT_TO_SUSPECT = 'The job was reserved with a redelivered job that may crash the worker.';

/** Ends a delivery's part in `ChunkedQueue.running`. */
const LEAVE = new DeliveryData<() => void>();

interface Actions extends Pick<ChunkSettings, 'inOwnContext'> {
  /** Must add the delivery to the slots at once. Resolves when it has left them, and never rejects. */
  run(delivery: Delivery): Promise<void>;
  /** Never rejects. */
  requeue(delivery: Delivery, reason: string): Promise<void>;
  /** Resolves when the polls in flight have ended. The next ones follow the state of the chunked queues. */
  restartFetching(): Promise<void>;
}

/** The jobs of a chunk that has not started. They have one class, one queue and one group. */
interface Gathering {
  readonly key: string;
  readonly name: string;
  readonly queue: ChunkedQueue;
  readonly handler: ChunkHandler;
  readonly size: number;
  readonly members: Delivery[];
  /** Since when it waits for a slot. It is null while it waits for more jobs. */
  readyAt: number | null;
  timer?: NodeJS.Timeout;
}

/** Gathers the jobs of chunk handlers, and gives each chunk a slot when it is full or has waited long enough (ADR 0063). */
export class Chunks implements Feature {
  readonly #dependencies: WorkerDependencies;
  readonly #options: WorkerOptions;
  readonly #slots: Slots;
  readonly #actions: Actions;
  readonly #queues = new Map<string, ChunkedQueue>();
  /** The chunks that accept more jobs. */
  readonly #open = new Map<string, Gathering>();
  readonly #ready: Gathering[] = [];
  #isClosed = false;

  constructor(dependencies: WorkerDependencies, options: WorkerOptions, slots: Slots, actions: Actions) {
    this.#dependencies = dependencies;
    this.#options = options;
    this.#slots = slots;
    this.#actions = actions;
    const { registry, connection, scopes } = dependencies;
    const jobs = jobsOn(registry, connection.name);
    for (const job of jobs) if (scopes.chunkHandlers?.has(job)) this.#addQueue(job.queue);
    for (const job of jobs) this.queue(job.queue)?.expect(scopes.chunkHandlers?.get(job));
  }

  /** Undefined unless a job with a chunk handler declares the queue, or has arrived from it. */
  queue(name: string): ChunkedQueue | undefined {
    return this.#queues.get(name);
  }

  /** The jobs that have not started. */
  all(): readonly Delivery[] {
    return this.#gatherings().flatMap(({ members }) => members);
  }

  /** Takes the delivery if its handler takes chunks. */
  add(delivery: Delivery): boolean {
    const handlers = this.#dependencies.scopes.chunkHandlers;
    if (!handlers?.size) return false;
    const { job, definition } = delivery;
    const handler = definition === null ? undefined : handlers.get(definition);
    if (handler !== undefined && !this.#queues.has(job.queue)) {
      this.#addQueue(job.queue);
      void this.#actions.restartFetching();
    }
    const queue = this.queue(job.queue);
    queue?.expect(handler);
    if (queue === undefined || handler === undefined) return false;
    queue.countArrival(delivery.startedAt);
    const gathering = this.#gatheringFor(delivery, queue, handler);
    gathering.members.push(delivery);
    if (gathering.readyAt === null) queue.gathering += 1;
    const isFull = gathering.members.length >= gathering.size;
    if (isFull) this.#open.delete(gathering.key);
    queue.hasSuspects ||= isSuspect(delivery);
    if (isFull || this.#isClosed || handler.waitSeconds === 0 || queue.hasSuspects || queue.isOverdue)
      this.#makeReady(gathering);
    // Many groups would otherwise make the worker hold a partial chunk of each.
    else if (queue.gathering > (this.#slots.concurrencyOf(job.queue) + 1) * handler.size)
      this.#makeReady(this.#fullestOf(gathering));
    return true;
  }

  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  /** Gives free slots to the chunks that were ready by that time. */
  startReady(readyBy: number): void {
    while (this.#slots.free > 0) {
      const next = this.#ready.find(({ name, queue }) => !queue.isolated && this.#slots.roomFor(name) > 0);
      if (next === undefined || (next.readyAt as number) > readyBy) return;
      this.#start(next);
    }
  }

  /** No chunk waits for more jobs any longer. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const gathering of this.#ready) this.#expireLater(gathering);
    this.flush(() => true);
  }

  /** Starts the partial chunks of the matching queues, as far as slots are free. */
  flush(matches: (queue: string) => boolean): void {
    for (const gathering of this.#open.values()) if (matches(gathering.name)) this.#makeReady(gathering);
    this.#slots.fill?.();
  }

  /** Requeues the chunks of the matching queues that wait for a slot. */
  requeueReady(reason: string, matches: (queue: string) => boolean): Promise<unknown> {
    const leaving = this.#ready.filter(({ name }) => matches(name));
    return Promise.all(leaving.map((gathering) => this.#requeue(gathering, reason)));
  }

  /** Runs a suspect alone. It comes after tracking, because on some backends only the job's record counts crashes. */
  beforeRun(held: HeldDelivery): Promise<undefined> | Verdict | undefined {
    const delivery = held as Delivery;
    if (delivery.chunk === null) return undefined;
    const queue = this.queue(delivery.job.queue) as ChunkedQueue;
    if (queue.isolated !== null) return isSuspect(delivery) ? requeue(new Error(NEXT_TO_SUSPECT)) : undefined;
    queue.hasSuspects = isSuspect(delivery);
    if (!queue.hasSuspects) return undefined;
    queue.isolated = delivery;
    delivery.chunk.stopWaitingFor(delivery);
    return unlessAborted(this.#isolate(delivery, queue), delivery.signal).then(() => undefined);
  }

  /** Resolves when the worker holds no other job for a chunk of this queue, so a crash costs none of them an attempt. */
  async #isolate(suspect: Delivery, queue: ChunkedQueue): Promise<void> {
    LEAVE.get(suspect)?.();
    await this.#actions.restartFetching();
    const others = this.#gatherings().filter((gathering) => gathering.queue === queue);
    await Promise.all(others.map((gathering) => this.#requeue(gathering, NEXT_TO_SUSPECT)));
    await queue.running.ended();
  }

  #addQueue(name: string): void {
    this.#queues.set(name, new ChunkedQueue(limitsOf(this.#dependencies.connection.settings.limits, name)));
  }

  #gatherings(): readonly Gathering[] {
    return [...new Set([...this.#ready, ...this.#open.values()])];
  }

  #gatheringFor({ job, definition, lease }: Delivery, queue: ChunkedQueue, handler: ChunkHandler): Gathering {
    const { group } = job.body;
    const key = `${job.queue}\n${group ?? ''}\n${definition?.name}`;
    const open = this.#open.get(key);
    if (open !== undefined) return open;
    const size = queue.sizeOf(handler, group !== undefined);
    const gathering: Gathering = { key, name: job.queue, queue, handler, size, members: [], readyAt: null };
    const longestMs = lease === null || this.#options.renewLeases ? Infinity : lease.lengthMs / 3;
    setTimer(gathering, Math.min(handler.waitSeconds * 1_000, longestMs), () => this.#makeReady(gathering));
    this.#open.set(key, gathering);
    return gathering;
  }

  #fullestOf(latest: Gathering): Gathering {
    let fullest: Gathering | undefined;
    for (const each of this.#open.values()) {
      const isFuller = each.members.length > (fullest?.members.length ?? 0);
      if (isFuller && each.queue === latest.queue && each.readyAt === null) fullest = each;
    }
    return fullest ?? latest;
  }

  #makeReady(gathering: Gathering): void {
    if (gathering.readyAt !== null) return;
    gathering.readyAt = performance.now();
    gathering.queue.gathering -= gathering.members.length;
    gathering.queue.ready += 1;
    this.#ready.push(gathering);
    this.#expireLater(gathering);
    // The other jobs of the same poll can still join it.
    queueMicrotask(() => this.#slots.wake());
  }

  #expireLater(gathering: Gathering): void {
    const shutdownMs = this.#isClosed
      ? this.#options.shutdownTimeoutSeconds * 1_000 * SHUTDOWN_SHARE
      : Infinity;
    setTimer(gathering, Math.min(LONGEST_WAIT_MS, shutdownMs), () => {
      gathering.queue.isOverdue = true;
      void this.#requeue(gathering, NO_SLOT);
    });
  }

  #start(gathering: Gathering): void {
    const { members, queue, handler } = gathering;
    const timeoutSeconds = members[0]?.definition?.timeoutSeconds ?? null;
    const chunk = new Chunk(members, { handler, timeoutSeconds, inOwnContext: this.#actions.inOwnContext });
    const now = performance.now();
    let running = members.length;
    let end: () => void;
    void queue.running.track(new Promise<void>((resolve) => (end = resolve)));
    const leave = (): void => void ((running -= 1) === 0 && end());
    this.#remove(gathering);
    queue.isOverdue = false;
    for (const delivery of members) {
      delivery.chunk = chunk;
      LEAVE.set(delivery, leave);
      delivery.takeSlot(now);
      void this.#actions.run(delivery).then(() => {
        chunk.stopWaitingFor(delivery);
        if (queue.isolated !== delivery) return leave();
        queue.isolated = null;
        this.#slots.wake();
      });
    }
  }

  #requeue(gathering: Gathering, reason: string): Promise<unknown> {
    this.#remove(gathering);
    return Promise.all(gathering.members.map((delivery) => this.#actions.requeue(delivery, reason)));
  }

  #remove(gathering: Gathering): void {
    const { key, queue, members, readyAt, timer } = gathering;
    clearTimeout(timer);
    if (this.#open.get(key) === gathering) this.#open.delete(key);
    if (readyAt === null) {
      queue.gathering -= members.length;
    } else {
      queue.ready -= 1;
      this.#ready.splice(this.#ready.indexOf(gathering), 1);
    }
  }
}

function setTimer(gathering: Gathering, ms: number, fire: () => void): void {
  clearTimeout(gathering.timer);
  gathering.timer = inCleanContext(() => setTimeout(fire, ms));
}
