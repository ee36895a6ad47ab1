import type { QueueBackend } from '../../contract/index.js';
import type { Feature } from '../../queue/index.js';
import type { WorkerLog } from '../report/log.js';

/** Logs which queues are paused when the worker starts, because a paused queue looks like an empty one. */
export function pausedQueues(backend: QueueBackend, queues: readonly string[], log: WorkerLog): Feature {
  return {
    async periodicTask(signal) {
      if (!backend.capabilities.pause) return null;
      const paused: string[] = [];
      try {
        // One at a time, so that a long list does not delay the first poll.
        for (const queue of queues) if ((await backend.count(queue)).paused) paused.push(queue);
      } catch {
        // The fetch loop reports problems with the server.
        return null;
      }
      if (paused.length > 0 && !signal.aborted) log.worker('log', 'worker.queues-paused', { queues: paused });
      return null;
    },
  };
}
