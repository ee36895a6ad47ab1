import { isQueuePaused } from '../../contract/index.js';
import { type Feature, type QueueConnection, readEach } from '../../queue/index.js';
import type { WorkerLog } from '../report/log.js';

/** Logs which queues are paused when the worker starts, because a paused queue looks like an empty one. */
export function pausedQueues(
  connection: QueueConnection,
  queues: readonly string[],
  log: WorkerLog,
): Feature {
  return {
    async periodicTask(signal) {
      const reading = readEach(connection, queues, (queue) => isQueuePaused(connection.backend, queue));
      // The fetch loop reports problems with the server.
      const arePaused = await reading.catch(() => []);
      const paused = queues.filter((_, index) => arePaused[index]);
      if (paused.length > 0 && !signal.aborted) log.worker('log', 'worker.queues-paused', { queues: paused });
      return null;
    },
  };
}
