import { setMaxListeners } from 'node:events';
import {
  DecodingDefectException,
  hasDeadLetters,
  type MalformedJobSettledException,
  QueuedJob,
} from '../contract/index.js';
import { inCleanContext } from '../internal/clean-context.js';
import { endsWithin, LONGEST_TIMER_MS } from '../internal/deadline.js';
import { InFlight } from '../internal/in-flight.js';
import type { JobOwner } from '../jobs/index.js';
import { byHook, TelemetryGuard } from '../queue/index.js';
import { Chunks } from './chunks/chunks.js';
import { warnOfChunksUnderRates } from './chunks/rate-warning.js';
import { RunAlone } from './crashes/run-alone.js';
import { Delivery, type DeliveryContext } from './delivery/delivery.js';
import { Postponements } from './delivery/postponements.js';
import { Redeliveries } from './delivery/redeliveries.js';
import { SettlementSender } from './delivery/settlement.js';
import type { RequeueOptions } from './delivery/verdict.js';
import { Watchdog } from './delivery/watchdog.js';
import { FetchLoop, resultOfError } from './fetch/fetch-loop.js';
import { whyNoPrefetch } from './fetch/prefetch.js';
import { RunLimits } from './fetch/run-limits.js';
import { SKIMMING_PREFETCH, Skimming } from './fetch/skimming.js';
import { Slots } from './fetch/slots.js';
import type { FetchContext } from './fetch/source.js';
import { WaitingArea } from './fetch/waiting-area.js';
import type { WorkerStatus } from './health-server.js';
import { runPeriodicTask } from './hooks/periodic-task.js';
import { ReadOnlyServers } from './hooks/read-only-servers.js';
import { workerFeatures } from './hooks/worker-features.js';
import { IsolatedJobs } from './isolation/isolated-jobs.js';
import type {
  LiveOptions,
  WorkerContext,
  WorkerDependencies,
  WorkerOptions,
  WorkerResult,
} from './options.js';
import { endOwners, ownersOf } from './report/job-owners.js';
import { errorFields, WorkerLog } from './report/log.js';
import { Reporter } from './report/reporter.js';

/** How long a forced stop waits for the aborted handlers, and then for the backend to requeue the remaining jobs. */
const FORCED_STOP_WAIT_MS = 1_000;

const FORCED_TO_STOP = 'The worker was forced to stop.';
const SKIMMED = 'The job was fetched with jobs that the worker cannot run, and has no slot.';
const ABANDONED =
  'are held by handlers that ignore their timeout. Restart the worker, and make those handlers pass ' +
  'delivery.signal to the calls that they await';

/**
 * Runs the jobs of one connection. `run()` is the loop of a worker. `processNext()` handles a single job, for the test
 * helpers.
 */
export class QueueWorker {
  readonly #context: DeliveryContext;
  /** All parts of the worker share this object, and see a change in it. */
  readonly #options: WorkerOptions;
  readonly #wantedPrefetch: number;
  /** The prefetch in effect while the worker does not skim. */
  #ownPrefetch: number;
  readonly #skimming: Skimming;
  readonly #chunks: Chunks;
  readonly #alone: RunAlone;
  readonly #readOnly: ReadOnlyServers;
  readonly #log: WorkerLog;
  readonly #slots: Slots;
  readonly #watchdog: Watchdog;
  /** Work without a slot that a stop also waits for: reports of malformed items, and requeues. */
  readonly #background = new InFlight();
  /** Aborts when the worker stops fetching. */
  readonly #stopping: AbortController;
  /** Aborts when `run()` resolves. */
  readonly #stopped = new AbortController();
  #received = 0;
  #waiting: WaitingArea | null = null;
  #fetchLoop: FetchLoop | null = null;
  #result: Promise<WorkerResult> | null = null;
  /** The result of the first error that stopped the worker. */
  #failure: WorkerResult | null = null;
  #stopObserving: (() => void) | undefined;
  #shutdownTimer: NodeJS.Timeout | undefined;
  #forcedStop: Promise<void> | null = null;
  /** No job may start any more. */
  #isEndingEarly = false;
  /** Ends the run while handlers are still running. */
  readonly #earlyResult = Promise.withResolvers<WorkerResult>();

  constructor(dependencies: WorkerDependencies, given: WorkerOptions) {
    const { connection, registry, logger, telemetry } = dependencies;
    const { backend } = connection;
    const log = new WorkerLog(logger, connection.name, given.name);
    const options = { ...given };
    this.#wantedPrefetch = this.#ownPrefetch = given.prefetch ?? 0;
    this.#options = options;
    this.#log = log;
    this.#stopping = dependencies.stopping ?? new AbortController();
    // Each queue with limits listens to both, and each poll that waits listens to the first.
    setMaxListeners(0, this.#stopping.signal, this.#stopped.signal);
    this.#slots = new Slots(backend, options);
    this.#chunks = this.#createChunks(dependencies);
    const held = (): readonly Delivery[] => this.#slots.all().concat(this.#unstarted());
    this.#watchdog = new Watchdog(held, log);
    const redeliveries = new Redeliveries(held);
    const unstarted = (): readonly Delivery[] => this.#unstarted();
    this.#alone = new RunAlone(registry, {
      options,
      log,
      capabilities: backend.capabilities,
      inSlots: () => this.#slots.all(),
      unstarted,
      requeue: this.#requeueUnstarted,
      fetching: () => this.#fetchLoop,
    });
    const reporter = new Reporter(dependencies, options.name, log);
    this.#skimming = new Skimming(connection.receiver.backlogs, () => void this.#followSkimming());
    const postponements = new Postponements(connection, options, this.#slots, this.#skimming);
    const shared = { options, log, reporter, postponements };
    const worker: WorkerContext = {
      ...dependencies,
      ...shared,
      stopping: this.#stopping.signal,
      stopped: this.#stopped.signal,
      isShuttingDown: () => this.#shutdownTimer !== undefined,
      running: () => this.#slots.all(),
    };
    const parts = { alone: this.#alone, chunks: this.#chunks, slots: this.#slots, redeliveries, unstarted };
    this.#readOnly = new ReadOnlyServers(connection, worker, () => Boolean(this.#fetchLoop?.outage));
    const features = [...workerFeatures(dependencies, worker, parts), this.#readOnly];
    this.#context = {
      ...dependencies,
      ...shared,
      features,
      having: byHook(features),
      telemetry: new TelemetryGuard(telemetry, connection.name, (...args) => log.observerFailed(...args)),
      sender: new SettlementSender(connection, log, options.name),
      redeliveries,
      watchdog: this.#watchdog,
      slots: this.#slots,
      onAbandoned: () => this.#checkAbandoned(),
      onInternalError: (error) => this.#fail('storing the outcome of a job caused an internal error', error),
    };
    this.#setPrefetch();
    warnOfChunksUnderRates(dependencies, options, log);
  }

  /** For health checks. */
  get status(): WorkerStatus {
    const loop = this.stopping ? null : this.#fetchLoop;
    return {
      sinceLastTurnMs: loop?.sinceLastIterationMs ?? 0,
      pollTimeoutSeconds: this.#options.pollTimeoutSeconds,
      reached: loop?.isReachable === true && this.#readOnly.outage === undefined,
      stopping: this.stopping,
      running: this.#slots.size,
      jobs: this.#slots.jobs(),
    };
  }

  /** @internal A job may have left its queue for this worker, and not have started yet. */
  get expectsJobs(): boolean {
    return this.#fetchLoop?.expectsJobs ?? false;
  }

  /** @internal Why the worker cannot fetch jobs, while it waits for its server. */
  get outage(): Error | undefined {
    return this.#fetchLoop?.outage ?? this.#readOnly.outage;
  }

  /** @internal The jobs that have a slot. */
  get running(): readonly JobOwner[] {
    return this.#slots.all();
  }

  /** @internal How many jobs the worker has fetched. */
  get received(): number {
    return this.#received;
  }

  /** @internal The worker reaches its server and has no work. An abandoned handler does not count, as it may never end. */
  get isIdle(): boolean {
    const runsJobs = this.#slots.all().some(({ state }) => state !== 'abandoned');
    const hasWork = runsJobs || this.#unstarted().length > 0 || this.#context.connection.timers.isFiring;
    return !hasWork && this.status.reached;
  }

  /** Whether the worker has stopped fetching jobs. */
  get stopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  /**
   * Handles at most one job or malformed item, and returns whether there was one. Waits up to `timeoutSeconds` for it.
   * It waits for the handler even after a timeout. After `stop()` it returns false.
   *
   * It rejects if the poll fails or on an internal error, but never with the job's error.
   */
  async processNext(timeoutSeconds: number, queues = this.#options.queues): Promise<boolean> {
    const { connection, redeliveries } = this.#context;
    connection.assertDelivers();
    if (hasDeadLetters(connection.backend)) await connection.backend.requireDeadLetterQueues(queues);
    const { items, requestedAt } = await connection.receiver.poll(queues, {
      limit: 1,
      timeoutMs: timeoutSeconds * 1_000,
      signal: this.#stopping.signal,
      beforeFetch: this.#watchdog.beforeFetch,
    });
    const [item] = items;
    if (item === undefined) return false;
    if (item instanceof DecodingDefectException) throw item;
    if (!(item instanceof QueuedJob)) await this.#reportMalformed(item);
    else if (!redeliveries.handOver(item, requestedAt)) await this.#deliver(this.#receive(item, requestedAt));
    await this.#finish();
    return true;
  }

  /**
   * Runs up to `concurrency` jobs at a time until the worker stops, and resolves when they have ended. Further calls return
   * the same promise. It rejects only for a backend that does not deliver jobs.
   */
  run(): Promise<WorkerResult> {
    return (this.#result ??= inCleanContext(() => this.#run()));
  }

  /** Interrupts no job. Once it has resolved, no job starts that the new options do not allow. */
  async change(changes: LiveOptions): Promise<void> {
    const { backend } = this.#context.connection;
    // The backend skips a queue that fails this check, and reports it.
    if (hasDeadLetters(backend)) backend.requireDeadLetterQueues(changes.queues).catch(() => undefined);
    const apply = (): void => {
      Object.assign(this.#options, changes);
      this.#slots.resized();
      this.#setPrefetch();
      if (this.#fetchLoop === null || this.stopping) return;
      const { queues, concurrency, isPaused: paused = false } = changes;
      this.#log.worker('log', 'worker.changed', { queues, concurrency, paused });
      this.#observeQueues();
    };
    if (this.#fetchLoop === null) return apply();
    await this.#fetchLoop.restart(apply);
    await this.#fetchLoop.releaseSurplus();
    if (this.#slots.abandoned > 0) this.#checkAbandoned();
  }

  /** Lets the running jobs finish, however long they take. */
  stopFetching(): void {
    this.#stopping.abort();
  }

  /** Stops fetching and lets the running jobs finish. After the timeout, the stop is forced. */
  stop(forcedInSeconds = this.#options.shutdownTimeoutSeconds): void {
    // This starts the partial chunks, which the log must list too.
    this.#stopping.abort();
    const isFirst = this.#shutdownTimer === undefined && this.#forcedStop === null;
    if (isFirst && this.#slots.size > 0 && !this.#stopped.signal.aborted) {
      this.#log.worker('log', 'worker.draining', { running: this.#slots.jobs(), forcedInSeconds });
    }
    this.#startShutdownTimer(forcedInSeconds);
  }

  /**
   * Aborts the signals of running jobs, waits a second, and requeues those that still run. `run()` then resolves with exit
   * code 1. The result of a handler that ends later is ignored. Further calls return the same promise.
   */
  forceStop(): Promise<void> {
    return (this.#forcedStop ??= this.#force());
  }

  #createChunks(dependencies: WorkerDependencies): Chunks {
    return new Chunks(dependencies, this.#options, this.#slots, {
      run: (delivery) => this.#deliver(delivery).catch(this.#context.onInternalError),
      requeue: this.#requeueUnstarted,
      requeueWaiting: async (reason, matches) => this.#waiting?.requeue(reason, matches),
      restartFetching: async () => this.#fetchLoop?.restart(() => this.#setPrefetch()),
      inOwnContext: (work, members) => this.#inContextOf(members, work),
    });
  }

  /** The jobs that wait for a slot or for their chunk to fill. */
  #unstarted(): readonly Delivery[] {
    return this.#chunks.all().concat(this.#waiting?.all() ?? []);
  }

  #setPrefetch(): void {
    const options = this.#options;
    const reason = this.#whyNoPrefetch();
    if (reason !== null && this.#ownPrefetch > 0) this.#log.worker('warn', 'worker.prefetch-off', { reason });
    this.#ownPrefetch = reason === null ? this.#wantedPrefetch : 0;
    const skimmed = this.#skimming.isOn && this.#maySkim ? SKIMMING_PREFETCH : 0;
    Object.assign(options, { prefetch: Math.max(this.#ownPrefetch, skimmed) });
  }

  #whyNoPrefetch({ briefly = false } = {}): string | null {
    const hasChunks = (queue: string): boolean => this.#chunks.queue(queue) !== undefined;
    return whyNoPrefetch(this.#context.connection, this.#options, hasChunks, briefly);
  }

  /** Without a crash allowance, one crash would fail the prefetched jobs. */
  get #maySkim(): boolean {
    return this.#options.crashAllowance > 0 && this.#whyNoPrefetch({ briefly: true }) === null;
  }

  async #followSkimming(): Promise<void> {
    if (this.#fetchLoop === null || this.stopping || !this.#maySkim) return;
    await this.#fetchLoop.restart(() => this.#setPrefetch());
    if (!this.#options.prefetch) await this.#waiting?.requeue(SKIMMED, () => true);
  }

  #observeQueues(): void {
    this.#stopObserving?.();
    this.#stopObserving = this.#context.telemetry.startWorker(this.#context.connection, this.#options.queues);
  }

  async #run(): Promise<WorkerResult> {
    const { connection, sender } = this.#context;
    connection.assertDelivers();
    this.#observeQueues();
    const drained = await Promise.race([this.#fetchAndDrain(), this.#earlyResult.promise]);
    // A forced stop stays forced, even if all the aborted handlers ended in time.
    const result = this.#forcedStop === null ? drained : await this.#earlyResult.promise;
    this.#stopped.abort();
    this.#stopObserving?.();
    this.#stopping.abort();
    this.#watchdog.stop();
    sender.stop();
    clearTimeout(this.#shutdownTimer);
    const { exitCode, reason, error } = result;
    const details = error === undefined ? {} : errorFields(error);
    this.#log.worker(exitCode === 0 ? 'log' : 'error', 'worker.stopped', { exitCode, reason, ...details });
    return result;
  }

  async #fetchAndDrain(): Promise<WorkerResult> {
    const { connection, options, features, postponements, redeliveries } = this.#context;
    const limits = new RunLimits(options, postponements.pace);
    const isolated = IsolatedJobs.of(this.#context, this.#stopped.signal, {
      waiting: () => waiting.all(),
      expire: () => waiting.expire(),
      slots: this.#slots,
      restartFetching: () => void this.#fetchLoop?.restart(),
    });
    const parts = { options, isolated, slots: this.#slots, chunks: this.#chunks, alone: this.#alone };
    const waiting: WaitingArea = new WaitingArea(
      { ...parts, backend: connection.backend },
      {
        run: (delivery) => {
          limits.take();
          this.#deliver(delivery).catch(this.#context.onInternalError);
        },
        requeue: this.#requeueUnstarted,
      },
    );
    const context: FetchContext = {
      ...parts,
      connection,
      limits,
      pace: postponements.pace,
      skimming: this.#skimming,
      waiting,
      features,
      signal: this.#stopping.signal,
      beforeFetch: this.#watchdog.beforeFetch,
      start: (item, reservedAt, onFree) => {
        if (item instanceof QueuedJob) {
          if (redeliveries.handOver(item, reservedAt)) return onFree?.();
          const delivery = this.#receive(item, reservedAt, onFree);
          const mayGather = limits.remaining > 0 && !this.#isEndingEarly;
          if (mayGather && this.#chunks.add(delivery)) return limits.take();
          return this.#alone.keepFromSuspects(delivery) ? undefined : waiting.add(delivery);
        }
        limits.take();
        onFree?.();
        // An internal error stops the worker, but the rest of its batch still runs.
        if (item instanceof DecodingDefectException) this.#fail('the decoder had an internal error', item);
        else void this.#background.track(this.#reportMalformed(item));
      },
    };
    this.#waiting = waiting;
    this.#fetchLoop = new FetchLoop(context, this.#log);
    this.#alone.join(this.#stopped.signal);
    const result = await this.#fetchLoop.run(() => this.#onConnected());
    this.#stopping.abort();
    // Handlers that ignored their timeout may never end.
    if (this.#slots.abandoned > 0) this.#startShutdownTimer();
    await this.#idle();
    await this.#fetchLoop.closeLimits();
    return this.#failure ?? result;
  }

  #onConnected(): void {
    const { connection, features } = this.#context;
    const { queues, concurrency } = this.#options;
    this.#log.worker('log', 'worker.started', { queues, concurrency, ...connection.keyring.report });
    for (const feature of features) {
      if (feature.whileFetching) void this.#background.track(feature.whileFetching(this.#stopping.signal));
      void runPeriodicTask(feature, this.#stopped.signal, this.#log);
    }
  }

  #receive(job: QueuedJob, reservedAt: number, onFree?: () => void): Delivery {
    const delivery = new Delivery(this.#context, job, reservedAt);
    delivery.onFree = onFree;
    this.#received += 1;
    if (delivery.definition !== null) this.#context.postponements.pace.received(job);
    this.#watchdog.watch(delivery);
    return delivery;
  }

  async #deliver(delivery: Delivery): Promise<void> {
    this.#slots.add(delivery);
    const owners = ownersOf([delivery]);
    try {
      // A job that was reserved during a forced stop does not start.
      if (!this.#isEndingEarly) await this.#inOwnContext(() => delivery.run(), owners);
      else await this.#inOwnContext(() => delivery.requeue(new Error(FORCED_TO_STOP)));
    } finally {
      endOwners(owners);
      delivery.isolated?.release();
      this.#slots.remove(delivery);
      this.#alone.slotFreed(delivery);
    }
  }

  #reportMalformed(error: MalformedJobSettledException): Promise<void> {
    return this.#inOwnContext(() => {
      this.#context.telemetry.malformed(error);
      return this.#context.reporter.malformed(error);
    });
  }

  readonly #requeueUnstarted = (delivery: Delivery, reason: string, how?: RequeueOptions): Promise<void> => {
    delivery.onFree?.();
    return this.#background.track(this.#requeue(delivery, reason, how));
  };

  async #requeue(delivery: Delivery, reason: string, how?: RequeueOptions): Promise<void> {
    try {
      await this.#inOwnContext(() => delivery.requeue(new Error(reason), how));
    } catch (error) {
      this.#fail('a job could not be requeued', error);
    }
  }

  /** A job must not see the `AsyncLocalStorage` stores of another job or of a request. */
  #inOwnContext<T>(work: () => T, owners?: readonly JobOwner[]): T {
    const { inContext } = this.#context;
    return inCleanContext(inContext === undefined ? work : () => inContext(work), owners);
  }

  #inContextOf(chunk: readonly Delivery[], work: () => Promise<void>): Promise<void> {
    const owners = ownersOf(chunk);
    return this.#inOwnContext(work, owners).finally(() => endOwners(owners));
  }

  async #idle(): Promise<void> {
    await this.#slots.empty(() => this.#chunks.hasReady);
    await this.#finish();
  }

  /** Requeues the jobs that still wait for a child, and lets the features finish. */
  async #finish(): Promise<void> {
    this.#waiting?.close('requeue');
    await this.#waiting?.requeuesEnded();
    await this.#background.ended();
    await Promise.all(this.#context.features.map((feature) => feature.beforeStop?.()));
  }

  #fail(reason: string, error: unknown): void {
    this.#failure ??= resultOfError(error, reason);
    this.#log.worker('error', 'worker.defect', { reason, ...errorFields(error) });
    this.#stopping.abort();
  }

  /** A worker whose slots are all held by abandoned handlers cannot work, so it ends. The same goes for one queue's slots. */
  #checkAbandoned(): void {
    const queue = this.#slots.abandonedQueue();
    const { areAllAbandoned } = this.#slots;
    // After a lower concurrency, other jobs may still be running.
    if (
      areAllAbandoned &&
      this.#slots.all().every((each) => each.state === 'abandoned' || each.hasFreedSlot)
    ) {
      this.#stopping.abort();
      void this.#requeueArrivals(() => this.#finish()).then(() => {
        this.#earlyResult.resolve(this.#failure ?? { exitCode: 1, reason: `all slots ${ABANDONED}` });
      });
    } else if (areAllAbandoned || queue !== undefined) {
      const slots = areAllAbandoned ? 'all slots' : `all slots of the queue "${queue}"`;
      this.#failure ??= { exitCode: 1, reason: `${slots} ${ABANDONED}` };
      this.stop();
    } else if (this.stopping) {
      this.#startShutdownTimer();
    }
  }

  #startShutdownTimer(seconds = this.#options.shutdownTimeoutSeconds): void {
    if (this.#result === null || this.#stopped.signal.aborted) return;
    const timeoutMs = Math.min(seconds * 1_000, LONGEST_TIMER_MS);
    this.#shutdownTimer ??= setTimeout(() => void this.forceStop(), timeoutMs);
  }

  async #force(): Promise<void> {
    this.#isEndingEarly = true;
    this.#stopping.abort();
    this.#context.sender.stop();
    const error = new Error(FORCED_TO_STOP);
    for (const delivery of this.#slots.all()) delivery.stop(error);
    await this.#requeueArrivals(() => this.#idle());
    const left = this.#slots.all();
    const requeues = left.map((delivery) => this.#requeue(delivery, FORCED_TO_STOP));
    const finishing = Promise.all(requeues).then(() => (left.length > 0 ? this.#finish() : undefined));
    await endsWithin(FORCED_STOP_WAIT_MS, finishing);
    const ignored = left.length === 0 ? '' : `, and ${left.length} of its handlers ignored the abort signal`;
    this.#earlyResult.resolve(this.#failure ?? { exitCode: 1, reason: `it was forced to stop${ignored}` });
  }

  /** Requeues the jobs that a broker pushed and that have not started, then waits for `rest`. The wait is bounded. */
  async #requeueArrivals(rest: () => Promise<void>): Promise<void> {
    this.#isEndingEarly = true;
    void this.#chunks.requeueReady(FORCED_TO_STOP, () => true);
    await endsWithin(FORCED_STOP_WAIT_MS, Promise.resolve(this.#fetchLoop?.requeueArrivals()).then(rest));
  }
}
