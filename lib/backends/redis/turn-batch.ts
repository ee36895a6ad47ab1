import { atEndOfTick } from '../../internal/time.js';

/** Entries that were taken out of a batch, for another step to answer. */
export interface Taken<Entry, Outcome> {
  readonly entries: readonly Entry[];
  answer(outcomes: readonly Outcome[]): void;
  /** They become a step of their own after all. */
  runAlone(): void;
}

interface Waiting<Entry, Outcome> {
  readonly entries: readonly Entry[];
  readonly resolve: (outcomes: readonly Outcome[]) => void;
  readonly reject: (error: unknown) => void;
}

export interface TurnBatchOptions<Entry, Outcome> {
  /** Most that a step takes, by `weightOf`, unless those that came together are more. */
  readonly maxWeight: number;
  readonly weightOf: (entry: Entry) => number;
  /** Whether another step of the queue may take it along. */
  readonly mayBeTaken: (entry: Entry) => boolean;
  /** Runs entries of one queue in one step; answers in order. */
  readonly run: (queue: string, entries: readonly Entry[]) => Promise<readonly Outcome[]>;
}

/** A step that takes longer holds nothing back: its connection may be in trouble, and there are others on a cluster. */
const LONGEST_HOLD_MS = 20;

/**
 * Makes one step of what comes for one queue before the process turns to the next event: a hundred jobs that end together
 * cost one round trip. Nothing waits for longer, unless it is held for another step to take.
 */
export class TurnBatch<Entry, Outcome> {
  private waiting = new Map<string, Waiting<Entry, Outcome>[]>();
  /** How many steps of a queue are under way behind which another is likely to take what may be taken. */
  private readonly holds = new Map<string, number>();
  private isTurnEnding = false;
  private latest: NodeJS.Timeout | undefined;

  constructor(private readonly options: TurnBatchOptions<Entry, Outcome>) {}

  /** Adds entries that came together, and stay together. */
  add(queue: string, entries: readonly Entry[]): Promise<readonly Outcome[]> {
    return new Promise((resolve, reject) => {
      // A worker's next reserve goes first, and takes along what it can.
      this.endTurnSoon();
      const waiting = this.waiting.get(queue);
      if (waiting === undefined) this.waiting.set(queue, [{ entries, resolve, reject }]);
      else waiting.push({ entries, resolve, reject });
    });
  }

  /** Lets what may be taken wait for the step after one that is under way. Call what this answers at its end. */
  hold(queue: string): () => void {
    this.holds.set(queue, (this.holds.get(queue) ?? 0) + 1);
    return () => {
      const others = (this.holds.get(queue) ?? 0) - 1;
      if (others > 0) this.holds.set(queue, others);
      else this.holds.delete(queue);
      if (this.waiting.size > 0) this.endTurnSoon();
    };
  }

  /** What waits for a queue, where all of it may be taken by another step that is about to be sent; else null. */
  take(queue: string): Taken<Entry, Outcome> | null {
    const waiting = this.waiting.get(queue);
    const [step, ...more] = waiting === undefined ? [] : this.stepsOf(waiting);
    if (step === undefined || more.length > 0) return null;
    const entries = entriesOf(step);
    if (!entries.every(this.options.mayBeTaken)) return null;
    this.waiting.delete(queue);
    return {
      entries,
      answer: (outcomes) => share(step, outcomes),
      runAlone: () => void this.runStep(queue, step),
    };
  }

  /** Sends what has come by now, before something that has to come after it. */
  send(): void {
    for (const [queue, waiting] of this.waiting) this.sendTo(queue, waiting);
  }

  private sendTo(queue: string, waiting: readonly Waiting<Entry, Outcome>[]): void {
    this.waiting.delete(queue);
    for (const step of this.stepsOf(waiting)) void this.runStep(queue, step);
  }

  private endTurnSoon(): void {
    if (this.isTurnEnding) return;
    this.isTurnEnding = true;
    atEndOfTick(() => {
      this.isTurnEnding = false;
      for (const [queue, waiting] of this.waiting) {
        if (!this.isHeld(queue, waiting)) this.sendTo(queue, waiting);
      }
      if (this.waiting.size > 0) this.latest ??= setTimeout(() => this.holdNoLonger(), LONGEST_HOLD_MS);
    });
  }

  private isHeld(queue: string, waiting: readonly Waiting<Entry, Outcome>[]): boolean {
    return this.holds.has(queue) && waiting.every(({ entries }) => entries.every(this.options.mayBeTaken));
  }

  private holdNoLonger(): void {
    this.latest = undefined;
    this.send();
  }

  private stepsOf(all: readonly Waiting<Entry, Outcome>[]): Waiting<Entry, Outcome>[][] {
    const steps: Waiting<Entry, Outcome>[][] = [];
    let room = 0;
    for (const waiting of all) {
      const weight = waiting.entries.reduce((sum, entry) => sum + this.options.weightOf(entry), 0);
      const step = steps.at(-1);
      if (step !== undefined && weight <= room) step.push(waiting);
      else {
        steps.push([waiting]);
        room = this.options.maxWeight;
      }
      room -= weight;
    }
    return steps;
  }

  private async runStep(queue: string, step: readonly Waiting<Entry, Outcome>[]): Promise<void> {
    try {
      share(step, await this.options.run(queue, entriesOf(step)));
    } catch (error) {
      for (const { reject } of step) reject(error);
    }
  }
}

/** `flatMap()` takes several times as long. */
function entriesOf<Entry, Outcome>(step: readonly Waiting<Entry, Outcome>[]): readonly Entry[] {
  const all: Entry[] = [];
  for (const { entries } of step) for (const entry of entries) all.push(entry);
  return all;
}

/** Gives everybody his own outcomes. */
function share<Entry, Outcome>(step: readonly Waiting<Entry, Outcome>[], outcomes: readonly Outcome[]): void {
  let next = 0;
  for (const { entries, resolve } of step) resolve(outcomes.slice(next, (next += entries.length)));
}
