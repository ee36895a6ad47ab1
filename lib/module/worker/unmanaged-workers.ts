// The workers of the BullMQ classes belong to no application. A worker process watches them, and stops them with its own.
import type { QueueConnection } from '../../queue/index.js';
import type { QueueWorker, WorkerResult } from '../../worker/index.js';
import { hasShutdownMessage } from './pm2.js';

export interface WatchedWorker {
  readonly worker: QueueWorker;
  readonly connection: QueueConnection;
  readonly queues: readonly string[];
  readonly isPaused: boolean;
  /** The names whose inbox rows it converts. A worker of the BullMQ classes has none. */
  readonly jobNames?: readonly string[];
}

interface RunningWorker extends WatchedWorker {
  readonly ended: Promise<WorkerResult>;
}

/** Those that run. A function returns null while its worker connects. */
export const unmanagedWorkers = new Map<object, () => RunningWorker | null>();

/** Null outside a worker process. */
let current: UnmanagedStop | null = null;

/** No unmanaged worker may start while this is true. */
export function isProcessStopping(): boolean {
  return current?.hasBegun === true || hasShutdownMessage();
}

function running(): RunningWorker[] {
  return [...unmanagedWorkers.values()].flatMap((read) => read() ?? []);
}

/** Ends the fetching and the jobs of the unmanaged workers. Closing them is still up to their owners. */
export class UnmanagedStop {
  readonly #timeoutSeconds: number;
  #hasBegun = false;
  #wasForced = false;

  private constructor(timeoutSeconds: number) {
    this.#timeoutSeconds = timeoutSeconds;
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
    const drainOne = async ({ worker, ended }: RunningWorker): Promise<void> => {
      worker.stopFetching();
      if ((await ended).exitCode !== 0) this.#wasForced = true;
    };
    await Promise.allSettled(running().map(drainOne));
  }

  /** The same, but the jobs that outlast the timeout are requeued. */
  stop(): Promise<void> {
    for (const { worker } of running()) worker.stop(this.#timeoutSeconds);
    return this.drain();
  }

  async forceStop(): Promise<void> {
    await Promise.all(running().map(({ worker }) => worker.forceStop()));
  }

  /** For a process that continues, as in a test. */
  dispose(): void {
    if (current === this) current = null;
  }
}
