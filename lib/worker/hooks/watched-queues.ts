import type { Feature, QueueConnection } from '../../queue/index.js';
import type { WorkerContext } from '../options.js';

/** Shows the connection and its backend which queues the worker watches, until the worker has stopped. */
export function showQueues({ workers }: QueueConnection, worker: WorkerContext): Feature {
  return {
    async whileFetching() {
      if (worker.stopped.aborted) return;
      // The options are the worker's own object, and follow `watch()` and `unwatch()`.
      workers.add(worker.options);
      worker.stopped.addEventListener('abort', () => workers.delete(worker.options));
    },
  };
}
