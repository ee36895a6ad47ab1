import {
  BASIC_CAPABILITIES,
  type Capabilities,
  type ClearFilter,
  type ClearingBackend,
  type ConsumeOptions,
  type Consumption,
  type DiagnosingBackend,
  type FailedJobsBackend,
  type FailedJobsPage,
  type FailedJobsQuery,
  type FailedJobsRetention,
  type Finding,
  type LocatedBackend,
  type Location,
  type MultiConsumingBackend,
  type NewBody,
  type NewJob,
  type QueueBackend,
  type QueueCounts,
  type ReservedItem,
  type RetryAllResult,
  type RetryOutcome,
  type ServerReport,
  type Settlement,
  type SettleOutcome,
  type StoredFailedJob,
  type StoreOutcome,
  type WaitOptions,
} from '../../contract/index.js';
import { InFlight } from '../../internal/in-flight.js';
import { Notifier } from '../../internal/notifier.js';
import { hostAndPort } from './address.js';
import { checkRabbitMq } from './check-server.js';
import { Connection } from './connection.js';
import { longestHoldMs, MAX_LADDER_SECONDS } from './delays.js';
import { diagnoseRabbitMq } from './diagnose.js';
import { translateErrors } from './errors.js';
import { RabbitMqFailedJobs } from './failed-jobs.js';
import { FailedJobsPruner } from './failed-jobs-pruner.js';
import { messageOf, sendMessage } from './publish.js';
import { clearQueue, countQueue } from './queue-counts.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';
import { hasReadyJobs, openConsumer, reserveJobs, withWorkQueue } from './receive.js';
import { Redeliveries } from './redeliveries.js';
import type { Session } from './session.js';
import { asRabbitMqReceipt, Settler } from './settle.js';

/** A polling worker finds a job from another process within this time. */
const POLL_INTERVAL_MS = 1_000;

/**
 * Stores jobs as messages in durable queues. It uses two connections, because during a memory or disk alarm RabbitMQ stops
 * reading from a connection that publishes. The other one can still send the acks that free up space.
 */
export class RabbitMqBackend
  implements ClearingBackend, FailedJobsBackend, MultiConsumingBackend, DiagnosingBackend, LocatedBackend
{
  readonly driver = 'rabbitmq';
  readonly capabilities: Capabilities;
  readonly failedJobsRetention: FailedJobsRetention | null;
  readonly whyNot: NonNullable<QueueBackend['whyNot']>;
  readonly onPruned = new Set<(body: Buffer) => void>();
  readonly #publishing: Connection;
  /** For everything except publishing. */
  readonly #receiving: Connection;
  readonly #redeliveries: Redeliveries;
  readonly #settler: Settler;
  readonly #failed: RabbitMqFailedJobs;
  readonly #pruner: FailedJobsPruner;
  readonly #notifier = new Notifier();
  readonly #inFlight = new InFlight();
  /** The consumers that are opening or stopping. */
  readonly #consumerChanges = new InFlight();
  #isClosed = false;

  constructor(settings: RabbitMqSettings, warn: (message: string) => void) {
    this.capabilities = rabbitMqCapabilities(settings);
    this.failedJobsRetention = settings.failedJobs;
    this.whyNot = whyNot(settings);
    this.#publishing = new Connection(settings, warn);
    this.#receiving = new Connection(settings, warn);
    this.#redeliveries = new Redeliveries(this.#publishing);
    this.#settler = new Settler(this.#publishing, this.#redeliveries);
    this.#failed = new RabbitMqFailedJobs(this.#receiving, this.#publishing, (queue) =>
      this.#notifier.notify(queue),
    );
    this.#pruner = new FailedJobsPruner(this.#receiving, this.#failed, (body) =>
      this.onPruned.forEach((listener) => listener(body)),
    );
  }

  async connect(): Promise<void> {
    this.#isClosed = false;
    this.#publishing.reopen();
    this.#receiving.reopen();
    await translateErrors('connect()', this.#receiving.session());
  }

  /** Each job is its own publish. They are all in flight together, and those of one queue keep their order. */
  async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    const { maxPriority } = this.#publishing.settings;
    const sending = jobs.map((job) => sendMessage(this.#publishing, 'push()', messageOf(job, maxPriority)));
    const outcomes = await this.#inFlight.track(Promise.all(sending));
    for (const { queue, delaySeconds } of jobs) if (delaySeconds === 0) this.#notifier.notify(queue);
    return outcomes;
  }

  reserve(queues: readonly string[], limit: number): Promise<readonly ReservedItem[]> {
    this.#notifier.beforePoll(queues);
    return translateErrors('reserve()', reserveJobs(this.#receiving, this.#redeliveries, queues, limit));
  }

  async waitForWork(
    queues: readonly string[],
    { timeoutMs, signal }: WaitOptions,
  ): Promise<readonly ReservedItem[]> {
    await this.#notifier.wait(queues, Math.min(timeoutMs, POLL_INTERVAL_MS), signal);
    return [];
  }

  async settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    const settling = settlements.map((settlement) => this.#settler.settle(settlement));
    const outcomes = await this.#inFlight.track(Promise.all(settling));
    for (const [index, settlement] of settlements.entries()) {
      if (settlement.operation === 'ack') {
        for (const { queue } of settlement.followUps) this.#notifier.notify(queue);
      } else if (settlement.operation === 'fail') {
        this.#pruner.noteFailure(
          asRabbitMqReceipt(settlement.receipt),
          outcomes[index]?.status === 'applied',
        );
      } else if ('delaySeconds' in settlement && settlement.delaySeconds === 0) {
        this.#notifier.notify(asRabbitMqReceipt(settlement.receipt).queue);
      }
    }
    return outcomes;
  }

  consume(queue: string, options: ConsumeOptions): Promise<Consumption> {
    const opening = withWorkQueue(this.#receiving, queue, (session) =>
      this.#consumerChanges.track(this.#openConsumer(session, queue, options)),
    );
    return translateErrors('consume()', opening);
  }

  /**
   * A worker that stops does not wait for a consumer to open, so jobs can arrive during `close()`. They are requeued here,
   * because closing their channel would count as a crash.
   */
  async #openConsumer(session: Session, queue: string, options: ConsumeOptions): Promise<Consumption> {
    let isChanging = true;
    const onItem = (item: ReservedItem): void => {
      if (this.#isClosed && isChanging) void this.#redeliveries.requeue(asRabbitMqReceipt(item.receipt));
      else options.onItem(item);
    };
    const consumption = await openConsumer(session, this.#redeliveries, queue, { ...options, onItem });
    if (this.#isClosed) await consumption.stop();
    isChanging = false;
    const stop = (): Promise<void> => {
      isChanging = true;
      return this.#consumerChanges.track(consumption.stop());
    };
    return { stop };
  }

  hasReadyJobs(queue: string): Promise<boolean> {
    const checking = withWorkQueue(this.#receiving, queue, (session) => hasReadyJobs(session, queue));
    return translateErrors('hasReadyJobs()', checking);
  }

  async count(queue: string): Promise<QueueCounts> {
    const counts = await translateErrors('count()', countQueue(this.#receiving, queue));
    // During a slow copy, the queue would otherwise look empty to `--stop-when-empty`.
    return { ...counts, ready: counts.ready + this.#redeliveries.countAdmitting(queue) };
  }

  clear(queue: string): Promise<number> {
    return this.clearMatching(queue, {});
  }

  clearMatching(queue: string, filter: ClearFilter): Promise<number> {
    return translateErrors('clear()', clearQueue(this.#receiving, queue, filter));
  }

  listFailed(query: FailedJobsQuery): Promise<FailedJobsPage> {
    return this.#failed.list(query);
  }

  findFailed(id: string, queue?: string): Promise<StoredFailedJob | null> {
    return this.#failed.find(id, queue);
  }

  retryFailed(id: string, queue?: string, serial?: number): Promise<RetryOutcome> {
    return this.#failed.retry(id, queue, serial);
  }

  retryFailedWith(id: string, queue: string, serial: number, replacement: NewBody): Promise<RetryOutcome> {
    return this.#failed.retry(id, queue, serial, replacement);
  }

  retryAllFailed(queue?: string, onRetried?: (id: string) => void): Promise<RetryAllResult> {
    return this.#failed.retryAll(queue, onRetried);
  }

  forgetFailed(id: string, queue?: string): Promise<boolean> {
    return this.#failed.forget(id, queue);
  }

  flushFailed(queue?: string): Promise<number> {
    return this.#failed.flush(queue);
  }

  async flushFailedBefore(time: Date, queue?: string): Promise<number> {
    return (await this.#failed.trim(queue, { before: time.getTime(), keep: Infinity, limit: Infinity }))
      .deleted;
  }

  async describeLocation(): Promise<Location> {
    const { addresses, queuePrefix } = this.#receiving.settings;
    const server = `RabbitMQ at ${addresses.map(hostAndPort).join(' ')}`;
    return { server, 'virtual host': addresses[0]?.vhost || '/', prefix: queuePrefix };
  }

  diagnose(queues: readonly string[]): Promise<readonly Finding[]> {
    return translateErrors('diagnose()', diagnoseRabbitMq(this.#receiving, queues));
  }

  checkServer(): Promise<ServerReport> {
    return translateErrors('findings()', checkRabbitMq(this.#receiving, this.#publishing));
  }

  async close(): Promise<void> {
    this.#notifier.close();
    this.#isClosed = true;
    await this.#consumerChanges.ended();
    await Promise.all([this.#inFlight.ended(), this.#redeliveries.replaced()]);
    await this.#pruner.finish();
    await Promise.all([this.#publishing.close(), this.#receiving.close()]);
  }
}

export function rabbitMqCapabilities(settings: RabbitMqSettings): Capabilities {
  const isLadder = settings.delays === 'ladder';
  const maxDelaySeconds = isLadder ? MAX_LADDER_SECONDS : longestHoldMs(settings.holdGranularityMs) / 1_000;
  return {
    ...BASIC_CAPABILITIES,
    failedJobs: settings.failedJobs ? 'scan' : 'no',
    freeDeferral: true,
    keepsOrder: true,
    pushDelivery: true,
    priorityLevels: settings.maxPriority === null ? 'none' : 'levels',
    maxPushDelaySeconds: maxDelaySeconds,
    maxReleaseDelaySeconds: maxDelaySeconds,
    delayGranularitySeconds: isLadder ? 1 : settings.holdGranularityMs / 1_000,
    clear: isLadder,
    countsCrashes: settings.queueType === 'quorum',
  };
}

function whyNot({ delays, queueType, maxPriority, failedJobs }: RabbitMqSettings): RabbitMqBackend['whyNot'] {
  const clear = "Hold queues cannot be listed. Set `delays: 'ladder'` in rabbitmq() to clear a queue.";
  const priority =
    queueType === 'quorum'
      ? "Quorum queues have no priorities. Set `queueType: 'classic'` in rabbitmq() to use them."
      : 'Remove `maxPriority: 0` from rabbitmq() to use priorities.';
  return {
    ...(delays === 'hold' ? { clear } : {}),
    ...(maxPriority === null ? { priority } : {}),
    ...(failedJobs ? {} : { failedJobs: 'Remove `failedJobs: false` from rabbitmq() to keep failed jobs.' }),
  };
}
