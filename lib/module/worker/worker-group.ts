import { QueueConfigurationException } from '../../contract/index.js';
import { isIsolatedProcess, StopSignal, type WorkerResult, type WorkerStatus } from '../../worker/index.js';
import { buildWorker, type WorkerHost, type WorkerPlan } from './build-worker.js';
import { checkDeadLetters } from './dead-letter-check.js';
import type { NestWorkerLogger } from './default-logger.js';
import { ManagedWorker } from './running-worker.js';
import type { UnmanagedStop } from './unmanaged-workers.js';

/** All workers of one application: those of its options or flags, and those that `QueueWorkers` has started. */
export class WorkerGroup {
  readonly host: WorkerHost;
  readonly stopSignal = new StopSignal();
  /** False under `recordQueues()` and in a child, where a worker accepts every call but takes no job. */
  runsJobs = !isIsolatedProcess();
  /** A worker was started, or the option says that this process has none. */
  isConfigured = false;
  /** Called when a worker has ended with a failure. */
  onFailure: (() => void) | undefined;
  /** In a worker process, the workers of the BullMQ classes stop with this group. */
  unmanaged: UnmanagedStop | undefined;
  readonly #logger: NestWorkerLogger;
  readonly #workers = new Set<ManagedWorker>();
  /** A failure counts until the application calls `stop()` on that worker. */
  readonly #failures = new Map<ManagedWorker, WorkerResult>();
  #phase: 'creating' | 'booting' | 'running' | 'closing' = 'creating';
  #addDeclared: (() => void) | undefined;
  #lastResult: WorkerResult | null = null;

  constructor(host: WorkerHost, logger: NestWorkerLogger) {
    this.host = host;
    this.#logger = logger;
  }

  /** The first failure of a worker. */
  get failure(): WorkerResult | null {
    return [...this.#failures.values()][0] ?? null;
  }

  /** Why the workers are not healthy, unless there never was one. Workers that the application stops are no fault. */
  get result(): WorkerResult | null {
    return this.failure ?? (this.#phase === 'closing' ? this.#lastResult : null);
  }

  /** Nest has called no lifecycle hook yet. */
  get awaitsInit(): boolean {
    return this.#phase === 'creating';
  }

  get running(): boolean {
    return this.isConfigured && this.result === null;
  }

  /** The group is as healthy as its least healthy worker. */
  get status(): WorkerStatus {
    const all = [...this.#workers].filter(({ isStarted }) => isStarted).map(({ worker }) => worker.status);
    const fetching = all.filter(({ stopping }) => !stopping);
    const jobs = all.flatMap((status) => status.jobs).sort((a, b) => b.runningSeconds - a.runningSeconds);
    return {
      sinceLastTurnMs: Math.max(0, ...all.map(({ sinceLastTurnMs }) => sinceLastTurnMs)),
      pollTimeoutSeconds: Math.max(0, ...all.map(({ pollTimeoutSeconds }) => pollTimeoutSeconds)),
      reached: fetching.length > 0 && fetching.every(({ reached }) => reached),
      stopping: this.#phase === 'closing',
      running: jobs.length,
      jobs,
    };
  }

  /** Call when all providers exist. `addDeclared` adds the workers of the options or flags when they are first needed. */
  open(addDeclared?: () => void): void {
    if (this.#phase === 'creating') this.#phase = 'booting';
    this.#addDeclared = addDeclared;
  }

  /** The workers that have not ended. */
  all(): readonly ManagedWorker[] {
    this.#addDeclared?.();
    this.#addDeclared = undefined;
    return [...this.#workers];
  }

  /** `call` begins the error message. */
  assertOpen(call: string): void {
    if (this.#phase === 'closing')
      throw new QueueConfigurationException(
        `${call}: the application is shutting down, so no worker can start.`,
      );
    if (this.#phase !== 'creating') return;
    throw new QueueConfigurationException(
      `${call}: the application is not initialized yet. Call it in onModuleInit() or later, and in a test after app.init().`,
    );
  }

  /** See `checkDeadLetters()`. */
  checkQueues(connection: string, queues: readonly string[]): Promise<void> | undefined {
    return this.runsJobs
      ? checkDeadLetters(this.host.connections.get(connection).backend, queues)
      : undefined;
  }

  /** All are built before any starts, so that an error leaves no worker running. */
  add(plans: readonly WorkerPlan[], stopping?: AbortController): ManagedWorker[] {
    const added = plans.map((plan) => {
      const worker: ManagedWorker = new ManagedWorker(
        buildWorker(this.host, plan, this.#logger, stopping),
        plan,
        {
          host: this.host,
          logger: this.#logger,
          ended: (result) => this.#ended(worker, result),
          dismissed: () => this.#failures.delete(worker),
        },
      );
      return worker;
    });
    for (const worker of added) this.#workers.add(worker);
    if (this.#phase === 'running') for (const worker of added) this.#start(worker);
    return added;
  }

  /** Starts the workers that were added during the boot. Later ones start at once. */
  start(): void {
    const workers = this.all();
    if (this.#phase !== 'booting') return;
    this.#phase = 'running';
    for (const worker of workers) this.#start(worker);
  }

  /** Rejects further workers. The running jobs have no time limit until `stop()`. */
  stopFetching(): void {
    this.#phase = 'closing';
    for (const { worker } of this.#workers) worker.stopFetching();
  }

  /** Also waits for the workers that start meanwhile. */
  async ended(): Promise<void> {
    for (const { isStarted, ended } of this.#workers) if (isStarted) await ended;
  }

  /** Nest does not tell its first shutdown hook about the signal, so every shutdown of the application counts as one. */
  async stop(): Promise<void> {
    this.stopSignal.receive();
    this.#phase = 'closing';
    await Promise.all([...[...this.#workers].map((worker) => worker.drain()), this.unmanaged?.stop()]);
    await this.host.children?.close();
  }

  async forceStop(): Promise<void> {
    const own = [...this.#workers].map(({ worker }) => worker.forceStop());
    await Promise.all([...own, this.unmanaged?.forceStop()]);
  }

  #start(worker: ManagedWorker): void {
    if (!this.host.connections.get(worker.connection).backend.capabilities.delivers) {
      this.#logger.warn(
        `No worker is started, because the connection "${worker.connection}" runs each job inside its push.`,
      );
    } else {
      this.isConfigured = true;
      if (!this.runsJobs) return;
      void worker.run();
      this.host.onWorkerStarted?.();
    }
  }

  #ended(worker: ManagedWorker, result: WorkerResult): void {
    this.#workers.delete(worker);
    if (worker.isStarted) this.#lastResult = result;
    if (result.exitCode === 0 || (worker.isDismissed && this.#phase !== 'closing')) return;
    this.#failures.set(worker, result);
    this.onFailure?.();
  }
}
