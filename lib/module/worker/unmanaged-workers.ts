// The workers of the BullMQ classes belong to no application. A worker process watches them, and stops them with its own.
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import type { QueueConnection } from '../../queue/index.js';
import type { QueueWorker } from '../../worker/index.js';

export interface WatchedWorker {
  readonly worker: QueueWorker;
  readonly connection: QueueConnection;
  readonly queues: readonly string[];
  readonly isPaused: boolean;
  /** The names whose inbox rows it converts. A worker of the BullMQ classes has none. */
  readonly jobNames?: readonly string[];
}

interface RunningWorker extends WatchedWorker {
  readonly ended: Promise<unknown>;
}

/** Those that run. A function returns null while its worker connects. */
export const unmanagedWorkers = new Map<object, () => RunningWorker | null>();

/** Null outside a worker process. */
let current: UnmanagedStop | null = null;

/** No unmanaged worker may start while this is true. */
export function isProcessStopping(): boolean {
  return current?.hasBegun === true;
}

function running(): RunningWorker[] {
  return [...unmanagedWorkers.values()].flatMap((read) => read() ?? []);
}

/** Ends the fetching and the jobs of the unmanaged workers. Closing them is still up to their owners. */
export class UnmanagedStop {
  readonly #timeoutMs: number;
  #timer: NodeJS.Timeout | undefined;
  #hasBegun = false;
  #wasForced = false;

  private constructor(timeoutSeconds: number) {
    this.#timeoutMs = Math.min(timeoutSeconds * 1_000, LONGEST_TIMER_MS);
  }

  static forProcess(timeoutSeconds: number): UnmanagedStop {
    return (current = new UnmanagedStop(timeoutSeconds));
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  get wasForced(): boolean {
    return this.#wasForced;
  }

  /** Resolves when the running jobs have ended, however long they take. */
  async drain(): Promise<void> {
    this.#hasBegun = true;
    for (const { worker } of running()) worker.stopFetching();
    await Promise.allSettled(running().map(({ ended }) => ended));
  }

  /** The same, but the jobs that outlast the timeout are requeued. */
  stop(): Promise<void> {
    this.#timer ??= setTimeout(() => void this.forceStop(), this.#timeoutMs);
    return this.drain();
  }

  async forceStop(): Promise<void> {
    this.#wasForced ||= running().length > 0;
    await Promise.all(running().map(({ worker }) => worker.forceStop()));
  }

  /** For a process that continues, as in a test. */
  dispose(): void {
    clearTimeout(this.#timer);
    if (current === this) current = null;
  }
}
