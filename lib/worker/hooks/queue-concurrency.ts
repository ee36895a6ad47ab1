import type { Feature } from '../../queue/index.js';
import type { WorkerOptions } from '../options.js';

/** Limits how many jobs of each queue this worker runs at a time. A limit that the total already implies costs nothing. */
export function queueConcurrency({ concurrency, concurrencyByQueue }: WorkerOptions): Feature {
  return {
    fetchLimit(queue) {
      let free = concurrencyByQueue?.get(queue) ?? Infinity;
      if (free >= concurrency) return undefined;
      return {
        acquire(wanted) {
          const granted = Math.min(wanted, free);
          free -= granted;
          return granted;
        },
        release(count) {
          free += count;
        },
      };
    },
  };
}
