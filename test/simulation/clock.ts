// Virtual time and seeded randomness for the whole Node process. Simulated processes reach each other only through timers,
// so all the code that follows a timer belongs to that timer's process. A kill drops its timers, and a freeze postpones them.
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import promiseTimers from 'node:timers/promises';
import { Heap } from 'heap-js';
import { resetRandom } from '../../lib/internal/random.js';
import { fakePromiseTimer } from '../support/promise-timer.js';
import { Random } from '../support/random.js';

export const EPOCH = Date.UTC(2030, 0, 1);
/** A normal run needs a small part of this. */
const MAX_TIMERS = 500_000;
const realImmediate = setImmediate;

export class Process {
  killedAt = Infinity;
  frozenUntil = 0;
  /** A stop signal has ended the programs that its jobs run. */
  hasLostPrograms = false;
  /** The timers of the library that it is handling. */
  readonly firings: { timer: string }[] = [];
  /** The public methods that it has called. */
  readonly calls = new Set<string>();
  /** The application's code has done something since its last write. */
  hasRunCode = false;

  constructor(readonly name: string) {}

  kill() {
    if (this.isAlive) this.killedAt = clock.now;
  }

  get isAlive() {
    return this.killedAt === Infinity;
  }
}

/** Runs the servers and the simulation itself. It has no faults. */
export const HOST = new Process('');
export const clock = { now: 0, process: HOST };

const entries = new Heap<{ at: number; order: number; timer: Timer }>(
  (a, b) => a.at - b.at || a.order - b.order,
);
let order = 0;
let random = new Random(0);

class Timer {
  /** That of its only valid entry. */
  order = 0;

  constructor(
    readonly process: Process,
    readonly ms: number,
    readonly callback: () => unknown,
  ) {}

  refresh(at = clock.now + this.ms) {
    entries.push({ at, order: (this.order = ++order), timer: this });
    return this;
  }

  ref() {
    return this;
  }

  unref() {
    return this;
  }
}

export const runIn = (process: Process, ms: number, callback: () => unknown) =>
  new Timer(process, ms, callback).refresh();

/** Continues the caller in a process. */
export const moveTo = (process: Process, ms = 0) =>
  new Promise<void>((resolve) => runIn(process, ms, resolve));

export const sleep = (ms: number, signal?: AbortSignal) => fakePromiseTimer(ms, undefined, { signal });

// The SQL backend keeps this function when it is loaded, so this module must be loaded before it.
globalThis.setImmediate = (callback, ...args) => runIn(clock.process, 0, () => callback(...args));

/** It cannot be undone, so the simulation needs a Node process of its own. */
export function replaceTimeAndRandomness() {
  const clear = (timer?: Timer) => void (timer && (timer.order = 0));
  Object.assign(globalThis, {
    setTimeout: (callback, ms, ...args) =>
      runIn(clock.process, ms >= 1 && ms < 2 ** 31 ? Math.floor(ms) : 1, () => callback(...args)),
    setInterval(callback, ms) {
      const timer = setTimeout(() => (timer.refresh(), callback()), ms);
      return timer;
    },
    clearTimeout: clear,
    clearImmediate: clear,
    clearInterval: clear,
    Date: new Proxy(Date, {
      construct: (Real, args) => new Real(...(args.length > 0 ? args : [Date.now()])),
    }),
  });
  Date.now = () => EPOCH + clock.now;
  performance.now = () => clock.now;
  promiseTimers.setTimeout = fakePromiseTimer;
  promiseTimers.setImmediate = () => moveTo(clock.process);
  // Node keeps a combined signal for as long as it has a listener, and with it all of a killed process.
  AbortSignal.any = (signals) => {
    const combined = new AbortController();
    for (const signal of signals)
      if (signal.aborted) combined.abort(signal.reason);
      else signal.addEventListener('abort', () => combined.abort(signal.reason));
    return combined.signal;
  };
  Math.random = () => random.next();
  crypto.randomFillSync = (bytes) => (bytes.set(bytes.map(() => random.integer(0, 255))), bytes);
  crypto.randomBytes = (size) => crypto.randomFillSync(Buffer.alloc(size));
  crypto.randomUUID = () => crypto.randomBytes(18).toString('base64url');
  syncBuiltinESMExports();
}

/** Fires timers until `main` has ended. Returns false if it never does. */
export async function inVirtualTime(seed: number, main: () => Promise<void>) {
  entries.clear();
  Object.assign(clock, { now: 0, process: HOST });
  const seeds = (random = new Random(seed));
  resetRandom();
  return new Promise<boolean>((resolve, reject) => {
    let [hasEnded, fired] = [false, 0];
    main()
      .catch(reject)
      .finally(() => (hasEnded = true));
    // Node runs all promise callbacks before its next immediate.
    const step = () => {
      const timer = hasEnded || ++fired > MAX_TIMERS ? undefined : nextTimer();
      if (timer === undefined) return resolve(hasEnded);
      // Nest fetches random numbers ahead when it boots, which must not shift the later ones.
      random = new Random(seeds.integer(0, 2 ** 32));
      realImmediate(step);
      timer.callback();
    };
    realImmediate(step);
  });
}

function nextTimer() {
  for (let entry = entries.pop(); entry !== undefined; entry = entries.pop()) {
    const { at, timer } = entry;
    if (entry.order !== timer.order || !timer.process.isAlive) continue;
    if (timer.process.frozenUntil > at) {
      timer.refresh(timer.process.frozenUntil);
      continue;
    }
    clock.now = at;
    clock.process = timer.process;
    return timer;
  }
  return undefined;
}
