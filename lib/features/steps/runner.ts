import { isDecryptionError, tryDecrypt } from '../../encryption/index.js';
import { atEndOfTick } from '../../internal/time.js';
import { noteMissingKey } from '../../queue/index.js';
import { POLL_MS } from '../../state/index.js';
import { Interruption, type Session } from './session.js';
import { stepKeyOf, type StoredStep } from './stored-step.js';

/** How a handler has ended. Only the first two mean that its promise has settled. */
export type Ending =
  | { readonly how: 'returned'; readonly value: unknown }
  | { readonly how: 'threw' | 'halted'; readonly error: unknown }
  | { readonly how: 'waits'; readonly steps: readonly StoredStep[] };

/** The end of a wait: when it was over, and how that changes its step. */
export type WaitEnd = Partial<StoredStep> & { readonly finishedAt: number };

interface Wait {
  readonly step: StoredStep;
  check(): WaitEnd | undefined;
  resume(waitEnd: WaitEnd): void;
}

interface EndedWait {
  readonly wait: Wait;
  readonly waitEnd: WaitEnd;
}

function isSignalled({ waitEnd }: EndedWait): boolean {
  return waitEnd.signal !== undefined;
}

/** Each is a new promise, so that a suspended handler can be collected. */
export function never<T>(): Promise<T> {
  return new Promise(() => undefined);
}

/**
 * Drives one call of a handler. It passes on one finished step per tick, in the order of the journal, so that a replay
 * decides every race as the first run did. When the handler can only wait, it is left with promises that never settle.
 */
export class Runner {
  /** Called if a handler that seemed to wait goes on, with the time that it has spent outside its steps. */
  onLate: ((gapMs: number) => void) | undefined;
  readonly #session: Session;
  readonly #lingerMs: number;
  readonly #finished: { readonly place: number; pass(): void }[] = [];
  readonly #waits = new Set<Wait>();
  /** The keys of the steps whose promises the handler has not used yet. */
  readonly #unawaited = new Set<string>();
  #busy = 0;
  /** The handler has a promise that will never settle. */
  #isBlocked = false;
  #settled: Ending | undefined;
  #halted: Ending | undefined;
  #ending: Ending | undefined;
  #end: ((ending: Ending) => void) | undefined;
  #isScheduled = false;
  #isClosing = false;
  #timer: NodeJS.Timeout | undefined;
  #activeAt = 0;

  constructor(session: Session, lingerMs = 0) {
    this.#session = session;
    this.#lingerMs = lingerMs;
  }

  /** Whether a step may begin, or make another attempt. */
  get isOpen(): boolean {
    return (this.#ending ?? this.#settled ?? this.#halted) === undefined;
  }

  get isHalted(): boolean {
    return this.#halted !== undefined;
  }

  /** Resolves when the handler has ended or is suspended, and no step is running. Never rejects. */
  drive(handler: () => Promise<unknown>): Promise<Ending> {
    const { signal } = this.#session.delivery;
    const onAbort = (): void => this.halt(new Interruption('The job was asked to stop.'));
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort);
    const settle = (ending: Ending): void => {
      this.#settled = ending;
      this.#noteActivity();
    };
    return new Promise((resolve) => {
      this.#end = resolve;
      handler().then(
        (value) => settle({ how: 'returned', value }),
        (error: unknown) => settle({ how: 'threw', error }),
      );
    });
  }

  /** Lets the running steps finish, and starts no other. Only the first error counts. */
  halt(error: unknown): void {
    this.#halted ??= { how: 'halted', error };
    this.#schedule();
  }

  block<T>(): Promise<T> {
    this.#isBlocked = true;
    this.#noteActivity();
    return never();
  }

  /** Returns a finished step, from the journal or from `task`. An error of the task halts the handler. */
  step(
    id: Pick<StoredStep, 'name' | 'type'>,
    task: ((stored: StoredStep | undefined) => Promise<StoredStep>) | null,
  ): Promise<StoredStep> {
    const { journal } = this.#session;
    const stored = journal.steps.get(stepKeyOf(id));
    if (!this.isOpen) return this.block();
    this.#noteActivity();
    return new Promise((resolve) => {
      const finish = (step: StoredStep): void =>
        void this.#finished.push({ place: journal.placeOf(step), pass: () => resolve(step) });
      if (stored !== undefined && stored.state !== 'waiting') return finish(stored);
      if (task === null) return void this.block();
      this.#busy += 1;
      const fail = (error: unknown): void => {
        this.#isBlocked = true;
        // The handler's own end stands, whatever becomes of a step that it did not wait for.
        if (this.#settled === undefined) this.halt(error);
      };
      void task(stored)
        .then(finish, fail)
        .then(() => this.#rest());
    });
  }

  /** Passes on a step without a value. It comes after those of the journal, so that it wins no race. */
  skip(id: Pick<StoredStep, 'name' | 'type'>): Promise<StoredStep> {
    this.#noteActivity();
    const step = { ...id, state: 'succeeded', startedAt: 0 } as const;
    return new Promise((resolve) =>
      this.#finished.push({ place: Number.MAX_VALUE, pass: () => resolve(step) }),
    );
  }

  /** Suspends a task until `check` returns something. Meanwhile the task does not keep the job from parking. */
  wait(step: StoredStep, check: Wait['check']): Promise<WaitEnd> {
    return new Promise((resume) => {
      this.#waits.add({ step, check, resume });
      this.#rest();
    });
  }

  /** Until the returned function is called, the handler does not await this step, and so is busy with something else. */
  expectAwait(id: Pick<StoredStep, 'name' | 'type'>): () => void {
    this.#unawaited.add(stepKeyOf(id));
    return () => {
      if (this.#unawaited.delete(stepKeyOf(id))) this.#schedule();
      else if (this.#session.signalWaits.hasLost(id.name)) this.#noteActivity();
    };
  }

  /** Call it before the outcome of a `run` is stored. A rival whose signal was accepted in the meantime is stored first, and so wins. */
  async yieldToSignals(step: StoredStep): Promise<void> {
    await this.#session.signalWaits.allBegun();
    if (this.#settled !== undefined) return;
    await this.#session.closeWaits([step]);
    if (this.#resumeSignalled(this.#waitsThatAreOver())) this.#noteActivity();
  }

  #rest(): void {
    this.#busy -= 1;
    this.#noteActivity();
  }

  #noteActivity(): void {
    if (this.#ending?.how === 'waits') {
      this.onLate?.(performance.now() - this.#activeAt);
      this.onLate = undefined;
    }
    this.#activeAt = performance.now();
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#ending !== undefined) return;
    this.#isScheduled = true;
    atEndOfTick(() => {
      this.#isScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    if (this.isOpen && (this.#passNext() || this.#resumeWaits())) return this.#noteActivity();
    if (this.#busy === 0 && this.#hasStopped()) {
      clearTimeout(this.#timer);
      this.#ending = this.#howItEnded();
      this.#end?.(this.#ending);
    } else if (this.isOpen && this.#hasPendingSteps()) this.#pollLater();
  }

  #hasPendingSteps(): boolean {
    return this.#isBlocked || this.#waits.size > 0 || this.#finished.length > 0;
  }

  /** Whether the handler has ended, or can only wait. */
  #hasStopped(): boolean {
    if (this.#settled !== undefined) return true;
    if (this.#halted !== undefined) return this.#hasPendingSteps();
    const awaitsWait = [...this.#waits].some(
      ({ step }) => !this.#unawaited.has(stepKeyOf(step)) && !this.#session.signalWaits.hasLost(step.name),
    );
    return (this.#isBlocked || awaitsWait) && performance.now() >= this.#activeAt + this.#lingerMs;
  }

  /** The handler's own end wins over a halt, unless that halt has kept a step from it. */
  #howItEnded(): Ending {
    if (this.#halted !== undefined && (this.#isBlocked || this.#settled === undefined)) return this.#halted;
    return this.#settled ?? { how: 'waits', steps: [...this.#waits].map(({ step }) => step) };
  }

  #passNext(): boolean {
    const next = this.#finished.sort((a, b) => b.place - a.place).pop();
    next?.pass();
    return next !== undefined;
  }

  /**
   * Several waits may have ended while the job was parked. Those with a signal go first, because `signal()` has said that it came
   * in time. Otherwise the one that ended first wins a race.
   */
  #resumeWaits(): boolean {
    const over = this.#waitsThatAreOver();
    if (over.length === 0 || this.#isClosing) return false;
    // A wait with a signal can close its name too: it may have kept the name open after a later wait timed out.
    const hasSignal = over.some(isSignalled);
    const finished = hasSignal ? [] : over.filter(({ waitEnd }) => waitEnd.state !== undefined);
    const closing = this.#session.closeWaits(finished.map(({ wait }) => wait.step));
    if (closing === undefined) return hasSignal ? this.#resumeSignalled(over) : this.#resume(over);
    this.#isClosing = true;
    this.#busy += 1;
    void closing
      .catch((error: unknown) => this.halt(error))
      .then(() => {
        this.#isClosing = false;
        this.#rest();
      });
    return false;
  }

  #waitsThatAreOver(): EndedWait[] {
    const over = tryDecrypt(() =>
      [...this.#waits].flatMap((wait) => {
        const waitEnd = wait.check();
        return waitEnd === undefined ? [] : [{ wait, waitEnd }];
      }),
    );
    // The wait whose signal or child cannot be decrypted may have won the race, so no other wait may end either.
    if (isDecryptionError(over)) {
      noteMissingKey(this.#session.delivery);
      this.halt(over);
      return [];
    }
    return over.sort((a, b) => a.waitEnd.finishedAt - b.waitEnd.finishedAt);
  }

  #resumeSignalled(over: readonly EndedWait[]): boolean {
    const { signalWaits } = this.#session;
    return this.#resume(
      over.filter((each) => isSignalled(each) && signalWaits.mayDeliver(each.wait.step.name)),
    );
  }

  #resume(over: readonly EndedWait[]): boolean {
    for (const { wait, waitEnd } of over) {
      this.#waits.delete(wait);
      this.#busy += 1;
      wait.resume(waitEnd);
    }
    return over.length > 0;
  }

  /** A wait can also end while another step keeps the job in its worker. */
  #pollLater(): void {
    if (this.#timer !== undefined) return;
    const { now, view } = this.#session;
    // A step that still waits after its time is a retry that a limit holds back.
    const times = [...this.#waits].map(({ step }) => step.until ?? Infinity).filter((at) => at > view.now);
    const dueInMs = Math.min(POLL_MS, Math.min(...times) - now);
    const poll = async (): Promise<void> => {
      await this.#session.refresh().catch((error: unknown) => this.halt(error));
      this.#timer = undefined;
      this.#schedule();
    };
    this.#timer = setTimeout(() => void poll(), Math.max(dueInMs, 5));
  }
}
