import { type Attributes, type BatchObservableResult, diag } from '@opentelemetry/api';
import type { LimitStatus, ObservedConnection, StopObserving } from '../contract/index.js';
import { endsWithin } from '../internal/deadline.js';
import { errorTypeOf, queueAttributes } from './attributes.js';
import type { Instruments } from './instruments.js';

const LARGEST_GROUPS = 5;

/** Reads the job counts of queues whenever metrics are collected. */
export class QueueGauges {
  readonly #instruments: Instruments;
  readonly #timeoutMs: number;
  readonly #observations = new Set<{ connection: ObservedConnection; queues: readonly string[] }>();
  /** Connections that have not responded to an earlier collection yet. They are skipped. */
  readonly #busy = new Set<ObservedConnection>();

  /** A collection waits at most `timeoutMs`, so that a slow server cannot hold back the other metrics. */
  constructor(instruments: Instruments, timeoutMs = 5_000) {
    this.#instruments = instruments;
    this.#timeoutMs = timeoutMs;
  }

  observe(connection: ObservedConnection, queues: readonly string[]): StopObserving {
    const { meter, waiting, parked, oldest, limited, groups, groupWaiting } = this.#instruments;
    const gauges = [waiting, parked, oldest, limited, groups, groupWaiting];
    if (this.#observations.size === 0) meter.addBatchObservableCallback(this.#collect, gauges);
    const observation = { connection, queues };
    this.#observations.add(observation);
    return () => {
      if (this.#observations.delete(observation) && this.#observations.size === 0)
        meter.removeBatchObservableCallback(this.#collect, gauges);
    };
  }

  readonly #collect = async (result: BatchObservableResult): Promise<void> => {
    const connections = new Set([...this.#observations].map(({ connection }) => connection));
    const measuring = [...connections].map((connection) => this.#measure(connection, result));
    await endsWithin(this.#timeoutMs, Promise.all(measuring));
  };

  /** A queue that both a worker and an option observe is listed once. */
  #queuesOf(connection: ObservedConnection): Set<string> {
    return new Set(
      [...this.#observations].flatMap((each) => (each.connection === connection ? each.queues : [])),
    );
  }

  /** Reads one queue at a time, to leave the pool's connections to the jobs. */
  async #measure(connection: ObservedConnection, result: BatchObservableResult): Promise<void> {
    if (this.#busy.has(connection)) return;
    this.#busy.add(connection);
    const readyByQueue = new Map<string, number>();
    try {
      for (const queue of this.#queuesOf(connection)) {
        // The connection may have closed while the previous queue was read.
        if (this.#queuesOf(connection).size === 0) return;
        const counting = connection.countWaiting?.(queue) ?? connection.counts(queue);
        const { ready, parked = 0, oldestReadySeconds } = await counting;
        const attributes = queueAttributes(connection.name, queue);
        result.observe(this.#instruments.waiting, ready, attributes);
        result.observe(this.#instruments.parked, parked, attributes);
        // An unknown age is not reported, because 0 would look like a real age.
        const age = ready === 0 ? 0 : oldestReadySeconds;
        if (age !== null) result.observe(this.#instruments.oldest, age, attributes);
        readyByQueue.set(queue, ready);
      }
      // The limits come last. A broker keeps them on another server, whose outage must not hide the counts.
      for (const [queue, ready] of readyByQueue) {
        if (this.#queuesOf(connection).size === 0) return;
        const attributes = queueAttributes(connection.name, queue);
        const status = await connection.limitStatus?.(queue, LARGEST_GROUPS);
        if (status) this.#observeLimits(result, ready > 0 ? status : { ...status, heldBy: null }, attributes);
      }
    } catch (error) {
      diag.warn(`Could not measure the queues of connection "${connection.name}": ${errorTypeOf(error)}.`);
    } finally {
      this.#busy.delete(connection);
    }
  }

  /** A group is identified by its rank, because a series for each name would grow with the number of tenants. */
  #observeLimits(result: BatchObservableResult, status: LimitStatus, attributes: Attributes): void {
    const { limited, groups, groupWaiting } = this.#instruments;
    for (const kind of ['concurrency', 'rate', 'paused'])
      result.observe(limited, Number(status.heldBy === kind), { ...attributes, 'kinetis_queue.limit': kind });
    result.observe(groups, status.groups, attributes);
    for (let rank = 1; rank <= LARGEST_GROUPS; rank += 1)
      result.observe(groupWaiting, status.largestGroups[rank - 1]?.waiting ?? 0, {
        ...attributes,
        'kinetis_queue.group.rank': rank,
      });
  }
}
