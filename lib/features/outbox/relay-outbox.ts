import { QueueConfigurationException } from '../../contract/index.js';
import { type Feature, ignoreOutage, type QueueConnection } from '../../queue/index.js';
import { errorFields, type WorkerContext, type WorkerFeature, type WorkerLog } from '../../worker/index.js';
import { outboxOf } from './outbox.js';
import { Relay, type RelayObserver } from './relay.js';

/** Failures of the relay are logged at most this often. */
const LOG_INTERVAL_MS = 60_000;

/** Makes each worker relay the outbox of its connection, whichever queues it watches. */
export function relayOutbox(connection: QueueConnection): WorkerFeature {
  return { inWorker: (worker) => relayIn(connection, worker) };
}

function relayIn(connection: QueueConnection, { options: { queues }, log }: WorkerContext): Feature {
  const outbox = outboxOf(connection);
  return {
    async beforeStart() {
      const reserved = queues.find((queue) => connection.stagingQueues.has(queue));
      if (reserved !== undefined) {
        throw new QueueConfigurationException(
          `The queue "${reserved}" is an outbox, so no worker can run its jobs. Start a worker for the connection that ` +
            'has the `outbox` option, which relays them.',
        );
      }
      // Missing tables stop the worker. An outage of the database does not keep it from running the broker's jobs.
      await outbox?.backend.connect().catch(ignoreOutage);
    },
    async whileFetching(signal) {
      if (outbox === null) return;
      const stopObserving = connection.telemetry.startWorker(outbox, [outbox.queue]);
      await new Relay(connection, outbox, logging(log, outbox.name)).run(signal);
      stopObserving();
    },
  };
}

function logging(log: WorkerLog, outbox: string): RelayObserver {
  let loggedAt = -Infinity;
  /** The queue of the last failure that was logged, until it works again. */
  let failing: string | null = null;
  return {
    failed(queue, error) {
      if (performance.now() - loggedAt < LOG_INTERVAL_MS) return;
      loggedAt = performance.now();
      failing = queue;
      log.worker('error', 'outbox.failing', { outbox, queue, ...errorFields(error) });
    },
    succeeded(queue) {
      if (queue !== failing) return;
      failing = null;
      log.worker('log', 'outbox.restored', { outbox, queue });
    },
    rejected(queue, id, error) {
      log.worker('error', 'outbox.rejected', { outbox, queue, id, ...errorFields(error) });
    },
  };
}
