import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { onStopSignals } from '../../internal/signals.js';
import { rejectionFields, type WorkerLog } from '../../worker/index.js';
import { onShutdownMessage } from './pm2.js';
import { onFatalRejection } from './rejections.js';
import type { ShutdownProgress } from './shutdown-order.js';
import { UnmanagedStop } from './unmanaged-workers.js';
import type { WorkerGroup } from './worker-group.js';

/** The process exits this long after a second signal, whatever hangs. The docs promise 4 seconds. */
const FORCED_END_MS = 3_500;
/** A forced stop and the close of the application may take this long after the shutdown timeout. */
export const CLOSE_MARGIN_SECONDS = 8;

/** Stops a worker process after a signal, PM2's message or an unhandled rejection, and limits the time that this takes. */
export class ProcessStop {
  /** Set it once the application exists. */
  shutdown: ShutdownProgress | null = null;
  readonly unmanaged: UnmanagedStop;
  readonly #log: WorkerLog;
  readonly #shutdownTimeoutSeconds: number;
  readonly #flushLogs: () => void;
  readonly #earlyExit = Promise.withResolvers<number>();
  #workers: WorkerGroup | null = null;
  #isRequested = false;
  /** The next signal forces the stop. That is not so after PM2's message, which an application may turn into a signal. */
  #wasSignalled = false;
  #isForced = false;
  #hadRejection = false;
  #isClosing = false;
  #deadline: NodeJS.Timeout | undefined;

  constructor(log: WorkerLog, shutdownTimeoutSeconds: number, flushLogs: () => void) {
    this.unmanaged = UnmanagedStop.forProcess(shutdownTimeoutSeconds);
    this.#log = log;
    this.#shutdownTimeoutSeconds = shutdownTimeoutSeconds;
    this.#flushLogs = flushLogs;
  }

  get isForced(): boolean {
    return this.#isForced;
  }

  /** Listens while `serve` runs. Resolves with the exit code when it has ended, or when its time is up. */
  async during(serve: () => Promise<number>): Promise<number> {
    // Without its own listener, a process that is PID 1 in a container ignores these signals.
    const stopListening = onStopSignals((signal) => this.#onSignal(signal));
    const stopReceiving = onShutdownMessage(() => this.#request('shutdown'));
    const stopReporting = onFatalRejection((error, promise) => this.#onRejection(error, promise));
    process.on('exit', this.#onExit);
    try {
      const exitCode = await Promise.race([serve(), this.#earlyExit.promise]);
      return exitCode === 0 && this.#hadRejection ? 1 : exitCode;
    } finally {
      stopListening();
      stopReceiving();
      stopReporting();
      clearTimeout(this.#deadline);
      this.unmanaged.dispose();
      process.off('exit', this.#onExit);
    }
  }

  /** Stops the workers at once if the stop has begun during the boot. */
  noteStarted(workers: WorkerGroup): void {
    this.#workers = workers;
    if (this.#isRequested || this.#hadRejection) void workers.stop();
  }

  noteClosing(): void {
    this.#isClosing = true;
    this.#startDeadline();
  }

  /** Some libraries exit on the signal that starts the shutdown, as Puppeteer does. The stack shows which one. */
  readonly #onExit = (): void => {
    const running = this.#workers?.status.jobs ?? [];
    if (!this.#isRequested || running.length === 0) return;
    this.#log.worker('error', 'worker.exited', { running, stack: new Error('process.exit()').stack });
  };

  #onSignal(signal: NodeJS.Signals): void {
    if (this.#wasSignalled) return this.#force(signal);
    this.#wasSignalled = true;
    this.#request(signal);
  }

  #request(signal: string): void {
    if (this.#isRequested) return;
    this.#isRequested = true;
    this.#log.worker('log', 'worker.stopping', { signal });
    this.#startDeadline();
    void (this.#workers ?? this.unmanaged).stop();
  }

  /** The workers limit the time of their jobs. This limits the rest: a boot or a shutdown hook that never ends. */
  #startDeadline(bootSeconds = this.#shutdownTimeoutSeconds): void {
    // A worker of `QueueWorkers` can have a longer timeout than that of the flags.
    const timeouts = this.#workers?.all().map((each) => each.shutdownTimeoutSeconds) ?? [];
    const longest = Math.max(this.#shutdownTimeoutSeconds, ...timeouts);
    const seconds = this.#isBooting ? bootSeconds : longest + CLOSE_MARGIN_SECONDS;
    this.#deadline ??= setTimeout(() => this.#giveUp(seconds), Math.min(seconds * 1_000, LONGEST_TIMER_MS));
  }

  get #isBooting(): boolean {
    return this.#workers === null && !this.#isClosing;
  }

  #giveUp(seconds: number): void {
    const [event, phase, hooks] = this.#isBooting
      ? (['worker.not-started', 'booting', 'factory, onModuleInit() or onApplicationBootstrap()'] as const)
      : (['worker.close-failed', 'closing', 'shutdown hook'] as const);
    this.#log.worker('error', event, {
      exitCode: 1,
      error: `The application is still ${phase} ${seconds} s after the stop began. Look for a ${hooks} that hangs.`,
    });
    this.#flushLogs();
    this.#exitEarly();
  }

  /** A worker of the BullMQ classes can have jobs even during the boot. */
  #exitEarly(): void {
    void this.unmanaged.forceStop().then(() => this.#earlyExit.resolve(1));
  }

  /** Stops as a signal does. But a signal that follows is still the first, and does not force the stop. */
  #onRejection(error: unknown, promise: object): void {
    const running = this.#workers?.all().flatMap(({ worker }) => worker.running) ?? [];
    this.#log.worker('error', 'worker.unhandled-rejection', rejectionFields(error, promise, running));
    this.#flushLogs();
    this.#hadRejection = true;
    // The error may have cut off something for which the boot waits.
    this.#startDeadline(FORCED_END_MS / 1_000);
    void (this.#workers ?? this.unmanaged).stop();
  }

  #force(signal: NodeJS.Signals): void {
    // Nest's own shutdown hooks send the signal once more when they are done.
    if (this.#isForced || this.shutdown?.isClosed === true) return;
    this.#isForced = true;
    this.#log.worker('warn', 'worker.forced', { signal });
    setTimeout(() => this.#earlyExit.resolve(1), FORCED_END_MS).unref();
    if (this.#workers === null || this.shutdown?.hasDrained === true) this.#exitEarly();
    else void this.#workers.forceStop();
  }
}
