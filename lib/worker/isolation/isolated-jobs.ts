import { JobSucceeded } from '../../events/index.js';
import type { Delivery, DeliveryContext } from '../delivery/delivery.js';
import { type RequeueOptions, wasRequeued } from '../delivery/verdict.js';
import { PrefetchWindow } from '../fetch/prefetch.js';
import type { Slots } from '../fetch/slots.js';
import { jobsOn, type WorkerOptions } from '../options.js';
import type { WorkerLog } from '../report/log.js';
import type { ChildPool, PoolUser } from './child-pool.js';
import { IsolatedRun } from './isolated-run.js';
import { RatedStarts } from './rated-starts.js';

/** How long a job waits for a child before it is requeued for other workers. */
const WAIT_MS = {
  first: 4_000,
  /** The job has come back, so no other worker seems to be idle. */
  again: 20_000,
  /** The wait counts towards the broker's own timeout, so not even a boot prolongs it. */
  withoutLease: 1_000,
  /** The requeue spends an attempt. */
  costly: 900_000,
};

interface Actions {
  readonly slots: Slots;
  /** The jobs that have no slot yet. */
  waiting(): readonly Delivery[];
  /** Called when waiting jobs must leave. */
  expire(): void;
  /** Makes the polls and consumers follow `limitOf()`. */
  restartFetching(): void;
}

/**
 * The isolated jobs of one worker. Such a job gets its slot only together with a child. Until then it stays in the waiting
 * area, where it has no timeout, and counts only against its own queue.
 */
export class IsolatedJobs implements PoolUser {
  readonly log: WorkerLog;
  readonly pool: ChildPool;
  readonly options: WorkerOptions;
  readonly copiesResult: boolean;
  readonly #context: DeliveryContext;
  readonly #actions: Actions;
  readonly #rated: RatedStarts;
  /** How many jobs may wait for a child because the children finish their jobs quickly. */
  readonly #window: PrefetchWindow;
  /** The queues that have lately delivered isolated jobs. Fetching from the others costs nothing extra. */
  readonly #queues = new Map<string, { hasOtherJobs: boolean }>();
  /** No child could boot when the pool last changed. */
  #isInOutage = false;

  /** Returns null if no job needs a child. The worker uses the pool until `stopped` aborts. */
  static of(context: DeliveryContext, stopped: AbortSignal, actions: Actions): IsolatedJobs | null {
    const { children: pool, registry } = context;
    if (pool === undefined || !registry.definitions().some(({ isolated }) => isolated)) return null;
    const jobs = new IsolatedJobs(pool, context, actions);
    pool.users.add(jobs);
    stopped.addEventListener('abort', () => {
      pool.users.delete(jobs);
      jobs.#rated.releaseChildren();
    });
    return jobs;
  }

  private constructor(pool: ChildPool, context: DeliveryContext, actions: Actions) {
    this.pool = pool;
    this.log = context.log;
    this.options = context.options;
    this.copiesResult = context.listeners.some(({ events }) => events.includes(JobSucceeded));
    this.#context = context;
    this.#actions = actions;
    this.#rated = new RatedStarts(context.connection.backend, pool);
    this.#window = new PrefetchWindow({ prefetch: Infinity, concurrency: pool.maxProcesses });
  }

  /** Call for each job that has joined the waiting area. */
  received(delivery: Delivery): void {
    if (!isIsolated(delivery)) {
      const known = this.#queues.size === 0 ? undefined : this.#queues.get(delivery.job.queue);
      if (known !== undefined) known.hasOtherJobs = true;
      return;
    }
    if (!this.#queues.has(delivery.job.queue)) this.#addQueue(delivery.job.queue);
    if (delivery.isolated !== null || delivery.state !== 'reserved') return;
    delivery.keepLease();
    this.#rated.noteWait(delivery);
    this.pool.grow();
  }

  /**
   * How many jobs of the queue the worker may hold, or undefined if its slots alone decide that. Slow jobs beyond the
   * number of children are left to other workers, unless jobs that need no child may be behind them.
   */
  limitOf(queue: string): number | undefined {
    const known = this.#queues.get(queue);
    const { queues, queuesTakeTurns, concurrency } = this.options;
    // With a child for each slot, jobs wait only for a boot, which matters only to other queues.
    const needsNoLimit = queues.length === 1 && concurrency <= this.pool.maxProcesses && !this.#isInOutage;
    if (known === undefined || needsNoLimit) return undefined;
    if (known.hasOtherJobs) return Infinity;
    if (this.pool.outageSeconds > 0) return 0;
    // A free child goes to a job that is already here. So a queue keeps its priority only if its next jobs are here too.
    const precedesOthers = !queuesTakeTurns && queues.findLast((each) => this.#queues.has(each)) !== queue;
    return this.pool.maxProcesses * (precedesOthers ? 2 : 1) + this.#window.size;
  }

  lacksChild(delivery: Delivery, now: number): boolean {
    return isIsolated(delivery) && !this.pool.hasIdleChild && !this.#rated.hasChildFor(delivery, now);
  }

  /** Call when it is a job's turn. If it must be requeued for its rate instead, this returns a test for the jobs that leave. */
  yieldToRate(delivery: Delivery, now: number): ((each: Delivery) => boolean) | undefined {
    if (!isIsolated(delivery)) return undefined;
    if (this.#rated.givesWay(delivery, now)) return (each) => each === delivery;
    if (!this.#rated.isLate(delivery, now)) return undefined;
    this.#rated.keepChildFor(delivery, now);
    const { queue } = delivery.job;
    if (this.limitOf(queue) === Infinity) return (each) => each === delivery;
    // The other late jobs count towards `limitOf()`, and could keep the worker from fetching this one again.
    return (each) => each.job.queue === queue && this.#rated.isLate(each, now);
  }

  /** When a job that still waits goes back to its queue. It is undefined if the job is not isolated. */
  leavesAt(delivery: Delivery, isRequeueFree: boolean): number | undefined {
    if (!isIsolated(delivery)) return undefined;
    const { startedAt, lease, job } = delivery;
    if (!isRequeueFree) return startedAt + WAIT_MS.costly;
    if (this.pool.outageSeconds > 0) return startedAt;
    if (lease === null) return startedAt + WAIT_MS.withoutLease;
    const { booting } = this.pool;
    const expectsChild =
      booting > 0 && this.#actions.waiting().filter(isIsolated).indexOf(delivery) < booting;
    if (expectsChild) return performance.now() + WAIT_MS.first;
    return startedAt + (wasRequeued(job) ? WAIT_MS.again : WAIT_MS.first);
  }

  /** While no child can boot, a delay lets the other jobs of the queue pass. It is undefined if the job is not isolated. */
  requeueOptionsOf(delivery: Delivery): RequeueOptions | undefined {
    if (!isIsolated(delivery)) return undefined;
    // Without a lease, a job is requeued every second while its child boots.
    const isRoutine = delivery.lease === null && this.pool.booting > 0;
    return { delaySeconds: this.pool.outageSeconds, refundsStart: true, isRoutine };
  }

  get hasJustStartedJobs(): boolean {
    return this.#queues.size > 0 && this.#window.size > 0;
  }

  isFull(): boolean {
    return this.#actions.slots.free <= 0;
  }

  /** Call when a job gets its slot. */
  start(delivery: Delivery, now: number): void {
    if (!isIsolated(delivery)) return;
    const child = this.#rated.takeChildFor(delivery, now) ?? this.pool.take();
    delivery.isolated = new IsolatedRun(delivery, this, child);
    this.#window.countStart(delivery.startedAt);
  }

  waiting(): number {
    return this.#queues.size === 0 ? 0 : this.#actions.waiting().filter(isIsolated).length;
  }

  onPoolChanged(): void {
    if (this.#queues.size === 0) return;
    const wasInOutage = this.#isInOutage;
    this.#isInOutage = this.pool.outageSeconds > 0;
    if (this.#isInOutage !== wasInOutage) this.#actions.restartFetching();
    if (this.#isInOutage) this.#actions.expire();
    this.#actions.slots.wake();
    if (!this.pool.isUnused || this.waiting() > 0) return;
    this.#queues.clear();
    this.#actions.restartFetching();
  }

  #addQueue(name: string): void {
    const { registry, connection } = this.#context;
    const jobs = jobsOn(registry, connection.name, this.options.defaultConnection).filter(
      ({ queue }) => queue === name,
    );
    this.#queues.set(name, { hasOtherJobs: jobs.some(({ isolated }) => isolated === undefined) });
    this.#actions.restartFetching();
  }
}

function isIsolated({ definition }: Delivery): boolean {
  return definition?.isolated !== undefined;
}
