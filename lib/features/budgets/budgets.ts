import { hasBudget, InvalidQueueArgumentException, limitsOf, settingOf } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { InFlight } from '../../internal/in-flight.js';
import { uniqueText } from '../../internal/random.js';
import { sleep, Ticker } from '../../internal/time.js';
import type { Correction } from '../../jobs/index.js';
import { type Feature, type HeldDelivery, PROGRESS_AT, type QueueConnection } from '../../queue/index.js';
import { POLL_MS } from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { LONG_RETRY_MS, Outages, SHORT_RETRY_MS } from '../tracking/index.js';
import { type Bucket, type Call, credited, isListed, joined, left } from './budget-record.js';
import { type BudgetState, BudgetStore } from './budget-store.js';

/** The budgets of one connection (ADR 0096). */
export class Budgets implements WorkerFeature {
  readonly store: BudgetStore;
  /** The test helpers set it. It moves their clock, so that a job need not wait. */
  advanceTo: ((time: number) => void) | undefined;

  constructor(readonly connection: QueueConnection) {
    this.store = new BudgetStore(connection);
  }

  get needsStateStore(): string | undefined {
    const queues = Object.entries(this.connection.settings.limits);
    const [queue] = queues.find(([, limits]) => hasBudget(limits)) ?? [];
    return queue === undefined ? undefined : `The budget in limits.${queue}`;
  }

  inWorker(worker: WorkerContext): Feature {
    return new Spending(this, worker);
  }
}

/** The calls of `spend()` in one worker. */
class Spending implements Feature {
  readonly #budgets: Budgets;
  readonly #worker: WorkerContext;
  readonly #outages: Outages;
  /** The waiters read together, so that they share a request. */
  readonly #polls = new Ticker(POLL_MS);
  readonly #inFlight = new InFlight();

  constructor(budgets: Budgets, worker: WorkerContext) {
    this.#budgets = budgets;
    this.#worker = worker;
    this.#outages = new Outages(budgets.connection, worker);
  }

  spend(delivery: HeldDelivery, amount: number): Promise<Correction> {
    return this.#inFlight.track(this.#spend(delivery, amount));
  }

  /** A call that its job has left behind must return its amount before the process exits. */
  async beforeStop(): Promise<void> {
    if (this.#budgets.needsStateStore) await endsWithin(SHORT_RETRY_MS, this.#inFlight.ended());
  }

  async #spend(delivery: HeldDelivery, amount: number): Promise<Correction> {
    const buckets = this.#bucketsFor(delivery, amount);
    const step = delivery.runningStep?.('spend()');
    const assertWanted = (): void => delivery.assertRunning('spend()', step);
    const taken: Bucket[] = [];
    try {
      await delivery.withoutTimeout(async () => {
        for (const bucket of buckets) {
          await this.#take(delivery, bucket, [`${delivery.job.id}:${uniqueText()}`, amount], assertWanted);
          taken.push(bucket);
        }
      });
      assertWanted();
    } catch (error) {
      await this.#credit(delivery, taken, amount);
      throw error;
    }
    let charged = amount;
    return (actual) => {
      const difference = charged - actual;
      charged = actual;
      return this.#credit(delivery, buckets, difference);
    };
  }

  /** The budget of the group comes first, so that a tenant which is over its own budget holds up no other. */
  #bucketsFor({ job }: HeldDelivery, amount: number): Bucket[] {
    const { settings, description, backend } = this.#budgets.connection;
    const { queue } = job;
    const { group = null } = job.body;
    const { budget, perGroup } = limitsOf(settings.limits, queue) ?? {};
    if ((budget ?? perGroup?.budget) === undefined) {
      const place = this.#budgets.advanceTo ? '`limits` of recordQueues()' : settingOf(backend, 'limits');
      throw new InvalidQueueArgumentException(
        `spend(): the queue "${queue}" has no budget on ${description}. Add an entry such as ` +
          `"${queue}": { concurrency: 10, budget: { max: 90000, perSeconds: 60 } } to ${place}.`,
      );
    }
    const buckets = [
      ...(group !== null && perGroup?.budget ? [{ queue, group, ...perGroup.budget }] : []),
      ...(budget ? [{ queue, group: null, ...budget }] : []),
    ];
    const tooSmall = buckets.find(({ max }) => amount > max);
    if (tooSmall === undefined) return buckets;
    throw new InvalidQueueArgumentException(
      `spend(): the amount ${amount} is above the budget of ${tooSmall.max} for ${tooSmall.group === null ? '' : 'each group of '}` +
        `the queue "${queue}", so it could never be covered. Split the work, or raise the budget's max.`,
    );
  }

  /** Waits until one budget has covered a call. If it throws, the call has left the budget. */
  async #take(delivery: HeldDelivery, bucket: Bucket, call: Call, assertWanted: () => void): Promise<void> {
    const { store } = this.#budgets;
    const [id, amount] = call;
    /** The `createdAt` of the record that has the call. */
    let joinedIn: number | undefined;
    const look = async (): Promise<BudgetState> => {
      assertWanted();
      if (joinedIn !== undefined) return store.request(bucket);
      let hasJoined = false;
      const state = await store.request(bucket, (record) => {
        const next = joined(record, call);
        hasJoined = next !== undefined;
        return next;
      });
      if (hasJoined) joinedIn = state.createdAt;
      return state;
    };
    try {
      for (;;) {
        const { createdAt, now, waits } = await this.#outages.retryOrInterrupt(delivery, look);
        if (joinedIn !== createdAt) joinedIn = undefined;
        else if (!waits.has(id)) return;
        await this.#pause(delivery, now, Math.ceil(waits.get(id) ?? POLL_MS));
      }
    } catch (error) {
      const leaving = store.request(bucket, (record) => {
        if (isListed(record, call)) return left(record, call);
        return record.createdAt === joinedIn ? credited(record, amount) : undefined;
      });
      await this.#briefly(delivery, leaving);
      throw error;
    }
  }

  async #pause(delivery: HeldDelivery, now: number, waitMs: number): Promise<void> {
    if (this.#worker.isShuttingDown()) {
      const error = new Error('spend(): the worker is stopping, so the job is requeued.');
      delivery.interruption ??= { action: 'requeue', error, delaySeconds: 0, isInterrupted: true };
      throw error;
    }
    // Monitoring must not take the job for a hung one.
    PROGRESS_AT.set(delivery, Date.now());
    if (this.#budgets.advanceTo) this.#budgets.advanceTo(now + waitMs);
    else await (waitMs < POLL_MS ? sleep(waitMs) : this.#polls.next());
  }

  /** A write whose response was lost may have been applied. So a charge is repeated, but a refund is not. */
  async #credit(delivery: HeldDelivery, buckets: readonly Bucket[], amount: number): Promise<void> {
    if (amount === 0) return;
    const writes = buckets.map((bucket) => {
      const write = () => this.#budgets.store.request(bucket, (record) => credited(record, amount));
      return amount < 0 ? this.#outages.retry(delivery, LONG_RETRY_MS, write) : write();
    });
    await this.#briefly(delivery, Promise.all(writes));
  }

  /** The job has done its paid work, or is ending. So an outage neither fails it nor holds it up. */
  async #briefly(delivery: HeldDelivery, write: Promise<unknown>): Promise<void> {
    const logged = write.catch((error: unknown) => this.#outages.log(delivery, error));
    await endsWithin(SHORT_RETRY_MS, this.#inFlight.track(logged));
  }
}
