import { createHook } from 'node:async_hooks';

/** Counts promises (including those that `await` creates), timers and event loop iterations. */
export function countResources() {
  const counts = { promises: 0, timers: 0, 'turns of the event loop': 0, 'other asynchronous resources': 0 };
  const names = { PROMISE: 'promises', Timeout: 'timers', Immediate: 'turns of the event loop' };
  const hook = createHook({
    init(_id, type) {
      counts[names[type] ?? 'other asynchronous resources'] += 1;
    },
  });
  return {
    start: () => void hook.enable(),
    stop() {
      hook.disable();
      return counts;
    },
  };
}
