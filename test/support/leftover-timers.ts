import { syncBuiltinESMExports } from 'node:module';
import promiseTimers from 'node:timers/promises';

/** Records the real timers of this process, so that those of a finished test file can be cancelled. */
function trackTimers(): () => void {
  const pending = new Set<NodeJS.Timeout>();
  let cancellations = 0;
  const { setTimeout: set, clearTimeout: clear } = globalThis;
  // A proxy keeps the properties of the function, which `promisify()` needs.
  globalThis.setTimeout = new Proxy(set, {
    apply(_, __, [callback, ...rest]) {
      const timer = set(
        (...args: unknown[]) => {
          pending.delete(timer);
          callback.apply(timer, args);
        },
        ...(rest as [number]),
      );
      pending.add(timer);
      return timer;
    },
  });
  globalThis.clearTimeout = (timer) => {
    pending.delete(timer as NodeJS.Timeout);
    clear(timer);
  };
  const sleep = promiseTimers.setTimeout;
  promiseTimers.setTimeout = (...args) => {
    const before = cancellations;
    return sleep(...args).then((value) => (cancellations === before ? value : new Promise<never>(() => {})));
  };
  syncBuiltinESMExports();
  return () => {
    cancellations += 1;
    for (const timer of pending) clear(timer);
    pending.clear();
  };
}

const INSTALLED = Symbol.for('kinetis.test.cancelLeftoverTimers');

/**
 * Cancels every pending `setTimeout()` and `sleep()`, as the end of a process would.
 *
 * A test simulates a crash with a call that never returns, so that worker keeps its job and sets one timer after another.
 * Test files share a process, and a later file would find those timers among its own fake ones.
 */
export const cancelLeftoverTimers = ((globalThis as { [INSTALLED]?: () => void })[INSTALLED] ??=
  trackTimers());
