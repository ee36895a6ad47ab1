import type { Receipt, ReservedItem } from '../../../lib/contract/index.js';

/** A receipt of the limited backend: the memory backend's receipt and the channel of the delivery. */
export interface Delivery {
  readonly inner: Receipt;
  readonly id: string;
  readonly item: ReservedItem;
  readonly channel: Channel;
}

/** Carries deliveries, which are lost when it closes. */
export class Channel {
  readonly #lost = new AbortController();
  readonly #deliveries = new Set<Delivery>();
  /** Called when a delivery was settled. */
  readonly listeners = new Set<(delivery: Delivery) => void>();

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  get closed(): boolean {
    return this.#lost.signal.aborted;
  }

  delivered(delivery: Delivery): void {
    this.#deliveries.add(delivery);
  }

  settled(delivery: Delivery): void {
    this.#deliveries.delete(delivery);
    for (const listener of this.listeners) listener(delivery);
  }

  /** Returns the unsettled deliveries. */
  close(reason: Error): readonly Delivery[] {
    this.#lost.abort(reason);
    const lost = [...this.#deliveries];
    this.#deliveries.clear();
    return lost;
  }
}
