import { inCleanContext } from '../../internal/clean-context.js';
import type { Backlogs } from '../../queue/index.js';

/** The prefetch of a worker that skims. */
export const SKIMMING_PREFETCH = 500;
/** Skimming begins after this many jobs in a row that the worker could not run. */
const IN_A_ROW = 20;
/** The queue must have had a backlog for this long. A small one is better left to the workers that can run it. */
const BACKLOG_AGE_MS = 1_000;
/** A longer pause between two of them shows that there is no backlog. */
const LONGEST_PAUSE_MS = 500;
/** Skimming ends this long after a job has started. Quick jobs that were fetched with it need no requeue then. */
const ENDS_AFTER_MS = 250;

/**
 * Jobs cannot be fetched by class, so a worker must put back every job ahead of its own. With one slot, each would cost two round
 * trips. So a worker prefetches while it gets only jobs that it cannot run (ADR 0013).
 */
export class Skimming {
  isOn = false;
  readonly #backlogs: Backlogs;
  readonly #onChange: () => void;
  #inARow = 0;
  #lastAt = -Infinity;
  #ending: NodeJS.Timeout | undefined;

  constructor(backlogs: Backlogs, onChange: () => void) {
    this.#backlogs = backlogs;
    this.#onChange = onChange;
  }

  /** Call when the worker has put back jobs that it cannot run. */
  countPutBack(queue: string, count: number): void {
    const now = performance.now();
    const hasPaused = now - this.#lastAt > LONGEST_PAUSE_MS;
    const hasBacklog = this.#backlogs.ageMs(queue) >= BACKLOG_AGE_MS;
    this.#inARow = (hasPaused ? 0 : this.#inARow) + count;
    this.#lastAt = now;
    if (hasBacklog && this.#inARow >= IN_A_ROW) this.#set(true);
    else if (hasPaused && !hasBacklog) this.#set(false);
  }

  /** Call when a handler starts. */
  countStart(): void {
    this.#inARow = 0;
    if (!this.isOn || this.#ending !== undefined) return;
    const end = (): void => {
      this.#ending = undefined;
      this.#set(false);
    };
    this.#ending = inCleanContext(() => setTimeout(end, ENDS_AFTER_MS).unref());
  }

  #set(isOn: boolean): void {
    if (isOn === this.isOn) return;
    this.isOn = isOn;
    inCleanContext(this.#onChange);
  }
}
