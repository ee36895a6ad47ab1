import { deferred } from './eventually.js';
import type { Interceptor } from './feature-fixture.js';

/** A process that is killed at one call to a server. From then on, none of its calls is sent or returns. */
export interface CrashPoint {
  /** Pass this to the `FeatureFixture` of the process. */
  readonly intercept: Interceptor;
  /** Returns what `work` returns, or undefined as soon as the process is killed. */
  run<T>(work: () => Promise<T>): Promise<T | undefined>;
}

/** These calls change nothing, so a crash at one of them is the same as a crash at the next call. */
export const READS = /^(connect|count|waitForWork|find.*|list.*|state\.(connect|read|list|count))$/;

/**
 * Runs `scenario` with a crash before its first call that can change a server, then after that call, then before the
 * second, and so on, until a run ends without a crash. Returns the number of crashes. The scenario creates new servers,
 * runs the doomed process inside `crash.run()`, lets another process recover, and checks the end state.
 * `atReads` also stops at the other calls, which matters if the process is only frozen.
 */
export async function forEachCrashPoint(
  scenario: (crash: CrashPoint) => Promise<void>,
  { atReads = false } = {},
): Promise<number> {
  for (let point = 0; ; point += 1) {
    const killed = deferred<undefined>();
    let place: string | null = null;
    let passed = 0;
    let hasEnded = false;
    const survives = (where: string): boolean => {
      if (place === null && !hasEnded && passed++ === point) {
        place = `${where} (crash point ${point})`;
        killed.resolve(undefined);
      }
      return place === null;
    };
    const intercept: Interceptor = async (name, call) => {
      const passes = (side: string) =>
        !atReads && READS.test(name) ? place === null : survives(`${side} ${name}`);
      const result = passes('before') && (await call());
      return passes('after') ? result : new Promise(() => undefined);
    };
    const run: CrashPoint['run'] = (work) =>
      Promise.race([work(), killed.promise]).finally(() => (hasEnded = true));
    try {
      await scenario({ intercept, run });
    } catch (error) {
      // The error keeps its class, because only a failed assertion catches a mutant.
      if (error instanceof Error) error.message += ` (with a crash ${place ?? 'nowhere'})`;
      throw error;
    }
    if (place === null) return point;
  }
}

/** Like a crash, but the process goes on when `thaw()` is called. */
export function freezing(crash: CrashPoint) {
  const thawed = deferred();
  const intercept: Interceptor = (name, call, args) => {
    let sent: Promise<unknown> | undefined;
    const once = () => (sent ??= call());
    return Promise.race([crash.intercept(name, once, args), thawed.promise.then(once)]);
  };
  return { intercept, thaw: thawed.resolve };
}

/** A process that stops before the first call that matches. None of its calls is sent until `thaw()` is called. */
export function freezingAt(matches: (name: string, args: readonly unknown[]) => boolean) {
  const [frozen, thawed] = [deferred(), deferred()];
  let pause: Promise<void> | undefined;
  const intercept: Interceptor = async (name, call, args) => {
    if (matches(name, args)) {
      pause = thawed.promise;
      frozen.resolve();
    }
    await pause;
    return call();
  };
  return { intercept, frozen: frozen.promise, thaw: thawed.resolve };
}
