// The optional methods of a backend whose server sends jobs to the worker.
import type { QueueBackend, ReservedItem } from '../queue-backend.js';

/** Options and callbacks of a consumer. */
export interface ConsumeOptions {
  /** How many unsettled items the server may send ahead. */
  readonly prefetch: number;
  /** The server should prefer other consumers that have room for an item. A backend may ignore it. */
  readonly goesLast?: boolean;
  /** Called for each item that the server sends, in order. It must not throw. */
  readonly onItem: (item: ReservedItem) => void;
  /** Called at most once, when the server ends the consumer or its connection. No item arrives after that. */
  readonly onLost: (error: Error) => void;
}

/** A consumer that a backend has opened. */
export interface Consumption {
  /**
   * Stops the consumer, and resolves when no more items will arrive, also if it was already lost. Delivered items can still
   * be settled.
   */
  stop(): Promise<void>;
}

/** A backend whose server sends items to a worker that watches one queue. Declared by `capabilities.pushDelivery`. */
export interface ConsumingBackend extends QueueBackend {
  /** Throws a `QueueServerException` when the consumer could not be opened. */
  consume(queue: string, options: ConsumeOptions): Promise<Consumption>;
}

export function canConsume(backend: QueueBackend): backend is ConsumingBackend {
  return backend.capabilities.pushDelivery;
}

/** A consuming backend on which one worker may have a consumer for each of its queues, and poll them too. */
export interface MultiConsumingBackend extends ConsumingBackend {
  /** Whether the queue has ready items that the server has not sent to a consumer. It reserves nothing. */
  hasReadyJobs(queue: string): Promise<boolean>;
}

export function canConsumeSeveral(backend: QueueBackend): backend is MultiConsumingBackend {
  return canConsume(backend) && typeof Reflect.get(backend, 'hasReadyJobs') === 'function';
}
