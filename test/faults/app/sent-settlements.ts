import type {
  BackendFactory,
  ConsumeOptions,
  ConsumingBackend,
  QueueBackend,
  ReservedItem,
  Settlement,
  WaitOptions,
} from '@kinetis/nestjs-queue';
import { nowUs } from '../history/history-writer.js';
import { withMethods } from './with-methods.js';

/** A worker can requeue the redelivery of a job while the stale ack of its first delivery is still in flight. */
const keyOf = (id: string, operation: string): string => (operation === 'ack' ? `ack ${id}` : id);

/** The body is not parsed, because some runs store malformed messages. */
export function jobIdIn(body: ReservedItem['body']): string | undefined {
  return /"id":"([0-9a-f]{32})"/.exec(Buffer.from(body).toString())?.[1];
}

/**
 * Records when settlements are passed to the backend. Events give only the time of the response, and another worker may
 * have completed a requeued job by then.
 */
export class SentSettlements {
  readonly #idOfReceipt = new Map<unknown, string>();
  readonly #sentUs = new Map<string, number>();

  watching(factory: BackendFactory): BackendFactory {
    return async (context) => this.#watched(await factory(context));
  }

  /** Returns and forgets the time of a job's last settlement, because a later delivery may end without one. */
  takeSentUs(id: string, operation: string): number | undefined {
    const sentUs = this.#sentUs.get(keyOf(id, operation));
    this.#sentUs.delete(keyOf(id, operation));
    return sentUs;
  }

  #watched(backend: QueueBackend): QueueBackend {
    return withMethods(backend, {
      reserve: async (...args: Parameters<QueueBackend['reserve']>) =>
        (await backend.reserve(...args)).map(this.#noted),
      waitForWork: async (queues: readonly string[], options: WaitOptions) =>
        (await backend.waitForWork(queues, options)).map(this.#noted),
      consume: (queue: string, options: ConsumeOptions) =>
        (backend as ConsumingBackend).consume(queue, {
          ...options,
          onItem: (item) => options.onItem(this.#noted(item)),
        }),
      settle: (settlements: readonly Settlement[]) => {
        for (const { operation, receipt } of settlements) {
          const id = this.#idOfReceipt.get(receipt);
          if (id === undefined || operation === 'extend') continue;
          this.#sentUs.set(keyOf(id, operation), nowUs());
          // A settlement that is repeated may have taken effect the first time.
          this.#idOfReceipt.delete(receipt);
        }
        return backend.settle(settlements);
      },
    });
  }

  readonly #noted = (item: ReservedItem): ReservedItem => {
    const id = jobIdIn(item.body);
    if (id !== undefined) this.#idOfReceipt.set(item.receipt, id);
    return item;
  };
}
