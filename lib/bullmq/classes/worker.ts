import { once } from 'node:events';
import { countReady } from '../../contract/index.js';
import { generatorError, isGenerator } from '../../jobs/index.js';
import { randomUUID } from 'node:crypto';
import { allowProxies } from '../../internal/bind-members.js';
import { endsWithin } from '../../internal/deadline.js';
import { unlessAborted } from '../../internal/time.js';
import { withDefaults } from '../../module/configuration/option.js';
import { WORKER_OPTIONS } from '../../module/configuration/worker-options.js';
import { type HostDependencies, workerNameOf } from '../../module/worker/build-worker.js';
import { isUnderPm2, onShutdownMessage } from '../../module/worker/pm2.js';
import { isProcessStopping, unmanagedWorkers } from '../../module/worker/unmanaged-workers.js';
import { isIsolatedProcess, type LiveOptions, QueueWorker, type WorkerLogger } from '../../worker/index.js';
import { ProcessorRunner } from '../running/processor-runner.js';
import { UNORDERED } from '../connection/calls.js';
import { RateLimitError } from '../names/errors.js';
import { unsupported, withNumbers } from '../jobs/job-options.js';
import { warnOfLeftBehind } from '../connection/left-behind.js';
import { NativeHandlers, unlinked } from '../running/native-handlers.js';
import type { Job } from './public-job.js';
import { type IoredisListener, QueueBase } from './queue-base.js';
import type { JobProgress, QueueBinding } from '../connection/queue-binding.js';
import { traceCalls, WORKER_CALLS } from '../telemetry/tracing.js';
import { rejectMembers, USE_PROCESSOR } from '../names/unsupported.js';
import type { Untyped } from '../names/untyped.js';
import {
  checkConcurrency,
  checkWorkerOptions,
  type Processor,
  type WorkerOptions,
} from './worker-options.js';
import { WorkerReport } from '../running/worker-report.js';

/** The events of a `Worker`. */
export interface WorkerListener<
  Data = Untyped,
  Result = Untyped,
  Name extends string = string,
> extends IoredisListener {
  active: (job: Job<Data, Result, Name>, prev: string) => void;
  progress: (job: Job<Data, Result, Name>, progress: JobProgress) => void;
  completed: (job: Job<Data, Result, Name>, result: Result, prev: string) => void;
  /** It is emitted for every failed attempt. */
  failed: (job: Job<Data, Result, Name> | undefined, error: Error, prev: string) => void;
  stalled: (jobId: string, prev: string) => void;
  lockRenewalFailed: (jobIds: string[]) => void;
  error: (error: Error) => void;
  ready: () => void;
  drained: () => void;
  paused: () => void;
  resumed: () => void;
  closing: (message: string) => void;
  closed: () => void;
}

/** The queue is checked for `drained` when no job has ended for this long. */
const IDLE_MS = 20;
/** How long `close(true)` waits for the requests in flight. */
const FORCED_CLOSE_MS = 2_000;
/** How soon a worker that waits for its limiter notices `removeRateLimitKey()`. */
const LONGEST_HOLD_MS = 30_000;
/** A fetch of an idle worker blocks for this long in BullMQ, which is the default of `drainDelay`. */
const BLOCKING_FETCH_MS = 5_000;
/** Every other warning or error of the native worker becomes an `error` event. */
const EXPECTED = new Set([
  'job.reclaimed',
  'job.runs-alone',
  'job.still-running',
  'job.progress-dropped',
  'job.already-failed',
  'schedule.skipped',
  'worker.queues-paused',
  'worker.stopped',
]);

/**
 * BullMQ's `Worker`, on any backend.
 *
 * @publicApi
 */
export class Worker<Data = Untyped, Result = Untyped, Name extends string = string> extends QueueBase<
  Required<WorkerListener<Data, Result, Name>>
> {
  readonly id: string = randomUUID();
  readonly opts: WorkerOptions;
  readonly #processor: Processor;
  readonly #onIdle: (() => void)[] = [];
  readonly #ready: Promise<void>;
  #concurrency: number;
  #native: QueueWorker | undefined;
  #runner: ProcessorRunner | undefined;
  #report: WorkerReport | undefined;
  #running: Promise<void> | undefined;
  #isPaused = false;
  /** Until this `performance.now()`, a paused worker counts as running even without active jobs. */
  #pausingUntil = 0;
  #holdTimer: NodeJS.Timeout | undefined;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(name: string, processor: Processor<Data, Result, Name>, opts?: WorkerOptions) {
    if (opts?.limiter) opts = { ...opts, limiter: withNumbers(opts.limiter, 'max', 'duration') };
    checkWorkerOptions(opts);
    if (!processor) throw unsupported('A Worker without a processor', USE_PROCESSOR);
    if (typeof processor !== 'function')
      throw unsupported(
        'A sandboxed processor',
        'Import its function and pass that, or use a native job with `isolated: true`.',
      );
    if (isGenerator(processor)) throw generatorError(`The processor of the queue "${name}"`);
    super(name, opts, opts.lockDuration);
    this.opts = {
      prefix: 'bull',
      concurrency: 1,
      autorun: true,
      lockDuration: 30_000,
      maxStalledCount: 1,
      ...opts,
    };
    this.#processor = processor as Processor<Untyped, Untyped, Untyped>;
    this.#concurrency = opts.concurrency ?? 1;
    this.rejectEvents(['locksRenewed'], 'Listen for lockRenewalFailed.');
    this.#ready = Promise.all([this.useBinding((binding) => binding), super.waitUntilReady()])
      .then(([binding]) => (this.#report = new WorkerReport(this, binding)).start())
      .then(() => void this.emit('ready'));
    this.#ready.catch(() => undefined);
    if (opts.autorun !== false) this.run().catch(this.emitAsError);
  }

  static RateLimitError(): Error {
    return new RateLimitError();
  }

  get concurrency(): number {
    return this.#concurrency;
  }

  set concurrency(concurrency: number) {
    checkConcurrency(concurrency);
    this.#concurrency = concurrency;
    this.#runner?.admit();
    void this.#update();
  }

  override waitUntilReady(): Promise<void> {
    return this.#ready;
  }

  /** Resolves when the worker has been closed. */
  async run(): Promise<void> {
    if (this.isRunning()) throw new Error('Worker is already running.');
    if (this.#running !== undefined || this.closing) return;
    // Nest's shutdown hooks ignore this message, so PM2 would kill the process in the middle of a job.
    const stopReceiving = isUnderPm2()
      ? onShutdownMessage(() => void this.close().catch(this.emitAsError))
      : undefined;
    await (this.#running = this.#run().finally(() => {
      stopReceiving?.();
      unlinked.delete(this);
      unmanagedWorkers.delete(this);
      this.#running = this.#native = undefined;
    }));
  }

  /** As in BullMQ, a paused worker runs until its active jobs and its last fetch have ended. */
  isRunning(): boolean {
    if (this.#running === undefined) return false;
    return !this.#isPaused || this.#runner?.isBusy === true || performance.now() < this.#pausingUntil;
  }

  isPaused(): boolean {
    return this.#isPaused;
  }

  async pause(doNotWaitActive = false): Promise<void> {
    if (this.#isPaused) return;
    this.#isPaused = true;
    const isFetching = this.#running !== undefined && (this.#runner?.running.size ?? 0) < this.#concurrency;
    this.#pausingUntil = isFetching ? performance.now() + BLOCKING_FETCH_MS : 0;
    const updating = this.#update();
    if (!doNotWaitActive) {
      await updating;
      if (this.#runner?.isBusy) await new Promise<void>((resolve) => this.#onIdle.push(resolve));
      this.#pausingUntil = 0;
    }
    this.emit('paused');
  }

  async resume(): Promise<void> {
    if ((this.#running !== undefined && !this.#isPaused) || this.closing) return;
    this.#isPaused = false;
    if (this.#running === undefined) this.run().catch(this.emitAsError);
    this.emit('resumed');
    await this.#update();
  }

  /** Waits for the active jobs, however long they take. With `force`, they count as stalled instead. */
  override close(force = false): Promise<void> {
    if (force) {
      void this.#native?.forceStop();
      for (const attempt of this.#runner?.running.keys() ?? []) attempt.abandon();
    }
    if (this.closing) return this.closing;
    this.closing = this.#close(force);
    this.emit('closing', 'closing queue');
    return this.closing;
  }

  rateLimit(expireTimeMs: number): Promise<void> {
    return this.withStore((binding) => binding.rate.block(expireTimeMs), UNORDERED);
  }

  /** Aborts the signal of a job of this worker. Returns false if there is none. */
  cancelJob(jobId: string, reason?: string): boolean {
    const controller = this.#runner?.running.keys().find(({ entry }) => entry.id === jobId)?.controller;
    controller?.abort(reason);
    return controller !== undefined;
  }

  cancelAllJobs(reason?: string): void {
    for (const { controller } of this.#runner?.running.keys() ?? []) controller?.abort(reason);
  }

  async #close(force: boolean): Promise<void> {
    this.closeController.abort();
    this.#native?.stopFetching();
    await this.#running?.catch(() => undefined);
    clearTimeout(this.#holdTimer);
    clearTimeout(this.#idleTimer);
    const releasing = Promise.resolve(this.#report?.stop()).then(() => this.releaseStore());
    await (force ? endsWithin(FORCED_CLOSE_MS, releasing) : releasing);
    this.emit('closed');
  }

  async #run(): Promise<void> {
    // The application also boots in each process for isolated jobs, which must take no other work.
    if (isIsolatedProcess()) return void (await once(this.closeController.signal, 'abort'));
    unmanagedWorkers.set(this, () => null);
    const linking = NativeHandlers.current?.takeOver(this.nativeName);
    if (linking === undefined) unlinked.add(this);
    const prepared = Promise.all([this.useBinding((binding) => binding), linking, this.#ready]);
    const [binding, handlers] =
      (await unlessAborted(
        prepared.catch((error: unknown) => (this.closing ? null : Promise.reject(error))),
        this.closeController.signal,
      )) ?? [];
    if (binding === undefined || this.closing || isProcessStopping()) return;
    void warnOfLeftBehind(binding, this.qualifiedName, this.closeController.signal);
    this.#idleTimer = setTimeout(() => void this.#checkDrained().catch(this.emitAsError), IDLE_MS);
    const worker = this.#build(binding, handlers);
    this.#native = worker;
    const ended = worker.run();
    const watched = { worker, ended, connection: binding.connection, queues: [this.nativeName] };
    unmanagedWorkers.set(this, () => ({ ...watched, isPaused: this.#isPaused }));
    const { exitCode, reason, error } = await ended;
    if (exitCode !== 0 && !this.closing && !isProcessStopping())
      throw error ?? new Error(`The worker stopped, because ${reason}.`);
  }

  #build(binding: QueueBinding, native: HostDependencies | undefined): QueueWorker {
    const runner: ProcessorRunner = (this.#runner = new ProcessorRunner(this, binding, {
      processor: this.#processor,
      native,
      hold: (ms) => this.#hold(ms),
      onEnd: () => {
        if (!this.closing) this.#idleTimer?.refresh();
        if (!runner.isBusy) for (const resolve of this.#onIdle.splice(0)) resolve();
      },
    }));
    const own = {
      registry: runner.registry,
      scopes: runner,
      features: [this.#report as WorkerReport, runner],
      logger: this.#logger(runner),
    };
    return new QueueWorker(
      { listeners: [], telemetry: null, ...native, ...own, connection: binding.connection },
      {
        ...withDefaults(WORKER_OPTIONS, {}),
        ...this.#liveOptions(),
        name: this.opts.name ?? workerNameOf({}),
        renewLeases: !this.opts.skipLockRenewal,
        crashAllowance: (this.opts.maxStalledCount ?? 1) + 2,
      },
    );
  }

  #logger({ running, registry }: ProcessorRunner): WorkerLogger {
    const write = (entry: object): void => {
      const { event = '', msg, id, job = '' } = entry as Record<string, string | undefined>;
      // A processor's errors have their own event.
      const isOwn =
        (event === 'job.threw' || event === 'job.failed') && registry.find(job) === registry.fallback;
      if (isOwn || EXPECTED.has(event)) return;
      if (event === 'worker.connection-lost') this.emit('ioredis:close');
      if (event === 'job.lease-lost')
        this.emit('lockRenewalFailed', [
          running.keys().find((each) => each.entry.nativeId === id)?.entry.id ?? id,
        ]);
      this.emitAsError(Object.assign(new Error(msg), { code: event }));
    };
    return { log: () => undefined, warn: write, error: write, hidesDebug: true };
  }

  #liveOptions(): LiveOptions {
    const isPaused = this.#isPaused || this.#holdTimer !== undefined;
    return { queues: [this.nativeName], concurrency: Math.ceil(this.#concurrency), isPaused };
  }

  async #update(): Promise<void> {
    await this.#native?.change(this.#liveOptions()).catch(this.emitAsError);
  }

  #hold(ms: number): void {
    if (this.#holdTimer !== undefined || this.closing) return;
    const release = (): void => {
      this.#holdTimer = undefined;
      void this.#update();
    };
    this.#holdTimer = setTimeout(release, Math.min(ms, this.opts.maximumRateLimitDelay || LONGEST_HOLD_MS));
    void this.#update();
  }

  async #checkDrained(): Promise<void> {
    const hasRoom = (): boolean =>
      !this.closing && !this.#isPaused && (this.#native?.status.running ?? 0) < this.#concurrency;
    if (this.listenerCount('drained') === 0 || !hasRoom()) return;
    const { ready } = await this.useBinding(({ connection, queue }) =>
      countReady(connection.backend, queue, 1),
    );
    if (ready > 0 || !hasRoom()) return;
    if (this.#native?.expectsJobs) this.#idleTimer?.refresh();
    else this.emit('drained');
  }
}

traceCalls(Worker, WORKER_CALLS);
allowProxies(Worker);
rejectMembers(Worker, {
  'getNextJob() processJob() extendJobLocks() startStalledCheckTimer()': USE_PROCESSOR,
});
