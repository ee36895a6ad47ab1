// Tests that run at the same time, because they mostly wait for leases, delays and polls.
import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { test, type TestContext } from 'vitest';

/** Only a test that fails waits this long. */
const MAX_WAIT_MS = 90_000;

/** Vitest's global `onTestFinished()` cannot tell concurrent tests apart. */
const running = new AsyncLocalStorage<TestContext>();

/** Defines a test for each store. Those that are not `inCi` belong to the release tier. */
export function scenario<Store extends string>(
  title: string,
  stores: readonly Store[],
  body: (store: Store) => Promise<void>,
  inCi: readonly Store[] = stores,
): void {
  for (const store of stores) {
    const tags = inCi.includes(store) ? [] : ['release'];
    test.concurrent(`${title} on ${store}`, { tags }, (context) => running.run(context, body, store));
  }
}

/** Registers a cleanup. The one that was registered last runs first. */
export function onScenarioEnd(cleanUp: () => Promise<void>): void {
  running.getStore()?.onTestFinished(cleanUp);
}

/** Repeats a check while its assertions fail. Any other error ends the wait. */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const deadline = Date.now() + MAX_WAIT_MS;
  for (let waitMs = 100; ; waitMs = Math.min(waitMs * 2, 1_000)) {
    try {
      return await check();
    } catch (error) {
      if ((error as Error).name !== 'AssertionError' || Date.now() > deadline) throw error;
    }
    await sleep(waitMs);
  }
}
