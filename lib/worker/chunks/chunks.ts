import { type ChunkRequest, hasGroups } from '../../contract/index.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { InFlight } from '../../internal/in-flight.js';
import { sleep, unlessAborted } from '../../internal/time.js';
import { type ChunkHandler, Secrets } from '../../jobs/index.js';
import type { Feature, HeldDelivery } from '../../queue/index.js';
import { attemptWithCrashes } from '../crashes/crash-limit.js';
import type { Delivery } from '../delivery/delivery.js';
import { wasRequeued } from '../delivery/verdict.js';
import type { Slots } from '../fetch/slots.js';
import { jobsOn, type WorkerDependencies, type WorkerOptions } from '../options.js';
import { Chunk } from './chunk.js';
import { ChunkedQueue } from './chunked-queue.js';

/** A chunk is requeued after this long without a slot, because another worker may be idle. */
const LONGEST_WAIT_MS = 30_000;
/** During a shutdown, a chunk waits for a slot for this share of the timeout. The rest is for running it. */
const SHUTDOWN_SHARE = 1 / 2;
/** How often a suspect checks whether the other chunks of its queue have ended. */
const ISOLATION_CHECK_MS = 10;

const NO_SLOT = "The job's chunk waited too long for a slot.";
const NEXT_TO_SUSPECT = 'The job was fetched with a redelivered job that may crash the worker.';

interface Actions {
  inOwnContext(work: () => Promise<void>, owners: readonly Delivery[]): Promise<void>;
  /** Must add the delivery to the slots at once. Resolves when it has left them, and never rejects. */
  run(delivery: Delivery): Promise<void>;
  /** Never rejects. */
  requeue(delivery: Delivery, reason: string): Promise<void>;
  /** Requeues single jobs that wait for a slot. */
  requeueWaiting(reason: string, matches: (delivery: Delivery) => boolean): Promise<unknown>;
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
  /** The first member that may crash the worker. */
  suspect?: Delivery;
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
  readonly #requeues = new InFlight();
  #isClosed = false;

  constructor(dependencies: WorkerDependencies, options: WorkerOptions, slots: Slots, actions: Actions) {
    this.#dependencies = dependencies;
    this.#options = options;
    this.#slots = slots;
    this.#actions = actions;
    const { registry, connection, scopes } = dependencies;
    const jobs = jobsOn(registry, connection.name, options.defaultConnection);
    for (const job of jobs) if (scopes.chunkHandlers?.has(job)) this.#addQueue(job.queue);
    for (const job of jobs) this.queue(job.queue)?.expect(scopes.chunkHandlers?.get(job));
  }

  /** Undefined unless a job with a chunk handler declares the queue, or has arrived from it. */
  queue(name: string): ChunkedQueue | undefined {
    return this.#queues.get(name);
  }

  /** Returns what a poll for `limit` jobs and `slots` asks of the backend. It may bring `spare` more jobs to complete a chunk. */
  requestFor(name: string, limit: number, slots: number, spare: number): ChunkRequest | undefined {
    const { connection, scopes } = this.#dependencies;
    const queue = this.queue(name);
    if (queue === undefined || queue.hasSuspects || !hasGroups(connection.backend)) return undefined;
    const sizes = new Map<string, number>();
    for (const [job, handler] of scopes.chunkHandlers ?? [])
      for (const each of [job.name, ...job.aliases]) sizes.set(each, Math.ceil(queue.sizeOf(handler, false)));
    const { members = [], size = 0 } = this.#open.get(queue.latestKey ?? '') ?? {};
    const job = members.at(-1)?.job;
    return {
      sizes,
      maxItems: limit + Math.min(Math.max(1, ...sizes.values()) - 1, spare),
      maxTurns: Math.max(slots, 1),
      partial: job && { group: job.body.group, name: job.class, missing: Math.ceil(size) - members.length },
    };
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
    const gathering = this.#gatheringFor(delivery, queue, handler);
    queue.countArrival(delivery.startedAt, job.body.group === undefined || gathering.members.length === 0);
    queue.latestKey = gathering.key;
    gathering.members.push(delivery);
    delivery.keepLease();
    if (gathering.readyAt === null) queue.gathering += 1;
    const isFull = gathering.members.length >= gathering.size;
    if (isFull) this.#open.delete(gathering.key);
    if (this.#isSuspect(delivery)) {
      gathering.suspect ??= delivery;
      queue.hasSuspects = true;
    }
    // If a requeued job waited for more jobs again, the next group could take its slot in every round.
    const hasLostTurn = job.body.group !== undefined && wasRequeued(job);
    const mayWait = handler.waitSeconds > 0 && !queue.hasSuspects && !queue.isOverdue && !hasLostTurn;
    if (isFull || this.#isClosed || !mayWait) this.#makeReady(gathering);
    else if (queue.isCrowded(this.#slots.concurrencyOf(job.queue)))
      this.#makeReady(this.#fullestOf(gathering));
    return true;
  }

  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  /** Gives free slots to the chunks that were ready by that time. */
  startReady(readyBy: number): void {
    while (this.#slots.free > 0) {
      const startable = this.#ready.filter(
        ({ name, queue }) => !queue.isIsolating && this.#slots.roomFor(name) > 0,
      );
      const next = startable.find(({ suspect }) => suspect !== undefined) ?? startable[0];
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
  beforeRun(held: HeldDelivery): Promise<undefined> | undefined {
    if (this.#queues.size === 0) return undefined;
    const delivery = held as Delivery;
    const queue = delivery.chunk === null ? undefined : this.queue(delivery.job.queue);
    const isSuspect = this.#isSuspect(delivery);
    if (queue !== undefined) queue.hasSuspects = isSuspect;
    if (!isSuspect) return undefined;
    const isolating = queue === undefined ? this.#requeueSuspects() : this.#isolate(delivery, queue);
    return unlessAborted(isolating, delivery.signal).then(() => undefined);
  }

  /**
   * A job that throws fails at its max attempts, so a later attempt means that a worker crashed while it held the job. Where
   * a deferral counts as an attempt too, a few more are no sign of that.
   */
  readonly #isSuspect = ({ job, maxAttempts }: Delivery): boolean => {
    const { capabilities } = this.#dependencies.connection.backend;
    const { freeDeferral, countsCrashes } = capabilities;
    return (
      (attemptWithCrashes(job, capabilities, this.#options.crashAllowance) ?? job.attempts) >
      Math.max(maxAttempts, 1) + (freeDeferral || countsCrashes ? 0 : this.#options.crashAllowance)
    );
  };

  /** Resolves when no other chunk of the queue runs. Neither side of a crash can then cost the other an attempt. */
  async #isolate(suspect: Delivery, queue: ChunkedQueue): Promise<void> {
    const isNeighbour = (each: Delivery): boolean =>
      each !== suspect && each.chunk !== null && each.job.queue === suspect.job.queue;
    const neighbours = this.#slots.all().filter(isNeighbour);
    queue.isolated = suspect;
    for (const each of neighbours) if (each.isStarting) each.stop(new Error(NEXT_TO_SUSPECT));
    suspect.chunk?.stopWaitingFor(suspect);
    await this.#requeueSuspects();
    const isBusy = (): boolean =>
      neighbours.some(({ state }) => state !== 'settled' && state !== 'abandoned');
    while (isBusy() && (await sleep(ISOLATION_CHECK_MS, suspect.signal)));
  }

  /** A poll for a chunk returns all jobs of a crashed worker at once. They must be safely back before one of them runs. */
  async #requeueSuspects(): Promise<void> {
    await this.#actions.restartFetching();
    for (const each of this.#gatherings())
      if (each.suspect !== undefined) void this.#requeue(each, NEXT_TO_SUSPECT);
    void this.#requeues.track(this.#actions.requeueWaiting(NEXT_TO_SUSPECT, this.#isSuspect));
    await this.#requeues.ended();
  }

  #addQueue(name: string): void {
    this.#queues.set(name, new ChunkedQueue(this.#dependencies.connection, name));
  }

  #gatherings(): readonly Gathering[] {
    return [...new Set([...this.#ready, ...this.#open.values()])];
  }

  #gatheringFor({ job, definition }: Delivery, queue: ChunkedQueue, handler: ChunkHandler): Gathering {
    const { group } = job.body;
    const key = `${job.queue}\n${group ?? ''}\n${definition?.name}`;
    const open = this.#open.get(key);
    if (open !== undefined) return open;
    const size = queue.sizeOf(handler, group !== undefined);
    const gathering: Gathering = { key, name: job.queue, queue, handler, size, members: [], readyAt: null };
    setTimer(gathering, handler.waitSeconds * 1_000, () => this.#makeReady(gathering));
    this.#open.set(key, gathering);
    return gathering;
  }

  /** The latest chunk is the last choice, because the next poll continues to fill it. */
  #fullestOf(latest: Gathering): Gathering {
    let fullest: Gathering | undefined;
    for (const each of this.#open.values()) {
      const isFuller = each.members.length > (fullest?.members.length ?? 0);
      if (isFuller && each !== latest && each.queue === latest.queue && each.readyAt === null) fullest = each;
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
    const { queue, handler, suspect } = gathering;
    const members = suspect === undefined ? gathering.members : [suspect];
    const timeoutSeconds = members[0]?.definition?.timeoutSeconds ?? null;
    const inOwnContext = (work: () => Promise<void>) => this.#actions.inOwnContext(work, members);
    // One error or reply of the call can quote all its jobs.
    const secrets = new Secrets(members.map(({ definition, job }) => ({ definition, args: job.args })));
    const chunk = new Chunk(members, { handler, timeoutSeconds, inOwnContext });
    const now = performance.now();
    if (suspect === undefined) this.#remove(gathering);
    else void this.#requeue(gathering, NEXT_TO_SUSPECT, suspect);
    queue.isolated = suspect ?? null;
    queue.isOverdue = false;
    for (const delivery of members) {
      delivery.chunk = chunk;
      delivery.secrets = secrets;
      delivery.takeSlot(now);
      void this.#actions.run(delivery).then(() => {
        chunk.stopWaitingFor(delivery);
        if (queue.isolated !== delivery) return;
        queue.isolated = null;
        this.#slots.wake();
      });
    }
  }

  #requeue(gathering: Gathering, reason: string, kept?: Delivery): Promise<unknown> {
    this.#remove(gathering);
    const leaving = gathering.members.filter((delivery) => delivery !== kept);
    return this.#requeues.track(
      Promise.all(leaving.map((delivery) => this.#actions.requeue(delivery, reason))),
    );
  }

  #remove(gathering: Gathering): void {
    const { key, queue, members, readyAt, timer } = gathering;
    clearTimeout(timer);
    // The wait for more jobs does not count towards an expiry. The wait for a slot does, as for any job.
    const filledAt = readyAt ?? performance.now();
    for (const each of members)
      if (each.expiresAt !== null) each.expiresAt += Math.max(filledAt - each.startedAt, 0);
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
