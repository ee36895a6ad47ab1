// Jobs cannot be fetched by class, so all workers of a queue compete for a postponed job. This tilts the odds towards the workers
// that can run it, and bounds the time that the others spend on it (ADR 0013).
import { marksOf, type QueuedJob } from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import type { Spacing } from '../../queue/index.js';

/** A worker lets the others go first for this long after a postponement. */
const GIVES_WAY_MS = 60_000;
const HESITATION_MS = 100;
/** A worker's own jobs may each wait for the one before. So it gives way for only this share of the time since it started one. */
const SHARE_OF_IDLE_TIME = 1 / 10;
const EAGER_POLLS = { shortestMs: 10, ofElapsed: 1 / 20 };

/** A job's first delays are about this long. */
const FIRST_DELAY_MS = 1_000;

/** The pace of one worker. All times are `performance.now()` times. */
export class PostponementPace {
  readonly #options: { readonly concurrency: number };
  readonly #spacing: Spacing;
  #tookOverAt = -Infinity;
  #rebuiltAt = -Infinity;
  #postponedAt = -Infinity;
  #heldUntil = -Infinity;
  /** The number of postponements at `#postponedAt`, of which each fades over about a first delay. */
  #recent = 0;

  constructor(options: { readonly concurrency: number }, spacing: Spacing) {
    this.#options = options;
    this.#spacing = spacing;
  }

  /**
   * How long the next poll may wait. A SQL server does not announce a job that becomes due, so it goes to whoever polls first.
   * After this worker has got a job that another one postponed, it polls more often for a while, to be the first for the rest.
   */
  get pollMs(): number {
    const { shortestMs, ofElapsed } = EAGER_POLLS;
    return Math.max(shortestMs, (performance.now() - this.#tookOverAt) * ofElapsed);
  }

  /** The worker has lately postponed a job. Otherwise the idle worker that is nearest to the server could win that job every time. */
  get givesWay(): boolean {
    return performance.now() - this.#postponedAt < GIVES_WAY_MS;
  }

  /** How long the worker lets the others go first when it is woken. */
  readonly hesitationMs = (): number => (this.givesWay ? this.#whileIdle(HESITATION_MS) : 0);

  /** The shortest delay of a job that is postponed now. */
  get spacingMs(): number {
    return this.#spacing.delayMs;
  }

  /** Call when the worker has received a job whose class it has. */
  received({ header }: QueuedJob): void {
    if (marksOf(header).postponedRounds > 0) this.#tookOverAt = performance.now();
  }

  /** Call when the worker could rebuild a job. */
  rebuilt(): void {
    this.#rebuiltAt = performance.now();
    this.#spacing.countStart();
  }

  /**
   * A backend that rounds delays up would return a whole backlog in one moment, and a worker with the class would get only one job
   * for each slot. So the jitter is spent here, while the job keeps its slot. The more jobs come, the shorter that is, so that the
   * slots stay half free. Returns undefined if there is no need to wait.
   */
  holdJob(granularityMs: number): Promise<void> | undefined {
    const turnMs = FIRST_DELAY_MS * Math.min(1, this.#options.concurrency / this.#recentNow);
    const ms = this.#whileIdle(Math.min(granularityMs, turnMs) / 2);
    return ms === 0 ? undefined : sleep(ms).then(() => void (this.#heldUntil = performance.now()));
  }

  /**
   * Call when the server has answered a postponement. A job's first one does not space out the next jobs, because most jobs then go
   * to a worker that has their class.
   */
  settled(queue: string, reservedAt: number, isRepeated: boolean): void {
    if (isRepeated) this.#spacing.add(queue, Math.max(reservedAt, this.#postponedAt, this.#heldUntil));
    this.#recent = this.#recentNow + 1;
    this.#postponedAt = performance.now();
  }

  get #recentNow(): number {
    return this.#recent * Math.exp((this.#postponedAt - performance.now()) / FIRST_DELAY_MS);
  }

  /** Returns a random wait around `meanMs`, or a shorter one if the worker has jobs of its own. */
  #whileIdle(meanMs: number): number {
    const idleMs = performance.now() - this.#rebuiltAt;
    return Math.floor(Math.min(meanMs, idleMs * SHARE_OF_IDLE_TIME) * (0.5 + Math.random()));
  }
}
