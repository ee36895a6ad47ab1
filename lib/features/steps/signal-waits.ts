import { atEndOfTick } from '../../internal/time.js';
import type { Journal } from './journal.js';
import { type Cutoffs, openSignals, type Run, type StoredSignal } from './run-record.js';
import type { StoredStep } from './stored-step.js';
import type { Resolver, WatchedPromise } from './watched-promise.js';

interface SignalWait {
  readonly name: string;
  readonly signals: readonly string[];
  /** Resolves when the wait can take a signal, or never will. */
  begun?: Promise<void>;
  /** The id of its signal. The journal learns of that only after a write. */
  taken?: string | undefined;
}

/** The waits for signals of one delivery: which signal each takes, and from when a signal comes too late for them. */
export class SignalWaits {
  readonly #journal: Journal;
  /** By the names of their steps, in the order of the handler's calls. */
  readonly #waits = new Map<string, SignalWait>();
  /** What the handler has got for each step. */
  readonly #promises = new Map<string, WatchedPromise<unknown>>();
  /** The steps that are over, but whose outcome the handler has yet to get. */
  readonly #ending = new Set<string>();
  /** The waits that have ended with a signal, which the handler has yet to get. */
  readonly #delivering = new Set<string>();

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  add(name: string, signals: readonly string[]): void {
    this.#waits.set(name, { name, signals });
  }

  /** Returns the function to call once the wait has begun. */
  beginning(name: string): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    (this.#waits.get(name) as SignalWait).begun = promise;
    return resolve;
  }

  /** Call it for every step, because any of them can win a race against a wait. */
  watch(name: string, promise: WatchedPromise<unknown>): void {
    this.#promises.set(name, promise);
  }

  /** Whether a wait is only in races that other steps have won. A signal that it took would never reach the handler. */
  hasLost(name: string): boolean {
    return this.#waits.has(name) && this.#promises.get(name)?.lostAt() === 0;
  }

  /** Reserves the oldest signal that matches a wait. */
  take(name: string, run: Run | null): StoredSignal | undefined {
    const wait = this.#waits.get(name) as SignalWait;
    wait.taken = undefined;
    const signal = this.#nextSignal(wait, this.#unreadIn(run));
    wait.taken = signal?.id;
    return signal;
  }

  /**
   * Whether a wait may end with the signal that it has reserved. Call it for the oldest signal first. If a rival wins with an older
   * one, the handler would ignore this signal, although the next round of a loop may wait for it.
   */
  mayDeliver(name: string): boolean {
    const decided = [...this.#delivering].flatMap((rival) => this.#promises.get(rival)?.resolvers ?? []);
    if (this.#promises.get(name)?.lostAt(new Map(decided.map((each) => [each, 0]))) === 0) return false;
    this.#delivering.add(name);
    return true;
  }

  /** Whether a step may be in a race with an open wait. */
  mayHaveRival({ name }: StoredStep): boolean {
    const isOpen = (wait: SignalWait): boolean => !this.#hasEnded(wait);
    return this.#waits.values().some(isOpen) && Boolean(this.#promises.get(name)?.resolvers.length);
  }

  async allBegun(): Promise<void> {
    await Promise.all(this.#waits.values().map(({ begun }) => begun));
  }

  /** The end of this step is about to be stored. Its rivals count as lost from now on. */
  noteEnding({ name }: StoredStep): void {
    this.#ending.add(name);
  }

  /** The handler gets the outcome of a step. By the end of the tick, its promise has decided the races that it can. */
  notePassed(name: string): void {
    this.#delivering.delete(name);
    atEndOfTick(() => {
      this.#ending.delete(name);
      // The promise would keep the step's value on the heap.
      if (!this.#waits.has(name)) this.#promises.delete(name);
    });
  }

  /**
   * The open waits for a name decide its cutoff, or else the last wait for it does. A wait that has reserved a signal is not
   * open, even before the journal has its end. Otherwise `signal()` would accept a second signal, which no wait takes.
   */
  cutoffsIn(run: Run | null): Cutoffs {
    const cutoffs = new Map<string, number>();
    if (this.#waits.size === 0) return cutoffs;
    const [unread, ends] = [this.#unreadIn(run), this.#raceEnds()];
    const waits = [...this.#waits.values()].map((wait) => ({ wait, at: this.#cutoffOf(wait, unread, ends) }));
    for (const { wait, at } of waits) for (const signal of wait.signals) cutoffs.set(signal, at);
    for (const { wait, at } of waits.filter((each) => !each.wait.taken && !this.#hasEnded(each.wait)))
      for (const signal of wait.signals) cutoffs.set(signal, Math.max(at, cutoffs.get(signal) ?? 0));
    return cutoffs;
  }

  /** A wait that gets a signal leaves its names open, because a loop may take any number of signals in turn. */
  #cutoffOf(wait: SignalWait, unread: readonly StoredSignal[], ends: Map<Resolver, number>): number {
    const stored = this.#journal.steps.get(wait.name);
    if (wait.taken ?? stored?.signal) return Infinity;
    if (this.#hasEnded(wait)) return 0;
    if (this.#nextSignal(wait, unread)) return Infinity;
    return Math.min(this.#endOf(wait.name), this.#promises.get(wait.name)?.lostAt(ends) ?? Infinity);
  }

  /** When each race will be decided, as far as that is known. */
  #raceEnds(): Map<Resolver, number> {
    const ends = new Map<Resolver, number>();
    for (const [name, promise] of this.#promises) {
      const at = this.#endOf(name);
      for (const resolver of at < Infinity ? promise.resolvers : [])
        ends.set(resolver, Math.min(at, ends.get(resolver) ?? at));
    }
    return ends;
  }

  #endOf(name: string): number {
    if (this.#ending.has(name)) return 0;
    const step = this.#journal.steps.get(name);
    // The time of a `run` is only that of its next attempt.
    return step?.state === 'waiting' && step.type !== 'run' ? (step.until ?? Infinity) : Infinity;
  }

  #hasEnded({ name }: SignalWait): boolean {
    return (this.#journal.steps.get(name)?.state ?? 'waiting') !== 'waiting';
  }

  #nextSignal({ name, signals }: SignalWait, unread: readonly StoredSignal[]): StoredSignal | undefined {
    const signal = unread.find((each) => signals.includes(each.name));
    return signal && !this.hasLost(name) ? signal : undefined;
  }

  #unreadIn(run: Run | null): readonly StoredSignal[] {
    const unread = openSignals(run, this.#journal.takenSignals);
    return unread.filter(({ id }) => !this.#waits.values().some(({ taken }) => taken === id));
  }
}
