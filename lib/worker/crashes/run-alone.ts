// The leases of a crashed worker expire together, so its jobs meet the culprit again and again. This file separates them
// before they reach the crash limit.
//
// - A job is *at risk* if it is near that limit. It runs as the only job of its process.
// - A job is a *suspect* if it was delivered so often that it may have caused the crashes of a job at risk. With a high
//   `maxAttempts`, it need not be at risk itself. It never starts next to a job that is.
// - Any other job may be a new culprit. If it arrives together with a job at risk, it lets that job take its turn first.
import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import { type Capabilities, QueuedJob } from '../../contract/index.js';
import { BoundedCache } from '../../internal/bounded-cache.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { sleep, unlessAborted, Wakeup } from '../../internal/time.js';
import type { JobRegistry } from '../../jobs/index.js';
import type { Feature, HeldDelivery, ReserveResult, Verdict } from '../../queue/index.js';
import type { Delivery } from '../delivery/delivery.js';
import { requeue, type RequeueOptions } from '../delivery/verdict.js';
import type { WorkerLog } from '../report/log.js';
import { attemptWithCrashes, usedAllowance } from './crash-limit.js';
import {
  crashesUntilRisk,
  LONGEST_WAIT_MS,
  longestDrainMs,
  type Neighbour,
  requeueDelaySeconds,
  turnOf,
} from './turns.js';

/** A job may run for hours, or wait for another job. After this long, only suspects are kept out of its process. */
const LONGEST_ALONE_MS = 60_000;
/** How long a suspect waits for the polls in flight, and how often it looks. */
const POLLS = { waitMs: 100, checkMs: 2 };
/**
 * Leases expire in the rhythm in which they began, so a job that was being fetched during one crash would be again during
 * the next. The first suspects of a process therefore start after a random pause.
 */
const JITTER = { longestMs: 500, suspects: 20 };
/** How long other jobs wait for a job at risk to read its records, which an outage of the state store can delay. */
const LONGEST_YIELD_MS = 1_000;
const MAX_REMEMBERED_JOBS = 10_000;

const MUST_RUN_ALONE = 'The job is near its crash limit, and waits for a worker in which it can run alone.';
const OTHER_RUNS_ALONE = 'Another job is near its crash limit, and must run alone in this process.';

/** What running alone needs of a worker. */
interface Worker {
  readonly options: { readonly crashAllowance: number; readonly maxAttempts: number };
  readonly capabilities: Capabilities;
  readonly log: WorkerLog;
  inSlots(): readonly Delivery[];
  unstarted(): readonly Delivery[];
  /** For a job that has no slot. Never rejects. */
  requeue(delivery: Delivery, reason: string, how: RequeueOptions): Promise<void>;
  /** Null unless the worker runs its fetch loop. */
  fetching(): Fetching | null;
}

interface Fetching {
  readonly isReserving: boolean;
  /** Resolves when no job can arrive, and the jobs without a slot are back in their queues. */
  suspend(reason: string): Promise<void>;
  resume(): void;
}

/** The time in which one job has the process. */
interface Turn {
  readonly delivery: Delivery;
  readonly suspended: Promise<unknown>;
  timer?: NodeJS.Timeout;
}

/** What the workers of one application share, because a crash ends them all. */
class SharedProcess {
  readonly workers = new Set<RunAlone>();
  readonly slotFreed = new Wakeup();
  /**
   * Since when each requeued job waits for its turn, by id and attempt. It is bounded, because this process does not learn
   * when another one has run the job.
   */
  readonly waitingSince = new BoundedCache<string, number>(MAX_REMEMBERED_JOBS);
  turn: Turn | null = null;
  /** A job has arrived that seems to be at risk, and it may not have asked for its turn yet. */
  expectsJobAtRisk = false;
  pausesLeft = JITTER.suspects;
}

const processes = new WeakMap<JobRegistry, SharedProcess>();

export class RunAlone implements Feature {
  readonly #worker: Worker;
  readonly #process: SharedProcess;
  readonly #crashesUntilRisk: number;

  /** The workers of one application have the same registry, and make room for each other. */
  constructor(registry: JobRegistry, worker: Worker) {
    this.#worker = worker;
    this.#process = processes.getOrInsertComputed(registry, () => new SharedProcess());
    // Making room must cost no attempt.
    this.#crashesUntilRisk = worker.capabilities.freeDeferral
      ? crashesUntilRisk(worker.options.crashAllowance)
      : Infinity;
  }

  /** Call when the worker's fetch loop exists. */
  join(stopped: AbortSignal): void {
    stopped.addEventListener('abort', () => this.#leave());
    this.#process.workers.add(this);
    if (this.#process.turn !== null) void this.#worker.fetching()?.suspend(OTHER_RUNS_ALONE);
  }

  #leave(): void {
    this.#process.workers.delete(this);
    for (const delivery of this.#worker.inSlots()) this.slotFreed(delivery);
  }

  /** Call with the jobs that have arrived together, before the first of them starts. */
  noteArrivals(items: readonly ReserveResult[]): void {
    for (const item of items)
      if (item instanceof QueuedJob && this.#seemsAtRisk(item)) this.#process.expectsJobAtRisk = true;
  }

  /** It comes after tracking and steps, which correct the attempts. */
  beforeRun(held: HeldDelivery): Promise<Verdict | undefined> | undefined {
    const delivery = held as Delivery;
    const { turn, workers, expectsJobAtRisk } = this.#process;
    if (turn === null && !expectsJobAtRisk && this.#attemptOf(delivery) <= this.#crashesUntilRisk)
      return undefined;
    if (!workers.has(this) || !this.#worker.capabilities.freeDeferral) return undefined;
    if (turn !== null) return this.#makeRoom(delivery, turn);
    if (this.#isAtRisk(delivery)) return this.#takeTurn(delivery);
    if (this.#isSuspect(delivery)) return this.#admitSuspect(delivery);
    // Two jobs that only seem to be at risk must not wait for each other.
    return expectsJobAtRisk && !this.#seemsAtRisk(delivery.job)
      ? this.#yieldToJobAtRisk(delivery)
      : undefined;
  }

  /** Where jobs throw, a suspect is probably a plain retry, whose backoff should be exact. */
  afterRun(_delivery: HeldDelivery, { action }: Verdict): undefined {
    if (action === 'retry') this.#process.pausesLeft = 0;
  }

  /**
   * Requeues a job at risk that arrives while a suspect runs, and returns whether it has. If the job first waited for a slot or
   * read its records, the suspect could crash the process meanwhile, and would do so again when both leases have expired.
   */
  keepFromSuspects(delivery: Delivery): boolean {
    if (!this.#isAtRisk(delivery) || !this.#neighbours().some(({ isSuspect }) => isSuspect)) return false;
    const waitedMs = this.#waitedMs(delivery);
    if (waitedMs >= LONGEST_WAIT_MS) return false;
    const how = { delaySeconds: requeueDelaySeconds(waitedMs), refundsStart: true } as const;
    void this.#worker.requeue(delivery, MUST_RUN_ALONE, how);
    return true;
  }

  slotFreed(delivery: Delivery): void {
    if (this.#process.turn === null) return;
    this.#process.slotFreed.wake();
    if (this.#process.turn.delivery === delivery) this.#endTurn();
  }

  /** It waits until the fetching has stopped, or the job would come straight back. */
  async #makeRoom(delivery: Delivery, { suspended }: Turn): Promise<Verdict> {
    await unlessAborted(suspended, delivery.signal);
    return requeue(new Error(OTHER_RUNS_ALONE), { delaySeconds: 0, refundsStart: true });
  }

  /** A job at risk may be later in the same poll, or on its way in another. A suspect could crash before it is seen. */
  async #admitSuspect(delivery: Delivery): Promise<Verdict | undefined> {
    // A rate has already counted the job. Its margin is shared by the pause, the wait for polls and the start itself.
    const allowedMs = delivery.startMarginMs / 3;
    if (this.#process.pausesLeft > 0) {
      this.#process.pausesLeft -= 1;
      await beforeStart(delivery, sleep(Math.ceil(Math.random() * Math.min(JITTER.longestMs, allowedMs))));
    }
    const isReserving = (): boolean => this.#workers.some((each) => each.#worker.fetching()?.isReserving);
    const deadline = performance.now() + Math.min(POLLS.waitMs, allowedMs);
    // The fetch loop takes one iteration to send its next poll.
    await nextEventLoopTurn();
    await nextEventLoopTurn();
    while (isReserving() && performance.now() < deadline) await sleep(POLLS.checkMs);
    if (this.#process.turn !== null) return this.#makeRoom(delivery, this.#process.turn);
    if (!this.#holdsJobAtRisk(({ state }) => state !== 'settled' && state !== 'abandoned')) return undefined;
    return this.#requeue(delivery, OTHER_RUNS_ALONE);
  }

  /**
   * A job at risk may be later in the same poll, or may still be claiming its status. If this job crashed the process meanwhile,
   * both leases would expire together, and the next poll would repeat that with the last attempt of the job at risk.
   */
  async #yieldToJobAtRisk(delivery: Delivery): Promise<Verdict | undefined> {
    const deadline = performance.now() + Math.min(LONGEST_YIELD_MS, delivery.startMarginMs / 3);
    const isDeciding = ({ slot, hasStarted, state }: Delivery): boolean =>
      slot >= 0 && !hasStarted && state !== 'settled';
    const wait = async (): Promise<void> => {
      await nextEventLoopTurn();
      while (
        this.#process.turn === null &&
        this.#seemingAtRisk().some(isDeciding) &&
        performance.now() < deadline
      )
        await sleep(POLLS.checkMs);
    };
    await beforeStart(delivery, wait());
    this.#process.expectsJobAtRisk = this.#seemingAtRisk().some(({ hasStarted }) => !hasStarted);
    return this.#process.turn === null ? undefined : this.#makeRoom(delivery, this.#process.turn);
  }

  async #takeTurn(delivery: Delivery): Promise<Verdict | undefined> {
    if (this.#holdsJobAtRisk(({ state }) => state === 'running'))
      return this.#requeue(delivery, MUST_RUN_ALONE);
    const waitedMs = this.#waitedMs(delivery);
    const attemptsLeft = this.#worker.options.crashAllowance - this.#crashesOf(delivery);
    const how = turnOf({ neighbours: this.#neighbours(), waitedMs, isLastAttempt: attemptsLeft === 0 });
    if (how === 'requeue') return this.#requeue(delivery, MUST_RUN_ALONE);

    const suspended = Promise.all(
      this.#workers.map((each) => each.#worker.fetching()?.suspend(OTHER_RUNS_ALONE)),
    );
    const turn: Turn = (this.#process.turn = { delivery, suspended });
    const isAlone = await beforeStart(delivery, this.#drain(turn, longestDrainMs(waitedMs)));
    if (isAlone === null || (!isAlone && how === 'drain')) return this.#requeue(delivery, MUST_RUN_ALONE);

    turn.timer = inCleanContext(() => setTimeout(() => this.#endTurn(), LONGEST_ALONE_MS).unref());
    const neighbours = this.#neighbours().length;
    this.#worker.log.job('warn', 'job.runs-alone', delivery.job, null, { attemptsLeft, neighbours });
    return undefined;
  }

  /** Returns whether the other jobs have left the process in time. */
  async #drain(turn: Turn, longestMs: number): Promise<boolean> {
    const isOther = (each: Delivery): boolean => each !== turn.delivery && each.state !== 'abandoned';
    await turn.suspended;
    const deadline = performance.now() + longestMs;
    while (this.#workers.some((each) => each.#worker.inSlots().some(isOther))) {
      if (performance.now() >= deadline || this.#process.turn !== turn) return false;
      await this.#process.slotFreed.wait(Math.ceil(deadline - performance.now()));
    }
    return true;
  }

  #endTurn(): void {
    clearTimeout(this.#process.turn?.timer);
    this.#process.turn = null;
    for (const each of this.#workers) each.#worker.fetching()?.resume();
  }

  #requeue(delivery: Delivery, reason: string): Verdict {
    return requeue(new Error(reason), {
      delaySeconds: requeueDelaySeconds(this.#waitedMs(delivery)),
      refundsStart: true,
    });
  }

  /** The first call for an attempt starts its clock. */
  #waitedMs(delivery: Delivery): number {
    const { waitingSince } = this.#process;
    const key = `${delivery.job.id}/${this.#attemptOf(delivery)}`;
    const since = waitingSince.get(key) ?? performance.now();
    waitingSince.set(key, since);
    return performance.now() - since;
  }

  get #workers(): RunAlone[] {
    return [...this.#process.workers];
  }

  #neighbours(): Neighbour[] {
    return this.#workers.flatMap((worker) =>
      worker.#worker
        .inSlots()
        .filter(({ state }) => state === 'running')
        .map((each) => ({ runningMs: each.durationMs, isSuspect: worker.#isSuspect(each) })),
    );
  }

  #holdsJobAtRisk(matches: (delivery: Delivery) => boolean): boolean {
    return this.#workers.some((worker) =>
      [...worker.#worker.inSlots(), ...worker.#worker.unstarted()].some(
        (each) => matches(each) && worker.#isAtRisk(each),
      ),
    );
  }

  #seemingAtRisk(): Delivery[] {
    return this.#workers.flatMap((worker) =>
      [...worker.#worker.inSlots(), ...worker.#worker.unstarted()].filter(({ job }) =>
        worker.#seemsAtRisk(job),
      ),
    );
  }

  /** What the message alone says. The job's status and steps can correct that. */
  #seemsAtRisk({ attempts, crashes = 0, maxAttempts }: QueuedJob): boolean {
    const limits = { maxAttempts: maxAttempts ?? this.#worker.options.maxAttempts, excusedAttempts: 0 };
    return usedAllowance(limits, attempts + crashes) >= this.#crashesUntilRisk;
  }

  #attemptOf({ job }: Delivery): number {
    return attemptWithCrashes(job, this.#worker.capabilities, this.#worker.options.crashAllowance) ?? 1;
  }

  #crashesOf(delivery: Delivery): number {
    return usedAllowance(delivery, this.#attemptOf(delivery));
  }

  #isAtRisk(delivery: Delivery): boolean {
    return this.#crashesOf(delivery) >= this.#crashesUntilRisk;
  }

  /** An isolated job cannot crash the worker. */
  #isSuspect(delivery: Delivery): boolean {
    return delivery.isolated === null && this.#attemptOf(delivery) > this.#crashesUntilRisk;
  }
}

/** Waits without using up the job's lease or adding to its duration. Returns null if its signal aborts. */
async function beforeStart<T>(delivery: Delivery, wait: Promise<T>): Promise<T | null> {
  delivery.keepLease();
  const result = await unlessAborted(wait, delivery.signal);
  delivery.takeSlot(performance.now());
  await delivery.lease?.restore();
  return result;
}
