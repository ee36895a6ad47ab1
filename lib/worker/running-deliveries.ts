import type { RunningDelivery } from './running-delivery.js';
import type { RunningJob } from './worker-status.js';

/**
 * What a worker runs at the moment. A list in which each delivery knows its place, and no set: the table of a set that
 * outgrew it points to the next, so that one old table would keep all later deliveries from a quick garbage collection.
 */
export class RunningDeliveries {
  readonly #all: RunningDelivery[] = [];
  /** Work without a delivery that a stop waits for too, such as telling listeners of a malformed item. */
  readonly #errands = new Set<Promise<void>>();
  #waiting: (() => void)[] = [];
  /** How many have ended, so that a reserve that is sent now comes after their settlements. */
  #settling = 0;

  /**
   * For how many of so many slots a job may be reserved. Each may have one delivery behind it that is being settled, and no
   * more: where settlements stall and reserves do not, all of those would run again after a crash.
   */
  freeOf(slots: number): number {
    return slots - this.#all.length + Math.min(this.#settling, slots);
  }

  get size(): number {
    return this.#all.length;
  }

  add(delivery: RunningDelivery): void {
    delivery.place = this.#all.push(delivery) - 1;
  }

  remove(delivery: RunningDelivery): void {
    const last = this.#all.pop();
    if (last !== undefined && last !== delivery) {
      this.#all[delivery.place] = last;
      last.place = delivery.place;
    }
    this.stillHeld(delivery);
    this.#wake();
  }

  /** Its slot is free for a reserve, though what it came to is not known yet. */
  settling(delivery: RunningDelivery): void {
    if (!delivery.settling) this.#settling += 1;
    delivery.settling = true;
    this.#wake();
  }

  /** Its settlement was refused, and will be sent again: the backend still holds it. */
  stillHeld(delivery: RunningDelivery): void {
    if (delivery.settling) this.#settling -= 1;
    delivery.settling = false;
  }

  /** Deliveries that are settled and whose handlers do not end. */
  get abandoned(): number {
    let abandoned = 0;
    for (const delivery of this.#all) if (delivery.abandoned) abandoned += 1;
    return abandoned;
  }

  all(): readonly RunningDelivery[] {
    return [...this.#all];
  }

  /** For people: the one that has run longest first. */
  jobs(): readonly RunningJob[] {
    const byStart = this.#all.toSorted((one, other) => one.startedAt - other.startedAt);
    return byStart.map(({ job, durationMs }) => {
      const runningSeconds = Math.round(durationMs / 100) / 10;
      return { job: job.class, id: job.id, queue: job.queue, runningSeconds };
    });
  }

  /** Keeps account of work that must end before the worker has. `errand` never rejects. */
  track(errand: Promise<void>): void {
    this.#errands.add(errand);
    void errand.then(() => {
      this.#errands.delete(errand);
      this.#wake();
    });
  }

  /** Resolves when the next delivery has ended. */
  changed(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Resolves when nothing runs. */
  async idle(): Promise<void> {
    while (this.#all.length > 0 || this.#errands.size > 0) await this.changed();
  }

  /** Resolves when nothing but deliveries is left. */
  async errandsEnded(): Promise<void> {
    await Promise.all(this.#errands);
  }

  #wake(): void {
    if (this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }
}
