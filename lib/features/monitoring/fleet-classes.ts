import type { QueuedJob } from '../../contract/index.js';
import { within } from '../../internal/deadline.js';
import type { WorkerInfo } from './worker-record.js';

/** The jobs of a backlog share one read of the workers for this long. */
const REUSE_MS = 2_000;
const READ_TIMEOUT_MS = 3_000;
/** The only worker that has a class may be restarting. It counts for this long after it was last listed, or for the grace. */
const RESTART_SECONDS = 60;

/** A worker that does not list its classes takes any name, or has too many. */
export function mayRun({ queues, jobNames }: WorkerInfo, queue: string, name: string): boolean {
  return queues.some((each) => each.name === queue) && (jobNames?.includes(name) ?? true);
}

/** Tells one worker which job classes the other workers have. */
export class FleetClasses {
  readonly #ownId: string;
  readonly #options: { readonly schemaGraceSeconds: number };
  readonly #readWorkers: () => Promise<readonly WorkerInfo[]>;
  readonly #others = new Map<string, { readonly worker: WorkerInfo; readonly listedAt: number }>();
  #reading: { readonly isRead: Promise<boolean>; readonly until: number } | null = null;

  constructor(
    ownId: string,
    options: { readonly schemaGraceSeconds: number },
    readWorkers: () => Promise<readonly WorkerInfo[]>,
  ) {
    this.#ownId = ownId;
    this.#options = options;
    this.#readWorkers = readWorkers;
  }

  /** It is also true while the state store cannot be read, because a later delivery can still fail the job. */
  async hasWorkerFor(job: QueuedJob): Promise<boolean> {
    if (this.#reading === null || performance.now() >= this.#reading.until)
      this.#reading = { isRead: this.#read(), until: performance.now() + REUSE_MS };
    if (!(await this.#reading.isRead)) return true;
    return [...this.#others.values()].some(({ worker }) => mayRun(worker, job.queue, job.class));
  }

  async #read(): Promise<boolean> {
    const workers = await within(READ_TIMEOUT_MS, this.#readWorkers()).catch(() => null);
    if (workers === null) return false;
    const now = performance.now();
    const keptMs = Math.min(RESTART_SECONDS, this.#options.schemaGraceSeconds) * 1_000;
    for (const [id, { listedAt }] of this.#others) if (now - listedAt >= keptMs) this.#others.delete(id);
    for (const worker of workers)
      if (worker.id !== this.#ownId) this.#others.set(worker.id, { worker, listedAt: now });
    return true;
  }
}
