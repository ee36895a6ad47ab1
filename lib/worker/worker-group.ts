import type { WorkerStatus } from './health-server.js';
import type { WorkerResult } from './options.js';
import type { QueueWorker } from './queue-worker.js';

/**
 * The workers of one process, one for each connection. When one stops fetching, for whatever reason, they all do. The process
 * then exits and can be restarted, instead of serving only some of its connections.
 */
export class WorkerGroup {
  readonly #workers: readonly QueueWorker[];

  /** `build` must give `stopping` to every worker. */
  constructor(build: (stopping: AbortController) => readonly QueueWorker[]) {
    this.#workers = build(new AbortController());
  }

  /** The group is as healthy as its least healthy worker. */
  get status(): WorkerStatus {
    const all = this.#workers.map(({ status }) => status);
    const jobs = all.flatMap((status) => status.jobs).sort((a, b) => b.runningSeconds - a.runningSeconds);
    return {
      sinceLastTurnMs: Math.max(...all.map(({ sinceLastTurnMs }) => sinceLastTurnMs)),
      pollTimeoutSeconds: Math.max(...all.map(({ pollTimeoutSeconds }) => pollTimeoutSeconds)),
      reached: all.every(({ reached }) => reached),
      stopping: all.some(({ stopping }) => stopping),
      running: jobs.length,
      jobs,
    };
  }

  /** Resolves when every worker has ended, with the result of the first that failed, or else of the first that ended. */
  async run(): Promise<WorkerResult> {
    const results: WorkerResult[] = [];
    await Promise.all(
      this.#workers.map(async (worker) => {
        const result = await worker.run();
        results.push(result);
        // The restart must not wait for longer than the shutdown timeout.
        if (result.exitCode !== 0) this.stop();
      }),
    );
    return results.find(({ exitCode }) => exitCode !== 0) ?? (results[0] as WorkerResult);
  }

  stop(): void {
    for (const worker of this.#workers) worker.stop();
  }

  async forceStop(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.forceStop()));
  }
}
